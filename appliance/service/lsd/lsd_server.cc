#include "service/lsd/lsd_server.h"

#include <algorithm>

#include "base/compression.h"
#include "base/counted.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "codec/event/block.h"
#include "codec/event/source.h"
#include "codec/lsd/frames.h"
#include "core/security/peer_network.h"
#include "service/events/append_lines.h"

namespace ph::relay {
namespace {

constexpr std::string_view kLsdCountersKey = stored::prefix("lsd_counters");
constexpr std::string_view kParseError = "parse error: ";  // as real servers begin it

}  // namespace

/// A request from its frame to its answer.
struct LsdServer::Request {
  std::weak_ptr<Session> session;
  std::string answer;  // the frame of its offsets
  std::vector<event::Block> blocks;
  std::vector<size_t> routes;  // of the blocks
  std::vector<commit::Participant*> needs;
  IntakeCounters counted;
  IntakeTotals::ByRoute direct;
  EntryFilters::Dropped dropped;

  void need(commit::Participant* p) {
    if (std::find(needs.begin(), needs.end(), p) == needs.end()) needs.push_back(p);
  }
};

class LsdServer::Session : public port::ConnectionHandler, public std::enable_shared_from_this<Session> {
 public:
  Session(LsdServer& server, uint64_t number, std::unique_ptr<port::Connection> connection)
      : server_(server), number_(number), connection_(std::move(connection)) {}

  /// Of all that were accepted, in order.
  uint64_t number() const { return number_; }

  // --- port::ConnectionHandler
  void on_open(port::Connection&) override {}

  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    size_t taken = 0;
    while (!closing_) {
      if (connection_->answers_full()) return {taken, 0};
      if (waits_for_room_) return wait(taken);
      // While a request waits for disk space, reading continues in order to detect a disconnect, unless the client
      // sends more requests.
      if (request_) return held_ && taken == bytes.size() ? port::Consumed{taken, 0} : wait(taken);
      auto frame = lsd::decode_frame(bytes.substr(taken));
      if (!frame) {
        protocol_error(frame.error().to_string());
        break;
      }
      if (frame->wanted > lsd::kHeaderBytes || frame->consumed > 0) {
        const size_t part = std::min(frame->wanted, bytes.size() - taken + kFrameStep);
        if (frame->wanted > kSmallFrame && !reserve(part)) return wait(taken);
        if (frame->consumed == 0 && reserved_ > 0) {
          if (!deadline_) deadline_ = moved_at_ + kFrameTimeout;
          return {taken, part};
        }
      }
      if (frame->consumed == 0) return {taken, frame->wanted};
      deadline_.reset();
      if (!on_frame(*frame)) return wait(taken);
      taken += frame->consumed;
    }
    return {bytes.size(), 0};
  }

  void on_close(port::Connection&, const Error& why) override {
    if (why.code != port::net_errors::closed)
      log_debug("lsd_session_ended", {{"peer", peer()}, {"why", why.to_string()}});
    if (request_) ++server_.stats_.abandoned;
    closing_ = true;
    request_.reset();
    free();
    server_.ended(*this);
  }

  // --- for the server
  bool holds() const { return request_ && held_; }
  /// Reads on with `room` for its frame. False: the session is closing.
  bool go_on(size_t room) {
    if (closing_) return false;
    waits_for_room_ = false;
    reserved_ = room;
    moved_at_ = server_.loop_.now();
    if (deadline_) deadline_ = moved_at_ + kFrameTimeout;  // the wait was not the client's
    connection_->pause_reading(false);
    return true;
  }
  void try_again() {
    held_ = false;
    submit();
  }
  void check_time(Instant now) {
    if (closing_ || !deadline_ || waits_for_room_) return;
    if (now > *deadline_) return protocol_error("a frame that did not come whole in time");
    if (server_.room_.waiting() > 0 && now - moved_at_ > kStallTimeout)
      protocol_error("a frame that stands still while others wait for its room");
  }
  /// The lines of the request are durable, or must be tried again.
  void written(const Result<>& outcome) {
    if (closing_ || !request_) return;
    if (!outcome) return hold();
    ++server_.stats_.requests;
    connection_->answer(request_->answer);
    done();
  }
  void shut() {
    if (closing_) return;
    if (holds()) {
      refuse(lsd::kShuttingDown);
      return close();
    }
    if (!request_) close();
  }

