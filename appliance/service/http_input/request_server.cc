#include "service/http_input/request_server.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/ascii.h"
#include "base/base64.h"
#include "base/coding.h"
#include "base/counted.h"
#include "base/gzip.h"
#include "base/log.h"
#include "base/mask.h"
#include "base/saved_text.h"
#include "core/intake/errors.h"
#include "core/security/password.h"
#include "core/security/peer_network.h"

namespace ph::relay {
namespace {

constexpr int kUnavailable = 503;
constexpr size_t kRequestCost = 4096;  // memory of a request besides its body

Refusal unavailable(std::string reason) {
  return {kUnavailable, "UNAVAILABLE", std::move(reason)};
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
    if (!exchange->body().starts_with("\x1F\x8B\x08")) return Slice(exchange, exchange->body());
    return std::unexpected(Refusal{400, "BAD_REQUEST", "the body is gzip, but Content-Encoding: gzip is missing"});
  }
  if (encoding != "gzip" && encoding != "x-gzip")
    return std::unexpected(Refusal{415, "UNSUPPORTED_MEDIA_TYPE", "Content-Encoding must be gzip"});
  auto plain = gunzip(exchange->body(), bytes_max);
  if (plain) return Slice(std::move(*plain));
  if (plain.error().code == gzip_errors::too_large)
    return std::unexpected(
        Refusal{413, "TOO_LARGE",
                fmt::format("the decompressed body exceeds input.request_max, which is {} bytes", bytes_max)});
  return std::unexpected(Refusal{400, "BAD_REQUEST", "the body is no valid gzip: " + plain.error().detail});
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
                             {.tls = context.material.tls, .proxy_protocol = context.settings.proxy_protocol}));
  log_info("input_listening", {{"input", context.settings.name}, {"address", out->server_.local().to_string()}});
  return out;
}

RequestServer::RequestServer(const LineServerContext& context, std::unique_ptr<BodyReader> reader)
    : settings_(context.settings),
      material_(context.material),
      gate_(context.gate),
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
          .screen = [this](const http::Request& request, const port::Peer& peer, const http::Route&) {
            return screen(request, peer);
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
    return refuse(request, refusal);
  };
  if (!allowed_.contain(peer.address)) return refuse_sender({403, "FORBIDDEN", std::string(AllowedSenders::kRefusal)});
  if (!settings_.tokens.empty() && !token_of(request))
    return refuse_sender({401, "UNAUTHORIZED", "the token is missing or wrong"});
  // Each web page could otherwise send lines to an input on the machine of its visitor.
  if (settings_.tokens.empty() && request.fields.count("Origin") > 0)
    return refuse_sender({403, "FORBIDDEN", "a request from a web page needs a token"});
  return std::nullopt;
}

/// The server limits the bodies of open connections. This limit also counts the requests whose senders have left.
void RequestServer::arrive(const http::ExchangePtr& exchange) {
  if (*kept_bytes_ > 2 * settings_.memory_max.value + settings_.request_max.value)
    return exchange->respond(refuse(exchange->request(), unavailable("the disk does not keep up")));
  const size_t bytes = exchange->body().size() + kRequestCost;
  *kept_bytes_ += bytes;
  waiting_[sender_of(*exchange)].emplace_back(
      exchange.get(), [owner = exchange, bytes, kept = kept_bytes_](http::Exchange*) { *kept -= bytes; });
  resume();
}

/// Returns the oldest request of the next sender with room, or null.
http::ExchangePtr RequestServer::take_turn() {
  if (!closed_ && (writes_letters_ || !gate_.writer() || gate_.full())) return nullptr;
  if (lettered_) return lettered_;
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
  const http::Request& request = exchange->request();
  const bool has_letters = std::exchange(lettered_, nullptr) == exchange;
  if (closed_) return exchange->respond(refuse(request, unavailable("the input is being closed")));
  auto posted = read(exchange);
  if (!posted) return exchange->respond(refuse(request, posted.error()));
  if (const auto first = writing_.find(posted->key); first != writing_.end()) return first->second.push_back(exchange);
  const auto known = posted->key.empty() ? std::nullopt : keys_.find(posted->key);
  const bool repeated = known && *known == posted->content.fingerprint;
  std::optional<Refusal> refusal;
  if (!known)
    refusal = unavailable(known.error().to_string());
  else if (!*known)
    refusal = place(*posted);
  else if (!repeated)
    refusal = {422, "KEY_REUSED", "a request with other lines has used this Idempotency-Key"};
  if (!refusal && !repeated && !has_letters && posted->content.dead_letters.count > 0)
    return store_dead_letters(*posted);
  InputCounters& counters = gate_.counters();
  counters.received += posted->events + posted->content.rejected;
  counters.refused += posted->content.rejected;
  if (repeated) return repeat(*posted);
  if (!refusal) return store(std::move(*posted));
  counters.refused += posted->events;
  exchange->respond(refuse(request, *refusal));
}

