// AckSender: collects the acknowledgements of one connection during a turn of the loop, and sends one ACK for each
// stream. A part of the link server's session. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <utility>

#include "codec/link/frames.h"
#include "service/link/far_debts.h"

namespace ph::relay {

class AckSender {
 public:
  static constexpr size_t kEntriesMax = 4096;  // of each list in one ACK

  AckSender(FarDebts& debts, std::function<void(const link::Frame&)> send) : debts_(debts), send_(std::move(send)) {}

  /// Adds to the next ACK of the stream.
  void add(StreamId stream, const link::Ack& ack);
  /// Sends all that was added. `sender` and `target` are those of the connection's link::StreamKey.
  void flush(const NodeId& sender, uint64_t target);
  /// Sends `ack` now, in as many frames as its lists need: a peer decides how many ranges there are.
  void send(const NodeId& sender, uint64_t target, link::Ack& ack);

 private:
  FarDebts& debts_;
  const std::function<void(const link::Frame&)> send_;
  std::map<StreamId, link::Ack> pending_;
};

}  // namespace ph::relay
