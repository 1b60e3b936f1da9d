// ConnectionChain: finds out whether a producer can still trust its sequence numbers. A machine that resumes from a
// snapshot of its memory gives known numbers to new records, and Kafka acknowledges these without storing them. But
// such a machine loses all its connections. So after the loss of one, another one that is older than this loss must
// answer. Pure, and for any thread.
#pragma once

#include <cstdint>
#include <mutex>
#include <optional>
#include <set>

namespace ph::io {

class ConnectionChain {
 public:
  /// Identifies a broker, which has one connection at a time.
  using Broker = uint64_t;
  enum class Request : uint8_t { other, producer_id, records };

  /// `broker` is nullopt for a connection that only serves to find the brokers.
  void answered(std::optional<Broker> broker, Request request);
  void closed(Broker broker);

  /// Returns true if the producer must end.
  bool broken() const;
  /// Returns true if a broker may have acknowledged records that it has not stored. Then the chain is broken, too.
  bool doubts_reports() const;

 private:
  mutable std::mutex mutex_;
  std::set<Broker> open_;       // their connections have answered
  std::set<Broker> witnesses_;  // those that are older than a loss that no answer has explained yet
  bool numbered_ = false;       // the producer has its id
  bool broken_ = false;
  bool doubts_reports_ = false;
};

}  // namespace ph::io
