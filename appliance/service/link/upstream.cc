#include "service/link/upstream.h"

#include <algorithm>
#include <functional>

#include <utility>
#include "base/counted.h"
#include "base/limits.h"
#include "base/log.h"
#include "codec/link/parking.h"
#include "service/events/loop_stop.h"
#include "service/link/clock_sender.h"
#include "service/link/command_inbox.h"
#include "service/link/handshake.h"
#include "service/link/heartbeat_choice.h"
#include "service/link/reporter.h"

namespace ph::relay {
namespace {

// Reports of other nodes in one interval: at most this size.
constexpr uint64_t kRelayedReportsMax = 256UL * 1024;
constexpr Duration kMeteredProbeMax = 1min;
// Of resume_timeout. A relay that only restarts should not cause a second copy of its whole queue.
constexpr int kGoneAfterTimeouts = 6;
constexpr int kSpareGoneAfterTimeouts = 720;  // an hour by default
constexpr std::string_view kWrongPort = "; is this a posthouse link port, and does it use TLS?";

/// Returns true if the bytes begin with an alert of TLS (RFC 8446 5.1), by which a server refuses input without TLS. No
/// link frame does, because its fifth byte is the version 1.
bool is_tls_alert(ByteView bytes) {
  return bytes.size() >= 5 && bytes[0] == 21 && bytes[1] == 3 && bytes[3] == 0 && bytes[4] == 2;
}

bool is_full(const link::Sender& sender) {
  return sender.room() == 0 && sender.unacked_bytes() > 0;
}

}  // namespace

/// One connection slot of an address: the connection of the moment, and the frames on it.
class Upstream::Link : public port::ConnectionHandler {
 public:
  Link(Upstream& up, size_t index)
      : up_(up),
        index_(index),
        channel_(std::hash<std::string>{}(up.options_.name + '\n' + up.address(index).endpoint.to_string() + '\n' +
                                          std::to_string(index % up.options_.connections))),
        handshake_(up.loop_.make_timer()) {}

  void open() {
    opened_ = hello_received_ = false;
    commands_.reset();
    goodbye_.clear();
    clock_.repeat();
    heartbeat_.on_connect();
    ++attempt_;
    connection_ = up_.network_.connect(up_.address(index_).endpoint, up_.connect_options(), *this);
  }
  void close() {
    handshake_->cancel();
    connection_.reset();
    ended();
  }
  void send(link::Encoded&& frame, bool answer = false) {
    if (!connection_) return;
    if (answer) return connection_->answer(frame.head);
    send_clock_if_due();
    const size_t bytes = frame.size();
    send_frame(*connection_, std::move(frame));
    if (reporter_) reporter_->frame_sent(bytes);
  }
  /// Logs why a connection ended, or could not be opened. A receiver that stays unreachable is logged once for each
  /// cause.
  void log_end(const std::string& reason) {
    if (!hello_received_ && reason == logged_) return;
    logged_ = reason;
    log_warn("upstream_disconnected", {{"upstream", up_.options_.name}, {"address", address()}, {"reason", reason}});
  }
  const event::NodeMark& peer() const { return peer_; }
  const std::string& peer_name() const { return peer_name_; }
  /// Returns true if the latest HELLO was refused, because the release of the receiver is too old.
  bool outdated() const { return outdated_; }
  /// Returns true if the peer can send its subscription filters.
  bool supports_interest() const { return connection_ && hello_received_ && (features_ & link::features::interest); }
  void ask_interest() {
    const std::set<std::string>& asks = up_.options_.asks;
    send(link::encode(link::InterestAsk{{asks.begin(), asks.end()}}));
  }
  const std::string& peer_site() const { return peer_site_; }  // from its latest HELLO; empty: never connected
  const link::RelayLimit& relay_limit() const { return heartbeat_.relay_limit(); }
  /// Returns false if the connection cannot carry reports.
  bool report(const link::Reports& reports, Reporter::Budget budget) {
    if (!reporter_ || !(features_ & link::features::report)) return false;
    if (const auto chosen = heartbeat_.interval(up_.loop_.now()); chosen && *chosen != reporter_->heartbeat())
      agree(*chosen);
    if (reporter_->report(reports, budget)) up_.sender_->ping_early(index_, up_.loop_.now());
    return true;
  }
  /// Returns false if the connection cannot carry announcements.
  bool announce(const StateAnnouncements& all) {
    if (!reporter_) return false;
    reporter_->announce(all);
    return true;
  }
  void park(const link::Park& list) {
    if (hello_received_) send(link::encode(list));
  }
  void send_tallies(Reporter::Budget budget, bool held) {
    if (reporter_) reporter_->send_tallies(*up_.options_.tallies, address(), budget, held);
  }
  void flush_reports() {
    if (reporter_) reporter_->flush();
  }
  /// Returns the reason if the connection cannot carry the request.
  std::string request(const link::Ask& ask) {
    if (!connection_ || !hello_received_) return logged_.empty() ? "not connected" : logged_;
    if (connection_->unsent_bytes() > up_.options_.window_bytes + limits::kFrameMax)
      return "the receiver does not read";
    send(link::encode(ask));
    reporter_->request_sent();
    return {};
  }

