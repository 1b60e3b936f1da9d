// LateSubscriptions: the durable subscriptions that may have had their SUBACK before this shard got their rows, until
// they have the kept messages (docs/subscriptions.md). Each one is stored in the batch of its row.
#pragma once

#include "service/cluster/route_leases.h"

namespace ph::cluster {

class LateSubscriptions {
 public:
  LateSubscriptions(Context& context, const RouteLeases& leases) : context_(context), leases_(leases) {}

  /// Errors: of the store.
  Result<> load();
  /// Call before a row enters the table. If it brings late subscriptions from before the kept message `last_id`, adds
  /// them and returns the id of their first message.
  std::optional<uint64_t> add(uint32_t node, const peer::Row& row, uint64_t last_id);
  /// Returns whether the recipient has a late subscription for the message with this topic and id.
  bool wants(const peer::Recipient& to, ByteView topic, uint64_t id) const;
  /// Returns the stamp of the last clean start before the late subscriptions of a session key; 0 if there was none.
  uint64_t clean_stamp(const std::string& key) const;
  bool any_waiting() const { return !waiting_.empty(); }
  bool empty() const { return waiting_.empty() && served_.empty(); }

  /// Call when all of them have their deliveries,
  void set_served() { served_.merge(waiting_); }
  /// then when these are durable,
  void erase_served();
  /// or else when the journal is discarded.
  void restore_served() { waiting_.merge(served_); }

 private:
  std::optional<uint64_t> add_surviving(const SessionRow& changed, const peer::Row& row, uint64_t last_id);
  std::optional<uint64_t> insert(const SessionRow& session, ByteView filter, const peer::SubscriptionRow& value,
                                 uint64_t last_id);
  bool has_route(const SessionRow& session, ByteView filter, uint64_t identity) const;

  Context& context_;
  const RouteLeases& leases_;
  std::multimap<std::string, LateRecord> waiting_, served_;  // by LateRecord::name
};

}  // namespace ph::cluster
