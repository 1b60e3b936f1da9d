#include "service/http_output/id_conflicts.h"

#include <algorithm>

namespace ph::relay {

IdConflicts::Attempt IdConflicts::sending(const post::Request& request) {
  const WallTime now = loop_.wall_now();
  if (sent_.size() >= kStreamsMax) {
    sent_.clear();
    since_ = std::max(since_, now);
  }
  Attempt out{.serial = ids_.serial(), .maybe_known = request.events};
  for (const post::Piece& piece : request.pieces) {
    const event::Block& block = piece.entry->block;
    if (!ids_.is_own(block)) continue;
    out.own += piece.events;
    uint64_t& end = sent_[block.id.stream];
    // After the clock is set back, the events of an earlier run have later times than this output.
    if (only_path_ && piece.position() >= end && block.accepted_at > since_ && block.accepted_at <= now)
      out.maybe_known -= piece.events;
    end = std::max(end, block.id.last);
  }
  return out;
}

bool IdConflicts::answered(const Attempt& attempt, uint64_t duplicates) {
  // The first request after a snapshot fails on a connection that the server has forgotten. For all this node knows,
  // the server has stored it, so the refusals of the retry prove nothing. Only the pause of the machine does.
  if (duplicates > 0) ids_.check_pause();
  if (duplicates > attempt.maybe_known) ids_.renew(attempt.serial);
  return duplicates > 0 && attempt.own > 0 && attempt.serial != ids_.serial();
}

}  // namespace ph::relay
