// Framer: cuts the byte stream of a syslog connection into messages (RFC 6587). Pure.
//
// Each frame shows its own framing. One that begins with a number, a space and '<' has that many bytes. Any other ends
// with a newline or a zero byte. No input is an error, so no byte is discarded except for lengths and terminators.
//
// Bound: `size_max` bytes. A longer message is passed on in pieces of that size.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "base/bytes.h"

namespace ph::syslog {

class Framer {
 public:
  /// `continued`: the bytes are a further piece of the previous message. They may be empty.
  using Receiver = std::function<void(ByteView message, bool continued)>;

  explicit Framer(size_t size_max) : size_max_(size_max) {}

  void feed(ByteView bytes, const Receiver& to);
  /// Returns true while bytes of a message with a length are missing.
  bool lacks_bytes() const { return state_ == State::counted; }
  /// Passes on the incomplete message at the end of the stream.
  void finish(const Receiver& to);

 private:
  enum class State : uint8_t { between, length, after_length, counted, terminated };

  /// Returns true if the byte belongs to the length in front of a message.
  bool take_length(char c);
  void take(ByteView bytes, bool complete, const Receiver& to);

  const size_t size_max_;
  State state_ = State::between;
  size_t missing_ = 0;  // bytes of a counted message
  std::string held_;    // the beginning of the frame
  bool continued_ = false;
};

/// Returns a message without the newlines, carriage returns and zero bytes at its end.
ByteView without_terminator(ByteView message);

}  // namespace ph::syslog
