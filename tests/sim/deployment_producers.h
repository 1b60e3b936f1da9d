// The programs that give events to the nodes of a deployment. Each tells the ledger when the product has become
// responsible for an event:
//
//   files        when the line is written and synced. deployment_writers.cc has the rules of rotation
//   MQTT         at PUBACK
//   HTTP, OTLP   at status 200
//   syslog       when the node has run for some seconds after the message, because the protocol has no acknowledgement
#pragma once

#include <memory>

#include "sim/deployment_stage.h"

namespace ph::sim {

class EventProducer {
 public:
  virtual ~EventProducer() = default;
  /// Makes a few events.
  virtual void produce() = 0;
  virtual void each_second() {}
  /// Returns whether an acknowledgement is outstanding.
  virtual bool waits() const { return false; }
  /// Takes the state of the same producer of another run, whose disk its host has got.
  virtual void continue_with(const EventProducer& /*later*/) {}
};

/// Requires is_file(kind).
std::unique_ptr<EventProducer> make_writer(Stage& stage, size_t host, InputKind kind);
/// Requires !is_file(kind).
std::unique_ptr<EventProducer> make_sender(Stage& stage, size_t host, InputKind kind);

}  // namespace ph::sim