  // --- port::ConnectionHandler
  void on_open(port::Connection&) override {
    opened_ = true;
    handshake_->start(hello_timeout_, [this] {
      hello_timeout_ = std::min(2 * hello_timeout_, port::kSlowHandshakeTimeout);
      fail("no answer: connected, but no HELLO within the handshake timeout");
    });
    up_.sender_->reached(index_);
    send(
        link::encode(link::Hello{.node = up_.options_.self,
                                 .name = up_.options_.node_name,
                                 .site = up_.options_.site,
                                 .target = up_.options_.name,
                                 .incarnation = up_.options_.incarnation,
                                 .channel = channel_,
                                 .attempt = attempt_,
                                 .features = link::features::heartbeat | link::features::details | link::features::park,
                                 .wall_time = up_.loop_.wall_now()}));
  }
  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    heartbeat_.on_input(hello_received_, up_.loop_.now());
    size_t taken = 0;
    while (connection_) {
      if (connection_->answers_full()) return {taken, 0};
      if (!hello_received_ && is_tls_alert(bytes.substr(taken))) {
        refused("the receiver uses TLS, and this upstream does not (upstream.tls)");
        break;
      }
      auto decoded = link::decode(bytes.substr(taken));
      if (!decoded) {
        fail(hello_received_ ? decoded.error().to_string() : "the peer sent no HELLO" + std::string(kWrongPort));
        break;
      }
      if (decoded->consumed == 0) return {taken, decoded->wanted};
      taken += decoded->consumed;
      if (auto* frame = std::get_if<link::Frame>(&decoded->frame)) on_frame(*frame);
      send_clock_if_due();
    }
    return {bytes.size(), 0};
  }
  void on_close(port::Connection&, const Error& why) override {
    if (!connection_) return;  // fail() was faster and reports itself
    handshake_->cancel();
    dead_ = std::move(connection_);  // destroyed by the next open() or with us: not from inside its own callback
    ended();
    const std::string cause = goodbye_.empty() ? cause_of(why) : goodbye_;
    log_end(cause);
    up_.sender_->disconnected(index_, cause, up_.loop_.now());
    up_.soon();
  }

 private:
  std::string cause_of(const Error& why) const {
    const bool closed = why.code == port::net_errors::closed || why.code == port::net_errors::reset;
    if (!opened_ || hello_received_ || !closed) return port::connection_cause(why);
    return "the peer closed the connection at once" + std::string(kWrongPort);
  }

