// FarCheck: finds the events that the receivers of an upstream have acknowledged and then lost, before the end of their
// path (core/link/docs/far_owed.md). It asks each connection with RESUME. A settled position is lost if it has no far
// acknowledgement, and no receiver owes one. Owned by an Upstream; it stores nothing.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "core/link/sender.h"
#include "port/loop.h"

namespace ph::relay {

class FarCheck {
 public:
  // The interval doubles while no connection changes.
  static constexpr Duration kIntervalMin = 1s;
  static constexpr Duration kIntervalMax = 60s;
  static constexpr size_t kStreamsAsked = 32;  // in one RESUME

  struct Options {
    size_t addresses = 1;
    size_t connections = 1;  // to each address
    Duration gone_after{};   // an address that is unreachable for this time owes nothing
    std::function<void(size_t connection, const link::Resume&)> send;
    std::function<void(StreamId, const link::FarWait&)> lost;
  };
  FarCheck(Options options, link::Sender& sender, port::Loop& loop);

  /// The connection has resumed.
  void connected(size_t connection);
  void disconnected(size_t connection);
  /// Returns false if the frame answers no request of this object.
  bool take(size_t connection, const link::Resumed& answer);

 private:
  struct Connection {
    bool up = false;
    bool answered = false;  // in the running check; it stays valid, so a link that keeps breaking prevents none
    size_t unanswered = 0;
    Instant down_since{};
  };
  bool awaits_receiver() const;
  void begin();
  void ask(size_t connection);
  void conclude();

  const Options options_;
  link::Sender& sender_;
  port::Loop& loop_;
  std::vector<Connection> connections_;
  std::map<StreamId, link::FarWait> unclaimed_;  // of the running check; empty: there is none
  Duration interval_ = kIntervalMin;
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::relay
