#include "service/cluster/backlogs.h"

#include <algorithm>

namespace ph::cluster {
namespace {

// If the node of a backlog is down for longer than a restart or a failover takes, new messages go directly to the
// session. They overtake the backlog then, but the client does not depend on a node that may never return.
constexpr Duration kBypassAfter = 30s;

}  // namespace

Result<> Backlogs::load() {
  return context_.scan(keys::kBacklog, [&](ByteView, ByteView value) {
    const auto queue = MovedQueue::decode(value);
    if (!queue || queue->begin > queue->end) return false;
    // The backlog for a peer that is not configured any more stays untouched, as its spool does.
    if (const uint32_t node = context_.table.number_of(queue->row.to); node != kNoNode && node != kSelf)
      by_uid_[queue->uid] = {*queue, node};
    return true;
  });
}

Backlog& Backlogs::add(const MovedQueue& queue, uint32_t node) {
  const auto [it, added] = by_uid_.try_emplace(queue.uid, Backlog{queue, node});
  PH_ASSERT(added, "a session leaves its node once");
  save(it->second);
  return it->second;
}

void Backlogs::save(const Backlog& backlog) {
  context_.durable.put(session::keys::of(keys::kBacklog, backlog.rest.uid), peer::pack(backlog.rest));
}

void Backlogs::erase(uint64_t uid) {
  context_.durable.erase(session::keys::of(keys::kBacklog, uid));
  by_uid_.erase(uid);
}

bool Backlogs::any_for(uint32_t node) const {
  return std::ranges::any_of(by_uid_, [&](const auto& one) { return one.second.node == node; });
}

bool Backlogs::usable(const SessionRow& record) const {
  if (record.node == kSelf) return by_uid_.contains(record.uid);
  return context_.peers[record.node].state != PeerState::down ||
         context_.links.time_in_state(record.node) < kBypassAfter;
}

Location Backlogs::next(const ClientRows& client, const SessionRow& latest, uint64_t stamp) const {
  Location oldest;
  for (SessionRow* row : client.rows) {
    if (!row->backlog || row->next_stamp <= stamp) continue;
    if (latest.clean_stamp > row->stamp || !same_owner(row->owner, latest.owner)) continue;  // of another session
    if (usable(*row) && (!oldest.row || row->stamp < oldest.stamp)) oldest = {row, row->node, row->stamp};
  }
  return oldest;
}

Location Backlogs::first(const std::string& key, const std::string& owner) const {
  const ClientRows* const client = context_.table.find_client(key);
  const SessionRow* const latest = context_.table.next_hop(client, owner).row;
  return latest ? next(*client, *latest, 0) : Location{};
}

void Backlogs::append(uint64_t uid, const broker::Delivery& delivery) {
  Backlog& backlog = by_uid_.at(uid);
  const peer::Recipient& to = delivery.to;
  session::KeptEntry entry;
  entry.sequence = backlog.rest.end++;
  entry.message = delivery.message;
  entry.subscription_ids = to.subscription_ids;
  entry.qos = std::min(to.qos, delivery.message->qos);
  entry.retain = to.retain;
  if (!to.group.empty()) entry.shared = std::make_shared<const std::string>(to.group);
  PH_ASSERT(entry.message->number != 0, "a message of the hub has a number");
  context_.durable.refer_to(entry.message);
  context_.durable.change(uid, entry, 0);
  backlog.added += Backlog::kEntryBytes + entry.message->bytes();
  save(backlog);
}

}  // namespace ph::cluster
