// BlockGate: applies the filters of a route to events that already are blocks: those of other nodes, replayed ones, and
// dead letters that are sent again. With the inputs and the agent, which filter before they make a block, each event
// of a route thus passes the same Filter. Pure; one thread.
//
// An event keeps its id. A masked line has another size than its positions, which a LineTable records, and a dropped
// line ends a block. So later nodes recognize duplicates as if no filter had run.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/event/block.h"
#include "core/filter/filter.h"

namespace ph::intake {

/// Returns the text of event::encode_source() without its secrets.
std::string masked_source(const filter::Filter& filter, ByteView source);
/// Masks the properties, the source and the topic of a message. If the topic changes, the message loses its stamp,
/// which belongs to the retained value of the original topic.
void mask_context(const filter::Filter& filter, event::Block& message);

class BlockGate {
 public:
  /// The ends of this many pieces of oversize lines are kept as context for the next ones. The oldest is forgotten.
  static constexpr size_t kPiecesMax = 64;

  /// Without `drops`, only the masks apply. Returns null if no rule is left. The rules must be valid.
  static std::unique_ptr<BlockGate> make(std::vector<filter::Rule> rules, bool drops);
  explicit BlockGate(std::vector<filter::Rule> rules);

  struct Passed {
    std::vector<event::Block> blocks;  // in their order
    filter::Filter::LineCounts counts;
  };
  /// Filters events that arrive from another node.
  Passed pass(const event::Block& block) { return pass(block, false); }
  /// Filters events that may have passed these filters before. With `keep = 'card=\d+'` and a mask for the digits, a
  /// stored "card=***" would now be dropped. So `keep` spares an event that has the replacement of a mask.
  Passed pass_again(const event::Block& block) { return pass(block, true); }

 private:
  struct Piece {
    event::EventId id;
    std::string end;  // of the line so far, without masks
  };
  Passed pass(const event::Block& block, bool again);
  Passed pass_message(event::Block message, bool again);
  Passed pass_lines(const event::Block& block, bool again);
  filter::Filter::Outcome filter_piece(const event::Block& block, const filter::Filter& filter);
  const filter::Filter& filter_for(ByteView event, bool again);

  const std::vector<filter::Rule> rules_;
  const std::shared_ptr<const filter::Filter> filter_;
  std::shared_ptr<const filter::Filter> without_keep_;  // made when it is first needed
  std::deque<Piece> pieces_;
};

}  // namespace ph::intake
