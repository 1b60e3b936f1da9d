// BridgeFlag: decides whether a CONNECT of version 3.1.1 has the bridge flag, which many brokers do not know. Pure.
//
// Some of them refuse the protocol version, and others close the connection. A broker that is just starting also closes
// it, so the flag gets one more attempt after a connection without it has worked.
#pragma once

#include <cstdint>

namespace ph::bridge {

class BridgeFlag {
 public:
  explicit BridgeFlag(bool configured) : state_(configured ? State::first : State::off) {}

  bool set() const { return state_ != State::without && state_ != State::off; }
  /// The broker has refused the protocol version.
  void refused() { state_ = State::off; }
  /// The connection has ended without a valid CONNACK.
  void unanswered() {
    if (state_ == State::first)
      state_ = State::second;
    else if (state_ == State::second)
      state_ = State::without;
    else if (state_ == State::without)
      state_ = State::first;
    else if (state_ == State::last)
      state_ = State::off;
  }
  /// The broker has accepted the connection. Returns false if the client must connect again.
  bool accepted() {
    if (state_ == State::off) return true;
    state_ = state_ == State::without ? State::last : State::known;
    return state_ == State::known;
  }

 private:
  enum class State : uint8_t { first, second, without, last, known, off };
  State state_;
};

}  // namespace ph::bridge
