#include "service/syslog/syslog_server.h"

#include <array>
#include <list>
#include <map>

#include "base/log.h"
#include "codec/event/category_template.h"
#include "codec/event/source.h"
#include "codec/proxy/header.h"
#include "codec/syslog/framer.h"
#include "core/intake/syslog_lines.h"
#include "core/intake/wrong_protocol.h"

namespace ph::relay {
namespace {

/// Makes a line and a category from each message, and adds them to the gate.
class SyslogIntake {
 public:
  SyslogIntake(const LineServerContext& context, event::CategoryTemplate category)
      : gate_(context.gate),
        loop_(context.loop),
        template_(std::move(category)),
        lines_(context.settings.format == settings::MessageFormat::json, template_.has_fields()),
        names_peer_(context.settings.category.contains("{peer}")),
        names_host_(context.settings.category.contains("{host}")) {}

  struct Sender {
    ByteView address;       // without port
    bool can_wait = false;  // otherwise its lines are dropped while the gate has no room for them
    std::string category;   // of its last message, before redaction
    std::string held_in;    // a category for which it has to wait; empty: none
    Admission admission;    // of its last message
    intake::SyslogMessageState message;
  };

  void take(const syslog::Piece& piece, Sender& sender) {
    InputCounters& counters = gate_.counters();
    const auto fields = piece.continued() ? std::nullopt : syslog::parse(piece.bytes());
    ++counters.received;
    if (!fields) ++(piece.continued() ? counters.split : counters.unparsed);
    if (!sender.can_wait && !gate_.has_room(sender.address)) {
      ++counters.dropped_full;  // and so are its further pieces, which follow before any room is made
      return;
    }
    const intake::SyslogArrival arrival{piece, fields, sender.address, loop_.wall_now()};
    const auto line = piece.continued() ? lines_.make(arrival, sender.admission.filter.get(), sender.message)
                                        : admit(arrival, sender);
    const Admission& admission = sender.admission;
    const bool held = gate_.holds(admission.category);
    if (!sender.can_wait && held) {
      ++counters.dropped_full;
      return;
    }
    if (held) sender.held_in = admission.category;
    if (line.dropped_by || line.overrun)
      gate_.add(admission, {.dropped = line.dropped_by.has_value(), .overruns = line.overrun});
    if (!line.dropped_by) gate_.add(admission, sender.address, line.text, sender.message.details());
  }

 private:
  /// Sets the admission of a new message, and returns its first line. A secret can reach from the header into the text,
  /// so only the filter of the whole message shows which parts of the category it covers.
  intake::SyslogLines::Line admit(const intake::SyslogArrival& arrival, Sender& sender) {
    const syslog::Message none;
    const syslog::Message& fields = arrival.fields ? *arrival.fields : none;
    intake::SyslogLines::Line line;
    const filter::Filter* applied = nullptr;
    const auto masked_category = [&](const filter::Filter& filter) {
      line = lines_.make(arrival, applied = &filter, sender.message);
      const bool needs_peer = names_peer_ || (names_host_ && fields.host.empty());
      std::string category;
      fill_category(arrival, lines_.masked(fields.host), lines_.masked(fields.program),
                    needs_peer ? lines_.masked_peer(arrival.peer, filter) : "", category);
      return category;
    };
    fill_category(arrival, fields.host, fields.program, arrival.peer, sender.category);
    sender.admission =
        gate_.admit(sender.category, template_.has_fields() ? MaskedCategory(std::cref(masked_category)) : nullptr);
    const filter::Filter* const filter = sender.admission.filter.get();
    return filter && filter == applied ? line : lines_.make(arrival, filter, sender.message);
  }

  void fill_category(const intake::SyslogArrival& arrival, ByteView host, ByteView program, ByteView peer,
                     std::string& out) const {
    const std::optional<syslog::Message>& fields = arrival.fields;
    const std::array<std::string_view, settings::kSyslogFields.size()> values = {
        fields && !fields->host.empty() ? host : peer, program, fields ? syslog::facility_name(*fields) : "",
        fields ? syslog::severity_name(*fields) : "", peer};
    template_.fill(values, out);
  }

  LineGate& gate_;
  port::Loop& loop_;
  const event::CategoryTemplate template_;
  intake::SyslogLines lines_;
  const bool names_peer_, names_host_;  // in the template
};

class SyslogServer final : public LineServer {
 public:
  SyslogServer(const LineServerContext& context, event::CategoryTemplate category)
      : name_(context.settings.name),
        gate_(context.gate),
        loop_(context.loop),
        allowed_(context.settings),
        line_max_(context.settings.line_max.value_or(Bytes{}).value),
        long_bytes_max_(std::max<size_t>(context.settings.memory_max.value, kLongMessagesMin * line_max_)),
        intake_(context, std::move(category)) {}
  ~SyslogServer() override { *alive_ = false; }

