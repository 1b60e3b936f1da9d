#include "service/link/stream_sessions.h"

#include <algorithm>
#include <utility>

namespace ph::relay {
namespace {

constexpr Duration kQuickAttemptsFor = 3s;

template <class Names>
size_t memory_of(const Names& categories) {
  constexpr size_t kOverhead = 128;  // of each name, with its share of the list
  size_t bytes = 0;
  for (const std::string& name : categories) bytes += name.size() + kOverhead;
  return bytes;
}

}  // namespace

bool ParkLists::replace(const link::Park& list) {
  std::set<std::string> categories(list.categories.begin(), list.categories.end());
  const auto* const before = of(list.stream);
  const size_t bytes = bytes_ - (before ? memory_of(*before) : 0) + memory_of(categories);
  if (bytes > kBytesMax) return false;
  bytes_ = bytes;
  lists_.erase(list.stream);
  if (!categories.empty()) lists_.emplace(list.stream, std::move(categories));
  return true;
}

const std::set<std::string>* ParkLists::of(StreamId stream) const {
  const auto found = lists_.find(stream);
  return found == lists_.end() ? nullptr : &found->second;
}

StreamSessions::Session& StreamSessions::session(const Key& key, const Client& client) {
  auto& all = sessions_[key];
  for (Session& s : all)
    if (!s.client.owner_before(client) && !client.owner_before(s.client)) return s;
  std::erase_if(all, [](const Session& s) { return s.client.expired(); });
  return all.emplace_back(Session{client});
}

bool StreamSessions::detach(const Key& key, const Client& client) {
  auto all = sessions_.find(key);
  if (all == sessions_.end()) return true;
  std::erase_if(all->second, [&](const Session& s) { return s.client.expired() || s.client.lock() == client; });
  return all->second.empty();
}

StreamSessions::Client StreamSessions::any(const Key& key) const {
  auto it = sessions_.find(key);
  if (it == sessions_.end()) return nullptr;
  for (auto s = it->second.rbegin(); s != it->second.rend(); ++s)
    if (auto client = s->client.lock()) return client;
  return nullptr;
}

void StreamSessions::forget(const Key& key) {
  sessions_.erase(key);
  held_.erase(key);
  stored(key);
}

void StreamSessions::sweep() {
  std::erase_if(sessions_, [](const auto& of) {
    return std::ranges::all_of(of.second, [](const Session& s) { return s.client.expired(); });
  });
  std::erase_if(held_, [this](const auto& of) { return of.second.hold_sent && !sessions_.contains(of.first); });
  std::erase_if(released_, [this](const auto& of) { return !sessions_.contains(of.first); });
  std::erase_if(attempts_, [this](const auto& of) {
    const auto stream = sessions_.lower_bound({of.first, 0, {}});
    return stream == sessions_.end() || stream->first.sender != of.first;
  });
}

bool StreamSessions::accepts(const Key& key, uint32_t epoch, const Client& client) {
  Session& from = session(key, client);
  auto held = held_.find(key);
  if (held == held_.end() && epoch == from.epoch) return true;
  // HOLD waits until no events of the stream are being written. Then all present sessions get it.
  if (held != held_.end() && held->second.hold_sent && !from.hold_sent)
    send_hold_to(from, key.stream, held->second.reasons.text);
  return false;
}

uint64_t StreamSessions::hold(const Key& key, HoldReasons reasons) {
  if (held_.contains(key)) return 0;
  const uint64_t serial = next_hold_++;
  // Senders compete for the room in a queue or a quota, and one that pauses would lose each time.
  const bool competes = reasons.route != SIZE_MAX || !reasons.far_full.empty() || reasons.staging ||
                        !reasons.blocked.empty() || reasons.denied;
  const bool again = released_.erase(key) > 0 && !competes;
  held_[key] = {.reasons = std::move(reasons), .serial = serial, .again = again};
  return serial;
}

void StreamSessions::send_hold(const Key& key, uint64_t serial) {
  auto held = held_.find(key);
  if (held == held_.end() || held->second.serial != serial || held->second.hold_sent) return;
  held->second.hold_sent = true;
  auto it = sessions_.find(key);
  if (it == sessions_.end()) return;
  for (Session& s : it->second) send_hold_to(s, key.stream, held->second.reasons.text);
}

void StreamSessions::send_hold_to(Session& session, StreamId stream, std::string_view text) {
  auto client = session.client.lock();
  if (!client) return;
  session.hold_sent = true;
  ++session.epoch;
  client->hold(stream, text);
}

link::PauseReasons StreamSessions::pause_reasons() const {
  link::PauseReasons out;
  for (const auto& [key, held] : held_) out.add(held.reasons.text);
  return out;
}

void StreamSessions::release(const std::function<bool(const HoldReasons&)>& exists, Instant now) {
  std::vector<Key> free;
  std::map<NodeId, std::vector<Key>> doubtful;
  for (const auto& [key, held] : held_)
    if (held.hold_sent && !exists(held.reasons)) (held.again ? doubtful[key.sender] : free).push_back(key);
  for (const Key& key : free) release(key);
  for (auto& [sender, waiting] : doubtful)
    for (const Key& key : next_attempts(std::move(waiting), now)) release(key);
}

/// Returns those of the streams of one sender that may try again now.
std::vector<StreamSessions::Key> StreamSessions::next_attempts(std::vector<Key> waiting, Instant now) {
  Attempts& attempts = attempts_.try_emplace(waiting.front().sender, Attempts{now, now}).first->second;
  if (now - attempts.next > link::kHeartbeatMax) attempts = {now, now};  // another fault
  if (now - attempts.since < kQuickAttemptsFor) return waiting;
  if (now < attempts.next) return {};
  // Streams without a connection cost nothing, and prove nothing.
  const auto connected = std::ranges::partition(waiting, [this](const Key& key) { return !any(key); });
  if (connected.empty()) return waiting;
  const Key oldest = std::ranges::min(connected, {}, [this](const Key& key) { return held_.at(key).serial; });
  attempts.next = now + std::min(now - attempts.since, std::max(any(oldest)->heartbeat, link::kHeartbeat) / 2);
  waiting.erase(connected.begin(), connected.end());
  waiting.push_back(oldest);
  return waiting;
}

void StreamSessions::release(const Key& key) {
  released_[key] = held_.extract(key).mapped().again;
  const auto sessions = sessions_.find(key);
  if (sessions == sessions_.end()) return;
  for (Session& s : sessions->second) {
    auto client = s.client.lock();
    if (std::exchange(s.hold_sent, false) && client) client->release(key.stream);
  }
}

void StreamSessions::end_denial(const Key& key) {
  if (const auto held = held_.find(key); held != held_.end()) held->second.reasons.denied = nullptr;
}

void StreamSessions::stored(const Key& key) {
  if (const auto released = released_.extract(key); released && released.mapped()) attempts_.erase(key.sender);
}

}  // namespace ph::relay
