#include "service/http_input/request_server.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/ascii.h"
#include "base/base64.h"
#include "base/coding.h"
#include "base/gzip.h"
#include "base/log.h"
#include "base/mask.h"
#include "base/saved_text.h"
#include "core/intake/errors.h"
#include "core/security/password.h"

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
  return login.contains(':') ? login.substr(login.find(':') + 1) : "";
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
  PH_TRY(out->server_.listen(context.network, at, {.tls = context.material.tls}));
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
  waiting_.emplace_back(exchange.get(),
                        [owner = exchange, bytes, kept = kept_bytes_](http::Exchange*) { *kept -= bytes; });
  resume();
}

void RequestServer::resume() {
  while (!waiting_.empty() && (closed_ || (gate_.writer() && !gate_.full()))) {
    const http::ExchangePtr exchange = std::move(waiting_.front());
    waiting_.pop_front();
    handle(exchange);
  }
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
  if (closed_) return exchange->respond(refuse(request, unavailable("the input is being closed")));
  auto posted = read(exchange);
  if (!posted) return exchange->respond(refuse(request, posted.error()));
  if (const auto first = writing_.find(posted->key); first != writing_.end()) return first->second.push_back(exchange);
  InputCounters& counters = gate_.counters();
  counters.received += posted->events + posted->content.rejected;
  counters.refused += posted->content.rejected;
  const auto known = posted->key.empty() ? std::nullopt : keys_.find(posted->key);
  if (known && *known == posted->fingerprint) return repeat(*posted);
  std::optional<Refusal> refusal;
  if (!known)
    refusal = unavailable(known.error().to_string());
  else if (*known)
    refusal = {422, "KEY_REUSED", "a request with other lines has used this Idempotency-Key"};
  else
    refusal = place(*posted);
  if (!refusal) return store(std::move(*posted));
  counters.refused += posted->events;
  exchange->respond(refuse(request, *refusal));
}

std::expected<RequestServer::Posted, Refusal> RequestServer::read(const http::ExchangePtr& exchange) const {
  const http::Request& request = exchange->request();
  ByteView key = request.fields.single("Idempotency-Key");
  if (key.size() > 2 && key.starts_with('"') && key.ends_with('"')) key = key.substr(1, key.size() - 2);
  if (request.fields.count("Idempotency-Key") > 0 && (key.empty() || key.size() > kKeyMax))
    return std::unexpected(Refusal{400, "BAD_REQUEST", "Idempotency-Key must occur once, with 1 to 255 bytes"});
  PH_ASSIGN(Slice body, plain_body(exchange, settings_.request_max.value));
  Posted out{.exchange = exchange};
  PH_ASSIGN(out.content, reader_->read(*exchange, std::move(body)));
  uint32_t sum = 0;
  for (const Lines& lines : out.content.lines) {
    out.events += lines.count;
    if (!key.empty()) sum = crc32c(lines.text.view(), sum);
  }
  if (key.empty()) return out;
  out.fingerprint = out.events << 32 | sum;
  std::string scope;  // two senders may choose the same key, and one sender may use it for two categories
  for (const ByteView part : {ByteView(exchange->caller().name), http::path_of(request.target), key})
    put_sized(scope, part);
  out.key = crypto_.digest(port::Hash::sha256, scope).substr(0, RequestKeys::kDigestBytes);
  return out;
}

/// Decides the categories of the lines, and returns the reason if they cannot be written now.
std::optional<Refusal> RequestServer::place(Posted& posted) {
  const settings::InputToken* token = token_of(posted.exchange->request());
  const auto forbidden = [token](const Lines& lines) {
    return token && !token->categories.empty() && std::ranges::none_of(token->categories, [&](const auto& mask) {
             return mask_matches(mask, lines.category);
           });
  };
  std::vector<Lines>& all = posted.content.lines;
  for (Lines& lines : all) {
    // Before the limit, so that a token cannot use it up with categories that it may not send.
    if (!forbidden(lines)) {
      const Admission admission = gate_.admit(lines.category);
      lines.category = admission.category;
      if (admission.overflow) gate_.note_overflow(lines.count);
      if (admission.filter) intake::apply_filter(*admission.filter, lines);
    }
    if (forbidden(lines)) return Refusal{403, "FORBIDDEN", "this token may not send the category " + lines.category};
  }
  for (const Lines& lines : all)
    if (const auto obstacle = gate_.writer()->obstacle(lines.category)) {
      const std::string& reason = obstacle->reason;
      gate_.note_obstacle(reason);
      return obstacle->permanent ? Refusal{507, "INSUFFICIENT_STORAGE", reason} : unavailable(reason);
    }
  return std::nullopt;
}

void RequestServer::store(Posted posted) {
  const http::Response response =
      reader_->accepted(posted.exchange->request(), posted.events, posted.content.rejected, false);
  if (posted.events == 0) return posted.exchange->respond(response);
  port::WriteBatch entries;
  if (!posted.key.empty()) {
    keys_.put(posted.key, posted.fingerprint, entries);
    writing_[posted.key];
  }
  gate_.write(posted.exchange->caller().name, posted.content.lines, std::move(entries),
              [this, alive = alive_, &counters = gate_.counters(), exchange = posted.exchange, key = posted.key,
               events = posted.events, response](const Result<>& outcome) {
                if (!outcome) counters.refused += events;
                if (!*alive) return;
                exchange->respond(outcome ? response : refuse(exchange->request(), unavailable("the disk has failed")));
                if (const auto same = writing_.extract(key))
                  waiting_.insert(waiting_.begin(), same.mapped().begin(), same.mapped().end());
              });
}

/// The first request may have lost its connection while it waited for a second copy of the spool.
void RequestServer::repeat(const Posted& posted) {
  gate_.counters().repeated += posted.events;
  committer_.copies().wait(
      [exchange = posted.exchange,
       response = reader_->accepted(posted.exchange->request(), posted.events, posted.content.rejected, true)] {
        exchange->respond(response);
      });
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