 private:
  const std::string& peer() const { return connection_->peer().address; }

  /// Stops reading until the request is finished, which slows down a client that sends ahead. The remaining bytes are
  /// passed again.
  port::Consumed wait(size_t taken) {
    connection_->pause_reading(true);
    return {taken, 0};
  }

  /// Takes room for the first `bytes` of a large frame before they are read. False: the session waits for it.
  bool reserve(size_t bytes) {
    if (waits_for_room_) return false;
    if (bytes <= reserved_) return true;
    waits_for_room_ = !server_.room_.reserve(number_, security::peer_name(peer()), bytes);
    if (waits_for_room_) return false;
    reserved_ = bytes;
    moved_at_ = server_.loop_.now();
    return true;
  }
  void free() {
    const bool waited = std::exchange(waits_for_room_, false);
    if (std::exchange(reserved_, 0) > 0 || waited) server_.give_back(number_);
  }

  /// Returns false if there is no room for the inflated lines of the frame: it is read again when there is.
  bool on_frame(const lsd::Frame& frame) {
    if (server_.stopping_) return refuse(lsd::kShuttingDown), true;
    if (!connection_->authenticated({}))
      return protocol_error("the listener is full, most of it with this address"), true;
    if (frame.id != lsd::kRequestNewEvents)
      return refuse(std::string(kParseError) + "unknown message_id: " + std::to_string(frame.id)), true;
    auto request = std::make_shared<Request>();
    request->session = weak_from_this();
    const uint64_t position = server_.position_;
    size_t inflated = 0;
    std::string fault = read(frame.body, *request, inflated);
    if (!fault.empty()) return refuse(fault), true;
    // The size of inflated lines is certain only now. One request at a time is read, so at most one is over the bound.
    if (inflated > kSmallFrame && !reserve(frame.consumed + inflated)) {
      server_.position_ = position;
      return false;
    }
    request_ = std::move(request);
    submit();
    return true;
  }

  /// Copies the lines out of the read buffer. Returns the error in the request; empty if it is valid.
  std::string read(ByteView body, Request& request, size_t& inflated) {
    std::string_view fault;
    size_t begun = lsd::begin_frame(request.answer);
    auto decoded = lsd::for_each_event(body, [&](const lsd::Event& e) {
      lsd::put_offset(request.answer, e.token);
      if (!fault.empty() || e.line_bytes == 0) return;
      if (auto bad = event::category_fault(e.category); !bad.empty()) {
        log_warn("lsd_event_refused", {{"peer", peer()}, {"reason", bad}});
        fault = lsd::kWriteFailed;
        return;
      }
      std::string payload;
      if (!lines(e, inflated, payload)) fault = lsd::kWriteFailed;
      if (!payload.empty() && fault.empty()) add(e.category, std::move(payload), request);
    });
    if (!decoded) return std::string(kParseError) + decoded.error().to_string();
    if (fault.empty()) lsd::end_frame(request.answer, begun, lsd::kResponseOffsets);
    return std::string(fault);
  }

  /// The event's lines, each with its newline. False: gzip that can't be inflated.
  bool lines(const lsd::Event& e, size_t& inflated, std::string& payload) {
    if (!e.compressed) payload.reserve(e.line_bytes + e.lines);
    bool good = true;
    lsd::for_each_line(e, [&](ByteView line) {
      if (!good || line.empty()) return;
      if (e.compressed) {
        auto plain = gunzip(line, kInflatedMax - inflated);
        if (!plain) {
          log_warn("lsd_event_refused", {{"peer", peer()}, {"reason", plain.error().to_string()}});
          good = false;
          return;
        }
        inflated += plain->size();
        payload += *plain;
      } else {
        payload += line;
      }
      if (!payload.empty() && payload.back() != '\n') payload.push_back('\n');
    });
    return good;
  }

