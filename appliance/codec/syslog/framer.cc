#include "codec/syslog/framer.h"

#include <algorithm>

namespace ph::syslog {
namespace {

constexpr size_t kLengthDigitsMax = 9;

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
      take(bytes.substr(0, size), size < bytes.size(), to);
      bytes.remove_prefix(std::min(size + 1, bytes.size()));
    } else if (take_length(bytes.front())) {
      held_.push_back(bytes.front());
      bytes.remove_prefix(1);
    }
  }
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
  for (; bytes.size() > size_max_; bytes.remove_prefix(size_max_)) {
    to(bytes.substr(0, size_max_), continued_);
    continued_ = true;
  }
  if (!complete) {
    held_.erase(0, held_.size() - bytes.size());
    if (held_.capacity() > 2 * size_max_) held_.shrink_to_fit();
    return;
  }
  to(without_terminator(bytes), continued_);
  held_.clear();
  continued_ = false;
  state_ = State::between;
}

void Framer::finish(const Receiver& to) {
  if (state_ != State::between) take({}, true, to);
}

ByteView without_terminator(ByteView message) {
  while (message.ends_with('\n') || message.ends_with('\r') || message.ends_with('\0')) message.remove_suffix(1);
  return message;
}

}  // namespace ph::syslog
