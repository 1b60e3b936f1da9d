// TapGate: the tap as the broker's workers use it. It exists as long as the broker, while the event plane replaces the
// Tap behind it when its settings change. In between, messages of routed topics wait here: their publishers get the
// acknowledgement later, and lose nothing.
//
// Bound: messages with QoS 1 and 2 are limited by the receive maximum of their publishers. Messages with QoS 0 are
// refused above limits::kTapBytesMax, as by the Tap.
#pragma once

#include <memory>
#include <vector>

#include "port/loop.h"
#include "port/message_sink.h"
#include "service/events/snapshot.h"
#include "service/events/tap.h"

namespace ph::relay {

class TapGate final : public port::MessageTap {
 public:
  explicit TapGate(port::Loop& loop) : loop_(loop) {}
  ~TapGate() override { *alive_ = false; }

  // --- any thread
  bool matches(std::string_view topic) const override;
  void take_run(port::MessageRun run, Progress progress) override;
  void resume_far(std::string waits_for, port::Task done) override;

  // --- the event plane's loop
  /// Passes messages on to `tap`, first those that waited. `match` is null if no route has topics; otherwise it must
  /// not refer to objects that are destroyed before the gate.
  void open(Tap& tap, std::shared_ptr<const Tap::Match> match);
  /// Lets messages wait until the next open(). The routed topics stay the same until then.
  void close();
  /// Counters of all taps since the start.
  TapCounters counters() const;

 private:
  using Entry = std::move_only_function<void(Tap&)>;
  void keep(const port::MessageRun& run, Progress progress);

  port::Loop& loop_;
  Snapshot<Tap::Match> match_;
  Tap* tap_ = nullptr;  // null: closed
  std::vector<Entry> waiting_;
  size_t waiting_bytes_ = 0;  // of messages with QoS 0
  TapCounters before_;        // of earlier taps
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay
