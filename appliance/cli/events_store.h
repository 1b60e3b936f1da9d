// EventStore: the place from which `posthouse events` takes the events of one category, and where it keeps the position
// and the lease of a named consumer. events_read.cc does the rest for all stores: output, --exec, the wait for a lease,
// its renewal, warnings and exit codes.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"

namespace ph::cli {

inline constexpr int kGap = 3, kLeased = 4;  // exit codes

namespace store_errors {
inline constexpr ErrorCode invalid{"events.invalid"};        // an argument or a position; exit code 2
inline constexpr ErrorCode gap{"events.gap"};                // exit code 3
inline constexpr ErrorCode leased{"events.leased"};          // another run holds the lease; exit code 4 after --wait
inline constexpr ErrorCode lease_lost{"events.lease_lost"};  // another run has taken it; exit code 4
}  // namespace store_errors

/// Stored events that were deleted before this read.
struct EventGap {
  std::string after, until;  // positions, or names of objects
  std::string node;          // the member or writer; may be empty
  bool certain = true;
};

struct EventBatch {
  std::string position;
  uint64_t events = 0;
  std::string lines;
  bool with_context = false;         // each line is a JSON object whose last member has the event
  bool last = false;                 // it reaches the end that the category had at the first read() of this store
  std::vector<EventGap> gaps;        // before `lines`
  uint64_t missed_bytes = 0;         // that retention deleted since the last confirmation
  std::vector<std::string> damaged;  // chunks or objects whose rest was skipped
  std::vector<std::string> absent;   // members that were not read
};

/// Errors are returned, not printed. Those without a code of store_errors have the exit code 1.
class EventStore {
 public:
  using Take = std::function<void(const EventBatch& batch)>;
  struct Read {
    std::string after;       // empty: the position of the consumer, or the oldest event
    bool one_batch = false;  // return after the first batch with events, which has up to 1 MiB
    std::string lease;       // id of this run; empty without a named consumer
    Duration lease_time{};   // above 0: take the lease first, unless another run holds it. 0: this run must hold it
  };

  virtual ~EventStore() = default;
  virtual Result<> read(const Read& what, const Take& take) = 0;
  /// Returns the stored position. If `lease` is not empty, no other run may have taken the lease since.
  virtual Result<std::string> confirm(const std::string& position, const std::string& lease) = 0;
  /// Extends the lease. Runs on another thread, at the same time as read() and confirm(), also before the lease is
  /// taken.
  virtual Result<> renew(const std::string& lease) = 0;
  /// Has no effect if another run holds the lease.
  virtual Result<> release(const std::string& lease) = 0;
  /// Prints the error of the last read() or confirm() in the words of a server. Returns false if it has none.
  virtual bool print_refusal() const { return false; }
};

}  // namespace ph::cli
