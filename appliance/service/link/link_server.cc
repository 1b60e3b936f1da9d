#include "service/link/link_server.h"

#include <algorithm>
#include <ranges>
#include <set>
#include <utility>

#include "base/limits.h"
#include "base/log.h"
#include "codec/link/clock_frame.h"
#include "codec/link/delta.h"
#include "codec/link/statement.h"
#include "core/security/peer_network.h"
#include "service/link/ack_sender.h"
#include "service/link/command_outlet.h"
#include "service/link/handshake.h"
#include "service/link/interest_sender.h"
#include "service/link/report_intake.h"
#include "service/link/request_intake.h"
#include "service/link/sender_clock.h"
#include "service/link/state_announcements.h"

namespace ph::relay {
namespace {

constexpr size_t kTurnBytes = 1024UL * 1024;  // of decompressed frames; then other connections are read
constexpr unsigned kReassureSeconds = 5;
// A sender with a backlog fills its batches, which have at least 4 KiB, up to the last end of a line.
constexpr size_t kBacklogFrameBytes = size_t{3} * 1024;
// So does a busy sender of live messages, with a frame in each 2 ms. Only a large frame is worth a sync of its own.
constexpr size_t kLargeFrameBytes = size_t{32} * 1024;
constexpr Duration kBusySyncWait = 8ms;

constexpr Duration kPingEvery = 30s;     // at most, by an idle sender with a shorter heartbeat or without one
constexpr Duration kOverdueAfter = 15s;  // after its heartbeat

size_t size_of(const link::Resumed::Stream& s) {
  constexpr size_t kVarint = 10;
  size_t bytes = 12 * kVarint + 2 * kVarint * (s.owed.size() + s.dead.size() + s.accepted.size() + s.far.size()) +
                 3 * kVarint * s.staged.size();
  for (const link::Reject& r : s.rejects) bytes += 3 * kVarint + r.reason.size();
  return bytes;
}

/// Returns how long the acknowledgement of a frame may wait for a shared sync without holding up its sender.
Duration sync_wait(const link::ReceiverMemory::Account& sender, size_t frame_bytes) {
  if (frame_bytes >= kLargeFrameBytes) return {};
  return sender.busy() || frame_bytes >= kBacklogFrameBytes ? kBusySyncWait : Duration::max();
}

}  // namespace

/// A connection of a sender. It lives until the connection is closed and all of its events in memory are released,
/// because these must be counted.
class LinkServer::Session : public port::ConnectionHandler,
                            public IntakeClient,
                            public std::enable_shared_from_this<Session> {
 public:
  /// The session's share of the receiver's memory.
  struct Account : link::ReceiverMemory::Account {
    explicit Account(Session& of) : session(of) {}
    Session& session;
    uint64_t consumed = 0;        // bytes of its frames that are processed
    std::string peer;             // its certificate or address
    bool waits_for_room = false;  // for an arriving frame
    bool closed = false;

    bool paused() const { return waiting() || waits_for_room; }
  };

  Session(LinkServer& server, uint64_t number, std::unique_ptr<port::Connection> connection)
      : server_(server),
        number_(number),
        memory_(server.memory_),
        connection_(std::move(connection)),
        requests_(server.options_.desk, server.options_.peers, std::bind_front(&Session::send, this)),
        last_input_(server.loop_.now()) {
    const port::Peer& peer = connection_->peer();
    account_.peer = peer.certificate_name.empty() ? security::peer_name(peer.address) : peer.certificate_name;
    memory_->open();
  }

  // --- port::ConnectionHandler
  void on_open(port::Connection&) override {
    // A peer without a certificate can only request one, and gets no facts about this node.
    if (connection_->peer().encrypted && connection_->peer().certificate_name.empty()) return;
    const std::string onward = server_.options_.tallies ? server_.options_.tallies->onward() : "";
    Statements* const statements = server_.options_.peers ? server_.options_.peers->statements() : nullptr;
    send(link::Hello{.node = server_.options_.self,
                     .name = server_.options_.name,
                     .site = server_.options_.site,
                     .target = {},
                     .incarnation = server_.options_.incarnation,
                     .features = link::features::zstd | link::features::need | link::features::ask |
                                 link::features::marks | link::features::checkpoint | link::features::owed |
                                 link::features::delta | link::features::long_delta | link::features::heartbeat |
                                 link::features::park | (server_.staging_ ? link::features::strict : 0) |
                                 link::features::origin | link::features::line_table | link::features::details |
                                 (server_.options_.reports ? link::features::report : 0) |
                                 (server_.options_.commands ? link::features::commands : 0) |
                                 (server_.options_.tallies ? link::features::tally : 0) |
                                 (statements ? link::features::statements : 0) |
                                 (statements && server_.options_.relays ? link::features::relay : 0) |
                                 (onward.empty() ? 0 : link::features::onward) |
                                 (server_.options_.local_interest ? link::features::interest : 0),
                     .wall_time = server_.loop_.wall_now(),
                     .onward = onward,
                     .statements = statements ? statements->known_of(connection_->peer().certificate_name) : ""});
  }

  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    if (account_.paused() || resuming_) return {};
    last_input_ = server_.loop_.now();
    const uint64_t turn_ends = account_.received() + kTurnBytes;
    size_t taken = 0;
    while (!closing_) {
      if (resuming_ || connection_->answers_full()) return {taken, 0};
      if (account_.received() >= turn_ends && taken < bytes.size()) {
        resuming_ = true;
        connection_->pause_reading(true);
        server_.loop_.post([weak = weak_from_this()] {
          const auto self = weak.lock();
          if (self) self->resuming_ = false;
          if (self && !self->closing_) self->read_on();
        });
        continue;
      }
      auto next = deltas_.peek(bytes.substr(taken));
      if (!next) {
        protocol_error(next.error().to_string());
        return {bytes.size(), 0};
      }
      link::Decoded* const decoded = &next->decoded;
      if (!admitted_or_small(*decoded, bytes.size() - taken)) return {taken, 0};
      if (closing_) break;
      // In steps, so that a long frame over a slow way is seen to move.
      if (decoded->consumed == 0)
        return {taken, std::min(decoded->wanted, bytes.size() - taken + FrameRoom::kStepBytes)};
      const ByteView whole = bytes.substr(taken, next->taken);
      if (auto* frame = std::get_if<link::Frame>(&decoded->frame)) {
        on_frame(*frame, decoded->consumed);
      } else if (const auto reading = link::decode_clock(whole)) {
        clock_.on_clock(*reading);
      } else if (const auto body = link::statement_in(whole); body && got_.hello && keeps_node_id()) {
        resuming_ = reports_.take_statement(hello_, *body, [this] {
          resuming_ = false;
          if (!closing_) read_on();
        });
        if (resuming_) connection_->pause_reading(true);
      }
      memory_->finished(account_);
      deltas_.pass(*next);
      taken += next->taken;
    }
    return {bytes.size(), 0};
  }

