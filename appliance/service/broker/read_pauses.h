// ReadPauses: decides when the worker does not read from a client, so that TCP slows the client down.
//
//   time slice   its packets took too long; other clients come first (docs/turns.md)
//   held back    its messages go to a worker with a full mailbox, or wait for the disk
//   rate         it sends more than its listener allows
//
// Pauses for subscribers that cannot keep up are in backpressure.h.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <vector>

#include "service/broker/connections.h"
#include "service/broker/throttle.h"

namespace ph::broker {

class ReadPauses {
 public:
  ReadPauses(WorkerContext& context, Connections& connections);

  /// Call after packets were handled. `changed`: records of durable sessions have changed.
  void on_received(ClientConnection& connection, uint64_t messages, uint64_t bytes, bool changed);
  /// The connection's time slice has expired: continues it with resume_slice() when other connections had theirs.
  void yield(const ClientConnection& connection);
  /// Does not read from the client until mailboxes and journal are below their bounds.
  void hold_back(ClientConnection& connection);
  /// Charges the client's user with a message. The caller releases the charge when the message is on disk. The journal
  /// writes in the order of arrival: if one user could fill it, the acknowledgements of all others would wait. So the
  /// clients of a user above its share are held back.
  session::Charge charge_journal(ClientConnection& connection, size_t bytes);

 private:
  void schedule_slice();
  void next_slice();
  void release_held_back();
  void release_throttled();

  WorkerContext& context_;
  Connections& connections_;
  std::deque<uint64_t> yielded_;
  bool slice_scheduled_ = false;
  std::deque<uint64_t> held_back_;
  std::unique_ptr<port::Timer> held_back_timer_;
  std::multimap<Instant, uint64_t> throttled_;  // connections by the end of their pause
  std::unique_ptr<port::Timer> throttle_timer_;
};

}  // namespace ph::broker