  void on_frame(link::Frame& frame) {
    if (auto* refuse = std::get_if<link::Refuse>(&frame)) return refused("refused: " + refuse->reason);
    if (auto* bye = std::get_if<link::Goodbye>(&frame)) goodbye_ = "the receiver closed the connection: " + bye->reason;
    if (auto* hello = std::get_if<link::Hello>(&frame)) {
      if (hello_received_) return fail("a second HELLO");
      if (auto reason = handshake_fault(*hello, connection_->peer(), up_.options_.self); !reason.empty()) {
        send(link::encode(link::Refuse{reason}));
        return refused(reason);
      }
      std::string step = outdated_receiver(*hello);
      outdated_ = !step.empty();
      // Not refused(), which would also pause the connections for requests of the fleet.
      if (outdated_) return fail(std::move(step));
      hello_received_ = true;
      peer_name_ = hello->name;
      peer_site_ = hello->site;
      peer_ = event::NodeMark(hello->node, hello->name);
      features_ = hello->features;
      if (up_.statements_)
        up_.statements_->connected(index_, *hello, *connection_, [this](const NodeId& origin) {
          if (up_.options_.tallies) up_.options_.tallies->repeat(address(), origin);
        });
      reporter_.emplace(Reporter::Options{up_.options_.schedule.metered, up_.options_.compress != link::Compress::none},
                        *hello, *connection_, up_.loop_);
      if (up_.options_.tallies) up_.options_.tallies->connected(address(), *hello);
      if (up_.options_.remote_interest)
        up_.options_.remote_interest->connected(up_.options_.name, address(), std::string(peer_.text()),
                                                supports_interest());
      handshake_->cancel();
      log_info("upstream_connected", {{"upstream", up_.options_.name},
                                      {"address", up_.address(index_).endpoint.to_string()},
                                      {"node", hello->name},
                                      {"site", hello->site}});
      for (const link::Park& list : up_.parking_.lists()) park(list);
      up_.sender_->connected(index_, *hello, up_.loop_.now());
      up_.choose_asker(place());
      if (up_.commands_) commands_.emplace(*up_.commands_, up_.options_.name, *hello, *connection_);
    } else if (!hello_received_) {
      return fail("a frame before HELLO");
    } else if (auto* answer = std::get_if<link::Answer>(&frame)) {
      up_.sender_->received(index_, frame, up_.loop_.now());
      if (up_.requester_) up_.requester_->answered(place(), std::move(*answer));
    } else if (auto* channel = std::get_if<link::Channel>(&frame)) {
      if (!commands_ || !commands_->take(*channel)) fail("a CHANNEL that is not valid");
      return;
    } else if (auto* compare = std::get_if<link::Compare>(&frame)) {
      if (up_.commands_ && !up_.commands_->on_compare(compare->body)) fail("a COMPARE that is not valid");
      return;
    } else if (auto* most = std::get_if<link::Heartbeat>(&frame)) {
      heartbeat_.on_heartbeat(*most);
      agree(*heartbeat_.interval(up_.loop_.now()));
    } else if (auto* interest = std::get_if<link::Interest>(&frame)) {
      if (up_.options_.remote_interest && up_.askers_[place()] == index_)
        up_.options_.remote_interest->update(up_.options_.name, address(), *interest);
      return;
    } else if (std::holds_alternative<link::Resumed>(frame)) {
      on_resumed(frame);
    } else {
      if (const auto* ack = std::get_if<link::Ack>(&frame)) {
        reporter_->acknowledged();
        note_dead(ack->stream, ack->dead);
      }
      if (std::holds_alternative<link::Ack>(frame) || std::holds_alternative<link::Pong>(frame))
        connection_->delivered();
      if (const auto* hold = std::get_if<link::Hold>(&frame)) up_.parking_.held(*hold);
      up_.sender_->received(index_, frame, up_.loop_.now());
    }
    up_.soon();
  }

  void send_clock_if_due() {
    if (connection_ && hello_received_) clock_.send_if_due(*connection_);
  }

  void note_dead(StreamId stream, const std::vector<link::Span>& dead) const {
    if (!dead.empty()) up_.options_.far.letters->note(stream, up_.resender_->source_stream(stream), dead);
  }

  void on_resumed(link::Frame& frame) {
    auto& resumed = std::get<link::Resumed>(frame);
    if (up_.far_check_->take(index_, resumed)) return;
    // If the only CLOCK had met a stall, all messages would seem younger by its length. So a second one follows now.
    if (up_.sender_->state(index_) != link::ReceiverState::ready) clock_.repeat();
    up_.options_.far.inherited.limit(resumed);
    up_.compare(resumed);
    for (const link::Resumed::Stream& s : resumed.streams) note_dead(s.stream, s.dead);
    up_.sender_->received(index_, frame, up_.loop_.now());
    if (up_.sender_->state(index_) == link::ReceiverState::idle) return;
    RenewedIds* const ids = up_.options_.renewed_ids;
    const uint64_t renewed = up_.renewed_;
    up_.apply_effects();  // a source gets the renewal first
    if (ids && up_.renewed_ != renewed) ids->renew(ids_serial_);
    if (up_.sender_->state(index_) != link::ReceiverState::ready) return;
    if (ids) ids_serial_ = ids->serial();
    for (port::EventSource* source : up_.sources_) source->answered(address());
    up_.far_check_->connected(index_);
  }

  void agree(Duration heartbeat) {
    reporter_->agree(heartbeat);
    // A short request_timeout asks for a quick failover, also of an idle link.
    if (up_.options_.schedule.metered || up_.options_.request_timeout >= limits::kRequestTimeout)
      up_.sender_->set_heartbeat(index_, std::max(reporter_->heartbeat(), link::IdleLimit::kMin));
  }

  void refused(std::string reason) {
    connection_->refused(reason);
    fail(std::move(reason));
  }

  void ended() {
    if (reporter_) heartbeat_.on_end(reporter_->heartbeat(), up_.loop_.now());
    if (reporter_ && !up_.stopped_ && has_successor()) up_.on_failover();
    reporter_.reset();
    if (up_.statements_) up_.statements_->disconnected(index_);
    commands_.reset();
    up_.far_check_->disconnected(index_);
    up_.link_ended(place());
  }

