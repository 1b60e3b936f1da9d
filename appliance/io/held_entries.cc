#include "io/held_entries.h"

#include <algorithm>

#include "io/last_entries.h"

namespace ph::io {
namespace {

void add_entry(port::WriteBatch& to, const std::string& key, const HeldEntries::Value& value) {
  value ? to.put(key, *value) : to.remove(key);
}

bool has_transient_key(const port::WriteBatch::Entry& entry) {
  return entry.key.starts_with(port::kTransientKeys);
}

}  // namespace

bool HeldEntries::concerns(const port::WriteBatch& batch) const {
  return behind_ || !unsynced_.empty() || std::ranges::any_of(batch.entries(), has_transient_key);
}

port::WriteBatch HeldEntries::add(const port::WriteBatch& batch, bool synced) {
  const std::lock_guard lock(mutex_);
  // Readers prefer held entries, so a newer value must replace them here.
  const bool passes = synced && unsynced_.empty();
  behind_ = true;
  port::WriteBatch out;
  for (const port::WriteBatch::Entry* last : last_entries(batch)) {
    const port::WriteBatch::Entry& entry = *last;
    if (has_transient_key(entry) && !unsynced_.contains(entry.key)) {
      const bool held = young_.erase(entry.key) + old_.erase(entry.key) > 0;
      if (entry.value) young_.emplace_hint(young_.end(), entry.key, entry.value);
      if (entry.value || held) continue;
    }
    if (passes)
      add_entry(out, entry.key, entry.value);
    else
      unsynced_.insert_or_assign(entry.key, entry.value);
  }
  if (synced)
    for (const auto& [key, value] : unsynced_) add_entry(out, key, value);
  return out;
}

void HeldEntries::applied() {
  const std::lock_guard lock(mutex_);
  unsynced_.clear();
  behind_ = false;
}

bool HeldEntries::age() {
  const std::lock_guard lock(mutex_);
  const bool any = !old_.empty();
  unsynced_.merge(old_);
  old_.swap(young_);
  return any;
}

port::WriteBatch HeldEntries::all() const {
  port::WriteBatch out;
  for (const Map* map : {&unsynced_, &young_, &old_})
    for (const auto& [key, value] : *map) add_entry(out, key, value);
  return out;
}

void HeldEntries::clear() {
  const std::lock_guard lock(mutex_);
  for (Map* map : {&unsynced_, &young_, &old_}) map->clear();
  behind_ = false;
}

std::optional<HeldEntries::Value> HeldEntries::find(ByteView key) const {
  const std::lock_guard lock(mutex_);
  for (const Map* map : {&unsynced_, &young_, &old_})
    if (const auto found = map->find(key); found != map->end())
      return std::optional<Value>(std::in_place, found->second);
  return std::nullopt;
}

HeldEntries::Map HeldEntries::copy(ByteView prefix, ByteView from, const std::function<void()>& meanwhile) const {
  const std::lock_guard lock(mutex_);
  Map out;
  for (const Map* map : {&unsynced_, &young_, &old_})
    for (auto at = map->lower_bound(from); at != map->end() && at->first.starts_with(prefix); ++at) out.insert(*at);
  meanwhile();
  return out;
}

}  // namespace ph::io
