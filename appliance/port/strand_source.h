// StrandSource: an EventSource whose calls wait for their turn on the strand of a file share (shares.h). Only the
// targets that commit a cursor themselves, with advance_entries(), need to know of that.
#pragma once

#include <utility>

#include "port/event_source.h"

namespace ph::port {

class StrandSource : public EventSource {
 public:
  virtual bool busy() const = 0;
  virtual void run(Task task) = 0;
};

/// Returns true while the source waits for a file share. take_back() may then fail, and succeed later.
inline bool waits_for_share(const EventSource& source) {
  const auto* const on_strand = dynamic_cast<const StrandSource*>(&source);
  return on_strand != nullptr && on_strand->busy();
}

/// Runs `work` when the source has handled all earlier calls: at once, unless it waits for a file share. Call
/// advance_entries() only within such work.
template <class Work>
void in_turn(EventSource& source, Work work) {
  if (auto* const on_strand = dynamic_cast<StrandSource*>(&source))
    on_strand->run(std::move(work));
  else
    work();
}

}  // namespace ph::port
