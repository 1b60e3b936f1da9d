#include "codec/syslog/framer.h"

#include <algorithm>
#include <utility>

#include "base/ascii.h"
#include "base/utf8_cut.h"

namespace ph::syslog {
namespace {

constexpr size_t kLengthDigitsMax = 9;

ByteView without_terminator(ByteView message) {
  while (message.ends_with('\n') || message.ends_with('\r') || message.ends_with('\0')) message.remove_suffix(1);
  return message;
}

enum class Beginning : uint8_t { no, perhaps, yes };

/// Returns whether the bytes begin a frame: with a priority, perhaps behind a length.
Beginning frame_beginning(ByteView bytes) {
  const auto digits = [&bytes](size_t most) {
    size_t count = 0;
    while (count < std::min(most, bytes.size()) && is_digit(bytes[count])) ++count;
    bytes.remove_prefix(count);
    return count > 0;
  };
  const auto skip = [&bytes](char c) {
    const bool there = bytes.starts_with(c);
    if (there) bytes.remove_prefix(1);
    return there;
  };
  if ((!digits(kLengthDigitsMax) || skip(' ')) && skip('<') && digits(3) && skip('>')) return Beginning::yes;
  return bytes.empty() ? Beginning::perhaps : Beginning::no;
}

size_t context_size(size_t size_max) {
  return std::max(size_max, Piece::kContextMin);
}

/// Passes on the pieces from `at` whose context has arrived. Returns the place of the next one.
size_t pass_pieces(ByteView bytes, size_t at, bool complete, size_t size_max, const Framer::Receiver& to) {
  const size_t context = context_size(size_max);
  while (at < bytes.size()) {
    const size_t before = std::min(at, context), rest = bytes.size() - at;
    const bool has_end = rest <= size_max + context;
    if (has_end && !complete) break;
    ByteView text = bytes.substr(at - before, before + size_max + context);
    if (rest <= size_max) text = without_terminator(text);
    const size_t size = size_max - (rest > size_max ? cut_character_size(bytes.substr(at, size_max)) : 0);
    if (text.size() > before) to({text, before, std::min(before + size, text.size()), has_end});
    at += size;
  }
  return at;
}

}  // namespace

void Framer::feed(ByteView bytes, const Receiver& to) {
  // Each search continues after its last result, so a stream with only one kind of terminator is read once.
  const char *newline = nullptr, *zero = nullptr;
  const auto find = [&bytes](const char*& found, char c) {
    if (!found || found < bytes.data()) found = bytes.data() + std::min(bytes.find(c), bytes.size());
    return static_cast<size_t>(found - bytes.data());
  };
  while (!bytes.empty()) {
    if (state_ == State::counted) {
      const size_t size = std::min(missing_, bytes.size());
      missing_ -= size;
      take(bytes.substr(0, size), missing_ == 0, to);
      bytes.remove_prefix(size);
    } else if (state_ == State::terminated) {
      const size_t size = std::min(find(newline, '\n'), find(zero, '\0'));
      const bool undecided = size < bytes.size() && bytes[size] == '\0' && (size > 0 || !held_.empty());
      take(bytes.substr(0, size), size < bytes.size() && !undecided, to);
      if (undecided) state_ = State::behind_zero;
      bytes.remove_prefix(std::min(size + 1, bytes.size()));
    } else if (state_ == State::behind_zero) {
      if (take_behind_zero(bytes.front(), to)) bytes.remove_prefix(1);
    } else if (take_length(bytes.front())) {
      held_.push_back(bytes.front());
      bytes.remove_prefix(1);
    }
  }
}

bool Framer::take_behind_zero(char c, const Receiver& to) {
  const bool next_object = ahead_.empty() && c == '{' && held_.ends_with('}');  // as in GELF
  const Beginning beginning = next_object ? Beginning::yes : frame_beginning(ahead_ + c);
  if (beginning == Beginning::no) {
    state_ = State::terminated;
    take('\0' + std::exchange(ahead_, {}), false, to);
    return false;
  }
  ahead_.push_back(c);
  if (beginning == Beginning::yes) end_at_zero(to);
  return true;
}

void Framer::end_at_zero(const Receiver& to) {
  if (state_ != State::behind_zero) return;
  take({}, true, to);
  feed(std::exchange(ahead_, {}), to);
}

bool Framer::take_length(char c) {
  if (state_ == State::after_length) {
    state_ = c == '<' ? State::counted : State::terminated;
    if (c == '<') held_.clear();
    return false;
  }
  if (state_ == State::length && c == ' ') {
    state_ = State::after_length;
    return true;
  }
  if (c < (state_ == State::between ? '1' : '0') || c > '9' || held_.size() == kLengthDigitsMax) {
    state_ = State::terminated;
    return false;
  }
  missing_ = (state_ == State::between ? 0 : missing_ * 10) + static_cast<size_t>(c - '0');
  state_ = State::length;
  return true;
}

void Framer::take(ByteView bytes, bool complete, const Receiver& to) {
  if (!held_.empty() || !complete) bytes = held_.append(bytes);
  const size_t next = pass_pieces(bytes, passed_, complete, size_max_, to);
  passed_ = complete ? 0 : std::min(next, context_size(size_max_));
  held_.erase(0, complete ? held_.size() : next - passed_);
  constexpr size_t kIdleBytes = 4096;  // each connection keeps this much
  if (held_.capacity() > 2 * std::max(complete ? kIdleBytes : size_max_, held_.size())) held_.shrink_to_fit();
  if (!complete) return;
  state_ = State::between;
}

void Framer::finish(const Receiver& to) {
  end_at_zero(to);
  if (state_ != State::between) take({}, true, to);
}

void split_message(ByteView message, size_t size_max, const Framer::Receiver& to) {
  pass_pieces(without_terminator(message), 0, true, size_max, to);
}

}  // namespace ph::syslog