  void on_drained(port::Connection&) override {
    if (commands_) commands_->drained();
  }

  void on_close(port::Connection&, const Error& why) override {
    if (got_.hello ? why.code != ErrorCode("net.closed") : !requests_.used())
      log_info("link_session_ended", {{"peer", peer()}, {"node", hello_.name}, {"why", why.to_string()}});
    close_account();
    closing_ = true;
    server_.ended(*this);
  }

  // --- IntakeClient
  void acknowledge(StreamId stream, const link::Ack& ack) override {
    if (detached_) return;
    acks_.add(stream, ack);
    schedule_flush();
  }
  void hold(StreamId stream, std::string_view reason) override {
    flush();  // send the acknowledgements of events before the HOLD first
    send(link::Hold{stream, std::string(reason)});
  }
  void release(StreamId stream) override { send(link::Release{stream}); }
  std::string_view node_name() const override { return hello_.name; }
  void consumed(uint64_t bytes) override {
    memory_->consumed(bytes);
    account_.consumed += bytes;
    if (!detached_) schedule_flush();
  }

  void end(std::string reason) {
    if (closing_) return;
    send(link::Goodbye{std::move(reason)});
    close_account();
    closing_ = true;
    connection_->close();
  }
  /// Closes without GOODBYE, because a newer connection of the channel replaces it.
  void drop() {
    close_account();
    closing_ = true;
    connection_.reset();
  }
  /// Of all that were accepted, in order.
  uint64_t number() const { return number_; }
  /// The server is done with it.
  void detach() {
    detached_ = true;
    drop();
  }
  /// Its frame has room, or is admitted.
  void read_on() {
    account_.waits_for_room = false;
    last_input_ = server_.loop_.now();
    connection_->pause_reading(false);
  }
  /// Returns true if the connection has given up its share of the memory, or its turn.
  bool became_idle(Instant now) { return !closing_ && memory_->look(account_, now); }
  /// `reassure`: a sender that waits for memory gets a sign of progress now.
  void check_time(Instant now, bool reassure) {
    const Peers* const peers = server_.options_.peers;
    if (closing_ || (got_.hello && peers && peers->revision() != rules_revision_ && !keeps_node_id())) return;
    if (reports_.misses_tallies(hello_)) return end("its rights have changed");
    if (commands_) commands_->tick();
    if (interest_.take_due()) send_interest();
    if (got_.hello) reports_.note_input(hello_, last_input_);
    if (const auto limits = got_.hello ? reports_.new_limits(hello_) : std::nullopt) send(*limits);
    const bool verified = !connection_->peer().certificate_name.empty();
    if (!got_.hello && requests_.used()) {
      if (!requests_.active(now)) end("no further request");
    } else if (!got_.hello && now - since_ > (verified ? port::kSlowHandshakeTimeout : limits::kHandshakeTimeout)) {
      ++server_.stats_.handshake_timeouts;
      log_warn("link_handshake_timed_out", {{"peer", peer()}});
      closing_ = true;
      connection_->close(Duration::zero());
    } else if (account_.paused() || resuming_ || connection_->answers_full()) {  // this node does not read
      // With events in memory, their acknowledgement is the sign. If it does not come, the sender must fail over.
      if (reassure && account_.paused() && account_.consumed >= account_.received())
        send(link::Credit{account_.granted()});
    } else if (now - last_input_ > heartbeat + kIdleTimeout) {
      log_warn("link_session_silent", {{"peer", peer()}, {"node", hello_.name}});
      closing_ = true;
      connection_->close(Duration::zero());
    }
  }
  /// Sends the changes of the filters since the last INTEREST.
  void send_interest() {
    if (ready()) interest_.send_changes(hello_, *connection_);
  }
  /// Returns false if the sender cannot get the frame.
  bool send_compare(const std::string& body) {
    if (!got_.hello || closing_ || !(hello_.features & link::features::details) || connection_->answers_full())
      return false;
    send(link::Compare{body});
    return true;
  }
  /// Returns true from the HELLO until the session begins to close.
  bool ready() const { return got_.hello && !closing_; }
  /// Returns true if the sender is connected, and not overdue. A gateway that loses power closes no connection.
  bool alive(Instant now) const {
    const bool reads = !account_.paused() && !resuming_;
    return got_.hello && !closing_ && (!reads || now - last_input_ <= std::max(heartbeat, kPingEvery) + kOverdueAfter);
  }
  /// Whether its sender has asked about all of its streams: before anything else, and as soon as it is connected.
  bool has_asked(Instant now) const {
    return got_.hello && !closing_ && (got_.events || now - since_ >= Staging::kAskedAfter);
  }
  const link::Hello& hello() const { return hello_; }

