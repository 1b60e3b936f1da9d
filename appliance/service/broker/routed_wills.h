// RoutedWills: the wills that routes take, of all workers. Threads: add() and the end of its handle on any worker, all
// else on the event plane's loop.
//
// Bound: one entry for each will, whose bytes Wills limits.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/watchers.h"
#include "core/session/message.h"
#include "port/client_wills.h"
#include "port/loop.h"

namespace ph::broker {

struct NodeIndexes;
class Worker;

class RoutedWills final : public port::ClientWills {
 public:
  explicit RoutedWills(NodeIndexes& indexes) : indexes_(indexes) {}
  /// Call before the loops run, and with null before the workers end.
  void connect(port::Loop* event_loop, std::vector<Worker*> workers);

  /// Keeps the will of the session with this key until the result is destroyed.
  [[nodiscard]] std::shared_ptr<void> add(session::MessagePtr message, uint32_t delay, std::string key);

  std::vector<uint64_t> list() override;
  std::optional<Will> find(uint64_t id) const override;
  std::shared_ptr<void> watch(std::function<void(const std::vector<uint64_t>&)> changed) override {
    return watchers_.add(std::move(changed));
  }
  void revive(uint64_t id) override;

 private:
  struct Entry {
    session::MessagePtr message;
    uint32_t delay = 0;
    std::string key;
  };
  std::optional<Entry> entry_of(uint64_t id) const;
  void note_change(uint64_t id);

  NodeIndexes& indexes_;
  std::vector<Worker*> workers_;
  Watchers<const std::vector<uint64_t>&> watchers_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();

  mutable std::mutex mutex_;
  port::Loop* event_loop_ = nullptr;
  std::map<uint64_t, Entry> entries_;
  std::vector<uint64_t> changed_;
  uint64_t added_ = 0;
};

}  // namespace ph::broker