  void add(ByteView category, std::string payload, Request& request) {
    event::Block block;
    block.category = category;
    block.events = count_newlines(payload);
    block.accepted_at = server_.loop_.wall_now();
    block.payload = Slice(std::move(payload));
    const size_t route = server_.options_.route_of(block.category);
    if (EntryFilters* const filters = server_.options_.filters) {
      filters->filter_lines(route, block.category, block.payload, block.events, request.dropped);
      block.node_name = filters->node_name();
      block.file = event::encode_source({.peer = event::without_port(peer())});
      if (const auto& filter = filters->filter_of(route)) block.file = intake::masked_source(*filter, block.file);
    }
    if (block.events == 0) return;
    block.id = {server_.options_.self, server_.ingress_, server_.position_, server_.position_ + block.payload.size()};
    server_.position_ = block.id.last;
    request.routes.push_back(route);
    request.counted.events += block.events;
    request.counted.bytes += block.payload.size();
    request.blocks.push_back(std::move(block));
  }

  void submit() {
    if (server_.full(*request_)) return hold();
    if (auto fault = server_.fault(*request_); !fault.empty()) {
      log_warn("lsd_request_refused", {{"peer", peer()}, {"reason", fault}});
      request_.reset();
      refuse(lsd::kWriteFailed);
      return done();
    }
    if (request_->blocks.empty() && request_->dropped.empty()) return written({});
    server_.place(*request_);
    port::WriteBatch entries;
    server_.totals_.add(request_->counted, request_->direct);
    server_.totals_.put(entries);
    EntryFilters* const filters = server_.options_.filters;
    auto counted = filters ? filters->count(request_->dropped, entries) : nullptr;
    server_.committer_.request(request_->needs, std::move(entries),
                               [server = &server_, alive = server_.alive_, request = request_,
                                counted = std::move(counted)](const Result<>& outcome) {
                                 if (counted) counted(outcome.has_value());
                                 if (*alive) server->committed(request, outcome);
                               });
  }

  /// Reads on, if nothing was sent ahead, only to see a client that gives up.
  void hold() {
    held_ = true;
    connection_->pause_reading(false);
  }

  void refuse(std::string_view text) {
    ++server_.stats_.refused;
    connection_->answer(lsd::encode_error(-1, text));
    if (!request_) free();
  }

  void done() {
    request_.reset();
    held_ = false;
    free();
    if (server_.stopping_) return close();
    connection_->pause_reading(false);
  }

  void protocol_error(const std::string& what) {
    ++server_.stats_.protocol_errors;
    log_warn("lsd_protocol_error", {{"peer", peer()}, {"error", what}});
    closing_ = true;
    free();
    connection_->close(Duration::zero());
  }

  void close() {
    closing_ = true;
    request_.reset();
    free();
    connection_->close();
  }

  LsdServer& server_;
  const uint64_t number_;
  std::unique_ptr<port::Connection> connection_;
  std::shared_ptr<Request> request_;  // being written, or waiting for room on disk
  size_t reserved_ = 0;
  std::optional<Instant> deadline_;  // of the large frame that is arriving
  Instant moved_at_{};               // when it got room last
  bool held_ = false;
  bool waits_for_room_ = false;  // in memory
  bool closing_ = false;
};

LsdServer::LsdServer(LsdServerOptions options, port::Loop& loop, port::Network& network, port::KeyedStore& store,
                     commit::Committer& committer, chunk::FilesSink* sink)
    : options_(std::move(options)),
      loop_(loop),
      network_(network),
      store_(store),
      committer_(committer),
      sink_(sink),
      ingress_(loop.random().stream_id()),
      ticker_(loop.make_timer()),
      totals_(std::string(kLsdCountersKey), options_.routes) {}

LsdServer::~LsdServer() {
  *alive_ = false;
}

Result<> LsdServer::load() {
  return totals_.load(store_);
}

Result<> LsdServer::start() {
  PH_ASSIGN(listener_,
            network_.listen(options_.bind, {.connections_max = options_.connections_max},
                            [this](std::unique_ptr<port::Connection>&& c) { return accepted(std::move(c)); }));
  log_info("lsd_listening", {{"address", listener_->local().to_string()}});
  tick();
  return {};
}

