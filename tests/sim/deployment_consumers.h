// The far end of each path of a deployment: the files of its receivers, subscribers, and servers.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "sim/deployment_stage.h"

namespace ph::sim {

class EventConsumer {
 public:
  virtual ~EventConsumer() = default;
  /// Returns all that it has now. Files that an accident has destroyed do not count.
  std::string read();
  /// Returns the same for each of its machines or sessions, in the order of arrival.
  virtual std::vector<std::string> read_each() = 0;
};

/// Returns when the consumer is ready, which can take simulated time.
std::unique_ptr<EventConsumer> make_consumer(Stage& stage, const Destination& destination);

}  // namespace ph::sim
