// ServerUpstream: an upstream whose receivers are servers of other products, each protocol with a class of its own. It
// pulls events from its sources like relay::Upstream. Event plane's loop.
#pragma once

#include <string_view>
#include <vector>

#include "base/metric_values.h"
#include "service/events/upstream_status.h"

namespace ph::relay {

class ServerUpstream {
 public:
  virtual ~ServerUpstream() = default;
  virtual void start() = 0;
  /// Takes and sends no more events. Responses can still arrive: wait for drained() if there is time.
  virtual void finish() = 0;
  virtual bool drained() const = 0;
  /// Ends all connections. Events without a response are sent again after the next start.
  virtual void stop() {}
  /// Returns true while the object waits for a commit of its own.
  virtual bool settling() const { return false; }
  virtual UpstreamStatus status() const = 0;
  /// Returns the numbers of this protocol (values_of()).
  virtual std::vector<MetricValue> metrics() const = 0;
};

}  // namespace ph::relay
