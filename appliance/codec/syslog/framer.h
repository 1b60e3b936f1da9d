// Framer: cuts the byte stream of a syslog connection into messages (RFC 6587). Pure.
//
// Each frame shows its own framing. One that begins with a number, a space and '<' has that many bytes. Any other ends
// with a newline, or with a zero byte in front of another frame or of a pause. No input is an error, so no byte is
// discarded except for lengths and terminators.
//
// Bound: a message of more than `size_max` bytes is passed on in pieces of that size, or less if that would cut a
// character of UTF-8. The framer holds one piece with its context.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "base/bytes.h"

namespace ph::syslog {

/// A message, or the bytes [first, last) of a long one. It is never empty. So that masks find a secret at a cut, the
/// context has `size_max` further bytes of the message on each side, and at least kContextMin.
struct Piece {
  static constexpr size_t kContextMin = 4096;

  ByteView context;
  size_t first = 0;
  size_t last = context.size();
  bool has_end = true;  // the message ends with `context`

  ByteView bytes() const { return context.substr(first, last - first); }
  bool continued() const { return first > 0; }
};

class Framer {
 public:
  using Receiver = std::function<void(const Piece&)>;

  explicit Framer(size_t size_max) : size_max_(size_max) {}

  void feed(ByteView bytes, const Receiver& to);
  /// Returns the bytes that it holds of the incomplete message.
  size_t held() const { return held_.size(); }
  /// Returns true while bytes of a message with a length are missing.
  bool lacks_bytes() const { return state_ == State::counted; }
  /// Returns true if the last bytes are a zero that may end a message, and too few others to show it.
  bool waits_behind_zero() const { return state_ == State::behind_zero; }
  /// Lets that zero end its message. Call it when the sender has paused, because Python's handler sends nothing more.
  void end_at_zero(const Receiver& to);
  /// Passes on the incomplete message at the end of the stream.
  void finish(const Receiver& to);

 private:
  enum class State : uint8_t { between, length, after_length, counted, terminated, behind_zero };

  /// Returns true if the byte belongs to the length in front of a message.
  bool take_length(char c);
  /// Returns true if the byte is used.
  bool take_behind_zero(char c, const Receiver& to);
  void take(ByteView bytes, bool complete, const Receiver& to);

  const size_t size_max_;
  State state_ = State::between;
  size_t missing_ = 0;  // bytes of a counted message
  std::string held_;    // of the current frame
  std::string ahead_;   // behind_zero: the bytes behind the zero
  size_t passed_ = 0;   // bytes of `held_` that are only context
};

/// Passes on the pieces of a whole message, without the newlines, carriage returns and zero bytes at its end.
void split_message(ByteView message, size_t size_max, const Framer::Receiver& to);

}  // namespace ph::syslog