  /// One ACK a stream and at most one CREDIT a turn.
  void flush() {
    if (closing_ || !got_.hello) return;
    acks_.flush(hello_.node, target_);
    if (const auto credit = memory_->grant(account_, account_.consumed, server_.loop_.now()))
      send(link::Credit{*credit});
  }

 private:
  /// Whether the frame at the front may be read to its end. If not, nothing more is read until it is its turn.
  bool admitted_or_small(const link::Decoded& decoded, size_t arrived) {
    uint64_t size = decoded.consumed ? decoded.consumed : decoded.wanted;
    if (!decoded.events && size <= kControlMax) return true;
    if (!got_.hello) {
      protocol_error("a frame before HELLO");
      return true;
    }
    if (decoded.consumed == 0) {
      if (decoded.events) account_.arriving(last_input_);
      account_.waits_for_room = !server_.arriving_.reserve(number_, account_.peer, arrived, size);
      if (!account_.waits_for_room) return true;
      ++server_.stats_.memory_waits;
      connection_->pause_reading(true);
      schedule_flush();  // another frame may go on instead
      return false;
    }
    // A compressed frame needs memory for its uncompressed size before it is decompressed.
    if (const auto* frame = std::get_if<link::Frame>(&decoded.frame))
      if (const auto* events = std::get_if<link::Events>(frame); events && events->codec == link::codecs::zstd)
        size += std::min<uint64_t>(link::Decompressor::content_size(events->packed.view()), limits::kFrameMax);
    if (account_.admitted() || memory_->admit(account_, size, last_input_)) {
      if (server_.arriving_.release(number_)) schedule_flush();
      return true;
    }
    server_.arriving_.complete(number_);
    connection_->pause_reading(true);
    return false;
  }
  void close_account() {
    commands_.reset();
    if (std::exchange(account_.closed, true)) return;
    memory_->close(account_);
    server_.arriving_.release(number_);
  }

