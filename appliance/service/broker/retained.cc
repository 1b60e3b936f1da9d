#include "service/broker/retained.h"

#include <memory>
#include <utility>

namespace ph::broker {

// --- room

const session::Message* RetainedStore::value_of(ByteView topic) {
  const Entry* const entry = index_.find(topic);
  return entry ? entry->message.get() : nullptr;
}

std::expected<RetainedPlace, RetainedRoom::Lack> RetainedStore::reserve(const session::MessageView& value) {
  const std::lock_guard lock(mutex_);
  const session::Message* const present = value_of(value.topic);
  if (const auto lacking = room_->lack(value, present); lacking != RetainedRoom::Lack::none)
    return std::unexpected(lacking);
  return room_->reserve(value, present);
}

RetainedPlace RetainedStore::reserve_again(const session::MessageView& value) {
  const std::lock_guard lock(mutex_);
  return room_->reserve(value, value_of(value.topic));
}

RetainedRoom::Lack RetainedStore::lack(const session::MessageView& value) {
  const std::lock_guard lock(mutex_);
  return room_->lack(value, value_of(value.topic));
}

void RetainedStore::count(RetainedRoom::Lack lack, ByteView topic, bool delivered) {
  const std::lock_guard lock(mutex_);
  count_locked(lack, {topic, 1, delivered});
}

void RetainedStore::count_locked(RetainedRoom::Lack lack, const DroppedMessages& message) {
  if (lack == RetainedRoom::Lack::store) book_.turn_away(counters_, DropReason::retained_full, message);
  if (lack == RetainedRoom::Lack::user) book_.turn_away(counters_, DropReason::retained_user_full, message);
}

/// Returns true, and records the drop, if the value has no room.
bool RetainedStore::drops_without_room(const session::Message& value) {
  const RetainedRoom::Lack lacking = room_->lack(value.view(), value_of(value.topic));
  count_locked(lacking, {value.topic});
  return lacking != RetainedRoom::Lack::none;
}

// --- values

bool RetainedStore::set_locked(const session::MessagePtr& message, RetainedVersion version, Instant now, bool stored) {
  const session::MessageView v = message->view();
  const bool clear = v.payload.empty();
  Entry* old = index_.find(v.topic);
  if (old && version < old->version) return false;
  const size_t freed = old && old->message ? old->message->bytes() : 0;
  const size_t size = clear ? 0 : v.topic.size() + v.payload.size() + v.properties.size();
  const session::MessagePtr before = old ? old->message : nullptr;
  const bool had = before != nullptr;
  if (!clear) stored ? book_.open(1) : book_.enter();
  if (had) book_.leave();
  if (clear) {
    tombstone(v.topic, version, now);
  } else {
    forget_expiry(old);
    changes_.add();
    Entry fresh{message, version, expiries_.end(), changes_};
    if (v.expiry) fresh.due = expiries_.emplace(v.received + std::chrono::seconds(*v.expiry), std::string(v.topic));
    index_.set(v.topic, std::move(fresh));
  }
  const session::MessagePtr& after = index_.find(v.topic)->message;
  const bool has = after != nullptr;
  history_.replace(v.topic, before, clear ? message : after);
  room_->replace(v.topic, before.get(), after.get());
  messages_ = messages_ + (has ? 1 : 0) - (had ? 1 : 0);
  bytes_ += has ? size : 0;
  bytes_ -= freed;
  update_counter();
  return true;
}

// --- stamps

session::MessagePtr RetainedStore::state_of(ByteView topic) {
  const Entry* const entry = index_.find(topic);
  return entry && entry->message ? entry->message : history_.deletion(topic);
}

/// An older value without an expiry may still be on its way. It must not take the place of the one that has expired.
void RetainedStore::note_expiry(const session::MessagePtr& message) {
  auto deletion = std::make_shared<session::Message>(*message);
  deletion->payload = {};
  history_.replace(message->topic, message, std::move(deletion));
}

RetainedStamp RetainedStore::next_stamp(ByteView topic, uint64_t origin, WallTime now) {
  constexpr auto kClockMaxMs = static_cast<int64_t>(session::kRetainedClockMax / session::kRetainedVersionsPerMs);
  const uint64_t of_clock =
      static_cast<uint64_t>(std::clamp<int64_t>(to_unix_ms(now), 0, kClockMaxMs)) * session::kRetainedVersionsPerMs;
  const std::lock_guard lock(mutex_);
  const session::MessagePtr present = state_of(topic);
  last_stamp_ = link::version_above(std::max({of_clock, last_stamp_, present ? present->stamp.version : 0}), topic);
  return {last_stamp_, origin};
}

session::MessagePtr RetainedStore::raised_above(const session::Message& own, uint64_t version) {
  auto out = std::make_shared<session::Message>(own);
  last_stamp_ = link::version_above(std::max(last_stamp_, version), own.topic);
  out->stamp = {last_stamp_, history_.own_run()};
  out->raised = true;
  conflicts.note_raised(own.topic);
  return out;
}

/// Replaces a value or deletion by one with the same content.
void RetainedStore::relabel(const session::MessagePtr& present, const session::MessagePtr& successor) {
  const bool is_value = !present->payload.empty();
  if (is_value) index_.find(present->topic)->message = successor;
  history_.replace(present->topic, is_value ? present : nullptr, successor);
}

session::MessagePtr RetainedStore::raise(ByteView topic, RetainedStamp stamp, const session::DatedVersion& winner) {
  const std::lock_guard lock(mutex_);
  const session::MessagePtr present = state_of(topic);
  if (!present || !session::is_own(*present) || session::stamp_of(*present, history_.own_node()) != stamp ||
      winner.version > session::kRetainedClockMax || !is_wrongly_beaten(session::dated_version(*present), winner))
    return nullptr;
  relabel(present, raised_above(*present, winner.version));
  return state_of(topic);
}

/// The higher stamp wins. If a wrong clock is the reason, only the loser's writer may give it a higher one: any other
/// site could have missed its successor, and two sites could decide differently.
RetainedStore::Arrival RetainedStore::settle(const session::MessagePtr& message, const session::MessagePtr& present) {
  const bool higher = session::replaces(*message, *present, history_.own_node());
  const session::Message& loser = higher ? *present : *message;
  const session::DatedVersion winner = session::dated_version(higher ? *message : *present);
  if (message->stamp != present->stamp && is_wrongly_beaten(session::dated_version(loser), winner)) {
    if (!session::is_own(loser)) {
      if (loser.stamp) conflicts.note_beaten(loser, winner);
    } else if (!higher) {
      return Arrival::newer;  // keep() raises it
    } else if (winner.version <= session::kRetainedClockMax) {
      relabel(present, raised_above(*present, winner.version));
      return message->offered ? Arrival::overruled : Arrival::older;
    }
  }
  return higher ? Arrival::newer : Arrival::older;
}

RetainedStore::Arrival RetainedStore::examine(const session::MessagePtr& message) {
  const std::lock_guard lock(mutex_);
  const session::MessagePtr present = state_of(message->topic);
  if (!message->offered) return present ? settle(message, present) : Arrival::newer;
  if (history_.is_echo(*message)) return Arrival::known;
  if (!present && message->payload.empty()) {
    history_.replace(message->topic, nullptr, session::without_records(message));
    return Arrival::relabelled;
  }
  const bool same_stamp = present && present->stamp == message->stamp;
  const bool same_content = present && present->payload.view() == message->payload.view() &&
                            present->properties == message->properties && !present->expiry && !message->expiry;
  if (same_stamp && (present->path == message->path || message->path == 0)) return Arrival::known;
  // Subscribers have had this value, so they get nothing. But without its stamp and path, as after a change of the
  // route's name, the digests would differ at each reconnect.
  if (same_stamp || (same_content && (!present->stamp || message->stamp > present->stamp))) {
    auto relabelled = std::make_shared<session::Message>(*present);
    relabelled->stamp = message->stamp;
    relabelled->path = message->path;
    relabelled->provenance = message->provenance;
    if (!same_stamp) {
      relabelled->received = message->received;
      relabelled->age_exact = message->age_exact;
    }
    relabelled->raised = false;
    relabel(present, relabelled);
    return Arrival::relabelled;
  }
  if (!present && history_.may_be_deleted(*message)) return Arrival::known;
  if (const Arrival arrival = present ? settle(message, present) : Arrival::newer; arrival != Arrival::newer)
    return arrival == Arrival::older ? Arrival::known : arrival;
  // Without room, the value would reach the subscribers again at each comparison, and never stay.
  if (drops_without_room(*message)) return Arrival::known;
  counters_.retained_repaired.add();
  conflicts.note_change();
  return Arrival::newer;
}

link::RetainedDigests RetainedStore::digests(link::RetainedPath path, std::optional<uint64_t> origin,
                                             size_t parts) const {
  const std::lock_guard lock(mutex_);
  return history_.digests(path, origin, parts);
}

link::RetainedRuns RetainedStore::runs() const {
  const std::lock_guard lock(mutex_);
  return history_.runs();
}

RetainedHistory::Forgotten RetainedStore::forget_deletions(Instant now) {
  const std::lock_guard lock(mutex_);
  RetainedHistory::Forgotten out = history_.forget(now);
  counters_.retained_deletions_evicted.add(out.early);
  return out;
}

}  // namespace ph::broker