std::expected<RequestServer::Posted, Refusal> RequestServer::read(const http::ExchangePtr& exchange) {
  const http::Request& request = exchange->request();
  ByteView key = request.fields.single("Idempotency-Key");
  if (key.size() > 2 && key.starts_with('"') && key.ends_with('"')) key = key.substr(1, key.size() - 2);
  if (request.fields.count("Idempotency-Key") > 0 && (key.empty() || key.size() > kKeyMax))
    return std::unexpected(Refusal{400, "BAD_REQUEST", "Idempotency-Key must occur once, with 1 to 255 bytes"});
  PH_ASSIGN(Slice body, plain_body(exchange, settings_.request_max.value));
  Posted out{.exchange = exchange};
  const auto filter_of = [&](const std::string& category) { return admit(out, category).filter.get(); };
  PH_ASSIGN(out.content, reader_->read({*exchange, std::move(body), !key.empty(), filter_of}));
  for (const Lines& lines : out.content.lines) out.events += lines.count;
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
const Admission& RequestServer::admit(Posted& posted, const std::string& category) {
  const auto [entry, is_new] = posted.admissions.try_emplace(category);
  if (is_new)
    entry->second = forbids(posted.exchange->request(), category) ? Admission{category} : gate_.admit(category);
  return entry->second;
}

/// Decides the categories of the lines and filters them, or returns the reason why they cannot be written now.
std::optional<Refusal> RequestServer::place(Posted& posted) {
  std::vector<Lines*> all;
  for (Lines& lines : posted.content.lines) all.push_back(&lines);
  if (posted.content.dead_letters.count > 0) all.push_back(&posted.content.dead_letters);
  for (const Lines* lines : all) {
    const Admission& admission = admit(posted, lines->category);
    if (admission.overflow) gate_.note_overflow(lines->count);
    if (forbids(posted.exchange->request(), admission.category))
      return Refusal{403, "FORBIDDEN", "this token may not send the category " + admission.category};
  }
  for (const Lines* lines : all)
    if (const auto obstacle = gate_.writer()->obstacle(admit(posted, lines->category).category)) {
      const std::string& reason = obstacle->reason;
      gate_.note_obstacle(reason);
      return obstacle->permanent ? Refusal{507, "INSUFFICIENT_STORAGE", reason} : unavailable(reason);
    }
  for (Lines* lines : all) {
    const Admission& admission = admit(posted, lines->category);
    lines->category = admission.category;
    const BodyReader::Content& content = posted.content;
    const auto apply = lines == &content.dead_letters ? content.filter_letters : content.filter_lines;
    if (admission.filter) apply(*admission.filter, *lines);
  }
  return std::nullopt;
}

/// The letters precede the lines: after the commit of the key, a retry could no longer bring them. The request is then
/// handled again, because a reload may have changed its route meanwhile.
void RequestServer::store_dead_letters(const Posted& posted) {
  const BodyReader::Content& content = posted.content;
  const std::string reason = fmt::format("input {} refused {} of a request; {}", settings_.name,
                                         counted(content.rejected, "record"), content.fault);
  writes_letters_ = true;
  gate_.writer()->write_dead_letters(
      content.dead_letters, reason,
      [this, alive = alive_, exchange = posted.exchange, count = content.dead_letters.count](const Result<>& outcome) {
        if (!*alive) return;
        writes_letters_ = false;
        if (outcome) {
          gate_.counters().dead_lettered += count;
          lettered_ = exchange;
        } else {
          gate_.note_obstacle(outcome.error().to_string());
          exchange->respond(refuse(exchange->request(), unavailable("the dead letters cannot be written")));
        }
        resume();
      });
}

void RequestServer::store(Posted posted) {
  const BodyReader::Content& content = posted.content;
  if (content.rejected > 0)
    log_warn("input_records_refused",
             {{"input", settings_.name}, {"records", content.rejected}, {"reason", content.fault}});
  const http::Response response = reader_->accepted(posted.exchange->request(), posted.events, content, false);
  if (posted.events == 0 && (content.dead_letters.count == 0 || posted.key.empty()))
    return posted.exchange->respond(response);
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
                exchange->respond(outcome ? response : refuse(exchange->request(), unavailable("the disk has failed")));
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

http::Response RequestServer::refuse(const http::Request& request, const Refusal& refusal) {
  InputCounters& counters = gate_.counters();
  const bool of_sender = refusal.status == 401 || refusal.status == 403;
  ++(refusal.status >= 500 ? counters.busy_requests : of_sender ? counters.refused_senders : counters.bad_requests);
  if (refusal.status < 500 && !of_sender)
    log_warn("input_request_refused",
             {{"input", settings_.name}, {"status", refusal.status}, {"reason", refusal.message}});
  http::Response response = reader_->refused(request, refusal);
  if (refusal.status == kUnavailable) response.fields.add("Retry-After", std::to_string(kRetryAfterSeconds));
  if (refusal.status == 401) response.fields.add("WWW-Authenticate", "Basic realm=posthouse");
  return response;
}

}  // namespace ph::relay