  link::StreamKey key(StreamId stream) const { return {hello_.node, target_, stream}; }
  const std::string& peer() const {
    static const std::string kGone = "closed";
    return connection_ ? connection_->peer().address : kGone;
  }

  void send(const link::Frame& frame) {
    if (closing_ || !connection_) return;
    connection_->answer(link::encode(frame).head);  // only EVENTS have a body, and this side sends none
  }

  void protocol_error(const std::string& what) {
    ++server_.stats_.protocol_errors;
    log_warn("link_protocol_error", {{"peer", peer()}, {"node", hello_.name}, {"error", what}});
    end(what);
  }

  void refuse(const std::string& reason) {
    ++server_.stats_.refused;
    log_warn("link_peer_refused", {{"peer", peer()}, {"node", hello_.name}, {"reason", reason}});
    send(link::Refuse{reason});
    commands_.reset();
    closing_ = true;
    connection_->close();
  }

  void on_frame(link::Frame& frame, size_t bytes) {
    if (auto* hello = std::get_if<link::Hello>(&frame)) return on_hello(*hello);
    if (auto* ask = std::get_if<link::Ask>(&frame); ask && ask->kind != kStateTopicAsk)
      return requests_.take(std::move(*ask), *connection_, last_input_);
    if (!got_.hello) return protocol_error("a frame before HELLO");
    if (!keeps_node_id()) return;
    if (auto* events = std::get_if<link::Events>(&frame)) {
      if (copy_payload(*events, bytes)) on_events(*events, bytes);
    } else if (std::holds_alternative<link::Need>(frame)) {
      memory_->needs(account_, last_input_);
      schedule_flush();
    } else if (auto* resume = std::get_if<link::Resume>(&frame)) {
      on_resume(*resume);
    } else if (auto* close = std::get_if<link::CloseStream>(&frame)) {
      server_.close(*this, key(close->stream));
    } else if (auto* decide = std::get_if<link::Decide>(&frame)) {
      if (server_.staging_) server_.staging_->decide(key(decide->stream), *decide);
    } else if (auto* ask = std::get_if<link::InterestAsk>(&frame)) {
      interest_.take(*ask) ? send_interest() : protocol_error("INTEREST_ASK for too many categories");
    } else if (auto* report = std::get_if<link::Report>(&frame)) {
      if (!reports_.take(hello_, std::move(*report), last_input_)) ++server_.stats_.reports_refused;
    } else if (auto* announcement = std::get_if<link::Ask>(&frame)) {
      if (!reports_.take(hello_, *announcement)) ++server_.stats_.reports_refused;
    } else if (auto* tally = std::get_if<link::Tally>(&frame)) {
      if (!reports_.take(hello_, *tally)) ++server_.stats_.tallies_refused;
    } else if (auto* channel = std::get_if<link::Channel>(&frame)) {
      const LinkServerOptions& node = server_.options_;
      if (!commands_ && node.commands)
        commands_ = std::make_unique<CommandOutlet>(*node.commands, node.peers, node.desk, hello_.node, *connection_);
      if (!commands_ || !commands_->take(*channel)) protocol_error("a CHANNEL that is not valid");
    } else if (auto* park = std::get_if<link::Park>(&frame)) {
      if (parks && parks->replace(*park))
        server_.intake_.end_denial(key(park->stream));
      else
        protocol_error("a PARK that is not valid");
    } else if (auto* chosen = std::get_if<link::Heartbeat>(&frame)) {
      heartbeat = link::heartbeat_of(chosen->interval_ms);
    } else if (auto* ping = std::get_if<link::Ping>(&frame)) {
      send(link::Pong{ping->token});
    } else if (auto* bye = std::get_if<link::Goodbye>(&frame)) {
      log_debug("link_peer_said_goodbye", {{"peer", peer()}, {"reason", bye->reason}});
    } else if (auto* refused = std::get_if<link::Refuse>(&frame)) {
      log_warn("link_refused_by_peer", {{"peer", peer()}, {"reason", refused->reason}});
      closing_ = true;
      connection_->close();
    } else if (!std::holds_alternative<link::Pong>(frame)) {
      protocol_error("a frame that only a receiver sends");
    }
  }

