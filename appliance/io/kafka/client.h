// KafkaClient: port::Kafka with librdkafka. The library uses OpenSSL for TLS, and has a thread for each broker. Their
// results wait in a queue, which the loop reads. The first producer loads the library, on another thread.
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
  // Work that would stall the loop: the load of the library, which reads many files, and the end of a producer, which
  // joins threads that may wait for a name server.
  std::list<std::future<void>> background_;
};

}  // namespace ph::io
