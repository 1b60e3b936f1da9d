// DeadLetterService: lists dead letters, sends them again, or drops them. It serves the API of a running node, and the
// command line while the node is stopped. Loop only; files are read and rewritten on the disk thread.
//
// A letter that is sent again becomes a record of the retry log of its route and target (`retry_log_name`), with a new
// position in a stream of its own, because its receiver refused the old position. Letter, log and counters change in
// one commit, together with a mark. Then the letter is removed from its file, and afterwards the mark. So it is sent
// again exactly once, also after a crash at any moment: a letter with a mark is only removed. It passes the
// present filters of its route, and the events that they drop count as removed.
//
//   GET   /api/v5/spool/dead-letters?route=R&limit=N       {data, meta}
//   POST  /api/v5/spool/dead-letters/retry, .../drop       {"route": R or "", "ids": [...]} or {..., "all": true}
//         answers {letters, events, fresh, no_target, failed}: done; too young to be sure that their source has passed
//         them; of a target that is not configured; too long for a record
//
// Store entries: l/<route>/<id>  the mark: u8 version 1, u8 1 retried, 2 dropped
//                c/dead/<route>  varints: letters and events retried, letters and events dropped
// Bounds: kBatchLetters and kBatchBytes at a time; one operation at a time, another is answered 409.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/metrics.h"
#include "core/intake/block_gate.h"
#include "port/loop.h"
#include "service/http/router.h"
#include "store/commit/committer.h"
#include "store/dead_letter/dead_letters.h"
#include "store/spool/segment_log.h"

namespace ph::admin {

inline constexpr std::string_view kDeadLettersPath = "/api/v5/spool/dead-letters";

/// Returns the name of the log, and of its directory in the spool, with the events to send again. No route can have
/// this name.
std::string retry_log_name(std::string_view route, std::string_view target);

/// Stored as varints in the order of the table.
struct DeadLetterCounters {
  uint64_t retried = 0;  // letters
  uint64_t retried_events = 0;
  uint64_t dropped = 0;
  uint64_t dropped_events = 0;

  using Self = DeadLetterCounters;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(retried, {"dead_letters_retried_total", "Dead letters sent again."}),
      PH_METRIC(retried_events, {"dead_letters_retried_events_total", "Events of these letters."}),
      PH_METRIC(dropped, {"dead_letters_removed_total", "Dead letters removed."}),
      PH_METRIC(dropped_events, {"dead_letters_removed_events_total", "Events of these letters."}),
  };
};
static_assert(all_declared<DeadLetterCounters>());
class DeadLetterService {
 public:
  static constexpr size_t kBatchLetters = 1000;
  static constexpr size_t kBatchBytes = 16UL * 1024 * 1024;
  static constexpr Duration kFresh = std::chrono::seconds(3);

  struct Parts {
    port::Loop& loop;
    port::DiskQueue& disk;
    port::Files& files;
    port::KeyedStore& store;
    commit::Committer& committer;
    dead_letter::DeadLetterFiles& letters;
    std::string directory;  // <data_dir>/dead-letters
    /// The retry log of a route and target; null: not configured.
    std::function<spool::SegmentLog*(const std::string& route, const std::string& target)> log_of;
    /// The gate of a route that has a retry log; null: it has no filters.
    std::function<intake::BlockGate*(const std::string& route)> gate_of = [](const std::string&) { return nullptr; };
  };
  struct Choice {
    std::string route;  // empty: of every route
    std::set<std::string> ids;
    bool all = false;
  };
  struct Done {
    uint64_t letters = 0;
    uint64_t events = 0;
    uint64_t fresh = 0;
    uint64_t no_target = 0;
    uint64_t failed = 0;
  };
  enum class Action : uint8_t { retry = 1, drop = 2 };

  explicit DeadLetterService(Parts parts);
  ~DeadLetterService();

  /// Requires that this object outlives the router's requests.
  void add_routes(http::Router& router);
  void perform(Action action, Choice choice, std::function<void(const Result<Done>&)> done);
  bool busy() const { return busy_; }
  /// By route.
  std::map<std::string, DeadLetterCounters> counters() const;

 private:
  struct Work;
  void list(const http::ExchangePtr& exchange);
  void perform(Action action, const http::ExchangePtr& exchange);
  void gather(const std::shared_ptr<Work>& work);
  void commit(const std::shared_ptr<Work>& work);
  bool take(Work& work, const port::DeadLetter& letter, port::WriteBatch& entries);
  void clear_away(const std::shared_ptr<Work>& work);
  void finish(const std::shared_ptr<Work>& work, Result<> outcome);

  Parts parts_;
  bool busy_ = false;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

/// The answer of retry and drop.
std::string done_json(const DeadLetterService::Done& done);
/// Error: admin.malformed.
Result<DeadLetterService::Done> parse_done(std::string_view json);
/// The body that asks for it.
std::string choice_json(const DeadLetterService::Choice& choice);
/// Returns the document of a list, and its text for a terminal. Errors: admin.malformed.
std::string letters_json(const std::vector<dead_letter::Found>& letters, bool more, uint64_t stray_bytes);
Result<std::string> letters_text(std::string_view json);

}  // namespace ph::admin
