// Resender: the source of the events that FarCheck has found lost. It reads them from their sources again, with their
// ids and positions, but into a hop stream of its own, because receivers drop the settled positions of the first one.
// Far acknowledgements of that stream count for the first one. No cursor moves back, so no event is counted twice.
//
// Owned by an Upstream. It stores nothing: after a restart, the check finds the same events. It holds one batch.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "core/link/range_set.h"
#include "port/event_source.h"
#include "port/loop.h"
#include "service/events/renewed_ids.h"

namespace ph::relay {

class Resender final : public port::EventSource {
 public:
  static constexpr Duration kReadAgain = 1s;
  static constexpr Duration kTurnKept = 15s;  // after the loss was found, by events that cannot be read yet

  /// Reports positions of a stream that need no far acknowledgement any more.
  using Reached = std::function<void(StreamId, link::Range)>;
  /// `ids` may be null. `letters` is the only source that is told of rejected events.
  Resender(std::string target, port::Loop& loop, const RenewedIds* ids, port::EventSource& letters, Reached reached);
  ~Resender() override { *alive_ = false; }

  /// Sends the positions again, unless they are on their way. `source` may be this object.
  void lost(port::EventSource& source, StreamId stream, link::RangeSet positions);
  /// The stream of a source has closed.
  void forget(StreamId stream) { under_way_.erase(stream); }
  /// Returns the stream of the source whose events `stream` carries; `stream` itself if it is not one of this object.
  StreamId source_stream(StreamId stream) const;
  uint64_t events() const { return events_; }
  /// Returns true while lost events are at no receiver again.
  bool sending() const { return !unsettled_.empty(); }

  // --- port::EventSource
  const std::string& route() const override { return route_; }
  const std::string& target() const override { return target_; }
  bool wants_far() const override { return true; }
  bool awaits_far() const override { return !awaited_.empty(); }
  std::vector<port::OpenStream> open_streams() override { return {}; }
  port::Pulled next(size_t bytes_max) override;
  void on_ready(port::Task ready) override { ready_ = std::move(ready); }
  void will_use(StreamId, const std::string&, port::Task durable) override { loop_.post(std::move(durable)); }
  void advanced(StreamId stream, uint64_t settled, uint64_t, uint64_t) override;
  port::WriteBatch advance_entries(StreamId, uint64_t, uint64_t) override { return {}; }
  void far_advanced(StreamId stream, uint64_t far) override;
  void far_ahead(StreamId stream, uint64_t first, uint64_t last) override;
  void rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) override;
  void rerouted_unasked(uint64_t events, port::Task durable) override;
  void renew(StreamId stream) override;
  void on_closed(std::move_only_function<void(StreamId)> closed) override { closed_ = std::move(closed); }
  port::TargetCounters counters() const override { return {}; }

 private:
  struct Job {
    port::EventSource* source = nullptr;
    StreamId stream;           // of the source
    link::RangeSet positions;  // without a far acknowledgement; gaps replace the others
    uint64_t next = 0;
    uint64_t end = 0;
    Instant keeps_turn_until{};
  };
  std::optional<port::Batch> read(const Job& job, size_t bytes_max) const;
  std::vector<link::Range> release(Job& job, link::Range range);

  const std::string route_;  // none
  const std::string target_;
  port::Loop& loop_;
  const RenewedIds* ids_;
  port::EventSource& letters_;
  Reached reached_;
  std::map<StreamId, Job> jobs_;                  // by their own stream
  std::map<StreamId, link::RangeSet> under_way_;  // their positions, by the stream of the source
  std::deque<StreamId> unread_;
  std::set<StreamId> unsettled_;
  std::set<StreamId> awaited_;          // jobs with more than spare copies
  std::optional<port::Batch> counted_;  // leaves when its possible duplicates are counted on disk
  bool counting_ = false;
  port::EventSource* latest_ = nullptr;  // of the latest batch
  uint64_t events_ = 0;
  port::Task ready_ = [] {};
  std::move_only_function<void(StreamId)> closed_ = [](StreamId) {};
  std::unique_ptr<port::Timer> timer_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay
