#include "service/events/upstream_network.h"

#include <algorithm>
#include <cerrno>
#include <optional>
#include <string>

#include "base/path_memory.h"

namespace ph::relay {
namespace {

constexpr int kTimeoutGrowth = 4;
constexpr unsigned kTimeoutsCounted = 8;  // about a minute and a half; a longer outage is not worth further SYNs
constexpr Duration kRedialAfter = 2s;     // TCP repeats the first SYN after a second
constexpr int kLooksPerTimeout = 10;
constexpr unsigned kRepeatsMin = 3;  // on a link with a long round trip, these take longer than the time limit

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
  std::shared_ptr<PathMemory> paths = std::make_shared<PathMemory>();
  std::string failure;  // address and step
};

/// Stands between a connection and its handler, and records the outcome. A handler may destroy it in any callback.
class UpstreamNetwork::Attempt final : public port::Connection, private port::ConnectionHandler {
 public:
  struct Limits {
    Duration request_timeout;
    Duration refusal_pause;
    Duration stranger_pause;
  };

  Attempt(port::Loop& loop, std::shared_ptr<History> history, Limits limits, port::ConnectionHandler& handler)
      : loop_(loop), history_(std::move(history)), limits_(limits), handler_(handler) {}
  ~Attempt() override { note_end(nullptr); }

  void start(port::Network& network, const port::Endpoint& to, port::ConnectOptions options) {
    address_.address = to.to_string();
    if (history_->refusals && loop_.now() < history_->refusals->pause_until) {
      timer_ = loop_.make_timer();
      return timer_->start({}, [this, error = history_->refusals->error] { handler_.on_close(*this, Error(error)); });
    }
    quick_until_ = loop_.now() + options.connect_timeout / 2;
    if (const unsigned timeouts = history_->timeouts; timeouts > 0) {
      options.connect_timeout = grown_timeout(options.connect_timeout, timeouts, kConnectTimeoutMax);
      options.handshake_timeout = grown_timeout(limits::kHandshakeTimeout, timeouts, port::kSlowHandshakeTimeout);
      if (timeouts < kTimeoutsCounted) options.redial_after = kRedialAfter;
    }
    may_be_slow_ = options.connect_timeout < kConnectTimeoutMax;
    options.path = path_;
    inner_ = network.connect(to, std::move(options), *this);
  }

  void refused(const std::string& reason) override {
    note_refusal({port::net_errors::failed, address_.address + ": " + reason, 0}, limits_.refusal_pause);
  }
  void delivered() override {
    waits_ = false;
    heard_at_ = loop_.now();
    history_->failure.clear();
    if (!std::exchange(delivered_, true)) history_->paths->delivered(path_->choice);
  }
  bool has_other_address() const override { return path_->addresses > 1; }
  void close(Duration linger) override {
    note_end(nullptr);
    if (inner_) inner_->close(linger);
  }
  void send(Slice bytes) override {
    note_output();
    if (inner_) inner_->send(std::move(bytes));
  }
  void send_copy(ByteView bytes) override {
    note_output();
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
  port::Transmission transmission() const override { return inner_ ? inner_->transmission() : port::Transmission{}; }
  const port::Peer& peer() const override { return inner_ ? inner_->peer() : address_; }

 private:
  void on_open(port::Connection&) override {
    opened_ = true;
    heard_at_ = loop_.now();
    history_->timeouts = loop_.now() < quick_until_ ? 0 : std::min(history_->timeouts, kTimeoutsCounted / 2);
    handler_.on_open(*this);
  }
  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    answered_ = true;
    heard_at_ = loop_.now();
    waits_ = waits_ && !delivered_;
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
    if (!answered_ && why.code == port::net_errors::tls && why.os_error == 0)
      note_refusal(why, why.detail.contains("the peer refused") ? limits_.refusal_pause : limits_.stranger_pause);
    note_end(&why);
    handler_.on_close(*this, error);
  }
  void on_drained(port::Connection&) override { handler_.on_drained(*this); }
  bool reads_after_reset() const override { return handler_.reads_after_reset(); }
  bool holds_input() const override { return handler_.holds_input(); }
  bool waits_for_turn() const override { return handler_.waits_for_turn(); }

  void note_output() {
    waits_ = true;
    if (!path_->connected || ended_ || (timer_ && timer_->pending())) return;
    if (!timer_) timer_ = loop_.make_timer();
    acked_at_ = loop_.now();
    timer_->start(limits_.request_timeout / kLooksPerTimeout, [this] { look_at_output(); });
  }
  void look_at_output() {
    const port::Transmission before = std::exchange(seen_, inner_->transmission());
    if (seen_.acked != before.acked || seen_.repeats == 0) acked_at_ = loop_.now();
    if (seen_.repeats >= kRepeatsMin && loop_.now() - acked_at_ >= limits_.request_timeout / 2) {
      address_ = inner_->peer();
      const Error why{port::net_errors::stalled, address_.address + ": sent packets get no acknowledgement", 0};
      note_end(&why);
      inner_.reset();
      return handler_.on_close(*this, why);
    }
    if (seen_.pending) timer_->start(limits_.request_timeout / kLooksPerTimeout, [this] { look_at_output(); });
  }

