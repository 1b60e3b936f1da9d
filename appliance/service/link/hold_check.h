// HoldCheck: finds the reasons for which received events cannot be stored now: a full disk, a full queue, or a blocked
// or denied category. Intake owns it, and holds the streams of such events. Event plane's loop.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "codec/event/block.h"
#include "codec/link/frames.h"
#include "codec/link/parking.h"
#include "core/link/receiver_streams.h"
#include "service/link/event_placer.h"
#include "service/link/stream_sessions.h"
#include "store/chunk/files_sink.h"

namespace ph::relay {

inline constexpr std::string_view kDiskFull = "disk full";
/// Returns the reason that senders get while the queue of a route is full.
std::string full_queue(const IntakeOptions& options, size_t route);

class HoldCheck {
 public:
  /// All arguments must outlive it. `sink` is null if no route has the target files.
  HoldCheck(const IntakeOptions& options, const EventPlacer& placer, const link::ReceiverStreams& streams,
            chunk::FilesSink* sink)
      : options_(options), placer_(placer), streams_(streams), sink_(sink) {}

  /// Returns the reason why no event of the frame can be stored now.
  std::optional<HoldReasons> reason_for(const link::Events& events) const;
  /// Returns a reason if the frame has a category or topic that this node does not take from its sender, and that the
  /// sender does not park. `client` is null if the sender is not connected.
  std::optional<HoldReasons> denial_in(const link::StreamKey& key, const link::Events& events,
                                       const std::shared_ptr<IntakeClient>& client) const;
  /// Returns true while one of the reasons exists.
  bool lasts(const HoldReasons& reasons) const;

 private:
  std::optional<link::Denial> denial_of(const link::StreamKey& key, const event::Block& block,
                                        const IntakeClient* client) const;

  const IntakeOptions& options_;
  const EventPlacer& placer_;
  const link::ReceiverStreams& streams_;
  chunk::FilesSink* const sink_;
};

}  // namespace ph::relay
