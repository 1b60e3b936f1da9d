// KafkaClient: port::Kafka with librdkafka. The library uses OpenSSL for TLS, and has a thread for each broker. Their
// results wait in a queue, which the loop reads.
#pragma once

#include <future>
#include <list>

#include "port/kafka.h"
#include "port/loop.h"

namespace ph::io {

class KafkaClient final : public port::Kafka {
 public:
  /// `loop` must outlive this object, and this object its producers. The destructor waits for their threads.
  explicit KafkaClient(port::Loop& loop) : loop_(loop) {}
  Result<std::unique_ptr<port::KafkaProducer>> open(const port::KafkaOptions& options,
                                                    port::KafkaHandler& handler) override;

 private:
  class Producer;

  port::Loop& loop_;
  // The end of a producer joins its threads, which may wait for a name server. It therefore runs on another thread.
  std::list<std::future<void>> ending_;
};

}  // namespace ph::io
