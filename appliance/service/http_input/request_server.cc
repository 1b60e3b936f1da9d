#include "service/http_input/request_server.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/ascii.h"
#include "base/base64.h"
#include "base/coding.h"
#include "base/counted.h"
#include "base/limits.h"
#include "base/log.h"
#include "base/mask.h"
#include "base/saved_text.h"
#include "codec/event/source.h"
#include "core/intake/block_gate.h"
#include "core/intake/content_encoding.h"
#include "core/intake/errors.h"
#include "core/intake/record_filters.h"
#include "core/security/password.h"
#include "core/security/peer_network.h"
#include "port/files.h"

namespace ph::relay {
namespace {

constexpr int kUnavailable = 503;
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

/// Returns a bearer token, or the password of Basic authentication; empty if the request has neither.
std::string presented_secret(const http::Request& request) {
  const ByteView field = request.fields.single("Authorization");
  const size_t space = std::min(field.find(' '), field.size());
  const std::string scheme = ascii_lower(field.substr(0, space));
  const ByteView value = without_blanks(field.substr(space));
  if (scheme == "bearer") return std::string(value);
  const std::string login = scheme == "basic" ? security::base64_decode(value).value_or("") : "";
  return login.contains(':') ? std::string(without_blanks(ByteView(login).substr(login.find(':') + 1))) : "";
}

std::string sender_of(const http::Exchange& exchange) {
  return exchange.caller().name + "@" + security::peer_name(exchange.peer().address);
}

std::expected<Slice, Refusal> plain_body(const http::ExchangePtr& exchange, size_t bytes_max) {
  const http::Fields& fields = exchange->request().fields;
  const std::string encoding = ascii_lower(fields.single("Content-Encoding"));
  if (fields.count("Content-Encoding") == 0 || encoding == "identity") {
    const std::string_view apparent = intake::apparent_encoding(exchange->body());
    if (apparent.empty()) return Slice(exchange, exchange->body());
    return std::unexpected(
        Refusal{400, "BAD_REQUEST", fmt::format("the body is {0}, but Content-Encoding: {0} is missing", apparent)});
  }
  const intake::ContentEncoding* const known = intake::find_encoding(encoding);
  if (!known)
    return std::unexpected(
        Refusal{415, "UNSUPPORTED_MEDIA_TYPE", fmt::format("Content-Encoding must be {}", intake::kEncodingNames)});
  auto plain = known->decode(exchange->body(), bytes_max);
  if (plain) return Slice(std::move(*plain));
  if (plain.error().code == intake::errors::too_large)
    return std::unexpected(
        Refusal{413, "TOO_LARGE",
                fmt::format("the decompressed body exceeds input.request_max, which is {} bytes", bytes_max)});
  return std::unexpected(
      Refusal{400, "BAD_REQUEST", fmt::format("the body is no valid {}: {}", known->name, plain.error().detail)});
}

}  // namespace

Refusal refusal_of(const Error& error) {
  return error.code == intake::errors::too_large ? Refusal{413, "TOO_LARGE", error.detail}
                                                 : Refusal{400, "BAD_REQUEST", error.detail};
}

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
      material_(context.material),
      gate_(context.gate),
      loop_(context.loop),
      committer_(context.committer),
      crypto_(context.crypto),
      allowed_(context.settings),
      reader_(std::move(reader)),
      keys_(context),
      // screen() has refused all other callers. The name decides whose connection it is.
      server_(
          context.loop, router_,
          [this](const http::Request& request, const port::Peer& peer, const std::function<void(http::Caller)>& done) {
            const settings::InputToken* token = token_of(request);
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
          .on_refusal =
              [this](const port::Peer& peer, std::string_view reason) {
                // An SDK sends its traces and metrics to the address of its logs, unless it is told otherwise.
                const bool of_logs = !reason.ends_with("/v1/traces") && !reason.ends_with("/v1/metrics");
                if (of_logs && allowed_.contain(peer.address)) gate_.note_refusal(peer.address, reason);
              }};
}

const settings::InputToken* RequestServer::token_of(const http::Request& request) const {
  if (settings_.tokens.empty()) return nullptr;
  const std::string presented = presented_secret(request);
  for (const settings::InputToken& token : settings_.tokens) {
    const auto secret = material_.secrets.find(token.name);
    if (!presented.empty() && secret != material_.secrets.end() && security::equal_secrets(presented, secret->second))
      return &token;
  }
  return nullptr;
}

std::optional<http::Response> RequestServer::screen(const http::Request& request, const port::Peer& peer) {
  const auto refuse_sender = [&](const Refusal& refusal) {
    log_warn("input_sender_refused", {{"input", settings_.name}, {"peer", peer.address}, {"reason", refusal.message}});
    return refuse(request, peer, refusal);
  };
  if (!allowed_.contain(peer.address)) return refuse_sender({403, "FORBIDDEN", std::string(AllowedSenders::kRefusal)});
  if (!settings_.tokens.empty() && !token_of(request))
    return refuse_sender({401, "UNAUTHORIZED", "the token is missing or wrong"});
  if (material_.lost_tokens)
    return refuse_sender(
        {401, "UNAUTHORIZED", "the input has no token any more; add one, or set `allow_anonymous = true` to open it"});
  // Each web page could otherwise send lines to an input on the machine of its visitor.
  if (settings_.tokens.empty() && request.fields.count("Origin") > 0)
    return refuse_sender({403, "FORBIDDEN", "a request from a web page needs a token"});
  return std::nullopt;
}

/// The server limits the bodies of open connections. This limit also counts the requests whose senders have left.
void RequestServer::arrive(const http::ExchangePtr& exchange) {
  if (*kept_bytes_ > 2 * settings_.memory_max.value + settings_.request_max.value)
    return refuse(*exchange, unavailable("the disk does not keep up"));
  const size_t bytes = exchange->body().size() + kRequestCost;
  *kept_bytes_ += bytes;
  waiting_[sender_of(*exchange)].emplace_back(
      exchange.get(), [owner = exchange, bytes, kept = kept_bytes_](http::Exchange*) { *kept -= bytes; });
  resume();
}

/// Returns the oldest request of the next sender with room, or null.
http::ExchangePtr RequestServer::take_turn() {
  if (!closed_ && (writes_letters_ || !gate_.writer() || gate_.full())) return nullptr;
  if (lettered_.exchange) return lettered_.exchange;
  auto it = waiting_.upper_bound(last_sender_);
  for (size_t left = waiting_.size(); left > 0; --left, ++it) {
    if (it == waiting_.end()) it = waiting_.begin();
    if (!closed_ && !gate_.has_room(it->first)) continue;
    last_sender_ = it->first;
    http::ExchangePtr exchange = std::move(it->second.front());
    it->second.pop_front();
    if (it->second.empty()) waiting_.erase(it);
    return exchange;
  }
  return nullptr;
}

void RequestServer::resume() {
  while (const http::ExchangePtr exchange = take_turn()) handle(exchange);
}

void RequestServer::close() {
  closed_ = true;
  resume();
}

void RequestServer::count() {
  InputCounters& counters = gate_.counters();
  counters.connections = server_.connections();
  const uint64_t refused = server_.counters().limited_requests;
  counters.bad_requests += refused - std::exchange(refused_by_server_, refused);
}

void RequestServer::handle(const http::ExchangePtr& exchange) {
  const Lettered lettered = std::exchange(lettered_, {});  // take_turn() returns that request first
  if (closed_) return refuse(*exchange, unavailable("the input is being closed"));
  auto posted = read(exchange);
  if (!posted) return refuse(*exchange, posted.error());
  if (const auto first = writing_.find(posted->key); first != writing_.end()) return first->second.push_back(exchange);
  const auto known = posted->key.empty() ? std::nullopt : keys_.find(posted->key);
  const bool repeated = known && *known == posted->content.fingerprint;
  std::optional<Refusal> refusal;
  if (!known)
    refusal = unavailable(known.error().to_string());
  else if (!*known)
    refusal = place(*posted, lettered);
  else if (!repeated)
    refusal = {422, "KEY_REUSED", "a request with other lines has used this Idempotency-Key"};
  if (!posted->letters.empty()) return store_dead_letters(*posted);
  InputCounters& counters = gate_.counters();
  counters.received += posted->events + posted->content.rejected;
  counters.refused += posted->content.rejected;
  if (repeated) return repeat(*posted);
  if (!refusal) return store(std::move(*posted));
  counters.refused += posted->events;
  refuse(*exchange, *refusal);
}

std::expected<RequestServer::Posted, Refusal> RequestServer::read(const http::ExchangePtr& exchange) {
  const http::Request& request = exchange->request();
  ByteView key = request.fields.single("Idempotency-Key");
  if (key.size() > 2 && key.starts_with('"') && key.ends_with('"')) key = key.substr(1, key.size() - 2);
  if (request.fields.count("Idempotency-Key") > 0 && (key.empty() || key.size() > kKeyMax))
    return std::unexpected(Refusal{400, "BAD_REQUEST", "Idempotency-Key must occur once, with 1 to 255 bytes"});
  PH_ASSIGN(Slice body, plain_body(exchange, settings_.request_max.value));
  Posted out{.exchange = exchange};
  const auto filter_of = [&](const std::string& category, const MaskedCategory& masked) {
    return admit(out, category, masked).filter.get();
  };
  PH_ASSIGN(out.content, reader_->read({*exchange, std::move(body), !key.empty(), filter_of}));
  leave_out_denied(out);
  for (const Lines& lines : out.content.lines) out.events += lines.received();
  if (out.events > kEventsMax)
    return std::unexpected(Refusal{413, "TOO_LARGE", fmt::format("a request may have {} events", kEventsMax)});
  if (key.empty()) return out;
  std::string scope;  // two senders may choose the same key, and one sender may use it for two categories
  for (const ByteView part : {ByteView(exchange->caller().name), http::path_of(request.target), key})
    put_sized(scope, part);
  out.key = crypto_.digest(port::Hash::sha256, scope).substr(0, RequestKeys::kDigestBytes);
  return out;
}

bool RequestServer::forbids(const http::Request& request, const std::string& category) const {
  const settings::InputToken* token = token_of(request);
  return token && !token->categories.empty() &&
         std::ranges::none_of(token->categories, [&](const auto& mask) { return mask_matches(mask, category); });
}

/// A token cannot use up categories_max with categories that it may not send; place() refuses those.
const Admission& RequestServer::admit(Posted& posted, const std::string& category, const MaskedCategory& masked) {
  const auto [entry, is_new] = posted.admissions.try_emplace(category);
  if (is_new)
    entry->second = forbids(posted.exchange->request(), category)
                        ? gate_.redact(category, masked)
                        : gate_.admit(category, masked, posted.exchange->caller().name);
  return entry->second;
}

/// The rights are those for the name that the sender has chosen: redaction must not cost it its lines.
bool RequestServer::denies(const Posted& posted, const Lines& lines) const {
  const http::Request& request = posted.exchange->request();
  const Admission& admission = posted.admissions.at(lines.category);
  return forbids(request, lines.category) || (admission.overflow && forbids(request, admission.category));
}

/// Removes the records that the token may not send, unless it may send none; place() refuses that request. They become
/// no dead letters, because a retry of those would store them.
void RequestServer::leave_out_denied(Posted& posted) const {
  BodyReader::Content& content = posted.content;
  const auto denied = [&](const Lines& lines) { return denies(posted, lines); };
  if (std::ranges::all_of(content.lines, denied)) return;
  if (const auto first = std::ranges::find_if(content.lines, denied); first != content.lines.end())
    content.fault.append(content.fault.empty() ? "" : "; ").append(denial(posted.admissions.at(first->category)));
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

/// Adds the categories that are left out to Posted::refused, or returns the refusal of the whole request. Lines that
/// could wait at their sender are left out only for the sake of other lines.
std::optional<Refusal> RequestServer::check_obstacles(Posted& posted) {
  std::optional<Refusal> retry;
  bool others = false, recent = false;
  const std::string& name = posted.exchange->caller().name;
  const std::string sender = name.empty() ? "" : fmt::format("{} at input {}", name, settings_.name);
  for (const Lines& lines : posted.content.lines) {
    if (posted.refused.contains(lines.category)) continue;
    const std::string& category = posted.admissions.at(lines.category).category;
    const auto obstacle = gate_.writer()->obstacle(category, sender);
    if (!obstacle) {
      blocked_.erase(category);
      others = true;
      continue;
    }
    gate_.note_obstacle(obstacle->reason);
    if (!posted.content.divisible)
      return obstacle->permanent ? Refusal{507, "INSUFFICIENT_STORAGE", obstacle->reason}
                                 : unavailable(obstacle->reason);
    posted.refused[lines.category] = obstacle->reason;
    if (obstacle->permanent) continue;
    retry = unavailable(obstacle->reason);
    recent = !blocked_for_long(category) || recent;
  }
  return others && !recent ? std::nullopt : retry;
}

/// Decides the categories of the lines and filters them, or returns the reason why they cannot be written now.
/// `lettered`: the dead letters that are on disk, if the request is handled again.
std::optional<Refusal> RequestServer::place(Posted& posted, const Lettered& lettered) {
  BodyReader::Content& content = posted.content;
  for (const Lines& lines : content.lines) {
    const Admission& admission = posted.admissions.at(lines.category);
    if (admission.overflow && !lettered.exchange) gate_.note_overflow(lines.received());
    if (denies(posted, lines)) return Refusal{403, "FORBIDDEN", denial(admission)};
  }
  posted.refused = lettered.refused;
  if (auto refusal = check_obstacles(posted)) return refusal;
  if (!lettered.exchange) add_bad_letters(posted);
  std::vector<Lines> stored;
  for (Lines& lines : content.lines) {
    const Admission& admission = posted.admissions.at(lines.category);
    const std::string own = std::exchange(lines.category, admission.category);
    const bool left_out = posted.refused.contains(own);
    if (left_out) posted.left_out += lines.count;
    if (admission.filter && content.filter_lines) content.filter_lines(*admission.filter, lines);
    set_source(lines, *posted.exchange, admission);
    if (!left_out)
      stored.push_back(std::move(lines));
    else if (!lettered.refused.contains(own) && lines.count > 0)
      posted.letters.push_back({lines, fmt::format("input {}: {}", settings_.name, posted.refused[own])});
  }
  content.lines = std::move(stored);
  return std::nullopt;
}

void RequestServer::add_bad_letters(Posted& posted) const {
  BodyReader::Content& content = posted.content;
  for (Lines& letters : content.dead_letters) {
    const Admission& admission = posted.admissions.at(letters.category);
    letters.category = admission.category;
    if (admission.filter) {
      content.filter_letters(*admission.filter, letters);
      intake::mask_cut_strings(*admission.filter, letters);
    }
    set_source(letters, *posted.exchange, admission);
    if (letters.count > 0)
      posted.letters.push_back({letters, fmt::format("input {} refused {} of a request; {}", settings_.name,
                                                     counted(content.rejected, "record"), content.fault)});
  }
}

/// The letters precede the lines: after the commit of the key, a retry could no longer bring them. The request is then
/// handled again, because a reload may have changed its route meanwhile.
void RequestServer::store_dead_letters(const Posted& posted) {
  uint64_t count = 0;
  for (const LineWriter::Refused& letter : posted.letters) count += letter.lines.count;
  writes_letters_ = true;
  gate_.writer()->write_dead_letters(
      posted.letters,
      [this, alive = alive_, request = Lettered{posted.exchange, posted.refused}, count](const Result<>& outcome) {
        if (!*alive) return;
        writes_letters_ = false;
        if (outcome) {
          gate_.counters().dead_lettered += count;
          lettered_ = request;
        } else {
          gate_.note_obstacle(outcome.error().to_string());
          refuse(*request.exchange, unavailable("the dead letters cannot be written"));
        }
        resume();
      });
}

void RequestServer::store(Posted posted) {
  BodyReader::Content& content = posted.content;
  if (content.lost > 0) gate_.note_lost(content.lost, content.fault);
  if (posted.left_out > 0) {
    const std::string reason = posted.refused.begin()->second + "; its records are dead letters";
    gate_.note_refusal(posted.exchange->peer().address, reason);
    gate_.counters().refused += posted.left_out;
    posted.events -= posted.left_out;
    content.rejected += posted.left_out;
    content.fault.append(content.fault.empty() ? "" : "; ").append(reason);
  }
  if (content.rejected > 0)
    log_warn("input_records_refused",
             {{"input", settings_.name}, {"records", content.rejected}, {"reason", content.fault}});
  const http::Response response = reader_->accepted(posted.exchange->request(), posted.events, content, false);
  if (posted.events == 0 && (posted.refused.empty() || posted.key.empty())) return posted.exchange->respond(response);
  port::WriteBatch entries;
  if (!posted.key.empty()) {
    keys_.put(posted.key, content.fingerprint, entries);
    writing_[posted.key];
  }
  gate_.write(sender_of(*posted.exchange), content.lines, std::move(entries),
              [this, alive = alive_, &counters = gate_.counters(), exchange = posted.exchange, key = posted.key,
               events = posted.events, response](const Result<>& outcome) {
                if (!outcome) counters.refused += events;
                if (!*alive) return;
                outcome ? exchange->respond(response) : refuse(*exchange, unwritten(outcome.error()));
                if (const auto same = writing_.extract(key))
                  for (const http::ExchangePtr& each : same.mapped()) waiting_[sender_of(*each)].push_front(each);
              });
}

/// The first request may have lost its connection while it waited for a second copy of the spool.
void RequestServer::repeat(const Posted& posted) {
  gate_.counters().repeated += posted.events;
  committer_.copies().wait([exchange = posted.exchange,
                            response = reader_->accepted(posted.exchange->request(), posted.events, posted.content,
                                                         true)] { exchange->respond(response); });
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