  /// Returns true if another address is connected, and takes the events of this one.
  bool has_successor() const {
    return std::ranges::any_of(up_.links_, [this](const auto& other) {
      return other->place() != place() && up_.sender_->state(other->index_) == link::ReceiverState::ready;
    });
  }

  size_t place() const { return index_ / up_.options_.connections; }
  std::string address() const { return up_.address(index_).endpoint.to_string(); }

  void fail(std::string reason) {
    if (!connection_) return;
    log_end(reason);
    handshake_->cancel();
    // Closed with a short linger, so that a REFUSE is still sent. Later frames of the peer are ignored.
    connection_->close(Duration::zero());
    dead_ = std::move(connection_);
    ended();
    up_.loop_.post([this, alive = up_.alive_, reason = std::move(reason)] {
      if (!*alive) return;
      dead_.reset();
      up_.sender_->disconnected(index_, reason, up_.loop_.now());
      up_.soon();
    });
  }

  Upstream& up_;
  size_t index_;
  uint64_t channel_;
  uint64_t attempt_ = 0;
  std::unique_ptr<port::Connection> connection_;
  std::unique_ptr<port::Connection> dead_;
  std::unique_ptr<port::Timer> handshake_;
  bool opened_ = false;
  bool hello_received_ = false;
  bool outdated_ = false;
  std::string peer_name_;
  std::string peer_site_;
  event::NodeMark peer_;
  uint64_t features_ = 0;
  uint64_t ids_serial_ = 0;                // of RenewedIds, when the receiver last resumed
  std::optional<Reporter> reporter_;       // from HELLO to the end of the connection
  std::optional<CommandUplink> commands_;  // likewise
  HeartbeatChoice heartbeat_{up_.options_.schedule.metered};
  ClockSender clock_{up_.options_.clock, up_.loop_};
  Duration hello_timeout_ = limits::kHandshakeTimeout;
  std::string goodbye_;
  std::string logged_;  // the latest reason in the log
};

Upstream::Upstream(UpstreamOptions options, port::Loop& loop, port::Network& network,
                   std::vector<port::EventSource*> sources)
    : options_(std::move(options)),
      loop_(loop),
      network_(network),
      sources_(std::move(sources)),
      timer_(loop.make_timer()),
      rate_timer_(loop.make_timer()),
      turns_(options_.schedule.metered, loop, [this] { soon(); }),
      parking_(
          [this](const link::Park& list) {
            for (const auto& each : links_) each->park(list);
          },
          [this](link::SourceIndex source, StreamId stream, uint64_t position) {
            sender_->stored(source, stream, position, loop_.now());
          }),
      looped_(sources_.size() + 1) {
  link::SenderOptions sender;
  for (const port::EventSource* source : sources_)
    turns_.add(*source, sender.priorities.emplace_back(options_.schedule.priorities[source->route()]),
               !options_.schedule.unbatched.contains(source->route()));
  if (options_.schedule.metered) sender.probe_max = kMeteredProbeMax;
  for (const auto& a : options_.addresses) sender.receivers.push_back({a.endpoint.to_string(), a.weight});
  options_.connections = std::max<size_t>(1, options_.connections);
  sender.connections = options_.connections;
  sender.compress = options_.compress;
  sender.metered = options_.schedule.metered;
  sender.hash = options_.hash;
  sender.round_robin = options_.schedule.round_robin;
  sender.lines_timeout = options_.schedule.lines_timeout;
  sender.window_bytes = options_.window_bytes;
  sender.request_timeout = options_.request_timeout;
  sender.resume_timeout = options_.resume_timeout;
  sender.strict = options_.range_owners != nullptr;
  sender.strict_before = options_.range_owners && options_.range_owners->strict_before();
  sender.strict_give_up = options_.strict_give_up;
  sender.moved_keys = options_.far.moved_keys.loaded();
  sender_ = link::Sender::make(std::move(sender), loop_.random());
  for (size_t i = 0; i < options_.addresses.size() * options_.connections; ++i)
    links_.push_back(std::make_unique<Link>(*this, i));
  askers_.resize(options_.addresses.size(), SIZE_MAX);
  watch_far();
}

