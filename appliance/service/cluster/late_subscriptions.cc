#include "service/cluster/late_subscriptions.h"

#include <algorithm>

#include "codec/mqtt/text.h"

namespace ph::cluster {
namespace {

/// Returns the stamp of the last clean start of the owner of `session`, by all rows but `except`.
uint64_t last_clean_start(const ClientRows& client, const SessionRow& session, const SessionRow* except = nullptr) {
  uint64_t latest = 0;
  for (const SessionRow* row : client.rows)
    if (row != except && same_owner(row->owner, session.owner)) latest = std::max(latest, row->clean_stamp);
  return latest;
}

}  // namespace

Result<> LateSubscriptions::load() {
  return context_.scan(keys::kLate, [&](ByteView, ByteView value) {
    const auto record = peer::unpack<LateRecord>(value);
    if (record) waiting_.emplace(record->name, *record);
    return record.has_value();
  });
}

std::optional<uint64_t> LateSubscriptions::add(uint32_t node, const peer::Row& row, uint64_t last_id) {
  if (!row.key.starts_with('s')) return std::nullopt;
  const ByteView filter = ByteView(row.key).substr(session_row_key(0).size());
  const SessionRow* const session = context_.table.session_of(node, row.key);
  if (!session) return std::nullopt;
  if (filter.empty()) return add_surviving(*session, row, last_id);
  const auto value = row.durable && !row.removed ? peer::unpack<peer::SubscriptionRow>(row.value) : std::nullopt;
  if (!value || value->qos == 0) return std::nullopt;
  const bool suback_waits = value->first_ms == 0 && (node == kSelf || leases_.held(node));
  if (suback_waits || has_route(*session, filter, value->identity())) return std::nullopt;
  // A stand-in can bring the rows of a session that a clean start has ended. Its messages are not for the new session.
  const SessionRow* const latest =
      context_.table.next_hop(context_.table.find_client(session->key), session->owner).row;
  if (!value->shared && latest && latest->clean_stamp > session->stamp) return std::nullopt;
  return insert(*session, filter, *value, last_id);
}

/// This shard routes nothing to a session that is older than a clean start. That session survives if its node has
/// missed the clean start, and its client returns or the new session ends. Adds the subscriptions of each session that
/// survives because `row` replaces `changed`.
std::optional<uint64_t> LateSubscriptions::add_surviving(const SessionRow& changed, const peer::Row& row,
                                                         uint64_t last_id) {
  const ClientRows& client = *context_.table.find_client(changed.key);
  const auto next = row.removed ? std::nullopt : peer::unpack<peer::SessionValue>(row.value);
  std::optional<uint64_t> first_id;
  for (const SessionRow* session : client.rows) {
    if (context_.table.superseded(*session) || session->stamp >= last_clean_start(client, *session)) continue;
    const bool resumed = session == &changed && next && next->stamp >= last_clean_start(client, *session);
    const bool remains = row.removed && session->stamp >= last_clean_start(client, *session, &changed);
    if (!resumed && !remains) continue;
    const std::string prefix = session_row_key(session->uid);
    context_.table.node(session->node).rows.visit_from(prefix + '\0', [&](const RowMap::Row& subscription) {
      if (!subscription.key.starts_with(prefix)) return false;
      const ByteView filter = subscription.key.substr(prefix.size());
      const auto value = context_.durable_subscription(*session, filter);
      if (const auto id = value ? insert(*session, filter, *value, last_id) : std::nullopt)
        first_id = std::min(first_id.value_or(*id), *id);
      return true;
    });
  }
  return first_id;
}

std::optional<uint64_t> LateSubscriptions::insert(const SessionRow& session, ByteView filter,
                                                  const peer::SubscriptionRow& value, uint64_t last_id) {
  const LateRecord record{context_.durable.next(), std::string(value.shared ? filter : ByteView(session.key)),
                          std::string(filter.substr(value.prefix)),
                          first_kept_id(context_.earliest_ms(session.node, value.since_ms)), session.clean_stamp};
  if (record.first_id > last_id) return std::nullopt;
  context_.durable.put(session::keys::of(keys::kLate, record.number), peer::pack(record));
  waiting_.emplace(record.name, record);
  return record.first_id;
}

/// Returns whether the table routes to the same subscription already, as before a move of its session.
bool LateSubscriptions::has_route(const SessionRow& session, ByteView filter, uint64_t identity) const {
  const ClientRows& client = *context_.table.find_client(session.key);
  return std::ranges::any_of(client.rows, [&](const SessionRow* other) {
    const auto known = context_.durable_subscription(*other, filter);
    return known && known->identity() == identity && !context_.table.superseded(*other) &&
           (other == &session || other->stamp >= last_clean_start(client, *other));
  });
}

bool LateSubscriptions::wants(const peer::Recipient& to, ByteView topic, uint64_t id) const {
  const auto [first, last] = waiting_.equal_range(to.group.empty() ? to.key : to.group);
  return std::any_of(first, last, [&](const auto& late) {
    return late.second.first_id <= id && mqtt::matches(late.second.filter, topic);
  });
}

uint64_t LateSubscriptions::clean_stamp(const std::string& key) const {
  uint64_t latest = 0;
  for (auto [late, last] = waiting_.equal_range(key); late != last; ++late)
    latest = std::max(latest, late->second.clean_stamp);
  return latest;
}

void LateSubscriptions::erase_served() {
  for (const auto& [name, record] : std::exchange(served_, {}))
    context_.durable.erase(session::keys::of(keys::kLate, record.number));
}

}  // namespace ph::cluster
