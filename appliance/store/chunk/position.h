// Position: a place between two lines of a category, for consumers. Later lines have greater positions.
//
// Text: <date>_<counter>-<offset>-<inflated>-<tag>, such as 2026-12-26_000002-00000004d2-0000000000-3ca6e839. The last
// three fields are hexadecimal. All have a fixed width, so the texts of one category sort like their positions. The tag
// is a checksum of node id and category: a position of another node or category would skip events here. Its low
// bits are XORed with a mark, which names the history of the store (history.h). Positions of 0.2.0 have the mark 0.
#pragma once

#include <compare>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/ids.h"
#include "base/result.h"
#include "store/chunk/chunk_name.h"

namespace ph::chunk {

/// The default value lies before all lines.
struct Position {
  ChunkName chunk;
  uint64_t offset = 0;    // in the file; if it is compressed, the beginning of a member or frame
  uint64_t inflated = 0;  // bytes of lines that follow `offset` in a compressed file
  auto operator<=>(const Position&) const = default;
};

/// Writes and reads the positions of one category on one node.
class PositionText {
 public:
  static constexpr uint32_t kMarkMax = (1U << 20) - 1;

  PositionText(const NodeId& node, std::string_view category);

  std::string write(const Position& position, uint32_t mark = 0) const;
  /// Errors: chunk.bad_position.
  Result<Position> read(std::string_view text) const;
  /// Requires a text that read() accepts.
  uint32_t mark_of(std::string_view text) const;

 private:
  uint32_t tag_;
};

namespace errors {
inline constexpr ErrorCode bad_position{"chunk.bad_position"};
}  // namespace errors

}  // namespace ph::chunk
