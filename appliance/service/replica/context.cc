#include "service/replica/context.h"

#include "base/log.h"

namespace ph::replica {

void Context::read_rows() {
  rows.clear();
  for (const auto& [key, row] : tables.scan(keys::kShards)) {
    if (const auto value = peer::unpack<ShardRow>(row.value))
      rows.push_back({*value, key, row.revision});
    else
      log_error("cluster_shard_row_invalid", {{"key", key}});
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

void Context::detach(const Listed& row, const std::optional<ShardRow>& fresh) {
  table::Transaction transaction;
  if (!row.taken()) transaction.changes.push_back({row.key, peer::pack(ShardRow{row.node, row.epoch + 1})});
  transaction.changes.push_back({std::string(keys::kTakenShard) + row.name(), fresh.transform(peer::pack<ShardRow>)});
  submit(row, std::move(transaction));
}

void Context::submit(const Listed& row, table::Transaction transaction) {
  if (!may_write(row)) return;
  writing.insert(row.key);
  transaction.expect(row.key, row.revision);
  tables.write(std::move(transaction), [this, key = row.key](const Result<>&) { writing.erase(key); });
}

size_t Context::replicas_wanted() const {
  if (policy.replicant) return std::max(policy.replicas.value_or(1), 1u);
  if (!tables.shared()) return 0;
  return policy.replicas.value_or(policy.required ||
                                  std::ranges::count_if(peers->nodes(), &port::Peers::Node::core) >= 2);
}

}  // namespace ph::replica
