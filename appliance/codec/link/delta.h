// DELTA: a small EVENTS, REPORT or TALLY frame, compressed against the previous ones of its type on the connection. One
// message alone does not compress, but it repeats nearly all of its predecessor. Only for receivers with
// features::delta. The body of the frame, whose type is 27:
//
//   u8    type of the inner frame
//   rest  its body, at most kDeltaMax bytes, as raw deflate (RFC 1951). The preset dictionary is the end of the bodies
//         of this type in earlier DELTA frames: 2,048 bytes for EVENTS, otherwise 1,024
//
// With features::long_delta, the type of EVENTS may have the bit 0x80. Such frames have a dictionary of their own, of
// 24 KiB, and a body of at most kLongDeltaMax bytes. A metered link uses them: a shop with a hundred devices would
// otherwise pay for the topic and the client id of each message.
//
// These bytes are all the state of a connection. A stream of zstd would cost a receiver over 100 KiB for each gateway.
// CREDIT counts the size of the inner frame.
#pragma once

#include <array>
#include <cstddef>
#include <string>

#include "codec/link/frames.h"

namespace ph::link {

inline constexpr size_t kDeltaMax = 8UL * 1024;
inline constexpr size_t kLongDeltaMax = 32UL * 1024;
using DeltaHistories = std::array<std::string, 4>;  // by type

/// The frames of a type need one writer for each connection, and must all be sent, in order.
class DeltaWriter {
 public:
  /// Returns a DELTA frame, or `frame` itself if it is too long or of another type.
  Encoded wrap(Encoded frame, bool long_dictionary = false);

 private:
  DeltaHistories histories_;
};

class DeltaReader {
 public:
  struct Next {
    Decoded decoded;   // of the inner frame, for DELTA
    size_t taken = 0;  // of the input
    size_t history = 0;
    Slice inner;  // owns the bytes of the inner frame; empty without DELTA
  };
  /// Like decode(). It can be repeated, so that a frame can wait for memory.
  Result<Next> peek(ByteView bytes) const;
  /// Call it once for each complete frame.
  void pass(const Next& next);

 private:
  DeltaHistories histories_;
};

}  // namespace ph::link