  const char* step() const {
    if (!path_->connected) return "connecting";
    if (!opened_) return "the handshake";
    if (seen_.repeats > 0) return "sending";
    return answered_ ? "the delivery" : "the first exchange";
  }
  /// `why` is null if the protocol ends the connection.
  void note_path(const Error* why) {
    if (!inner_ || std::exchange(path_noted_, true)) return;
    if (!why) seen_ = inner_->transmission();
    if (!why && opened_ && !waits_ && (delivered_ || !answered_)) return history_->failure.clear();  // idle, or a probe
    // The error itself says all about a failed lookup, and about a written address that accepts no connection.
    const bool adds = path_->connected || (path_->addresses > 0 && path_->choice.address != address_.address);
    history_->failure = adds && (waits_ || !delivered_) ? path_->choice.address + " failed at " + step() : "";
    if (!path_->connected) return;
    const Instant now = loop_.now(), since = seen_.repeats > 0 ? acked_at_ : heard_at_;
    const bool due = waits_ || !opened_ || seen_.repeats > 0;
    history_->paths->ended(path_->choice, {delivered_, since - begun_, due ? now - since : Duration()}, now);
  }

  void note_refusal(Error error, Duration pause_max) {
    note_path(&error);
    if (std::exchange(ended_, true)) return;
    const Instant now = loop_.now();
    // A connection that has lasted was accepted, so its end begins a new series.
    const bool continued = history_->refusals && now - begun_ < 2 * port::kSlowHandshakeTimeout;
    const Instant since = continued ? history_->refusals->since : now;
    history_->refusals = {since, now + loop_.random().jitter(std::min(now - since, pause_max)), std::move(error)};
  }
  void note_end(const Error* why) {
    note_path(why);
    if (timer_ && inner_) timer_->cancel();
    if (!std::exchange(ended_, true) && answered_) history_->refusals.reset();
  }

  port::Loop& loop_;
  const std::shared_ptr<History> history_;
  const std::shared_ptr<PathAttempt> path_ = std::make_shared<PathAttempt>(PathAttempt{history_->paths});
  const Limits limits_;
  port::ConnectionHandler& handler_;
  const Instant begun_ = loop_.now();
  Instant quick_until_{};
  Instant heard_at_ = begun_;
  Instant acked_at_ = begun_;  // or the last look at which TCP repeated nothing
  port::Transmission seen_;
  port::Peer address_;
  bool may_be_slow_ = false;
  bool opened_ = false;
  bool answered_ = false;
  bool waits_ = false;  // for an answer to its output; before the first delivery, any other answer is too little
  bool delivered_ = false;
  bool path_noted_ = false;
  bool ended_ = false;
  std::unique_ptr<port::Timer> timer_;       // of a pause, or of look_at_output()
  std::unique_ptr<port::Connection> inner_;  // null during a pause, and after a stall
};

std::unique_ptr<port::Connection> UpstreamNetwork::connect(const port::Endpoint& to, port::ConnectOptions options,
                                                           port::ConnectionHandler& handler) {
  std::shared_ptr<History>& history = histories_[{to, options.tls.get()}];
  if (!history) history = std::make_shared<History>();
  const auto refusers =
      std::ranges::count_if(histories_, [](const auto& of) { return of.second->refusals.has_value(); });
  const Duration pause_max = kRefusalPauseMax * std::clamp(static_cast<int>(refusers), 1, kRefusersMax);
  const Attempt::Limits limits{options_.request_timeout, pause_max, options_.metered ? pause_max : kStrangerPauseMax};
  auto attempt = std::make_unique<Attempt>(loop_, history, limits, handler);
  attempt->start(network_, to, std::move(options));
  return attempt;
}

void UpstreamNetwork::forget_refusals() {
  for (const auto& [key, history] : histories_) history->refusals.reset();
}

std::string UpstreamNetwork::failure_note(std::string_view server) const {
  std::string out;
  for (const auto& [key, history] : histories_)
    if (!history->failure.empty() && (server.empty() || server == key.first.to_string()) &&
        !out.contains(history->failure))
      out.append("; ").append(history->failure);
  return options_.advice.empty() ? out : out + "; " + options_.advice;
}

}  // namespace ph::relay
