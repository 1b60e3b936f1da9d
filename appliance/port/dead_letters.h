// DeadLetters: events that a receiver or sink rejected permanently. They are durable, with one file for each route; an
// operator reads them with `posthouse dead-letter`. store/dead_letter implements it.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "base/time.h"

namespace ph::port {

struct DeadLetter {
  WallTime at{};
  std::string route;
  std::string target;
  std::string category;
  std::string reason;
  StreamId stream;  // with [first, last): position of the events in their source
  uint64_t first = 0;
  uint64_t last = 0;
  Slice block;  // encoded (codec/event/block.h)
};

/// Encodes a letter: u8 version 1, varint time in milliseconds since the epoch, sized route, target, category and
/// reason, varint stream, first, last - first, then the block up to the end.
std::string encode(const DeadLetter& letter);
/// Errors: dead_letter.malformed, dead_letter.newer_version. The block shares `bytes`.
Result<DeadLetter> decode_dead_letter(const Slice& bytes);

class DeadLetters {
 public:
  virtual ~DeadLetters() = default;
  /// Writes letters to disk. Call it on the disk thread; the letters are durable when it returns. If one of the latest
  /// letters has the same route, target, stream and first position, the letter is not written again, because a crash
  /// between letter and cursor repeats it.
  virtual Result<> append(const std::vector<DeadLetter>& letters) = 0;
};

namespace dead_letter_errors {
inline constexpr ErrorCode malformed{"dead_letter.malformed"};
inline constexpr ErrorCode newer_version{"dead_letter.newer_version"};
}  // namespace dead_letter_errors

}  // namespace ph::port