  /// Claims the node id again if further ids of the same certificate have displaced it: the rights and limits of a peer
  /// depend on the owner of its id. Returns false if the id belongs to another certificate now, or new rules refuse it.
  bool keeps_node_id() {
    Peers* peers = server_.options_.peers;
    if (!peers || closing_) return true;
    const bool same_rules = std::exchange(rules_revision_, peers->revision()) == peers->revision();
    if (same_rules && peers->owner(hello_.node) == connection_->peer().certificate_name) return true;
    const std::string reason = peers->refusal(hello_.node, connection_->peer());
    if (!reason.empty()) refuse(reason);
    return reason.empty();
  }

  void on_events(link::Events& events, size_t bytes) {
    if (!server_.intake_.check_resumed(key(events.stream), events)) return end("a known stream needs RESUME");
    got_.events = true;
    clock_.convert(events);
    const bool had_credit = memory_->received(account_, bytes, last_input_);
    if (had_credit && take(events, bytes)) {
      if (account_.busy()) schedule_flush();  // it may have become so just now
      return;
    }
    memory_->consumed(bytes);
    protocol_error(had_credit ? "EVENTS that cannot be taken" : "EVENTS without credit");
  }

  bool take(const link::Events& events, size_t bytes) {
    const link::StreamKey stream = key(events.stream);
    if (events.attempt == 0)
      return server_.intake_.take(stream, hello_.site, events, bytes, shared_from_this(), sync_wait(account_, bytes));
    return server_.staging_ && server_.staging_->stage(stream, hello_.site, events, bytes, shared_from_this());
  }

  /// Copies the payload out of the loop's read buffer, uncompressed. Sets `bytes` to the size that counts.
  bool copy_payload(link::Events& events, size_t& bytes) {
    if (events.codec == link::codecs::none) {
      events.packed = Slice(std::string(events.packed.view()));
      return true;
    }
    if (events.codec != link::codecs::zstd) {
      protocol_error("EVENTS in codec " + std::to_string(events.codec));
      return false;
    }
    auto plain = server_.decompressor_.decompress(events.packed.view(), limits::kFrameMax);
    if (!plain) {
      protocol_error(plain.error().to_string());
      return false;
    }
    bytes = bytes - events.packed.size() + plain->size();
    events.packed = std::move(*plain);
    return true;
  }

