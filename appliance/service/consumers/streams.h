// Streams: the running responses of reads, downloads and replays. Each takes pieces from its producer no faster than
// its client reads them, and holds at most two. Event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "service/consumers/context.h"

namespace ph::consumers {

struct Piece {
  enum class Then : uint8_t {
    more,
    wait,  // until the category grows, or for kLookEvery
    end,
    abort,  // the client must not take the response for a complete one
  };
  std::optional<http::Response> head;  // of the first piece; with a status of 300 or more, the whole response
  std::string prefix;                  // sent before `bytes`
  std::string bytes;
  Then then = Then::more;
};

/// Calls `done` once, later on the loop. An error before the first piece is the response; a later one aborts it.
using Producer = std::function<void(std::function<void(Result<Piece>)> done)>;

/// `whole` is false if the response has failed, or its client has left.
using Ended = std::function<void(bool whole)>;

class Streams {
 public:
  static constexpr size_t kMax = 32;  // half of a server's connections
  /// Beyond kMax, for administrators if consumers have the places, and again for their finite streams if followers do.
  static constexpr size_t kReserve = 4;
  static constexpr size_t kOfKeyMax = 16;
  static constexpr Duration kLookEvery = 1s;

  explicit Streams(const Context& context);
  ~Streams();

  /// Errors: consumer.full.
  Result<> check_room(const http::Exchange& exchange);
  /// Requires that check_room() has succeeded.
  void begin(const http::ExchangePtr& exchange, Producer producer, Ended ended = {});
  /// The same for a path without a category. The growth of any category ends its waits.
  void begin_search(const http::ExchangePtr& exchange, Producer producer);

 private:
  class Stream;
  void add(std::shared_ptr<Stream> stream);
  void look();
  void remove_ended();

  const Context& context_;
  std::vector<std::shared_ptr<Stream>> streams_;
  std::unique_ptr<port::Timer> timer_;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::consumers
