#include "service/broker/session_quota.h"

namespace ph::broker {

using session::Counters;

SessionQuota::Answer SessionQuota::request(const std::string& owner, const std::string& address) {
  const std::lock_guard lock(mutex_);
  const auto group = owners_.find(owner);
  const auto from = addresses_.find(address);
  const bool address_full = !address.empty() && from != addresses_.end() && from->second >= limits_.per_address;
  Answer out;
  if (address_full)
    out.reached = &Counters::limit_sessions_per_address;
  else if (group != owners_.end() && group->second.sessions >= limits_.per_owner)
    out.reached = &Counters::limit_sessions_per_user;
  else if (sessions_ >= limits_.total)
    out.reached = &Counters::limit_sessions;
  else {
    out.slot = add(owner, address);
    return out;
  }
  if (group == owners_.end()) return out;
  Candidates* candidates = &group->second.candidates;
  if (address_full) {  // a session from elsewhere would make no room
    const auto same = group->second.by_address.find(address);
    if (same == group->second.by_address.end()) return out;
    candidates = &same->second;
  }
  if (candidates->empty()) return out;
  Entry& oldest = *candidates->begin()->second;
  withdraw_locked(oldest);
  out.candidate = oldest.session;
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
  const auto group = owners_.find(owner);
  return sessions_ < limits_.total && (group == owners_.end() || group->second.sessions < limits_.per_owner);
}

size_t SessionQuota::sessions() const {
  const std::lock_guard lock(mutex_);
  return sessions_;
}

SessionQuota::Slot SessionQuota::add(const std::string& owner, const std::string& address) {
  auto entry = std::make_unique<Entry>();
  entry->owner = &*owners_.try_emplace(owner).first;
  entry->address = address;
  ++entry->owner->second.sessions;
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
  if (--entry->owner->second.sessions == 0) owners_.erase(std::string(entry->owner->first));
}

void SessionQuota::offer(Entry& entry, Instant since, Candidate session) {
  const std::lock_guard lock(mutex_);
  withdraw_locked(entry);
  entry.order = Order(since, ++last_);
  entry.session = std::move(session);
  entry.owner->second.candidates.emplace(*entry.order, &entry);
  entry.owner->second.by_address[entry.address].emplace(*entry.order, &entry);
}

void SessionQuota::withdraw(Entry& entry) {
  const std::lock_guard lock(mutex_);
  withdraw_locked(entry);
}

void SessionQuota::withdraw_locked(Entry& entry) {
  if (!entry.order) return;
  Group& owner = entry.owner->second;
  owner.candidates.erase(*entry.order);
  const auto same = owner.by_address.find(entry.address);
  same->second.erase(*entry.order);
  if (same->second.empty()) owner.by_address.erase(same);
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
  size_t& sessions = addresses_[address];
  sessions += more ? 1 : size_t{0} - 1;
  if (sessions == 0) addresses_.erase(address);
}

}  // namespace ph::broker
