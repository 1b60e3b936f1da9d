#include "service/cluster/late_subscriptions.h"

#include <algorithm>

#include "codec/mqtt/text.h"

namespace ph::cluster {

Result<> LateSubscriptions::load() {
  return context_.scan(keys::kLate, [&](ByteView, ByteView value) {
    const auto record = peer::unpack<LateRecord>(value);
    if (record) waiting_.emplace(record->name, *record);
    return record.has_value();
  });
}

std::optional<uint64_t> LateSubscriptions::add(uint32_t node, const peer::Row& row, uint64_t last_id) {
  if (!row.durable || row.removed || !row.key.starts_with('s')) return std::nullopt;
  const ByteView filter = ByteView(row.key).substr(session_row_key(0).size());
  const auto value = filter.empty() ? std::nullopt : peer::unpack<peer::SubscriptionRow>(row.value);
  if (!value || value->qos == 0) return std::nullopt;
  const bool suback_waits = value->first_ms == 0 && (node == kSelf || leases_.held(node));
  const SessionRow* const session = context_.table.session_of(node, row.key);
  if (suback_waits || !session || has_route(*session, filter, value->identity())) return std::nullopt;
  // A stand-in can bring the rows of a session that a clean start has ended. Its messages are not for the new session.
  const SessionRow* const latest =
      context_.table.next_hop(context_.table.find_client(session->key), session->owner).row;
  if (!value->shared && latest && latest->clean_stamp > session->stamp) return std::nullopt;

  const LateRecord record{context_.durable.next(), std::string(value->shared ? filter : ByteView(session->key)),
                          std::string(filter.substr(value->prefix)),
                          first_kept_id(context_.earliest_ms(node, value->since_ms)), session->clean_stamp};
  if (record.first_id > last_id) return std::nullopt;
  context_.durable.put(session::keys::of(keys::kLate, record.number), peer::pack(record));
  waiting_.emplace(record.name, record);
  return record.first_id;
}

/// Returns whether the table has the same subscription already, as before a move of its session.
bool LateSubscriptions::has_route(const SessionRow& session, ByteView filter, uint64_t identity) const {
  return std::ranges::any_of(context_.table.find_client(session.key)->rows, [&](const SessionRow* other) {
    const auto known = context_.durable_subscription(*other, filter);
    return known && known->identity() == identity && !context_.table.superseded(*other);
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
