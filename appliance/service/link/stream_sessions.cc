#include "service/link/stream_sessions.h"

#include <algorithm>
#include <utility>

namespace ph::relay {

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
}

void StreamSessions::sweep() {
  std::erase_if(sessions_, [](const auto& of) {
    return std::ranges::all_of(of.second, [](const Session& s) { return s.client.expired(); });
  });
  std::erase_if(held_, [this](const auto& of) { return of.second.hold_sent && !sessions_.contains(of.first); });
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
  held_[key] = {std::move(reasons), serial};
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

void StreamSessions::release(const std::function<bool(const HoldReasons&)>& exists) {
  for (auto it = held_.begin(); it != held_.end();) {
    if (!it->second.hold_sent || exists(it->second.reasons)) {
      ++it;
      continue;
    }
    const Key key = it->first;
    it = held_.erase(it);
    auto sessions = sessions_.find(key);
    if (sessions == sessions_.end()) continue;
    for (Session& s : sessions->second) {
      auto client = s.client.lock();
      if (std::exchange(s.hold_sent, false) && client) client->release(key.stream);
    }
  }
}

}  // namespace ph::relay