  void on_hello(const link::Hello& hello) {
    if (got_.hello) return protocol_error("a second HELLO");
    hello_ = hello;
    clock_.on_hello(hello);
    if (hello.features & link::features::park) parks.emplace();
    if (auto reason = handshake_fault(hello, connection_->peer(), server_.options_.self); !reason.empty())
      return refuse(reason);
    if (hello.target.empty()) return refuse("HELLO without a target: the connecting side is the sender");
    if (Peers* peers = server_.options_.peers)
      if (auto reason = peers->refusal(hello.node, connection_->peer()); !reason.empty()) return refuse(reason);
    if (!connection_->authenticated(connection_->peer().certificate_name))
      return refuse("the node is at its maximum of connections, and most of them are of this peer");
    target_ = link::target_hash(hello.target);
    got_.hello = true;
    since_ = last_input_;
    server_.introduced(*this);
    reports_.note_input(hello_, last_input_);
    log_info("link_session_opened",
             {{"peer", peer()}, {"node", hello.name}, {"site", hello.site}, {"target", hello.target}});
    if (const auto limits = reports_.new_limits(hello_)) send(*limits);
    flush();
  }

  /// Responds after all events from older connections are written, so that missing positions are really missing. Until
  /// then nothing more is read, so only one response is in memory.
  void on_resume(const link::Resume& resume) {
    if (resume.streams.size() > kResumeStreamsMax) return protocol_error("RESUME of too many streams at once");
    // A HELLO can arrive late from a process that has ended. Only one that has read the answer sends RESUME.
    if (!std::exchange(got_.resume, true) &&
        server_.duplicates_.note(hello_.node, hello_.incarnation, hello_.name + " at " + peer(), accepted_))
      log_error("node_id_twice", {{"node_id", hello_.node.hex()},
                                  {"node", hello_.name},
                                  {"peer", peer()},
                                  {"effect", "two nodes with one id take turns: was a data_dir copied?"}});
    const auto writing = [this](const link::Resume::Stream& s) {
      return server_.intake_.writing(key(s.stream)) || (server_.staging_ && server_.staging_->writing(key(s.stream)));
    };
    if (std::ranges::none_of(resume.streams, writing)) return answer_resume(resume);
    resuming_ = true;
    connection_->pause_reading(true);
    server_.intake_.after_writes([weak = weak_from_this(), resume] {
      auto self = weak.lock();
      if (!self) return;
      self->resuming_ = false;
      if (self->closing_) return;
      self->answer_resume(resume);
      if (!self->closing_) self->read_on();
    });
  }

  void answer_resume(const link::Resume& resume) {
    link::Resumed answer;
    size_t bytes = 0;
    std::vector<link::Ack> more_far;  // ranges that RESUMED has no room for
    for (const auto& s : resume.streams) {
      auto& resumed = answer.streams.emplace_back(server_.intake_.resume(key(s.stream), s.settled, weak_from_this()));
      resumed.dead = server_.intake_.debts.letters.within(hello_.node, s.stream, {{s.far, UINT64_MAX}});
      if (server_.staging_) resumed.staged = server_.staging_->staged(key(s.stream));
      if (!resumed.staged.empty()) server_.intake_.attach(key(s.stream), shared_from_this());
      if (resumed.far.size() > AckSender::kEntriesMax) {
        const auto rest = resumed.far.begin() + AckSender::kEntriesMax;
        link::Ack& ack = more_far.emplace_back();
        ack.stream = s.stream;
        ack.far.assign(rest, resumed.far.end());
        resumed.far.erase(rest, resumed.far.end());
      }
      bytes += size_of(resumed);
    }
    // The limits for the state of a stream keep a sender that asks for few streams far below this.
    if (bytes > limits::kFrameMax / 2) return protocol_error("RESUME of streams whose answer fits no frame");
    send(answer);
    for (link::Ack& ack : more_far) acks_.send(hello_.node, target_, ack);
    flush();
  }

  void schedule_flush() {
    if (flush_posted_) return;
    flush_posted_ = true;
    server_.loop_.post([weak = weak_from_this()] {
      auto self = weak.lock();
      if (!self) return;
      self->flush_posted_ = false;
      if (self->detached_) return;
      self->flush();
      self->server_.let_in();
    });
  }