void Upstream::watch_far() {
  if (!options_.far.letters)
    options_.far.letters = std::make_unique<LetterCopies>(LetterCopies::Options{options_.name, sources_}, loop_);
  LetterCopies& letters = *options_.far.letters;
  resender_ = std::make_unique<Resender>(options_.name, loop_, options_.renewed_ids, letters,
                                         [this, &letters](StreamId stream, link::Range r) {
                                           sender_->far_reached(stream, r, loop_.now());
                                           letters.reached(stream, r);
                                           soon();
                                         });
  sources_.push_back(resender_.get());
  turns_.add(*resender_, 0);
  FarCheck::Options check{.addresses = {},
                          .connections = options_.connections,
                          .gone_after = kGoneAfterTimeouts * options_.resume_timeout,
                          .spare_gone_after = kSpareGoneAfterTimeouts * options_.resume_timeout,
                          .metered = options_.schedule.metered,
                          .away = std::move(options_.far.away)};
  for (const auto& a : options_.addresses) check.addresses.push_back(a.endpoint.to_string());
  if (options_.strict_give_up != Duration::max()) check.gone_after = check.spare_gone_after = options_.strict_give_up;
  check.awaited = [this](link::SourceIndex source) { return sources_[source]->awaits_far(); };
  check.send = [this](size_t connection, const link::Resume& request) {
    links_[connection]->send(link::encode(request));
  };
  check.lost = [this, &letters](StreamId stream, const link::FarWait& lost) {
    resender_->lost(lost.source == FarCheck::kLetters ? letters : *sources_[lost.source], stream, lost.positions);
  };
  check.dead = [this, &letters](StreamId stream, const std::vector<link::Span>& dead) {
    letters.note(stream, resender_->source_stream(stream), dead);
  };
  far_check_ = std::make_unique<FarCheck>(std::move(check), *sender_, letters, loop_);
}

bool Upstream::may_free_spares() {
  return stopped_ || far_check_->may_free_spares(resender_->sending());
}

const UpstreamOptions::Address& Upstream::address(size_t receiver) const {
  return options_.addresses[receiver / options_.connections];
}

Upstream::~Upstream() {
  *alive_ = false;
  for (port::EventSource* s : sources_) {
    s->on_ready([] {});
    s->on_closed([](StreamId) {});
  }
}

void Upstream::start() {
  stopped_ = false;
  for (size_t i = 0; i < sources_.size(); ++i) {
    std::vector<link::SenderStream> streams;
    for (auto& s : sources_[i]->open_streams()) {
      auto& known = streams.emplace_back(s.stream, s.settled, s.far, s.assigned, std::move(s.receivers));
      known.assigned_at = std::move(s.assigned_at);
      if (!options_.range_owners) continue;
      known.owned = options_.range_owners->owned(s.stream);
      known.published = options_.range_owners->published(s.stream);
    }
    size_t index = sender_->add_source(std::move(streams), sources_[i]->wants_far());
    PH_ASSERT(index == i, "sources are numbered in order");
    parking_.watch(i, *sources_[i]);
    sources_[i]->on_ready([this, i] { turns_.wake(i); });
    sources_[i]->on_closed([this](StreamId stream) {
      sender_->close_stream(stream);
      resender_->forget(stream);
      options_.far.letters->closed(stream);
      if (options_.range_owners) options_.range_owners->forget(stream);
      soon();
    });
  }
  watch_rate();  // the rate is known before anything leaves
  sender_->start(loop_.now());
  soon();
}

bool Upstream::drained() const {
  return std::ranges::none_of(sender_->receivers(), [](const auto& r) { return r.in_flight_batches > 0; });
}

void Upstream::stop() {
  stopped_ = true;
  timer_->cancel();
  rate_timer_->cancel();
  for (auto& l : links_) l->close();
}

void Upstream::soon() {
  if (pump_posted_ || stopped_) return;
  pump_posted_ = true;
  loop_.post([this, alive = alive_] {
    if (!*alive) return;
    pump_posted_ = false;
    if (!stopped_) pump();
  });
}

void Upstream::pump() {
  Instant now = loop_.now();
  if (sender_->deadline() <= now) sender_->tick(now);
  apply_effects();
  parking_.end_delivered();
  if (!finishing_) pull();
  apply_effects();
  rearm();
}

