#include "service/broker/sys_publisher.h"

namespace ph::broker {

SysPublisher::SysPublisher(WorkerContext& context, Router& router)
    : context_(context), router_(router), timer_(context.loop.make_timer()) {
  outgoing_.set_numbers(context.durable.get());
}

void SysPublisher::start() {
  forwarded_.clear();  // a reload may add a route, which also needs the values that never change
  if (context_.index != 0 || interval_ == context_.options.sys_interval) return;
  interval_ = context_.options.sys_interval;
  stop();
  if (interval_ <= Duration::zero()) return;
  if (!topics_)
    topics_ = std::make_unique<SysTopics>(context_.options.node_name, context_.options.version, context_.loop.now());
  timer_->start(Duration::zero(), [this] { publish(); });
}

void SysPublisher::publish() {
  if (context_.stopping) return;
  topics_->update(sum(context_.counters_of_all), context_.loop.now(), context_.loop.wall_now(),
                  [this](const std::string& topic, const std::string& value) {
                    session::MessageView view;
                    view.topic = topic;
                    view.payload = value;
                    view.retain = true;
                    view.received = context_.loop.now();
                    outgoing_.reset(view);
                    router_.route(outgoing_, nullptr);
                    forwarded_.erase(topic);
                  });
  if (context_.tap) forward_to_routes();
  timer_->start(interval_, [this] { publish(); });
}

/// A value that a full route refuses is offered again in the next interval.
void SysPublisher::forward_to_routes() {
  for (const auto& [topic, value] : topics_->values()) {
    if (!context_.tap->matches(topic) || !forwarded_.insert(topic).second) continue;
    const auto done = [this, name = topic](const Result<>& stored) {
      if (stored) return;
      context_.loop.post([this, name] {
        context_.counters.dropped_tap_failed.add();
        forwarded_.erase(name);
      });
    };
    context_.tap->take({.topic = topic, .payload = Slice(std::string(value)), .retain = true}, {}, done);
  }
}

}  // namespace ph::broker
