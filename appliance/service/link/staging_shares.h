// StagingShares: how much of the staging each peer uses, so that one peer that never decides on its batches leaves half
// of the staging for the others. Owned by Staging, on the event plane's loop.
//
// A batch keeps the whole segment in which it is stored, even a small one. A peer is therefore charged with the size of
// all segments that hold its batches.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "port/loop.h"
#include "store/spool/segment_log.h"

namespace ph::relay {

class StagingShares {
 public:
  /// A measurement reads an entry for each batch of the peer. Held senders retry once per second.
  static constexpr Duration kMeasureInterval = std::chrono::milliseconds(500);

  static constexpr Duration kLogInterval = std::chrono::minutes(10);

  /// `batches_each`, `bytes_each`: the share of one peer.
  StagingShares(size_t batches_each, uint64_t bytes_each, const spool::SegmentLog& log, port::Loop& loop)
      : batches_each_(batches_each), bytes_each_(bytes_each), log_(log), loop_(loop) {}

  /// Counts a record of the staging log for the peer, until remove().
  void add(const std::string& peer, uint64_t sequence, uint64_t bytes);
  void remove(uint64_t sequence);
  /// Returns true if the peer has used up its share, and logs that at most once in kLogInterval.
  bool full(const std::string& peer);

 private:
  struct Share {
    std::set<uint64_t> sequences;
    uint64_t bytes = 0;  // the last measurement plus later batches
    Instant measure_at{};
    Instant log_at{};
  };
  bool used_up(Share& share) const;
  uint64_t measure(const Share& share) const;

  const size_t batches_each_;
  const uint64_t bytes_each_;
  const spool::SegmentLog& log_;
  port::Loop& loop_;
  std::map<std::string, Share> shares_;                               // by peer; each has a sequence
  std::map<uint64_t, std::map<std::string, Share>::iterator> peers_;  // by sequence
};

}  // namespace ph::relay