void LsdServer::stop() {
  stopping_ = true;
  listener_.reset();
  for (auto& [number, session] : sessions_) session->shut();
}

port::Endpoint LsdServer::local() const {
  return listener_ ? listener_->local() : port::Endpoint{};
}

LsdServerStats LsdServer::stats() const {
  LsdServerStats s = stats_;
  s.connections = sessions_.size();
  s.waiting = room_.waiting();
  for (const auto& [number, session] : sessions_) s.held += session->holds();
  s.events = totals_.durable().events;
  s.bytes = totals_.durable().bytes;
  return s;
}

port::ConnectionHandler* LsdServer::accepted(std::unique_ptr<port::Connection>&& connection) {
  const uint64_t number = ++stats_.accepted;
  auto session = std::make_shared<Session>(*this, number, std::move(connection));
  sessions_.emplace(number, session);
  return session.get();
}

void LsdServer::ended(Session& session) {
  loop_.post([this, alive = alive_, gone = session.number()] {
    if (*alive) sessions_.erase(gone);
  });
}

void LsdServer::give_back(uint64_t session) {
  room_.release(session);
  while (const auto next = room_.next()) {
    const auto it = sessions_.find(next->first);
    if (it == sessions_.end() || !it->second->go_on(next->second)) room_.release(next->first);
  }
}

void LsdServer::tick() {
  Instant now = loop_.now();
  std::vector<std::shared_ptr<Session>> held;
  for (auto& [number, session] : sessions_) {
    session->check_time(now);
    if (session->holds()) held.push_back(session);
  }
  for (auto& session : held) session->try_again();
  ticker_->start(kRetryAfter, [this] { tick(); });
}

/// Why the request can't be written here; empty: it can.
std::string_view LsdServer::fault(const Request& request) const {
  for (size_t i = 0; i < request.blocks.size(); ++i) {
    if (options_.routes[request.routes[i]].log) continue;
    const std::string& category = request.blocks[i].category;
    if (auto why = sink_->refuses(category); !why.empty()) return why;
    if (auto why = sink_->block_reason(category); !why.empty()) return why;
  }
  return {};
}

bool LsdServer::full(const Request& request) const {
  for (size_t i = 0; i < request.routes.size(); ++i)
    if (options_.routes[request.routes[i]].parked_full(request.blocks[i].category, {})) return true;
  return std::any_of(request.routes.begin(), request.routes.end(), [this](size_t route) {
    const IntakeRoute& to = options_.routes[route];
    return to.log ? to.full() || !options_.room() : !sink_->room();
  });
}

void LsdServer::place(Request& request) {
  request.needs.clear();
  request.direct.clear();
  for (size_t i = 0; i < request.blocks.size(); ++i) {
    const event::Block& block = request.blocks[i];
    const IntakeRoute& route = options_.routes[request.routes[i]];
    if (route.log) {
      append_lines(route, block);
      request.need(route.log);
      continue;
    }
    PH_ASSERT(sink_, "a route without a log leads to files");
    sink_->append(block);
    request.need(sink_);
    IntakeCounters& direct = request.direct[request.routes[i]];
    direct.events += block.events;
    direct.bytes += block.payload.size();
  }
}

void LsdServer::committed(const std::shared_ptr<Request>& request, const Result<>& outcome) {
  totals_.committed(request->counted, request->direct, outcome.has_value());
  if (!outcome) log_error("lsd_request_not_durable", {{"error", outcome.error().to_string()}});
  const auto answer = [alive = alive_, request, outcome] {
    if (auto session = request->session.lock(); session && *alive) session->written(outcome);
  };
  outcome ? committer_.copies().wait(answer) : answer();
}

void LsdServer::add_conditions(Conditions& to) const {
  if (const uint64_t held = stats().held)
    to.push_back({"requests_held", "receiver.lsd", counted(held, "request") + " waiting for room"});
}

}  // namespace ph::relay