void Upstream::pull() {
  // A turn moves a bounded amount, so that the loop gets to its sockets between.
  constexpr int kBatchesPerTurn = 16;
  for (int moved = 0; moved < kBatchesPerTurn;) {
    const auto turn = turns_.next([this](size_t source) { return sender_->room(source) > 0; });
    if (!turn) return;
    const size_t i = *turn;
    port::Pulled pulled = sources_[i]->next(std::min(sender_->room(i), sender_->batch_bytes()));
    port::Batch* const batch = std::get_if<port::Batch>(&pulled);
    if (!batch) {
      std::holds_alternative<port::NotReady>(pulled) ? turns_.not_ready(i) : turns_.drained(i);
      continue;
    }
    if (options_.schedule.metered && options_.tallies && drained()) send_tallies(true);
    turns_.served(i, sender_->room() > 0);
    if (options_.renewed_ids && sources_[i] != resender_.get()) options_.renewed_ids->apply(*batch);
    *batch = without_loops(std::move(*batch), nodes(), looped_[i]);
    parking_.offered(i, *batch);
    if (statements_) statements_->offered(*batch);
    sender_->offer(i,
                   {batch->stream, batch->first, batch->last, batch->events, std::move(batch->packed),
                    batch->fingerprint, sources_[i]->wants_far() && !sources_[i]->awaits_far()},
                   loop_.now());
    apply_effects();
    ++moved;
  }
  soon();
}

/// Returns the receivers that have been connected.
std::vector<event::NodeMark> Upstream::nodes() const {
  std::vector<event::NodeMark> out;
  for (const auto& l : links_)
    if (!l->peer().id().is_zero()) out.push_back(l->peer());
  return out;
}

void Upstream::compare(link::Resumed& answer) {
  cut_off_.clear();
  for (link::Resumed::Stream& s : answer.streams)
    for (port::EventSource* source : sources_) {
      if (s.checkpoint.end == 0 || s.same_content) break;
      const port::Content content = source->compare(s.stream, s.checkpoint.end, s.checkpoint.fingerprint);
      if (content != port::Content::unknown) s.same_content = content == port::Content::same;
      if (content == port::Content::cut_off) cut_off_.insert(s.stream);
    }
}

void Upstream::apply_effects() {
  for (auto effects = sender_->take_effects(); !effects.empty(); effects = sender_->take_effects())
    for (auto& e : effects) apply(e);
  if (const auto keys = sender_->take_moved_keys()) options_.far.moved_keys.write(*keys);
}

void Upstream::apply(link::SenderEffect& effect) {
  namespace fx = link::effect;
  if (auto* e = std::get_if<fx::Send>(&effect)) {
    links_[e->receiver]->send(std::move(e->frame), e->answer);
  } else if (auto* found = std::get_if<fx::Found>(&effect)) {
    sources_[found->source]->found(found->stream, found->first, found->last);
  } else if (auto* a = std::get_if<fx::Advanced>(&effect)) {
    sources_[a->source]->advanced(a->stream, a->settled, a->events, a->duplicates);
    parking_.advanced(a->source, a->stream, a->settled);
    if (options_.range_owners) options_.range_owners->passed(a->stream, a->settled);
  } else if (auto* f = std::get_if<fx::FarAdvanced>(&effect)) {
    options_.far.letters->pass_far_advanced(*sources_[f->source], f->stream, f->far);
  } else if (auto* ahead = std::get_if<fx::FarAhead>(&effect)) {
    options_.far.letters->pass_far_ahead(*sources_[ahead->source], ahead->stream, {ahead->first, ahead->last});
  } else if (auto* c = std::get_if<fx::Connect>(&effect)) {
    links_[c->receiver]->open();
  } else if (auto* d = std::get_if<fx::Disconnect>(&effect)) {
    links_[d->receiver]->log_end(d->reason);
    links_[d->receiver]->close();
  } else if (auto* w = std::get_if<fx::WillUse>(&effect)) {
    sources_[w->source]->will_use(w->stream, address(w->receiver).endpoint.to_string(), [this, alive = alive_, w = *w] {
      if (!*alive) return;
      sender_->durable(w.source, w.stream, w.receiver, loop_.now());
      soon();
    });
  } else if (auto* r = std::get_if<fx::Rejected>(&effect)) {
    if (!parking_.take(*r)) sources_[r->source]->rejected(r->stream, r->first, r->last, r->block, r->reason);
  } else if (auto* u = std::get_if<fx::ReroutedUnasked>(&effect)) {
    sources_[u->source]->rerouted_unasked(u->events, [this, alive = alive_, u = *u] {
      if (!*alive) return;
      sender_->counted(u.source, u.stream, loop_.now());
      soon();
    });
  } else if (auto* n = std::get_if<fx::Renew>(&effect)) {
    if (!cut_off_.contains(n->stream)) ++renewed_;
    if (options_.range_owners) options_.range_owners->forget(n->stream);
    sources_[n->source]->renew(n->stream);
    parking_.watch(n->source, *sources_[n->source]);
    turns_.wake(n->source);
  } else if (auto* o = std::get_if<fx::Own>(&effect)) {
    options_.range_owners->own(o->stream, {o->first, o->last, o->attempt, address(o->receiver).endpoint.to_string()},
                               [this, alive = alive_, o = *o] {
                                 if (!*alive) return;
                                 sender_->owned(o.source, o.stream, o.first, o.attempt, loop_.now());
                                 soon();
                               });
  } else if (auto* p = std::get_if<fx::Parked>(&effect)) {
    if (sender_->still_parked(p->stream, p->from) && sources_[p->source]->take_back(p->stream, p->from))
      sender_->taken_back(p->stream, p->from, loop_.now());
    else
      soon();  // the stream may have waited for this answer
  } else if (auto* b = std::get_if<fx::Released>(&effect)) {
    sources_[b->source]->resume(b->stream);
  } else if (std::holds_alternative<fx::CapacityAvailable>(effect)) {
    soon();
  }
}

