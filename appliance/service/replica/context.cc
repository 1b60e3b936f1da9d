#include "service/replica/context.h"

#include "base/data_level.h"
#include "base/log.h"
#include "base/stored_records.h"

namespace ph::replica {

void Context::read_rows() {
  const std::vector<Listed> before = std::exchange(rows, {});
  for (const auto& [key, row] : tables.scan(keys::kShards)) {
    if (const auto value = peer::unpack<ShardRow>(row.value)) {
      rows.push_back({*value, key, row.revision});
      continue;
    }
    // A missing row would erase the shard's copies. The next write of its host repairs the row.
    stored::skipping("shard_row", key);
    log_error("cluster_shard_row_invalid", {{"key", key}});
    if (const auto last = std::ranges::find(before, key, &Listed::key); last != before.end())
      rows.emplace_back(*last).revision = row.revision;
  }
}

const Listed* Context::find_shard(const std::string& shard) const {
  const auto it = std::ranges::find_if(rows, [&](const Listed& row) { return !row.vacant() && row.name() == shard; });
  return it == rows.end() ? nullptr : &*it;
}

const Listed* Context::own_row(const std::string& node) const {
  const auto it = std::ranges::find_if(rows, [&](const Listed& row) { return row.node == node && !row.taken(); });
  return it == rows.end() ? nullptr : &*it;
}

void Context::write(const Listed& row, const ShardRow& fresh) {
  submit(row, {.changes = {{row.key, peer::pack(fresh)}}});
}

void Context::detach(const Listed& row, const ShardRow& fresh) {
  table::Transaction transaction;
  if (!row.taken())
    transaction.put(row.key,
                    peer::pack(ShardRow{.node = row.node, .epoch = row.epoch + 1, .replicant = row.replicant}));
  transaction.put(std::string(keys::kTakenShard) + row.name(), peer::pack(fresh));
  submit(row, std::move(transaction));
}

void Context::give_up(const Listed& row) {
  ShardRow orphan = row;
  orphan.host.clear();
  detach(row, orphan);
}

void Context::submit(const Listed& row, table::Transaction transaction) {
  if (!may_write(row)) return;
  writing.insert(row.key);
  transaction.expect(row.key, row.revision);
  tables.write(std::move(transaction), [this, key = row.key](const Result<>& outcome) {
    writing.erase(key);
    if (!outcome) log_info("cluster_shard_row_not_written", {{"key", key}, {"error", outcome.error().to_string()}});
  });
}

bool Context::is_too_old(const std::string& node) const {
  const port::Peers::Node* const other = peers->find(node);
  return other && !other->version.empty() && is_older(other->version, level_name(data_level()));
}

size_t Context::replicas_wanted() const {
  if (policy.replicant) return std::max(policy.replicas.value_or(1), 1u);
  if (!tables.shared()) return 0;
  if (policy.required) return policy.replicas.value_or(1);
  // A node without the tables would not follow a failover.
  if (!std::ranges::all_of(peers->nodes(), &port::Peers::Node::has_tables)) return 0;
  return policy.replicas.value_or(std::ranges::count_if(peers->nodes(), &port::Peers::Node::core) >= 2);
}

}  // namespace ph::replica