  Result<> listen(const LineServerContext& context) {
    const settings::LineInput& table = context.settings;
    PH_ASSIGN(port::Endpoint at, port::parse_endpoint(table.bind));
    if (table.transport != settings::Transport::udp) {
      port::ListenOptions options{.tls = context.material.tls, .connections_max = table.connections_max};
      options.proxy_protocol = table.proxy_protocol;
      options.proxies = table.proxies;
      PH_ASSIGN(listener_, context.network.listen(at, options, [this](std::unique_ptr<port::Connection>&& c) {
        return accept(std::move(c));
      }));
      at.port = listener_->local().port;
    }
    if (table.transport != settings::Transport::tcp) {
      PH_ASSIGN(datagrams_, context.network.receive_datagrams(at, std::bind_front(&SyslogServer::on_datagram, this)));
      at.port = datagrams_->local().port;
    }
    log_info("input_listening", {{"input", table.name}, {"address", at.to_string()}});
    return {};
  }

  /// The connections take turns in being the first, because the first ones may fill the gate again.
  void resume() override {
    if (!std::exchange(paused_some_, false)) return;
    paused_all_ = false;
    auto it = sessions_.upper_bound(last_read_);
    for (size_t left = sessions_.size(); left > 0; --left, ++it) {
      if (it == sessions_.end()) it = sessions_.begin();
      it->second->resume();
    }
  }

  void close() override {
    listener_.reset();
    if (datagrams_) datagrams_->drain();
    count();
    datagrams_.reset();
    for (const auto& [number, session] : std::exchange(sessions_, {})) session->finish();
  }

  void count() override {
    InputCounters& counters = gate_.counters();
    counters.connections = sessions_.size();
    const uint64_t dropped = datagrams_ ? datagrams_->dropped() - kernel_drops_ : 0;
    if (dropped == 0) return;
    kernel_drops_ += dropped;
    counters.received += dropped;
    counters.dropped_kernel += dropped;
  }

 private:
  static constexpr size_t kLongBytes = 64UL * 1024;  // an incomplete message up to this size costs no connection
  static constexpr size_t kLongMessagesMin = 32;

  class Session final : public port::ConnectionHandler {
   public:
    Session(SyslogServer& server, uint64_t number, std::unique_ptr<port::Connection> connection)
        : server_(server), number_(number), connection_(std::move(connection)), framer_(server.line_max_) {
      sender_ = {.address = address_, .can_wait = true};
    }

    void on_open(port::Connection&) override {
      if (server_.paused_all_ || !has_room()) pause();
    }
    port::Consumed on_data(port::Connection& connection, ByteView bytes) override {
      if (bytes.empty() || ended_) return {bytes.size(), 0};
      if (!spoke_ && refuses_protocol(bytes)) return {bytes.size(), 0};
      framer_.feed(spoke_ ? bytes : without_proxy_header(bytes), take_);
      if (!std::exchange(spoke_, true) && !connection.authenticated(connection.peer().certificate_name))
        connection.close(Duration::zero());
      if (!sender_.held_in.empty() || !has_room()) pause();
      await_pause_behind_zero();
      note_long_message();
      server_.end_stalled_messages();
      server_.after_read(number_);
      return {bytes.size(), 0};
    }
    bool reads_after_reset() const override { return true; }
    void on_close(port::Connection&, const Error&) override {
      finish();
      ended_ = true;
      server_.loop_.post([&server = server_, alive = server_.alive_, number = number_] {
        if (*alive) server.sessions_.erase(number);
      });
    }

    void finish() {
      if (framer_.lacks_bytes()) {
        ++server_.gate_.counters().cut;
        log_warn("syslog_message_cut", {{"input", server_.name_}, {"peer", address_}});
      }
      framer_.finish(take_);
      note_long_message();
    }
    bool paused() const { return paused_; }
    /// Stores the incomplete message as if its sender had left.
    void end_stalled() {
      log_warn("syslog_message_stalled", {{"input", server_.name_}, {"peer", address_}});
      if (!framer_.lacks_bytes()) ++server_.gate_.counters().cut;
      finish();
      ended_ = true;
      connection_->close(Duration::zero());
    }
    void pause() {
      server_.paused_some_ = paused_ = true;
      if (!ended_) connection_->pause_reading(true);
    }
    void resume() {
      if (!sender_.held_in.empty() && server_.gate_.holds(sender_.held_in)) return pause();
      sender_.held_in.clear();
      if (!has_room()) return pause();
      paused_ = false;
      if (!ended_) connection_->pause_reading(false);
    }

   private:
    bool has_room() const { return server_.gate_.has_room(address_); }

    void note_long_message() {
      if (long_bytes_ > 0) server_.long_messages_.erase(long_place_);
      server_.long_bytes_ -= long_bytes_;
      long_bytes_ = framer_.held() > kLongBytes ? framer_.held() : 0;
      server_.long_bytes_ += long_bytes_;
      if (long_bytes_ > 0) long_place_ = server_.long_messages_.insert(server_.long_messages_.end(), this);
    }