void Upstream::rearm() {
  Instant due = sender_->deadline();
  if (due == Instant::max()) return timer_->cancel();
  timer_->start(std::max(due - loop_.now(), Duration::zero()), [this] { pump(); });
}

void Upstream::watch_rate() {
  if (!options_.rate) return;
  sender_->set_rate(options_.rate(loop_.wall_now()), loop_.now());
  soon();
  rate_timer_->start(1s, [this] { watch_rate(); });
}

void Upstream::ask(const std::set<std::string>& categories) {
  const size_t before = options_.asks.size();
  options_.asks.insert(categories.begin(), categories.end());
  if (options_.asks.size() == before) return;
  for (size_t place = 0; place < askers_.size(); ++place) {
    const size_t asker = askers_[place];
    if (asker != SIZE_MAX && links_[asker]->supports_interest())
      links_[asker]->ask_interest();
    else
      choose_asker(place);
  }
}

void Upstream::report(const link::Reports& reports) {
  uint64_t relayed_max = kRelayedReportsMax;
  if (const auto rate = options_.rate ? options_.rate(loop_.wall_now()) : std::nullopt)
    relayed_max = std::min<uint64_t>(
        relayed_max, *rate / Reporter::kShare * (link::kReportInterval / 1s) / options_.addresses.size());
  for (size_t first = 0; first < links_.size(); first += options_.connections)
    for (size_t i = first; i < first + options_.connections; ++i)
      if (links_[i]->report(reports, {relayed_max, is_full(*sender_)})) break;
  if (!stopped_) pump();
}

void Upstream::announce(const StateAnnouncements& all) {
  for (size_t first = 0; first < links_.size(); first += options_.connections)
    for (size_t i = first; i < first + options_.connections; ++i)
      if (links_[i]->announce(all)) break;
}

bool Upstream::connected() const {
  for (size_t i = 0; i < links_.size(); ++i)
    if (sender_->state(i) == link::ReceiverState::ready) return true;
  return false;
}

link::RelayLimit Upstream::relay_limit() const {
  link::RelayLimit out;
  for (const auto& l : links_) out = std::min(out, l->relay_limit());
  return out;
}

void send_reports(link::Reports& reports, const std::vector<Upstream*>& links) {
  link::RelayLimit limit;
  for (Upstream* upstream : links) {
    upstream->report(reports);
    limit = std::min(limit, upstream->relay_limit());
  }
  reports.set_relay_limit(limit);
}

void Upstream::send_tallies(bool before_batch) {
  uint64_t bytes_max = kRelayedReportsMax;
  if (const auto rate = options_.rate ? options_.rate(loop_.wall_now()) : std::nullopt)
    bytes_max = std::min<uint64_t>(bytes_max, *rate / Reporter::kShare / options_.addresses.size());
  const std::vector<link::ReceiverStatus> receivers = sender_->receivers();
  for (size_t i = 0; i < links_.size(); i += options_.connections)
    // A watermark that overtook the events that a relay has lost would report them as missing.
    if (far_check_->checked(i) && !resender_->sending())
      links_[i]->send_tallies({bytes_max, is_full(*sender_), before_batch}, receivers[i].held_streams > 0);
}

void Upstream::flush_reports() {
  for (const auto& link : links_) link->flush_reports();
}

port::ConnectOptions Upstream::connect_options() const {
  return {.tls = options_.tls,
          .server_name = options_.server_name,
          .connect_timeout = options_.connect_timeout,
          .proxy = options_.proxy,
          .tcp_keepalive = false};
}

Requester& Upstream::requester() {
  if (requester_) return *requester_;
  Requester::Options options{.connect = connect_options()};
  for (const auto& each : options_.addresses) options.receivers.push_back(each.endpoint);
  options.send_on_link = [this](size_t place, const link::Ask& ask) {
    std::string reason;
    for (size_t i = place * options_.connections; i < (place + 1) * options_.connections; ++i)
      if (reason = links_[i]->request(ask); reason.empty()) break;
    return reason;
  };
  options.lacks_link = [this](size_t place) { return links_[place * options_.connections]->outdated(); };
  requester_ = std::make_unique<Requester>(std::move(options), loop_, network_);
  return *requester_;
}