  LinkServer& server_;  // not to be used once detached
  const uint64_t number_;
  std::shared_ptr<link::ReceiverMemory> memory_;
  Account account_{*this};
  std::unique_ptr<port::Connection> connection_;
  link::Hello hello_;
  ReportIntake reports_{{server_.options_.self, server_.options_.peers, server_.options_.reports,
                         server_.options_.gateways, server_.options_.tallies, &server_.loop_}};
  RequestIntake requests_;
  std::unique_ptr<CommandOutlet> commands_;  // null before the first CHANNEL
  link::DeltaReader deltas_;
  SenderClock clock_{server_.options_.clock, server_.loop_};
  uint64_t rules_revision_ = 0;  // of Peers, at the last check
  uint64_t target_ = 0;
  const Instant accepted_ = server_.loop_.now();
  Instant since_ = accepted_;  // when it was accepted; once ready, the time of its HELLO
  Instant last_input_;
  struct {
    bool hello = false;   // and it was accepted
    bool resume = false;  // which answers our HELLO
    bool events = false;
  } got_;
  bool closing_ = false;
  bool detached_ = false;
  bool flush_posted_ = false;
  bool resuming_ = false;  // a RESUME waits for writes, or other connections get their turn
  InterestSender interest_{server_.options_.local_interest, std::bind_front(&Session::send, this)};
  AckSender acks_{server_.intake_.debts, std::bind_front(&Session::send, this)};
};

LinkServer::LinkServer(LinkServerOptions options, port::Loop& loop, port::Network& network, Intake& intake,
                       Staging* staging)
    : options_(std::move(options)),
      loop_(loop),
      network_(network),
      intake_(intake),
      staging_(staging),
      memory_(std::make_shared<link::ReceiverMemory>(options_.memory)),
      arriving_(options_.memory),
      ticker_(loop.make_timer()),
      interest_timer_(loop.make_timer()) {
  if (staging_) staging_->asked_by([this] { return asked(); });
}

LinkServer::~LinkServer() {
  *alive_ = false;
  if (staging_) staging_->asked_by(nullptr);
  for (auto& [number, session] : sessions_) session->detach();
}

Result<> LinkServer::start() {
  PH_ASSIGN(listener_,
            network_.listen(options_.bind,
                            {.tls = options_.tls,
                             .connections_max = options_.connections_max,
                             .accepts_a_second = kAcceptsASecond,
                             .idle_accepts_a_second = options_.tls ? kIdleAcceptsASecond : 0,
                             .tcp_keepalive = false},
                            [this](std::unique_ptr<port::Connection>&& c) { return accepted(std::move(c)); }));
  log_info("link_listening", {{"address", listener_->local().to_string()}, {"tls", options_.tls != nullptr}});
  tick();
  return {};
}

void LinkServer::stop() {
  intake_.finish();
  listener_.reset();
  for (auto& [number, session] : sessions_) session->end("the node is stopping");
}

void LinkServer::compare(const std::string& body, const std::function<bool(ByteView mark)>& selects) {
  std::set<std::string> served;
  for (auto& [number, session] : sessions_ | std::views::reverse) {  // an older connection may be dead
    std::string mark(event::NodeMark(session->hello().node, session->hello().name).text());
    if (selects(mark) && !served.contains(mark) && session->send_compare(body)) served.insert(std::move(mark));
  }
}

void LinkServer::interest_changed() {
  if (interest_timer_->pending()) return;
  interest_timer_->start(kTellAfter, [this] {
    for (auto& [number, session] : sessions_) session->send_interest();
  });
}

port::Endpoint LinkServer::local() const {
  return listener_ ? listener_->local() : port::Endpoint{};
}

LinkServerStats LinkServer::stats() const {
  LinkServerStats s = stats_;
  for (const auto& [number, session] : sessions_) s.connections += session->ready();
  s.memory = memory_->in_memory();
  s.memory_peak = memory_->peak();
  s.memory_waits += memory_->waits();
  s.over_credit = memory_->over_credit();
  return s;
}

std::vector<std::string> LinkServer::live_senders() const {
  std::vector<std::string> out;
  for (const auto& [number, session] : sessions_)
    if (session->alive(loop_.now())) out.push_back(fleet::clean_name(session->hello().name));
  std::ranges::sort(out);
  out.erase(std::ranges::unique(out).begin(), out.end());
  return out;
}