    /// Python's handler ends each message with a zero byte, and other senders have that byte within their lines.
    void await_pause_behind_zero() {
      constexpr Duration kPause = std::chrono::milliseconds(250);
      if (pause_timer_) pause_timer_->cancel();
      if (!framer_.waits_behind_zero()) return;
      if (!pause_timer_) pause_timer_ = server_.loop_.make_timer();
      pause_timer_->start(kPause, [this] {
        framer_.end_at_zero(take_);
        note_long_message();
        server_.after_read(number_);
      });
    }

    /// A TLS handshake would otherwise be stored as lines, while its sender waits for an answer.
    bool refuses_protocol(ByteView first_bytes) {
      const std::string_view reason = intake::wrong_protocol(first_bytes);
      if (reason.empty()) return false;
      log_warn("protocol_refused", {{"input", server_.name_}, {"peer", address_}, {"reason", reason}});
      ++server_.gate_.counters().refused_senders;
      server_.gate_.note_refusal(connection_->peer().address, reason);
      connection_->close(Duration::zero());
      return true;
    }

    /// Any sender can write a header, so its address counts only with the setting. To close the connection would lose
    /// messages, because syslog has no retry. The protocol requires a balancer to send the header at once.
    ByteView without_proxy_header(ByteView bytes) const {
      const auto header = proxy::decode(bytes);
      if (!header || !*header) return bytes;
      log_warn("proxy_header_ignored",
               {{"input", server_.name_}, {"peer", address_}, {"remedy", "set input.proxy_protocol = true"}});
      return bytes.substr((*header)->size);
    }

    SyslogServer& server_;
    const uint64_t number_;
    const std::unique_ptr<port::Connection> connection_;
    const std::string address_{event::without_port(connection_->peer().address)};
    syslog::Framer framer_;
    SyslogIntake::Sender sender_;
    const syslog::Framer::Receiver take_ = [this](const syslog::Piece& piece) { server_.intake_.take(piece, sender_); };
    std::unique_ptr<port::Timer> pause_timer_;
    size_t long_bytes_ = 0;  // its part of those of the server
    std::list<Session*>::iterator long_place_;
    bool paused_ = false;
    bool spoke_ = false;
    bool ended_ = false;
  };

  bool admits(const std::string& peer) {
    if (allowed_.contain(peer)) return true;
    ++gate_.counters().refused_senders;
    log_warn("input_sender_refused", {{"input", name_}, {"peer", peer}, {"reason", AllowedSenders::kRefusal}});
    return false;
  }

  port::ConnectionHandler* accept(std::unique_ptr<port::Connection>&& connection) {
    if (!admits(connection->peer().address)) return nullptr;
    ++accepted_;
    return (sessions_[accepted_] = std::make_unique<Session>(*this, accepted_, std::move(connection))).get();
  }

  /// A pause would free no memory, and the rest of a message must not begin a new one, because masks could miss a
  /// secret at the cut. So the connection that has been silent for longest is ended, unless this node has paused it.
  void end_stalled_messages() {
    for (auto it = long_messages_.begin(); long_bytes_ > long_bytes_max_ && std::next(it) != long_messages_.end();)
      if (Session* const session = *it++; !session->paused()) session->end_stalled();
  }

  void after_read(uint64_t session) {
    if (paused_all_ || !gate_.full()) return;
    paused_all_ = true;
    last_read_ = session;
    for (const auto& [number, each] : sessions_) each->pause();
  }

  void on_datagram(ByteView datagram, const std::string& from) {
    if (!admits(from)) return;
    datagram_sender_.address = event::without_port(from);
    syslog::split_message(datagram, line_max_,
                          [this](const syslog::Piece& piece) { intake_.take(piece, datagram_sender_); });
  }

  const std::string name_;
  LineGate& gate_;
  port::Loop& loop_;
  const AllowedSenders allowed_;
  const size_t line_max_;
  const size_t long_bytes_max_;
  size_t long_bytes_ = 0;              // of incomplete messages above kLongBytes
  std::list<Session*> long_messages_;  // in the order of their last read
  SyslogIntake intake_;
  std::map<uint64_t, std::unique_ptr<Session>> sessions_;  // in the order of arrival
  uint64_t accepted_ = 0;
  uint64_t last_read_ = 0;  // the session that filled the gate
  bool paused_some_ = false;
  bool paused_all_ = false;
  std::unique_ptr<port::Listener> listener_;
  std::unique_ptr<port::DatagramSocket> datagrams_;
  SyslogIntake::Sender datagram_sender_;
  uint64_t kernel_drops_ = 0;  // of `datagrams_` that the gate has counted
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace

Result<std::unique_ptr<LineServer>> open_syslog_input(const LineServerContext& context) {
  auto category = event::CategoryTemplate::parse(context.settings.category, settings::kSyslogFields);
  if (!category) return fail(event::errors::bad_category, category.error());
  auto server = std::make_unique<SyslogServer>(context, std::move(*category));
  PH_TRY(server->listen(context));
  return server;
}

}  // namespace ph::relay