void Upstream::link_ended(size_t place) {
  if (requester_) requester_->link_ended(place);
  choose_asker(place);
}

void Upstream::choose_asker(size_t place) {
  if (stopped_ || options_.asks.empty()) return;
  size_t& asker = askers_[place];
  if (asker != SIZE_MAX && links_[asker]->supports_interest()) return;
  asker = SIZE_MAX;
  for (size_t i = place * options_.connections; i < (place + 1) * options_.connections; ++i) {
    if (!links_[i]->supports_interest()) continue;
    asker = i;
    return links_[i]->ask_interest();
  }
}

void Upstream::give_up(const std::string& receiver, std::move_only_function<void(uint64_t batches)> done) {
  if (!options_.range_owners) return done(0);
  // On disk first: a restart in between must not wait for it again, nor forget that copies may come to be.
  options_.range_owners->give_up(receiver, [this, alive = alive_, receiver, done = std::move(done)]() mutable {
    if (!*alive) return;
    const uint64_t batches = sender_->give_up(receiver, loop_.now());
    log_warn("strict_owner_given_up", {{"upstream", options_.name},
                                       {"receiver", receiver},
                                       {"batches", batches},
                                       {"effect", "they go to others, and may be published twice"}});
    soon();
    done(batches);
  });
}

UpstreamStatus Upstream::status() const {
  UpstreamStatus s;
  s.name = options_.name;
  s.receivers = sender_->receivers();
  for (const auto& l : links_) {
    s.peers.push_back(l->peer_name());
    s.sites.push_back(l->peer_site());
  }
  s.unacked_events = sender_->unacked_events();
  s.unacked_bytes = sender_->unacked_bytes();
  s.stranded_batches = sender_->stranded_batches();
  s.away_owners = sender_->away_owners();
  s.given_up_batches = sender_->given_up_batches();
  s.renewed = renewed_;
  s.resent = resender_->events();
  s.letter_copy_bytes = options_.far.letters->bytes();
  s.letter_copies_freed = options_.far.letters->given_up();
  for (size_t i = 0; i < sources_.size(); ++i) {
    s.looped += looped_[i];
    if (looped_[i] > 0) s.looped_by_route.emplace_back(sources_[i]->route(), looped_[i]);
  }
  return s;
}

namespace {

/// Names the way out: this waits for as long as it takes.
std::string away_owner_text(const std::string& upstream, const link::AwayOwner& owner) {
  std::string streams;
  for (const StreamId id : owner.streams) streams += (streams.empty() ? "" : ", ") + std::to_string(id.value);
  return counted(owner.batches, "batch") + " (streams " + streams +
         (owner.streams.size() == link::kAwayStreamsShown ? " and maybe others" : "") +
         ") may have been published there, " +
         (owner.configured ? "and it is unreachable" : "and it is no longer configured") +
         ". No other receiver gets them until it responds. If it will not return: posthouse upstream forget " +
         upstream + " " + owner.address;
}

}  // namespace

std::vector<MetricValue> Upstream::metrics() const {
  return inbox_ ? inbox_->metrics() : std::vector<MetricValue>();
}

void Upstream::add_conditions(const UpstreamStatus& now, Conditions& to) const {
  const std::string about = "upstream " + now.name;
  if (inbox_) inbox_->add_conditions(to);
  for (const link::AwayOwner& owner : now.away_owners)
    to.push_back({"upstream_strict_waits", about + ", receiver " + owner.address, away_owner_text(now.name, owner)});
  if (!now.unreachable())
    for (const link::ReceiverStatus& r : now.receivers)
      if (r.state != link::ReceiverState::ready && r.failures > 0)
        to.push_back({"receiver_unreachable", about + ", receiver " + r.address,
                      r.last_error + "; the other receivers take its events"});
  // Other pauses end by themselves. A denial does not, and its route may not even stall.
  for (const link::ReceiverStatus& r : now.receivers)
    if (r.state == link::ReceiverState::ready && link::names_denial(r.pause_reason))
      to.push_back({"upstream_refuses", about, r.address + ": " + r.pause_reason});
  if (now.renewed)
    to.push_back(
        {"stream_renewed", about,
         counted(now.renewed, "stream") + ": a receiver had more or other events than this node, which was rolled back",
         now.renewed});
}

}  // namespace ph::relay