port::ConnectionHandler* LinkServer::accepted(std::unique_ptr<port::Connection>&& connection) {
  const uint64_t number = ++stats_.accepted;
  auto session = std::make_shared<Session>(*this, number, std::move(connection));
  sessions_.emplace(number, session);
  return session.get();
}

void LinkServer::introduced(Session& session) {
  const link::Hello& hello = session.hello();
  for (auto it = channels_.lower_bound({hello.node, 0}); it != channels_.end() && it->first.first == hello.node;) {
    Session* other = it->second;
    bool earlier_run = other->hello().target == hello.target && other->hello().incarnation != hello.incarnation;
    if (earlier_run || it->first.second == hello.channel) {
      it = channels_.erase(it);
      replace(*other);
    } else {
      ++it;
    }
  }
  channels_[{hello.node, hello.channel}] = &session;
}

void LinkServer::replace(Session& session) {
  log_debug("link_session_replaced", {{"node", session.hello().name}});
  session.drop();
  // Destroyed later, because it may be the session whose bytes are being processed by a caller.
  forget_later(session.number());
}

void LinkServer::ended(Session& session) {
  auto it = channels_.find({session.hello().node, session.hello().channel});
  if (it != channels_.end() && it->second == &session) {
    channels_.erase(it);
    const NodeId& node = session.hello().node;
    const auto other = channels_.lower_bound({node, 0});
    const bool last = other == channels_.end() || other->first.first != node;
    if (last && options_.reports) options_.reports->disconnected(node);
    if (last && options_.gateways) options_.gateways->disconnected(node, session.hello().name);
  }
  forget_later(session.number());
}

/// Waits for CLOSE on all connections of the sender, also those without events of the stream: their first frames may be
/// unread, while another connection sent the same events again.
void LinkServer::close(Session& session, const link::StreamKey& key) {
  if (intake_.is_open(key))
    for (auto it = channels_.lower_bound({key.sender, 0}); it != channels_.end() && it->first.first == key.sender; ++it)
      if (it->second->ready() && link::target_hash(it->second->hello().target) == key.target)
        intake_.attach(key, it->second->shared_from_this());
  if (intake_.close(key, session.shared_from_this()) && staging_) staging_->close(key);
}

void LinkServer::forget_later(uint64_t number) {
  loop_.post([this, alive = alive_, number] {
    if (!*alive) return;
    if (auto it = sessions_.find(number); it != sessions_.end()) {
      it->second->detach();
      sessions_.erase(it);
    }
    let_in();
  });
}

Staging::Senders LinkServer::asked() const {
  Staging::Senders out;
  for (const auto& [number, session] : sessions_)
    if (session->has_asked(loop_.now()))
      out.insert({session->hello().node, link::target_hash(session->hello().target)});
  return out;
}

/// Continues connections whose frames now have memory, or whose turn has come.
void LinkServer::let_in() {
  const Instant now = loop_.now();
  while (const auto number = arriving_.next()) sessions_.at(*number)->read_on();
  while (auto* account = memory_->let_in()) static_cast<Session::Account*>(account)->session.read_on();
  while (auto* account = memory_->next_turn(now)) static_cast<Session::Account*>(account)->session.flush();
}

void LinkServer::tick() {
  Instant now = loop_.now();
  for (const uint64_t number : arriving_.review()) {
    Session& session = *sessions_.at(number);
    ++stats_.stalled;
    log_warn("link_frame_stalled", {{"node", session.hello().name}});
    session.end("its frame arrives too slowly, and other senders need the memory");
  }
  const bool reassure = ++ticks_ % kReassureSeconds == 0 && memory_->drains();
  bool freed = false;
  for (auto& [number, session] : sessions_) {
    session->check_time(now, reassure);
    freed |= session->became_idle(now);
  }
  if (freed)
    for (auto& [number, session] : sessions_) session->flush();
  let_in();
  ticker_->start(1s, [this] { tick(); });
}

}  // namespace ph::relay
