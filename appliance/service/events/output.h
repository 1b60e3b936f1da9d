// Output: the interface of everything that pulls events from the sources of a node (port/event_source.h): its files,
// its MQTT clients, and the upstreams of all protocols. node/targets.cc lists the protocols. Event plane's loop.
//
// The node calls start(), then finish(), and stop() when drained() is true or the time is up. It destroys the object
// when settling() is false. A reload that changes an upstream or a route does the same, and opens new outputs.
#pragma once

#include <vector>

#include "base/metric_values.h"
#include "port/event_source.h"
#include "service/events/condition.h"
#include "service/events/upstream_status.h"

namespace ph::relay {

class Output {
 public:
  virtual ~Output() = default;
  virtual void start() = 0;
  /// Takes and sends no more events. Responses can still arrive: wait for drained() if there is time.
  virtual void finish() = 0;
  virtual bool drained() const = 0;
  /// Ends all connections. Events without a response are sent again after the next start.
  virtual void stop() {}
  /// Returns true while the object waits for a commit of its own.
  virtual bool settling() const { return false; }
  /// Sends the present events of `source` without waiting for a batch interval. No effect for sources of other outputs.
  virtual void hurry(const port::EventSource& /*source*/) {}
  /// Returns true if the cursor of `source` has passed events whose write has failed, and will be repeated.
  virtual bool repeats_write(const port::EventSource& /*source*/) const { return false; }
  /// Takes the counters of `source`, and counts events as queued that its cursor has passed before their write.
  virtual void count_unwritten(const port::EventSource& /*source*/, port::TargetCounters& /*counters*/) const {}
};

/// An output to other machines: one [[upstream]].
class UpstreamOutput : public Output {
 public:
  virtual UpstreamStatus status() const = 0;
  /// Returns the numbers of this protocol (values_of()).
  virtual std::vector<MetricValue> metrics() const { return {}; }
  /// Adds the faults of this protocol. `now` is the result of status(). The node itself reports an upstream without a
  /// reachable receiver. By default, adds the servers that refuse all events, and the categories whose names clash.
  virtual void add_conditions(const UpstreamStatus& now, Conditions& to) const;
};

}  // namespace ph::relay
