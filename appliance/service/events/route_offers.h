// RouteOffers: the sending end of the comparison of retained values, for one route with topics and a link
// (docs/retained_state.md). It appends a summary to the route's spool, and then the values that a receiver lacks.
// Event plane's loop.
//
// Bounds: the spool has one summary, or about kWindowBytes of values, that no link has passed on yet. So a comparison
// neither fills the spool nor displaces events, and it advances at the link's `rate`.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "codec/event/block.h"
#include "port/loop.h"
#include "port/retained_state.h"
#include "store/commit/committer.h"
#include "store/spool/segment_log.h"

namespace ph::relay {

class RouteOffers {
 public:
  static constexpr size_t kWindowBytes = 256UL * 1024;

  struct Route {
    std::string category;
    std::vector<std::string> topics;
    std::string only_link;  // the name of its upstream; empty: it has several links
    spool::SegmentLog* log = nullptr;
    /// Returns the block that the route would store for the message; nullopt if it takes none.
    std::function<std::optional<event::Block>(port::Message)> block_of;
    std::function<bool()> has_room;
    /// Returns true if a link of the route has passed on the record with this sequence.
    std::function<bool(uint64_t sequence)> sent;
  };
  RouteOffers(Route route, NodeId self, port::RetainedState& state, port::Loop& loop, commit::Committer& committer);

  const std::string& category() const { return route_.category; }
  /// Sends a new summary soon.
  void compare();
  /// Does the same if it differs from the last one. A difference that the last comparison has not ended is left alone.
  void compare_if_changed();
  /// Takes a receiver's answer to a summary.
  void take(const std::vector<link::RetainedParts>& differing);
  /// Takes a receiver's report, and raises the values for which it is right. RetainedState::watch() tells of that.
  void take_beaten(const std::vector<link::BeatenValue>& values);
  /// Appends the retained commands that have come from this upstream, if the route leads back to it.
  /// `forgotten_by`: as for RetainedState::search_commands().
  void return_commands(const std::string& upstream, const std::optional<link::RetainedRuns>& forgotten_by);
  /// Appends nothing more.
  void stop();
  bool writing() const { return writing_; }

 private:
  /// The values of one origin that receivers lack.
  struct Difference {
    std::vector<bool> parts;      // of its digests
    uint64_t above = UINT64_MAX;  // version
  };
  using Wanted = std::map<uint64_t, Difference>;  // by origin
  /// The values of one origin that a summary covers.
  struct Covered {
    std::vector<std::pair<uint32_t, uint32_t>> hashes;  // bucket and hash
    uint64_t newest = 0;                                // version
  };

  struct Reports {
    link::BeatenValues values;
    Instant latest{};
  };
  /// Hashes of the parts that answers have shown to differ, each with the digests of both sides.
  struct Answered {
    std::set<uint64_t> last;    // summary
    std::set<uint64_t> before;  // it; empty if their values are to be sent again
  };

  /// One search of the route's topics, and its purpose.
  struct Pass {
    enum class For : uint8_t { returned_commands, wanted_values, beaten_values, summary, changed_summary };
    For purpose = For::summary;
    std::unique_ptr<port::RetainedState::Search> search;  // null: ended
    std::vector<port::Message> found;                     // of the last step, and not handled yet
    Instant found_at{};
    Wanted wanted;
    Reports reports;
    std::map<uint64_t, Covered> covered;  // by origin
  };

  void schedule(Duration delay);
  void begin_pass();
  void step();
  bool is_returning() const { return pass_ && pass_->purpose == Pass::For::returned_commands; }
  void raise_beaten();
  void summarize();
  void append_summary();
  void append_values();
  void append(event::Block block);
  void commit();

  const Route route_;
  const NodeId self_;
  port::RetainedState& state_;
  port::Loop& loop_;
  commit::Committer& committer_;
  const StreamId stream_;  // of the appended blocks, whose identity only has to be unique
  uint64_t appended_ = 0;
  std::optional<Pass> pass_;
  std::map<uint64_t, link::RetainedDigests> digests_;  // of the last summary, by origin
  Wanted wanted_;                                      // since the start of the present pass
  Reports reports_;                                    // likewise
  Answered answered_;
  std::optional<Pass::For> summary_due_;
  bool return_due_ = false;
  std::optional<link::RetainedRuns> forgotten_by_;  // of the last return
  std::optional<uint64_t> unsent_;                  // sequence of the last block, until a link has passed it on
  size_t window_used_ = 0;
  bool writing_ = false;
  bool stopped_ = false;
  const std::unique_ptr<port::Timer> timer_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::relay
