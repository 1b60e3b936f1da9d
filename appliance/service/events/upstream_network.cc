#include "service/events/upstream_network.h"

#include <algorithm>
#include <cerrno>
#include <optional>
#include <string>

#include "base/limits.h"

namespace ph::relay {
namespace {

constexpr int kTimeoutGrowth = 4;
constexpr unsigned kTimeoutsCounted = 8;  // about a minute and a half; a longer outage is not worth further SYNs
constexpr Duration kRedialAfter = 2s;     // TCP repeats the first SYN after a second

Duration grown_timeout(Duration first, unsigned timeouts, Duration most) {
  Duration out = first;
  for (; timeouts > 0 && out < most; --timeouts) out = std::min(out * kTimeoutGrowth, most);
  return out;
}

}  // namespace

struct UpstreamNetwork::History {
  struct Refusals {
    Instant since{};
    Instant pause_until{};
    Error error;
  };
  unsigned timeouts = 0;
  std::optional<Refusals> refusals;
};

/// Stands between a connection and its handler, and records the outcome. A handler may destroy it in any callback.
class UpstreamNetwork::Attempt final : public port::Connection, private port::ConnectionHandler {
 public:
  Attempt(port::Loop& loop, std::shared_ptr<History> history, Duration pause_max, port::ConnectionHandler& handler)
      : loop_(loop), history_(std::move(history)), pause_max_(pause_max), handler_(handler) {}
  ~Attempt() override { note_end(); }

  void start(port::Network& network, const port::Endpoint& to, port::ConnectOptions options) {
    address_.address = to.to_string();
    if (history_->refusals && loop_.now() < history_->refusals->pause_until) {
      paused_ = loop_.make_timer();
      return paused_->start({}, [this, error = history_->refusals->error] { handler_.on_close(*this, Error(error)); });
    }
    quick_until_ = loop_.now() + options.connect_timeout / 2;
    if (const unsigned timeouts = history_->timeouts; timeouts > 0) {
      options.connect_timeout = grown_timeout(options.connect_timeout, timeouts, kConnectTimeoutMax);
      options.handshake_timeout = grown_timeout(limits::kHandshakeTimeout, timeouts, port::kSlowHandshakeTimeout);
      if (timeouts < kTimeoutsCounted) options.redial_after = kRedialAfter;
    }
    may_be_slow_ = options.connect_timeout < kConnectTimeoutMax;
    inner_ = network.connect(to, std::move(options), *this);
  }

  void refused(const std::string& reason) override {
    note_refusal({port::net_errors::failed, address_.address + ": " + reason, 0});
  }
  void close(Duration linger) override {
    note_end();
    if (inner_) inner_->close(linger);
  }
  void send(Slice bytes) override {
    if (inner_) inner_->send(std::move(bytes));
  }
  void send_copy(ByteView bytes) override {
    if (inner_) inner_->send_copy(bytes);
  }
  void answer(ByteView bytes) override {
    if (inner_) inner_->answer(bytes);
  }
  void notify_below(size_t mark) override {
    if (inner_) inner_->notify_below(mark);
  }
  void pause_reading(bool paused) override {
    if (inner_) inner_->pause_reading(paused);
  }
  bool answers_full() const override { return inner_ && inner_->answers_full(); }
  size_t unsent_bytes() const override { return inner_ ? inner_->unsent_bytes() : 0; }
  uint64_t bytes_acked() const override { return inner_ ? inner_->bytes_acked() : 0; }
  const port::Peer& peer() const override { return inner_ ? inner_->peer() : address_; }

 private:
  void on_open(port::Connection&) override {
    opened_ = true;
    history_->timeouts = loop_.now() < quick_until_ ? 0 : std::min(history_->timeouts, kTimeoutsCounted / 2);
    handler_.on_open(*this);
  }
  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    answered_ = true;
    return handler_.on_data(*this, bytes);
  }
  void on_close(port::Connection&, const Error& why) override {
    Error error = why;
    if (!opened_ && (why.code == port::net_errors::timeout || why.os_error == ETIMEDOUT)) {
      history_->timeouts = std::min(history_->timeouts + 1, kTimeoutsCounted);
      if (may_be_slow_ && why.code == port::net_errors::timeout && why.detail.ends_with(": no answer"))
        error.detail = address_.address + ": the link may be slow, so the next attempt waits longer";
    }
    // With TLS 1.3, a server refuses the certificate after the client has completed its handshake.
    if (!answered_ && why.code == port::net_errors::tls && why.os_error == 0) note_refusal(why);
    note_end();
    handler_.on_close(*this, error);
  }
  void on_drained(port::Connection&) override { handler_.on_drained(*this); }
  bool reads_after_reset() const override { return handler_.reads_after_reset(); }
  bool holds_input() const override { return handler_.holds_input(); }
  bool waits_for_turn() const override { return handler_.waits_for_turn(); }

  void note_refusal(Error error) {
    if (std::exchange(ended_, true)) return;
    const Instant now = loop_.now();
    // A connection that has lasted was accepted, so its end begins a new series.
    const bool continued = history_->refusals && now - begun_ < 2 * port::kSlowHandshakeTimeout;
    const Instant since = continued ? history_->refusals->since : now;
    history_->refusals = {since, now + loop_.random().jitter(std::min(now - since, pause_max_)), std::move(error)};
  }
  void note_end() {
    if (!std::exchange(ended_, true) && answered_) history_->refusals.reset();
  }

  port::Loop& loop_;
  const std::shared_ptr<History> history_;
  const Duration pause_max_;
  port::ConnectionHandler& handler_;
  const Instant begun_ = loop_.now();
  Instant quick_until_{};
  port::Peer address_;
  bool may_be_slow_ = false;
  bool opened_ = false;
  bool answered_ = false;
  bool ended_ = false;
  std::unique_ptr<port::Timer> paused_;
  std::unique_ptr<port::Connection> inner_;  // null during a pause
};

std::unique_ptr<port::Connection> UpstreamNetwork::connect(const port::Endpoint& to, port::ConnectOptions options,
                                                           port::ConnectionHandler& handler) {
  std::shared_ptr<History>& history = histories_[{to, options.tls.get()}];
  if (!history) history = std::make_shared<History>();
  const auto refusers =
      std::ranges::count_if(histories_, [](const auto& of) { return of.second->refusals.has_value(); });
  const Duration pause_max = kRefusalPauseMax * std::clamp(static_cast<int>(refusers), 1, kRefusersMax);
  auto attempt = std::make_unique<Attempt>(loop_, history, pause_max, handler);
  attempt->start(network_, to, std::move(options));
  return attempt;
}

void UpstreamNetwork::forget_refusals() {
  for (const auto& [key, history] : histories_) history->refusals.reset();
}

}  // namespace ph::relay
