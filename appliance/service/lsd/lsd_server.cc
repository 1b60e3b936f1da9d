#include "service/lsd/lsd_server.h"

#include <algorithm>

#include "base/counted.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "codec/event/block.h"
#include "codec/event/source.h"
#include "codec/lsd/frames.h"
#include "core/intake/line_parts.h"
#include "core/security/peer_network.h"
#include "service/events/append_lines.h"
#include "service/lsd/lsd_unpack.h"

namespace ph::relay {
namespace {

constexpr std::string_view kLsdCountersKey = stored::prefix("lsd_counters");
constexpr std::string_view kParseError = "parse error: ";  // as real servers begin it

}  // namespace

/// A request from its frame to its answer.
struct LsdServer::Request {
  std::weak_ptr<Session> session;
  std::string frame;  // a copy of its body, if it is unpacked later than it was read
  size_t frame_bytes = 0;
  size_t lane = 0;
  Result<LsdContent> content;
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
      const size_t size = frame->consumed > 0 ? frame->consumed : frame->wanted;
      const size_t arrived = std::min(size, bytes.size() - taken);
      if (!reserve(arrived, size)) return wait(taken);
      if (frame->consumed == 0) {
        if (size > FrameRoom::kFreeBytes && !seconds_left_) seconds_left_ = kFrameTimeout / kRetryAfter;
        return {taken, std::min(size, arrived + FrameRoom::kStepBytes)};
      }
      seconds_left_.reset();
      on_frame(*frame);
      taken += frame->consumed;
    }
    return {bytes.size(), 0};
  }

  size_t read_max() const override { return server_.room_.read_max(number_); }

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
  bool has_request() const { return request_ != nullptr; }
  /// Its frame, or the lines of its request, have got room.
  void go_on() {
    waits_for_room_ = false;
    request_ ? unpack_later() : connection_->pause_reading(false);
  }
  void try_again() {
    held_ = false;
    submit();
  }
  /// Call it once a second. A wait for room is not the client's time.
  void check_time() {
    if (!closing_ && seconds_left_ && !waits_for_room_ && --*seconds_left_ < 0)
      protocol_error("a frame that did not come whole in time");
  }
  void protocol_error(const std::string& what) {
    ++server_.stats_.protocol_errors;
    log_warn("lsd_protocol_error", {{"peer", peer()}, {"error", what}});
    closing_ = true;
    request_.reset();
    free();
    connection_->close(Duration::zero());
  }
  /// The lines of the request are durable, or must be tried again.
  void written(const Result<>& outcome) {
    if (closing_ || !request_) return;
    if (!outcome) return hold();
    ++server_.stats_.requests;
    connection_->answer(request_->content->answer);
    done();
  }
  void shut() {
    if (closing_) return;
    if (request_ && (held_ || preparing_)) {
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

  /// Takes room for the bytes of a frame that have arrived. False: the session waits for it, or is closed.
  bool reserve(size_t bytes, size_t size) {
    if (size <= FrameRoom::kFreeBytes) return true;
    waits_for_room_ = !server_.room_.reserve(number_, security::peer_name(peer()), bytes, size);
    if (waits_for_room_ && server_.room_.crowded()) protocol_error("too many frames wait for memory");
    server_.wake();
    return !waits_for_room_ && !closing_;
  }
  void free() {
    waits_for_room_ = false;
    if (server_.room_.release(number_)) server_.wake();
  }

  void on_frame(const lsd::Frame& frame) {
    if (server_.stopping_) return refuse(lsd::kShuttingDown);
    if (!connection_->authenticated({})) return protocol_error("the listener is full, most of it with this address");
    if (frame.id != lsd::kRequestNewEvents)
      return refuse(std::string(kParseError) + "unknown message_id: " + std::to_string(frame.id));
    request_ = std::make_shared<Request>();
    request_->session = weak_from_this();
    request_->frame_bytes = frame.consumed;
    request_->content = unpack_lsd_request(frame.body, kLanes.front().body_max);
    preparing_ = true;
    unpacked(frame.body);
  }

  /// Runs `work` in a lane, and then `done` if the request is still wanted.
  void run(size_t lane, port::Task work, port::Task done) {
    server_.run(lane, {weak_from_this(), std::move(work), std::move(done)});
  }

  void unpack_later() {
    const size_t most = std::min(kLanes.at(request_->lane).body_max, kInflatedMax);
    run(
        request_->lane, [request = request_, most] { request->content = unpack_lsd_request(request->frame, most); },
        [this] { unpacked({}); });
  }

  /// The size of the lines is certain only now. If they have no room, they are made again when they have.
  /// `read`: the body, while it is still in the read buffer.
  void unpacked(ByteView read) {
    const std::shared_ptr<Request> request = request_;
    const auto& content = request->content;
    const bool too_large = !content && content.error().code == intake::errors::too_large;
    if (!content && (!too_large || request->lane == kLastLane)) return refuse_request(content.error());
    const size_t bytes = request->frame_bytes + (content ? content->expansion : 0);
    if (content && reserve(bytes, bytes)) return filter();
    if (closing_) return;
    if (!read.empty()) request->frame = read;
    request->content = LsdContent{};
    if (!too_large) return;
    ++request->lane;
    unpack_later();
  }

  void filter() {
    std::string().swap(request_->frame);
    std::map<std::string, std::shared_ptr<const filter::Filter>> filters;  // by category
    size_t bytes = 0;
    for (const intake::Lines& lines : request_->content->lines) {
      const EntryFilters* const all = server_.options_.filters;
      auto filter = all ? all->filter_of(server_.options_.route_of(lines.category)) : nullptr;
      if (!filter) continue;
      filters[lines.category] = std::move(filter);
      bytes += lines.text.size();
    }
    if (filters.empty()) return filtered();
    size_t lane = 0;
    while (bytes > kLanes.at(lane).body_max) ++lane;
    auto work = [request = request_, filters = std::move(filters)] {
      const auto apply = [&filters](intake::Lines& lines) {
        if (const auto own = filters.find(lines.category); own != filters.end())
          intake::apply_filter(*own->second, lines);
      };
      if (auto done = intake::filter_in_parts(request->content->lines, kLinesMax, apply); !done)
        request->content = std::unexpected(std::move(done.error()));
    };
    run(lane, std::move(work), [this] { filtered(); });
  }

  void filtered() {
    if (!request_->content) return refuse_request(request_->content.error());
    preparing_ = false;
    for (intake::Lines& lines : std::exchange(request_->content->lines, {})) add(std::move(lines), *request_);
    submit();
  }

  void refuse_request(const Error& why) {
    const bool of_frame = why.code == lsd::errors::malformed;
    if (!of_frame) log_warn("lsd_event_refused", {{"peer", peer()}, {"reason", why.detail}});
    refuse(of_frame ? std::string(kParseError) + why.to_string() : std::string(lsd::kWriteFailed));
    done();
  }

  void add(intake::Lines lines, Request& request) {
    event::Block block;
    block.category = std::move(lines.category);
    block.events = lines.count;
    block.accepted_at = server_.loop_.wall_now();
    block.payload = std::move(lines.text);
    const size_t route = server_.options_.route_of(block.category);
    if (EntryFilters* const filters = server_.options_.filters) {
      filters->note(route, block.category, lines.filtered, request.dropped);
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
    held_ = preparing_ = false;
    free();
    if (server_.stopping_) return close();
    connection_->pause_reading(false);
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
  std::shared_ptr<Request> request_;     // until its answer
  std::optional<int64_t> seconds_left_;  // for the large frame that is arriving
  bool preparing_ = false;               // the request is being unpacked or filtered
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

/// Later, because a session that goes on can release room again.
void LsdServer::wake() {
  if (!room_.has_next()) return;
  loop_.post([this, alive = alive_] {
    if (!*alive) return;
    while (const auto next = room_.next()) sessions_.at(*next)->go_on();
  });
}

void LsdServer::run(size_t lane, Job job) {
  if (!options_.lanes.at(lane)) {
    job.work();
    return job.done();
  }
  lanes_.at(lane).waiting.push_back(std::move(job));
  run_next(lane);
}

void LsdServer::run_next(size_t lane) {
  const auto wanted = [](const std::weak_ptr<Session>& weak) {
    const auto session = weak.lock();
    return session && session->has_request();
  };
  Lane& own = lanes_.at(lane);
  while (!own.busy && !own.waiting.empty()) {
    Job job = std::move(own.waiting.front());
    own.waiting.pop_front();
    if (!wanted(job.session)) continue;
    auto done = [this, alive = alive_, lane, wanted, session = job.session, done = std::move(job.done)]() mutable {
      if (!*alive) return;
      if (wanted(session)) done();
      lanes_.at(lane).busy = false;
      run_next(lane);
    };
    own.busy = options_.lanes.at(lane)->run("lsd", std::move(job.work), loop_, std::move(done));
    if (const auto session = own.busy ? nullptr : job.session.lock()) session->shut();
  }
}

void LsdServer::tick() {
  for (const uint64_t number : room_.review())
    sessions_.at(number)->protocol_error("a frame that arrives too slowly while others wait for its room");
  wake();
  std::vector<std::shared_ptr<Session>> held;
  for (auto& [number, session] : sessions_) {
    session->check_time();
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
