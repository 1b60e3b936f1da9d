#include "service/consumers/streams.h"

#include <fmt/core.h>

#include <algorithm>
#include <deque>
#include <utility>

#include "base/log.h"

namespace ph::consumers {
namespace {

/// Streams of a lower rank cannot take the last places of a higher one.
size_t rank_of(const http::Exchange& exchange) {
  if (!owner_of(exchange).empty()) return 0;
  const std::string* const follow = exchange.query().find("follow");
  return follow && *follow == "true" ? 1 : 2;
}

}  // namespace

class Streams::Stream : public std::enable_shared_from_this<Stream> {
 public:
  Stream(http::ExchangePtr exchange, Producer producer, Ended ended, std::string category)
      : exchange_(std::move(exchange)),
        producer_(std::move(producer)),
        ended_(std::move(ended)),
        category_(std::move(category)) {}

  bool reads(const std::string& category) const { return category_.empty() || category_ == category; }

  /// Returns null if the response has ended, or its client has left.
  const http::Exchange* running() const {
    return exchange_ && (!begun_ || exchange_->write({})) ? exchange_.get() : nullptr;
  }

  /// The category may have grown, also behind the piece that is being produced.
  void wake() {
    waiting_ = false;
    woken_ = true;
    produce();
  }

  /// Reports the end once, and returns the exchange for the last word.
  http::ExchangePtr finish(bool whole) {
    if (ended_) std::exchange(ended_, {})(whole);
    return std::exchange(exchange_, {});
  }

 private:
  static constexpr size_t kPiecesMax = 2;
  static constexpr size_t kWriteMax = http::kStreamUnsentMax / 2;

  void produce() {
    if (!running() || producing_ || waiting_ || complete_ || pieces_.size() >= kPiecesMax) return;
    producing_ = true;
    woken_ = false;
    producer_([weak = weak_from_this()](Result<Piece> piece) {
      if (const auto self = weak.lock()) self->take(std::move(piece));
    });
  }

  void take(Result<Piece> piece) {
    producing_ = false;
    if (!exchange_) return;
    if (!piece && !begun_) return refuse(*finish(false), piece.error());
    if (!piece) {
      log_warn("consumer_stream_failed", {{"caller", exchange_->caller().name}, {"error", piece.error().to_string()}});
      piece = Piece{.then = Piece::Then::abort};
    }
    if (!std::exchange(begun_, true)) {
      if (piece->head->status >= 300) return finish(false)->respond(std::move(*piece->head));
      exchange_->begin(std::move(*piece->head));
      if (exchange_->request().method == "HEAD") return finish(true)->end();
    }
    waiting_ = piece->then == Piece::Then::wait && !woken_;
    complete_ = piece->then == Piece::Then::end || piece->then == Piece::Then::abort;
    pieces_.push_back(std::move(*piece));
    produce();
    if (!draining_) send();
  }

  void send() {
    draining_ = false;
    while (exchange_ && !pieces_.empty()) {
      Piece& piece = pieces_.front();
      const ByteView part = ByteView(piece.bytes).substr(sent_, kWriteMax);
      if (!piece.prefix.empty() || !part.empty()) {
        sent_ += part.size();
        draining_ = exchange_->write(std::exchange(piece.prefix, {})) && exchange_->write(part);
        return exchange_->when_drained([weak = weak_from_this()] {
          if (const auto self = weak.lock()) self->send();
        });
      }
      if (piece.then == Piece::Then::end) return finish(true)->end();
      if (piece.then == Piece::Then::abort) return finish(false)->abort();
      pieces_.pop_front();
      sent_ = 0;
      produce();
    }
  }

  http::ExchangePtr exchange_;  // null: ended
  const Producer producer_;
  Ended ended_;
  const std::string category_;  // empty: any
  std::deque<Piece> pieces_;
  size_t sent_ = 0;  // bytes of the first piece
  bool begun_ = false;
  bool producing_ = false;
  bool draining_ = false;
  bool waiting_ = false;
  bool woken_ = false;     // since the producer was called
  bool complete_ = false;  // the last piece was produced
};

Streams::Streams(const Context& context) : context_(context), timer_(context.loop.make_timer()) {
  watch_ = context.consumers.watch([this](const std::string& category) {
    for (const auto& stream : streams_)
      if (stream->reads(category) && stream->running()) stream->wake();
  });
}

Streams::~Streams() = default;

Result<> Streams::check_room(const http::Exchange& exchange) {
  remove_ended();
  const std::string& owner = owner_of(exchange);
  const auto same_key = [&](const auto& stream) { return !owner.empty() && owner_of(*stream->running()) == owner; };
  const size_t rank = rank_of(exchange);
  const auto not_lower = [rank](const auto& stream) { return rank_of(*stream->running()) >= rank; };
  if (streams_.size() < kMax + rank * kReserve && std::cmp_less(std::ranges::count_if(streams_, not_lower), kMax) &&
      std::cmp_less(std::ranges::count_if(streams_, same_key), kOfKeyMax))
    return {};
  ++context_.consumers.counters().refused_requests;
  return fail(chunk::consumer_errors::full,
              fmt::format("a node serves at most {} streams of events at once, and {} for one key", kMax, kOfKeyMax));
}

void Streams::begin(const http::ExchangePtr& exchange, Producer producer, Ended ended) {
  add(std::make_shared<Stream>(exchange, std::move(producer), std::move(ended), exchange->parameter("category")));
}

void Streams::begin_search(const http::ExchangePtr& exchange, Producer producer) {
  add(std::make_shared<Stream>(exchange, std::move(producer), Ended(), ""));
}

void Streams::add(std::shared_ptr<Stream> stream) {
  streams_.emplace_back(std::move(stream))->wake();
  context_.consumers.counters().streams = streams_.size();
  if (!timer_->pending()) timer_->start(kLookEvery, [this] { look(); });
}

void Streams::remove_ended() {
  for (const auto& stream : streams_)
    if (!stream->running()) stream->finish(false);
  std::erase_if(streams_, [](const auto& stream) { return !stream->running(); });
  context_.consumers.counters().streams = streams_.size();
}

void Streams::look() {
  remove_ended();
  for (const auto& stream : streams_) stream->wake();
  if (!streams_.empty()) timer_->start(kLookEvery, [this] { look(); });
}

}  // namespace ph::consumers
