#include "io/kafka/connection_chain.h"

namespace ph::io {

void ConnectionChain::answered(std::optional<Broker> broker, Request request) {
  const std::scoped_lock lock(mutex_);
  numbered_ = numbered_ || request != Request::other;
  if (broker) open_.insert(*broker);
  if (broker && witnesses_.contains(*broker)) witnesses_.clear();
  if (request == Request::records && (broken_ || !witnesses_.empty())) broken_ = doubts_reports_ = true;
}

void ConnectionChain::closed(Broker broker) {
  const std::scoped_lock lock(mutex_);
  if (open_.erase(broker) == 0 || !numbered_) return;
  if (witnesses_.empty()) witnesses_ = open_;
  witnesses_.erase(broker);
  broken_ = broken_ || witnesses_.empty();
}

bool ConnectionChain::broken() const {
  const std::scoped_lock lock(mutex_);
  return broken_;
}

bool ConnectionChain::doubts_reports() const {
  const std::scoped_lock lock(mutex_);
  return doubts_reports_;
}

}  // namespace ph::io
