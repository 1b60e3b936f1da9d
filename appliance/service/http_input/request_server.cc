#include "service/http_input/request_server.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/coding.h"
#include "base/counted.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/mask.h"
#include "codec/event/source.h"
#include "core/intake/block_gate.h"
#include "core/security/password.h"
#include "core/security/peer_network.h"
#include "port/files.h"

namespace ph::relay {
namespace {

constexpr int kUnavailable = 503;
constexpr int kTooLarge = 413;
constexpr Duration kWaitMax = 30s;  // for a lane; then the request gets 503
constexpr const char* kClosed = "the input is being closed";
constexpr size_t kRequestCost = 4096;  // memory of a request besides its body

Refusal unavailable(std::string reason) {
  return {kUnavailable, "UNAVAILABLE", std::move(reason)};
}

Refusal unwritten(const Error& why) {
  return unavailable(why.code == port::file_errors::no_space ? "the disk is full" : "the disk has failed");
}

std::string denial(const Admission& admission) {
  return "this token may not send the category " + admission.category;
}

void set_source(Lines& lines, const http::Exchange& exchange, const Admission& admission) {
  lines.source = event::encode_source({.peer = event::without_port(exchange.peer().address)});
  if (admission.filter) lines.source = intake::masked_source(*admission.filter, lines.source);
}

std::string sender_of(const http::Exchange& exchange) {
  return exchange.caller().name + "@" + security::peer_name(exchange.peer().address);
}

/// Returns the Idempotency-Key without its quotes; empty if the request has none.
std::expected<ByteView, Refusal> idempotency_key(const http::Request& request) {
  ByteView key = request.fields.single("Idempotency-Key");
  if (key.size() > 2 && key.starts_with('"') && key.ends_with('"')) key = key.substr(1, key.size() - 2);
  if (request.fields.count("Idempotency-Key") > 0 && (key.empty() || key.size() > RequestServer::kKeyMax))
    return std::unexpected(Refusal{400, "BAD_REQUEST", "Idempotency-Key must occur once, with 1 to 255 bytes"});
  return key;
}

/// Lines can be much longer than their body: each record of OTLP repeats its resource.
LaneLimits limits_of(const settings::LineInput& input, size_t lane) {
  constexpr uint64_t kGrowthMax = 4;
  return {std::min<size_t>(kLanes.at(lane).body_max, input.request_max.value),
          std::min<size_t>(kLanes.at(lane).lines_max,
                           std::max(input.memory_max.value, kGrowthMax * input.request_max.value))};
}

}  // namespace

Result<std::unique_ptr<LineServer>> RequestServer::open(const LineServerContext& context,
                                                        std::unique_ptr<BodyReader> reader) {
  PH_ASSIGN(const port::Endpoint at, port::parse_endpoint(context.settings.bind));
  auto out = std::make_unique<RequestServer>(context, std::move(reader));
  PH_TRY(out->keys_.load());
  PH_TRY(out->server_.listen(context.network, at,
                             {.tls = context.material.tls,
                              .proxy_protocol = context.settings.proxy_protocol,
                              .proxies = context.settings.proxies}));
  log_info("input_listening", {{"input", context.settings.name}, {"address", out->server_.local().to_string()}});
  return out;
}

RequestServer::RequestServer(const LineServerContext& context, std::unique_ptr<BodyReader> reader)
    : settings_(context.settings),
      tokens_(context),
      gate_(context.gate),
      loop_(context.loop),
      committer_(context.committer),
      crypto_(context.crypto),
      allowed_(context.settings),
      reader_(std::move(reader)),
      threads_(context.lanes),
      keys_(context),
      // screen() has checked all but the token. The name decides whose connection it is.
      server_(
          context.loop, router_,
          [this](const http::Request& request, const port::Peer& peer, const std::function<void(http::Caller)>& done) {
            const settings::InputToken* token = tokens_.find(request);
            if (!token && !settings_.tokens.empty()) return done({});
            done({http::Role::administrator, token ? token->name : peer.certificate_name});
          },
          server_options()) {
  router_.add({.method = "POST",
               .path = reader_->path(),
               .handler = std::bind_front(&RequestServer::arrive, this),
               .body_max = settings_.request_max.value});
  router_.set_fallback(http::error_response(404, "NOT_FOUND", "this input accepts only POST " + reader_->path()));
}

http::ServerOptions RequestServer::server_options() {
  return {.connections_max = settings_.connections_max,
          .connections_of_peer_max = settings_.connections_max,
          .requests_max = SIZE_MAX,
          .request_timeout = settings_.request_timeout,
          .bodies_max = settings_.memory_max.value,
          .screen = [this](const http::Request& request, const port::Peer& peer,
                           const http::Route&) { return screen(request, peer); },
          .unauthorized =
              [this](const http::Request& request, const port::Peer& peer) {
                return refuse_sender(request, peer, {401, "UNAUTHORIZED", "the token is missing or wrong"});
              },
          .on_refusal =
              [this](const port::Peer& peer, std::string_view reason) {
                // An SDK sends its traces and metrics to the address of its logs, unless it is told otherwise.
                const bool of_logs = !reason.ends_with("/v1/traces") && !reason.ends_with("/v1/metrics");
                if (of_logs && allowed_.contain(peer.address)) gate_.note_refusal(peer.address, reason);
              }};
}

http::Response RequestServer::refuse_sender(const http::Request& request, const port::Peer& peer,
                                            const Refusal& refusal) {
  log_warn("input_sender_refused", {{"input", settings_.name}, {"peer", peer.address}, {"reason", refusal.message}});
  return refuse(request, peer, refusal);
}

std::optional<http::Response> RequestServer::screen(const http::Request& request, const port::Peer& peer) {
  if (!allowed_.contain(peer.address))
    return refuse_sender(request, peer, {403, "FORBIDDEN", std::string(AllowedSenders::kRefusal)});
  if (tokens_.are_lost())
    return refuse_sender(
        request, peer,
        {401, "UNAUTHORIZED", "the input has no token any more; add one, or set `allow_anonymous = true` to open it"});
  // Each web page could otherwise send lines to an input on the machine of its visitor.
  if (settings_.tokens.empty() && request.fields.count("Origin") > 0)
    return refuse_sender(request, peer, {403, "FORBIDDEN", "a request from a web page needs a token"});
  return std::nullopt;
}

/// The server limits the bodies of open connections. This limit also counts the requests whose senders have left.
void RequestServer::arrive(const http::ExchangePtr& exchange) {
  if (closed_) return refuse(*exchange, unavailable(kClosed));
  if (*kept_bytes_ > 2 * settings_.memory_max.value + settings_.request_max.value)
    return refuse(*exchange, unavailable("the disk does not keep up"));
  const size_t bytes = exchange->body().size() + kRequestCost;
  *kept_bytes_ += bytes;
  const http::ExchangePtr counted(exchange.get(),
                                  [owner = exchange, bytes, kept = kept_bytes_](http::Exchange*) { *kept -= bytes; });
  enqueue(0, {counted, loop_.now()}, false);
  resume();
}

/// Skips the lanes that the body exceeds as it is.
void RequestServer::enqueue(size_t lane, Queued request, bool first) {
  while (request.exchange->body().size() > kLanes.at(lane).body_max) ++lane;
  std::deque<Queued>& queue = lanes_.at(lane).waiting[sender_of(*request.exchange)];
  queue.insert(first ? queue.begin() : queue.end(), std::move(request));
  if (!expiry_->pending())
    refuse_queued(kWaitMax, "the request has waited too long for the disk or for other requests");
}

/// Refuses the requests that have waited for this time, and repeats that each second. Nothing of them is stored.
void RequestServer::refuse_queued(Duration waited, const std::string& reason) {
  std::vector<http::ExchangePtr> late;
  bool more = false;
  for (Lane& lane : lanes_) {
    for (auto& [sender, queue] : lane.waiting) {
      for (Queued& request : queue)
        if (loop_.now() - request.since >= waited) late.push_back(std::move(request.exchange));
      std::erase_if(queue, [](const Queued& request) { return !request.exchange; });
    }
    std::erase_if(lane.waiting, [](const auto& entry) { return entry.second.empty(); });
    more = more || !lane.waiting.empty();
  }
  if (more) expiry_->start(1s, [this, waited, reason] { refuse_queued(waited, reason); });
  for (const http::ExchangePtr& exchange : late) refuse(*exchange, unavailable(reason));
}

/// Returns the oldest request of the next sender with room.
std::optional<RequestServer::Queued> RequestServer::take_turn(Lane& lane) {
  auto it = lane.waiting.upper_bound(lane.last_sender);
  for (size_t left = gate_.full() ? 0 : lane.waiting.size(); left > 0; --left, ++it) {
    if (it == lane.waiting.end()) it = lane.waiting.begin();
    if (!gate_.has_room(it->first)) continue;
    lane.last_sender = it->first;
    Queued request = std::move(it->second.front());
    it->second.pop_front();
    if (it->second.empty()) lane.waiting.erase(it);
    return request;
  }
  return std::nullopt;
}

/// A request only moves to later lanes here, so one pass finds all work.
void RequestServer::resume() {
  if (std::exchange(resuming_, true)) return;
  for (size_t index = 0; index < lanes_.size(); ++index) {
    Lane& lane = lanes_.at(index);
    while (!closed_ && !lane.busy && gate_.writer()) {
      if (lane.posted) {
        advance(index, *lane.posted);
      } else if (auto request = take_turn(lane)) {
        begin(index, std::move(*request));
      } else {
        break;
      }
    }
  }
  resuming_ = false;
}

void RequestServer::close() {
  closed_ = true;
  refuse_queued(Duration::zero(), kClosed);
  for (Lane& lane : lanes_)
    if (lane.posted) refuse(*lane.posted->exchange, unavailable(kClosed));
}

void RequestServer::count() {
  InputCounters& counters = gate_.counters();
  counters.connections = server_.connections();
  const uint64_t refused = server_.counters().limited_requests;
  counters.bad_requests += refused - std::exchange(refused_by_server_, refused);
  counters.busy_requests += server_.crowded_out() - std::exchange(crowded_out_, server_.crowded_out());
}

void RequestServer::begin(size_t lane, Queued request) {
  const http::ExchangePtr exchange = request.exchange;
  const auto key = idempotency_key(exchange->request());
  if (!key) return refuse(*exchange, key.error());
  Posted& posted = lanes_.at(lane).posted.emplace(Posted{std::move(request)});
  posted.work = std::make_shared<RequestWork>(reader_, exchange, limits_of(settings_, lane));
  posted.filters = gate_.writer()->category_filters();
  if (const auto category = reader_->category_in_path(*exchange)) admit(posted, *category, nullptr);
  if (key->empty()) return;
  std::string scope;  // two senders may choose the same key, and one sender may use it for two categories
  for (const ByteView part : {ByteView(exchange->caller().name), http::path_of(exchange->request().target), *key})
    put_sized(scope, part);
  posted.key = crypto_.digest(port::Hash::sha256, scope).substr(0, RequestKeys::kDigestBytes);
}

/// Does the next step of the request in a lane, or takes it out of that lane.
void RequestServer::advance(size_t lane, Posted& posted) {
  using Step = Posted::Step;
  const std::shared_ptr<RequestWork> work = posted.work;
  const bool outgrown = work->refusal && work->refusal->status == kTooLarge && lane < kLastLane;
  if (outgrown || posted.filters != gate_.writer()->category_filters()) {  // a reload may have added a mask
    posted.since = loop_.now();
    enqueue(outgrown ? lane + 1 : lane, posted, !outgrown);
    return lanes_.at(lane).posted.reset();
  }
  if (work->refusal) {
    refuse(*posted.exchange, *work->refusal);
    return lanes_.at(lane).posted.reset();
  }
  if (posted.step == Step::finish) return finish(lane, posted);
  if (std::exchange(posted.step, Step::admit) == Step::read)
    return run(lane, [work, keyed = !posted.key.empty()] { work->read(keyed); });
  for (const auto& [category, masked] : std::exchange(work->noted, {})) admit(posted, category, masked);
  posted.step = work->must_read_again() ? Step::read : Step::finish;
  if (posted.step == Step::read) return;
  leave_out_denied(posted);
  for (const Lines& lines : work->content.lines) posted.events += lines.received();
  if (work->end_reading()) run(lane, [work] { work->filter(); });
}

void RequestServer::run(size_t lane, port::Task work) {
  port::JobPool* const thread = threads_.at(lane);
  if (!thread) return work();
  Lane& own = lanes_.at(lane);
  PH_ASSERT(own.posted, "work belongs to a request");
  // The exchange must end on the loop, also if this server has ended before the work.
  auto done = [this, alive = alive_, &own, exchange = own.posted->exchange] {
    if (!*alive) return;
    own.busy = false;
    resume();
  };
  own.busy = thread->run(settings_.name, std::move(work), loop_, std::move(done));
  if (!own.busy) own.posted->work->refusal = unavailable("the node has too much work");
}

void RequestServer::finish(size_t lane, Posted& posted) {
  const BodyReader::Content& content = posted.work->content;
  if (const auto first = writing_.find(posted.key); first != writing_.end()) {
    first->second.push_back(posted.exchange);
    return lanes_.at(lane).posted.reset();
  }
  const auto known = posted.key.empty() ? std::nullopt : keys_.find(posted.key);
  const bool repeated = known && *known == content.fingerprint;
  Placed placed;
  std::optional<Refusal> refusal;
  if (!known)
    refusal = unavailable(known.error().to_string());
  else if (!*known)
    refusal = place(posted, placed);
  else if (!repeated)
    refusal = {422, "KEY_REUSED", "a request with other lines has used this Idempotency-Key"};
  if (!placed.letters.empty()) return store_dead_letters(lane, placed);
  InputCounters& counters = gate_.counters();
  counters.received += posted.events + content.rejected;
  counters.refused += content.rejected + (refusal ? posted.events : 0);
  if (refusal)
    refuse(*posted.exchange, *refusal);
  else
    repeated ? repeat(posted) : store(posted, placed);
  lanes_.at(lane).posted.reset();
}

bool RequestServer::forbids(const http::Exchange& exchange, const std::string& category) const {
  const settings::InputToken* token = tokens_.of(exchange.caller());
  return token && !token->categories.empty() &&
         std::ranges::none_of(token->categories, [&](const auto& mask) { return mask_matches(mask, category); });
}

/// A token cannot use up categories_max with categories that it may not send; place() refuses those.
void RequestServer::admit(Posted& posted, const std::string& category, const MaskedCategory& masked) {
  posted.work->admissions[category] = forbids(*posted.exchange, category)
                                          ? gate_.redact(category, masked)
                                          : gate_.admit(category, masked, posted.exchange->caller().name);
}

/// The rights are those for the name that the sender has chosen: redaction must not cost it its lines.
bool RequestServer::denies(const Posted& posted, const Lines& lines) const {
  const Admission& admission = posted.work->admissions.at(lines.category);
  return forbids(*posted.exchange, lines.category) ||
         (admission.overflow && forbids(*posted.exchange, admission.category));
}

/// Removes the records that the token may not send, unless it may send none; place() refuses that request. They become
/// no dead letters, because a retry of those would store them.
void RequestServer::leave_out_denied(Posted& posted) const {
  BodyReader::Content& content = posted.work->content;
  const auto denied = [&](const Lines& lines) { return denies(posted, lines); };
  if (std::ranges::all_of(content.lines, denied)) return;
  if (const auto first = std::ranges::find_if(content.lines, denied); first != content.lines.end())
    content.fault.append(content.fault.empty() ? "" : "; ").append(denial(posted.work->admissions.at(first->category)));
  for (const Lines& lines : content.lines) {
    if (!denied(lines)) continue;
    content.rejected += lines.received();
    content.lost += lines.received();
  }
  for (const Lines& letters : content.dead_letters) content.lost += denied(letters) ? letters.count : 0;
  std::erase_if(content.lines, denied);
  std::erase_if(content.dead_letters, denied);
}

/// Notes that a request has met the obstacle of a category. Returns true if it has lasted for kOthersWaitMax.
bool RequestServer::blocked_for_long(const std::string& category) {
  constexpr Duration kRetryPauseMax = 120s;  // after a longer silence, the obstacle may be a new one
  if (blocked_.size() >= limits::kCategoriesMax && !blocked_.contains(category)) blocked_.clear();
  const Instant now = loop_.now();
  Blocked& blocked = blocked_.try_emplace(category, Blocked{now, now}).first->second;
  if (now - std::exchange(blocked.last, now) > kRetryPauseMax) blocked.since = now;
  return now - blocked.since >= kOthersWaitMax;
}

/// Adds the categories that are left out to `refused`, or returns the refusal of the whole request. Lines that
/// could wait at their sender are left out only for the sake of other lines.
std::optional<Refusal> RequestServer::check_obstacles(const Posted& posted, Reasons& refused) {
  std::optional<Refusal> retry;
  bool others = false, recent = false;
  const std::string& name = posted.exchange->caller().name;
  const std::string sender = name.empty() ? "" : fmt::format("{} at input {}", name, settings_.name);
  for (const Lines& lines : posted.work->content.lines) {
    if (refused.contains(lines.category)) continue;
    const std::string& category = posted.work->admissions.at(lines.category).category;
    const auto obstacle = gate_.writer()->obstacle(category, sender);
    if (!obstacle) {
      blocked_.erase(category);
      others = true;
      continue;
    }
    gate_.note_obstacle(obstacle->reason);
    if (!posted.work->content.divisible)
      return obstacle->permanent ? Refusal{507, "INSUFFICIENT_STORAGE", obstacle->reason}
                                 : unavailable(obstacle->reason);
    refused[lines.category] = obstacle->reason;
    if (obstacle->permanent) continue;
    retry = unavailable(obstacle->reason);
    recent = !blocked_for_long(category) || recent;
  }
  return others && !recent ? std::nullopt : retry;
}

/// Decides the categories of the lines, or returns the reason why they cannot be written now.
std::optional<Refusal> RequestServer::place(const Posted& posted, Placed& placed) {
  const BodyReader::Content& content = posted.work->content;
  for (const Lines& lines : content.lines) {
    const Admission& admission = posted.work->admissions.at(lines.category);
    if (admission.overflow && !posted.lettered) gate_.note_overflow(lines.received());
    if (denies(posted, lines)) return Refusal{403, "FORBIDDEN", denial(admission)};
  }
  placed.refused = posted.refused;
  if (auto refusal = check_obstacles(posted, placed.refused)) return refusal;
  const auto admitted = [&posted](Lines lines) {
    const Admission& admission = posted.work->admissions.at(lines.category);
    lines.category = admission.category;
    set_source(lines, *posted.exchange, admission);
    return lines;
  };
  for (const Lines& letters : content.dead_letters)
    if (!posted.lettered && letters.count > 0)
      placed.letters.push_back({admitted(letters), fmt::format("input {} refused {} of a request; {}", settings_.name,
                                                               counted(content.rejected, "record"), content.fault)});
  for (const Lines& lines : content.lines) {
    const auto reason = placed.refused.find(lines.category);
    if (reason == placed.refused.end()) {
      placed.lines.push_back(admitted(lines));
      continue;
    }
    placed.left_out += lines.received();
    if (!posted.refused.contains(lines.category) && lines.count > 0)
      placed.letters.push_back({admitted(lines), fmt::format("input {}: {}", settings_.name, reason->second)});
  }
  return std::nullopt;
}

/// The letters precede the lines: after the commit of the key, a retry could no longer bring them. The request is then
/// placed again, because its routes may have changed meanwhile. The lane waits, which limits the memory for letters.
void RequestServer::store_dead_letters(size_t lane, const Placed& placed) {
  uint64_t count = 0;
  for (const LineWriter::Refused& letter : placed.letters) count += letter.lines.count;
  Lane& own = lanes_.at(lane);
  own.busy = true;
  gate_.writer()->write_dead_letters(
      placed.letters, [this, alive = alive_, &own, refused = placed.refused, count](const Result<>& outcome) {
        if (!*alive) return;
        PH_ASSERT(own.posted, "a busy lane keeps its request");
        own.busy = false;
        if (outcome) {
          gate_.counters().dead_lettered += count;
          own.posted->lettered = true;
          own.posted->refused = refused;
        } else {
          gate_.note_obstacle(outcome.error().to_string());
          own.posted->work->refusal = unavailable("the dead letters cannot be written");
        }
        resume();
      });
}

void RequestServer::store(const Posted& posted, const Placed& placed) {
  BodyReader::Content& content = posted.work->content;
  const uint64_t events = posted.events - placed.left_out;
  if (content.lost > 0) gate_.note_lost(content.lost, content.fault);
  if (placed.left_out > 0) {
    const std::string reason = placed.refused.begin()->second + "; its records are dead letters";
    gate_.note_refusal(posted.exchange->peer().address, reason);
    gate_.counters().refused += placed.left_out;
    content.rejected += placed.left_out;
    content.fault.append(content.fault.empty() ? "" : "; ").append(reason);
  }
  if (content.rejected > 0)
    log_warn("input_records_refused",
             {{"input", settings_.name}, {"records", content.rejected}, {"reason", content.fault}});
  const http::Response response = reader_->accepted(posted.exchange->request(), events, content, false);
  if (events == 0 && (placed.refused.empty() || posted.key.empty())) return posted.exchange->respond(response);
  port::WriteBatch entries;
  if (!posted.key.empty()) {
    keys_.put(posted.key, content.fingerprint, entries);
    writing_[posted.key];
  }
  gate_.write(sender_of(*posted.exchange), placed.lines, std::move(entries),
              [this, alive = alive_, &counters = gate_.counters(), exchange = posted.exchange, key = posted.key, events,
               response](const Result<>& outcome) {
                if (!outcome) counters.refused += events;
                if (!*alive) return;
                outcome ? exchange->respond(response) : refuse(*exchange, unwritten(outcome.error()));
                if (const auto same = writing_.extract(key))
                  for (const http::ExchangePtr& each : same.mapped())
                    closed_ ? refuse(*each, unavailable(kClosed)) : enqueue(0, {each, loop_.now()}, true);
              });
}

/// The first request may have lost its connection while it waited for a second copy of the spool.
void RequestServer::repeat(const Posted& posted) {
  gate_.counters().repeated += posted.events;
  committer_.copies().wait([exchange = posted.exchange,
                            response = reader_->accepted(posted.exchange->request(), posted.events,
                                                         posted.work->content, true)] { exchange->respond(response); });
}

void RequestServer::refuse(http::Exchange& exchange, const Refusal& refusal) {
  exchange.respond(refuse(exchange.request(), exchange.peer(), refusal));
}

http::Response RequestServer::refuse(const http::Request& request, const port::Peer& peer, const Refusal& refusal) {
  InputCounters& counters = gate_.counters();
  const bool of_sender = refusal.status == 401 || refusal.status == 403;
  ++(refusal.status >= 500 ? counters.busy_requests : of_sender ? counters.refused_senders : counters.bad_requests);
  if (refusal.status < 500 && !of_sender)
    log_warn("input_request_refused",
             {{"input", settings_.name}, {"status", refusal.status}, {"reason", refusal.message}});
  // Strangers cannot raise the alarm of an input that names its senders.
  if (refusal.status != kUnavailable && allowed_.contain(peer.address))
    gate_.note_refusal(peer.address, refusal.message);
  http::Response response = reader_->refused(request, refusal);
  if (refusal.status == kUnavailable) response.fields.add("Retry-After", std::to_string(kRetryAfterSeconds));
  if (refusal.status == 401) response.fields.add("WWW-Authenticate", "Basic realm=posthouse");
  return response;
}

}  // namespace ph::relay
