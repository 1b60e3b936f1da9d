#include "service/broker/session_quota.h"

namespace ph::broker {

using session::Counters;

void SessionQuota::Offline::toggle(Entry& entry) {
  Sessions& sessions = by_owner_[entry.owner];
  const auto rank = [&] { return Rank(SIZE_MAX - sessions.size(), sessions.begin()->first, sessions.begin()->second); };
  if (!sessions.empty()) ranks_.erase(rank());
  size_ -= sessions.size();
  if (sessions.erase(*entry.order) == 0) sessions.emplace(*entry.order, &entry);
  size_ += sessions.size();
  if (sessions.empty())
    by_owner_.erase(entry.owner);
  else
    ranks_.insert(rank());
}

size_t SessionQuota::Offline::size_of(const Owner* owner) const {
  const auto found = by_owner_.find(owner);
  return found == by_owner_.end() ? 0 : found->second.size();
}

SessionQuota::Entry* SessionQuota::Offline::next_of(const Owner* owner) const {
  const auto found = by_owner_.find(owner);
  return found == by_owner_.end() ? nullptr : found->second.begin()->second;
}

SessionQuota::Answer SessionQuota::request(const std::string& owner, const std::string& address, bool persistent) {
  const std::lock_guard lock(mutex_);
  const auto refusal = [](Counter Counters::* limit) { return Answer{std::nullopt, {}, limit}; };
  const auto from = addresses_.find(address);
  const bool address_full = from != addresses_.end() && from->second.sessions >= limits_.per_address;
  if (address_full && from->second.offline.size() == 0) return refusal(&Counters::limit_sessions_per_address);

  // With the default limit, and before `finalize`, a displaced session stays if it has got messages meanwhile. Those
  // must not pile up.
  if ((sessions_ - offline_.size()) / 2 >= limits_.total) return refusal(&Counters::limit_sessions);

  std::vector<Entry*> leaving;
  if (const auto own = owners_.find(owner); own != owners_.end() && own->second >= limits_.per_owner) {
    if ((own->second - offline_.size_of(&*own)) / 2 >= limits_.per_owner)
      return refusal(&Counters::limit_sessions_per_user);
    Entry* const for_both = address_full ? from->second.offline.next_of(&*own) : nullptr;
    leaving.push_back(for_both ? for_both : offline_.next_of(&*own));
    if (!leaving.front()) return refusal(&Counters::limit_sessions_per_user);
  }
  if (address_full && (leaving.empty() || leaving.front()->address != address))
    leaving.push_back(from->second.offline.next());
  if (leaving.empty() && (sessions_ >= limits_.total || (persistent && offline_.size() >= limits_.offline))) {
    if (offline_.size() == 0) return refusal(&Counters::limit_sessions);
    leaving.push_back(offline_.next());
  }

  Answer out;
  for (Entry* const entry : leaving) {
    withdraw_locked(*entry);
    entry->displaced = true;
    out.displaced.push_back(entry->session);
  }
  out.slot = add(owner, address);
  return out;
}

SessionQuota::Slot SessionQuota::restore(const std::string& owner, const std::string& address) {
  const std::lock_guard lock(mutex_);
  return add(owner, address);
}

void SessionQuota::set_limits(Limits limits) {
  const std::lock_guard lock(mutex_);
  limits_ = limits;
}

bool SessionQuota::has_room(const std::string& owner) const {
  const std::lock_guard lock(mutex_);
  const auto fits = [](size_t sessions, size_t offline, size_t limit) {
    return sessions - offline < limit && sessions / 2 < limit;
  };
  const auto own = owners_.find(owner);
  return fits(sessions_, offline_.size(), limits_.total) &&
         (own == owners_.end() || fits(own->second, offline_.size_of(&*own), limits_.per_owner));
}

size_t SessionQuota::sessions() const {
  const std::lock_guard lock(mutex_);
  return sessions_;
}

SessionQuota::Slot SessionQuota::add(const std::string& owner, const std::string& address) {
  auto entry = std::make_unique<Entry>();
  entry->owner = &*owners_.try_emplace(owner).first;
  entry->address = address;
  ++entry->owner->second;
  ++sessions_;
  count_address(address, true);
  return Slot(*this, entry.release());
}

void SessionQuota::release(Entry* released) {
  const std::lock_guard lock(mutex_);
  const std::unique_ptr<Entry> entry(released);
  withdraw_locked(*entry);
  count_address(entry->address, false);
  --sessions_;
  if (--entry->owner->second == 0) owners_.erase(std::string(entry->owner->first));
}

void SessionQuota::offer(Entry& entry, Instant since, Candidate session) {
  const std::lock_guard lock(mutex_);
  if (entry.displaced) return;  // its end is on the way to its worker
  withdraw_locked(entry);
  entry.order = Order(since, ++last_);
  entry.session = std::move(session);
  toggle_offline(entry);
}

void SessionQuota::withdraw(Entry& entry) {
  const std::lock_guard lock(mutex_);
  entry.displaced = false;
  withdraw_locked(entry);
}

bool SessionQuota::displaced(const Entry& entry) const {
  const std::lock_guard lock(mutex_);
  return entry.displaced;
}

void SessionQuota::toggle_offline(Entry& entry) {
  offline_.toggle(entry);
  if (!entry.address.empty()) addresses_.at(entry.address).offline.toggle(entry);
}

void SessionQuota::withdraw_locked(Entry& entry) {
  if (!entry.order) return;
  toggle_offline(entry);
  entry.order.reset();
}

void SessionQuota::set_address(Entry& entry, const std::string& address) {
  const std::lock_guard lock(mutex_);
  if (entry.address == address) return;
  withdraw_locked(entry);
  count_address(entry.address, false);
  entry.address = address;
  count_address(address, true);
}

void SessionQuota::count_address(const std::string& address, bool more) {
  if (address.empty()) return;
  size_t& sessions = addresses_[address].sessions;
  sessions += more ? 1 : size_t{0} - 1;
  if (sessions == 0) addresses_.erase(address);
}

}  // namespace ph::broker
