#include "service/broker/routed_wills.h"

#include <utility>

#include "base/guarded.h"
#include "base/hash.h"
#include "service/broker/worker.h"

namespace ph::broker {

void RoutedWills::connect(port::Loop* event_loop, std::vector<Worker*> workers) {
  const std::lock_guard lock(mutex_);
  event_loop_ = event_loop;
  workers_ = std::move(workers);
}

std::shared_ptr<void> RoutedWills::add(session::MessagePtr message, uint32_t delay, std::string key) {
  const std::lock_guard lock(mutex_);
  const uint64_t id = mix_bits(indexes_.origin + ++added_) | 1;
  entries_[id] = {std::move(message), delay, std::move(key)};
  note_change(id);
  return {this, [id](RoutedWills* owner) {
            const std::lock_guard of_owner(owner->mutex_);
            owner->entries_.erase(id);
            owner->note_change(id);
          }};
}

/// Requires the mutex.
void RoutedWills::note_change(uint64_t id) {
  if (!event_loop_) return;
  changed_.push_back(id);
  if (changed_.size() > 1) return;
  event_loop_->post(guarded(alive_, [this] {
    std::unique_lock lock(mutex_);
    const std::vector<uint64_t> ids = std::exchange(changed_, {});
    lock.unlock();
    watchers_.run(ids);
  }));
}

std::vector<uint64_t> RoutedWills::list() {
  for (Worker* worker : workers_)
    worker->context().loop.post([worker] {
      if (worker->context().counters.will_bytes.get() == 0) return;
      for (const auto& [key, client] : worker->context().clients) worker->wills().note_routes(*client);
    });
  const std::lock_guard lock(mutex_);
  std::vector<uint64_t> out;
  out.reserve(entries_.size());
  for (const auto& [id, entry] : entries_) out.push_back(id);
  return out;
}

std::optional<RoutedWills::Entry> RoutedWills::entry_of(uint64_t id) const {
  const std::lock_guard lock(mutex_);
  const auto found = entries_.find(id);
  return found == entries_.end() ? std::nullopt : std::optional(found->second);
}

std::optional<port::ClientWills::Will> RoutedWills::find(uint64_t id) const {
  const std::optional<Entry> entry = entry_of(id);
  if (!entry) return std::nullopt;
  return Will{event_of(*entry->message, entry->message->received), entry->delay};
}

/// A device of Home Assistant retains "online" under the topic of its will, so the next comparison ends the "offline"
/// at the other site. An edge node of Sparkplug announces itself only when it connects, and no copy of that birth would
/// be valid, so its connection ends.
void RoutedWills::revive(uint64_t id) {
  const std::optional<Entry> entry = entry_of(id);
  if (!entry) return;
  const session::MessagePtr present = entry->message->retain ? indexes_.retained.find(entry->message->topic) : nullptr;
  if (present && session::is_own(*present) && present->payload.view() != entry->message->payload.view()) return;
  for (Worker* worker : workers_)
    worker->context().loop.post([worker, key = entry->key, message = entry->message] {
      const Client* const client = worker->context().find_client(key);
      if (!client || !client->connection) return;
      const std::optional<session::SessionWill>& will = client->session->will();
      if (!will || will->message != message) return;
      client->connection->visit.dismiss(Cause::birth_needed);
    });
}

}  // namespace ph::broker
