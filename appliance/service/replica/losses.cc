#include "service/replica/losses.h"

#include "core/cluster/route_table.h"
#include "service/cluster/records.h"

namespace ph::replica {

Result<members::Loss> loss_of_shards(port::KeyedStore& store, const std::string& node, const Names& shards,
                                     WallTime now) {
  members::Loss out{.node = node, .at_ms = static_cast<uint64_t>(to_unix_ms(now))};
  const size_t session_key_size = cluster::session_row_key(0).size();  // the key of a subscription is longer
  for (const std::string& shard : shards) {
    const std::string rows = cluster::keys::of_node(cluster::keys::kRow, shard);
    PH_TRY(store.scan(rows, [&](ByteView key, ByteView value) {
      if (key.size() != rows.size() + session_key_size) return true;
      const auto session = peer::unpack<peer::SessionValue>(value);
      out.sessions += session && session->to.empty() ? 1 : 0;
      return true;
    }));
    PH_ASSIGN(const auto record, store.get(std::string(cluster::keys::kPeer) + shard));
    out.messages +=
        peer::unpack<cluster::PeerRecord>(record.value_or("")).value_or(cluster::PeerRecord{}).spool_records;
  }
  return out;
}

Result<members::Loss> loss_in_recovery(port::KeyedStore& store, const std::string& node, WallTime now) {
  Names shards;
  PH_TRY(store.scan(cluster::keys::kPeer, [&](ByteView key, ByteView) {
    const ByteView shard = key.substr(cluster::keys::kPeer.size());
    if (shard.substr(0, shard.find('#')) == node) shards.emplace_back(shard);
    return true;
  }));
  PH_TRY(store.scan(keys::kCopy, [&](ByteView, ByteView value) {
    if (const auto copy = peer::unpack<CopyRecord>(value); copy && copy->complete) std::erase(shards, copy->shard);
    return true;
  }));
  return loss_of_shards(store, node, shards, now);
}

}  // namespace ph::replica
