// RetainedConflicts: what a RetainedStore has found out about wrong clocks, until the event plane acts on it
// (service/events/docs/retained_state.md). Threads: any.
//
// Bounds: link::kBeatenValuesMax values. Beyond that the oldest go; the next comparison finds them again.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "core/session/retained_order.h"
#include "port/retained_state.h"

namespace ph::broker {

/// Returns what the report says about the winner, as this node dates it.
session::DatedVersion winner_of(const link::BeatenValue& report, Instant reported);

class RetainedConflicts {
 public:
  /// Sets the function that runs at the first news after rearm(). It runs on any thread, and must not use the store.
  void on_news(std::function<void()> notify);
  void rearm();
  /// Call when a value has changed without a message in the routes.
  void note_change();

  /// Notes a value of another site that only its writer can raise.
  void note_beaten(const session::Message& loser, const session::DatedVersion& winner);
  /// See port::RetainedState.
  std::vector<port::RetainedState::Beaten> take_beaten(std::optional<link::RetainedPath> subscription, Instant now);

  /// Notes an own value that has got a higher version, and has to be stored again.
  void note_raised(const std::string& topic);
  std::vector<std::string> take_raised();
  uint64_t raises() const;

 private:
  struct Noted {
    RetainedStamp stamp;
    uint32_t path = 0;
    std::shared_ptr<const std::string> provenance;
    session::DatedVersion winner;
  };

  void notify_locked();

  mutable std::mutex mutex_;
  std::function<void()> notify_;
  bool notified_ = false;
  std::deque<Noted> beaten_;
  std::vector<std::string> raised_;
  uint64_t raises_ = 0;
};

}  // namespace ph::broker
