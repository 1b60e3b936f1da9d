// SysPublisher: publishes figures of the broker as retained messages below $SYS/, every sys_interval: one topic for
// each figure below $SYS/brokers/<node>/, and the topics that Mosquitto's tools read below $SYS/broker/. A value that
// has not changed is not published again. Only the first worker publishes.
#pragma once

#include <memory>
#include <set>

#include "service/broker/router.h"
#include "service/broker/sys_topics.h"

namespace ph::broker {

class SysPublisher {
 public:
  SysPublisher(WorkerContext& context, Router& router);
  /// Call at start and when the options have changed.
  void start();
  void stop() { timer_->cancel(); }

 private:
  void publish();
  void forward_to_routes();

  WorkerContext& context_;
  Router& router_;
  Duration interval_{};
  std::unique_ptr<SysTopics> topics_;
  std::set<std::string> forwarded_;  // topics whose last value the routes have
  std::unique_ptr<port::Timer> timer_;
  session::Outgoing outgoing_;
};

}  // namespace ph::broker
