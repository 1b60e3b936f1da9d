// LineStream: a response of lines, for as long as the client listens. A client that reads slowly misses lines: they
// neither delay their source nor use memory, and the caller counts them. Loop only.
#pragma once

#include <memory>

#include "port/loop.h"
#include "service/http/exchange.h"

namespace ph::http {

class LineStream {
 public:
  static constexpr size_t kUnreadMax = 128UL * 1024;  // bytes; above it, lines are refused
  static constexpr Duration kLookEvery = 1s;          // for clients that have gone

  /// Begins the response. `ended` runs once, after `duration` or when the client has gone; destroy the stream then,
  /// which ends the response.
  LineStream(port::Loop& loop, ExchangePtr exchange, Duration duration, port::Task ended);
  ~LineStream() { *alive_ = false; }
  LineStream(const LineStream&) = delete;
  LineStream& operator=(const LineStream&) = delete;

  /// Returns false if the client has gone. `ended` follows within kLookEvery.
  bool connected() const { return exchange_->write({}); }
  /// Returns whether send() would accept a line.
  bool has_room() const { return unread_ < kUnreadMax; }
  /// Sends a line without a newline in it. Returns false if the client reads too slowly.
  bool send(ByteView line);
  /// Runs `ended` before the time is up.
  void end();

 private:
  void look();

  port::Loop& loop_;
  const ExchangePtr exchange_;
  const Instant until_;
  port::Task ended_;  // null: it runs soon
  size_t unread_ = 0;
  std::unique_ptr<port::Timer> timer_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::http
