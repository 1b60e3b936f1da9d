#include "service/http_output/http_upstream.h"

#include <algorithm>
#include <utility>

#include "base/gzip.h"
#include "base/log.h"
#include "service/events/upstream_network.h"
#include "service/http/was_sent.h"

namespace ph::relay {
namespace {

// A response of the bulk API names each document; only the results are needed.
constexpr std::string_view kBulkFilter = "filter_path=errors,items.*.status,items.*.error.type,items.*.error.reason";
constexpr size_t kResponseForEvent = 1024;  // a server may name each event that it refuses
constexpr int kUnauthorizedShare = 4;       // a pause is this part of the time for which the login has been refused

bool contains_category(const HttpUpstreamOptions& options) {
  const auto found = [](const std::string& text) { return text.find("{category}") != text.npos; };
  return std::ranges::any_of(options.servers, found, &HttpUpstreamOptions::Server::target) ||
         std::ranges::any_of(options.fields, found, &http::Field::value);
}

/// OTLP cannot divide a refused request, so the driver keeps its categories apart, and combines those that work.
DeliveryProtocol::Traits http_traits(const HttpUpstreamOptions& options) {
  const bool combines = options.body.format == post::Format::otlp && !contains_category(options);
  return {.name = "http",
          .failure_log = "http_upstream_failed",
          .order = post::Order::source,
          .batches = options.connections,
          .combined_bytes = combines ? SIZE_MAX : 0,
          .sends_ids = true,
          .wraps_events = options.body.format != post::Format::lines || options.body.envelopes};
}

}  // namespace

HttpUpstream::HttpUpstream(HttpUpstreamOptions options, port::Loop& on, port::Network& network)
    : DeliveryProtocol(http_traits(options), options.name, on),
      options_(std::move(options)),
      network_(network),
      client_(std::in_place, on, network),
      by_category_(contains_category(options_)),
      states_(options_.servers.size()) {
  for (auto& server : options_.servers) {
    servers.push_back({server.endpoint.to_string()});
    if (server.target.find("{category}", server.target.find('?')) != std::string::npos) names_.emplace(options_.name);
    if (options_.body.format == post::Format::elasticsearch && !server.target.contains("filter_path="))
      server.target += (server.target.contains('?') ? '&' : '?') + std::string(kBulkFilter);
  }
}

std::map<StreamId, uint64_t> HttpUpstream::load(port::KeyedStore& store, const std::vector<port::OpenStream>&,
                                                port::WriteBatch&) {
  if (const auto loaded = names_ ? names_->load(store) : Result<>(); !loaded)
    log_warn("category_names_unreadable", {{"upstream", options_.name}, {"error", loaded.error().to_string()}});
  return {};
}

Instant HttpUpstream::tend(bool busy) {
  const Instant now = loop.now();
  if (now - buffers_used_at_ >= kKeepConnection) buffers_.clear();
  for (size_t index = 0; index < states_.size(); ++index) {
    State& state = states_[index];
    if (now < state.probe_at) continue;
    state.probe_at = now + limits::kProbeMax;
    if (!(busy && index == 0) && servers[index].not_before <= now && !(state.probe && state.probe->running()))
      probe(index);
  }
  return std::ranges::min_element(states_, {}, &State::probe_at)->probe_at;
}

/// Finds out whether a server without requests is reachable.
void HttpUpstream::probe(size_t index) {
  const HttpUpstreamOptions::Server& to = options_.servers[index];
  const auto done = [this, index, attempts = ++servers[index].attempts](const Result<>& outcome) {
    if (servers[index].attempts != attempts) return;  // a request has followed
    states_[index].reachable = outcome.has_value();
    outcome ? server_works(index) : server_failed(index, port::connection_cause(outcome.error()));
    servers[index].ready = outcome.has_value();
    states_[index].probe_at = outcome ? loop.now() + kProbeInterval : std::exchange(servers[index].not_before, {});
    wake();
  };
  const port::ConnectOptions how{to.tls ? options_.tls : nullptr, options_.server_name, options_.connect_timeout,
                                 options_.proxy};
  states_[index].probe = std::make_unique<ServerProbe>(network_, to.endpoint, how, done);
}

std::optional<size_t> HttpUpstream::free_server(size_t first) {
  for (size_t n = 0; n < servers.size() && in_flight_ < options_.connections; ++n)
    if (const size_t index = (first + n) % servers.size(); servers[index].not_before <= loop.now()) return index;
  return std::nullopt;
}

std::string HttpUpstream::destination_of(const event::Block& block) {
  return by_category_ || traits.combined_bytes > 0 ? block.category : "";
}

void HttpUpstream::begin(post::Batch& batch) {
  if (options_.body.format == post::Format::loki) distinct_times_.assign(batch);
}

void HttpUpstream::prepare(const std::string& destination, port::WriteBatch& entries) {
  if (names_) names_->claim(destination, entries);
}

void HttpUpstream::send(const post::Request& events, size_t index, Done done) {
  State& state = states_[index];
  std::optional<std::string> authorization;
  if (options_.authorization) {
    const auto value = options_.authorization();
    if (!value) return done({post::Outcome::busy, value.error().to_string()});
    authorization = *value;
    const size_t credentials = std::hash<std::string>{}(*value);
    if (std::exchange(state.credentials, credentials) != credentials) state.unauthorized.reset();
  }
  // Each attempt with refused credentials would upload a whole batch.
  if (state.unauthorized && loop.now() < state.unauthorized->pause_until)
    return done({post::Outcome::busy, servers[index].last_error});
  post_next(std::make_unique<Delivery>(post::Exchange(events, options_.body, state.time_limits, loop.wall_now()),
                                       events, index, std::move(authorization), std::move(done)));
}

Slice HttpUpstream::body_of(const post::Exchange& exchange) {
  const auto unused = std::ranges::find_if(buffers_, [](const auto& buffer) { return buffer.use_count() == 1; });
  const auto buffer = unused != buffers_.end() ? *unused : std::make_shared<std::string>();
  if (unused == buffers_.end() && buffers_.size() < options_.connections) buffers_.push_back(buffer);
  buffers_used_at_ = loop.now();
  buffer->clear();
  exchange.append_body(*buffer);
  return options_.gzip ? Slice(gzip(*buffer)) : Slice(buffer, *buffer);
}

void HttpUpstream::post_next(std::unique_ptr<Delivery> delivery) {
  const size_t index = delivery->server;
  const HttpUpstreamOptions::Server& server = options_.servers[index];
  const post::Request& events = delivery->events;
  const std::string id = delivery->exchange.id();
  const std::string table = names_ ? names_->name_of(events.destination) : std::string();
  const post::Values values{events.destination, options_.body.site, options_.node, id, table};
  http::Request request{.method = "POST", .target = post::fill_target(server.target, values)};
  for (const http::Field& field : options_.fields)
    request.fields.add(field.name, post::fill_field(field.value, values));
  if (request.fields.count("Content-Type") == 0)
    request.fields.add("Content-Type", post::content_type(options_.body.format));
  request.fields.add("Idempotency-Key", id);
  request.fields.add("User-Agent", "posthouse");
  if (delivery->authorization) request.fields.add("Authorization", *delivery->authorization);
  if (options_.gzip) request.fields.add("Content-Encoding", "gzip");
  Slice body = body_of(delivery->exchange);
  auto answered = [this, index, delivery = std::move(delivery)](const Result<http::Response>& response) mutable {
    --in_flight_;
    post::Exchange& exchange = delivery->exchange;
    auto answer = exchange.answered(classify(response, index, exchange.events()), response ? &*response : nullptr,
                                    loop.wall_now());
    if (!answer) return post_next(std::move(delivery));
    stats_.replaced_times += exchange.replaced();
    delivery->done(std::move(*answer));
  };
  ++servers[index].attempts;
  states_[index].probe_at = loop.now() + kProbeInterval;
  ++in_flight_;
  client_->send(
      {.endpoint = server.endpoint,
       .tls = server.tls ? options_.tls : nullptr,
       .timeout = options_.request_timeout,
       .response_max = std::max<size_t>(kResponseMax, traits.wraps_events ? events.events * kResponseForEvent : 0),
       .connect_timeout = options_.connect_timeout,
       .server_name = options_.server_name,
       .extend = true,
       .keep = kKeepConnection,
       .proxy = options_.proxy},
      std::move(request), std::move(body), std::move(answered));
}

post::Answer HttpUpstream::classify(const Result<http::Response>& response, size_t index, uint64_t events) {
  using enum post::Outcome;
  State& state = states_[index];
  state.reachable = response || http::was_sent(response.error());
  if (!response) {
    ++stats_.failed;
    return {.outcome = state.reachable ? unanswered : busy,
            .reason = port::connection_cause(response.error()),
            .uncertain = state.reachable ? events : 0};
  }
  const Instant now = loop.now(), since = state.unauthorized ? state.unauthorized->since : now;
  state.unauthorized.reset();
  if (response->status == 401)
    state.unauthorized = {since, now + std::min((now - since) / kUnauthorizedShare, UpstreamNetwork::kRefusalPauseMax)};
  post::Answer answer = post::read_answer(options_.body.format, *response, events, loop.wall_now());
  const bool refusal = answer.outcome == too_large || answer.outcome == refused || answer.outcome == rejected ||
                       answer.faults.size() == events;
  ++(refusal ? stats_.refused : answer.outcome == accepted ? stats_.accepted : stats_.failed);
  stats_.discarded += answer.discarded;
  if (answer.discarded > 0) discard_reason_ = answer.reason;
  return answer;
}

void HttpUpstream::stop() {
  client_.reset();
  for (State& state : states_) state.probe.reset();
}

void HttpUpstream::add_status(UpstreamStatus& to) const {
  if (names_) to.name_clashes = names_->clashes();
}

void HttpUpstream::add_conditions(Conditions& to) const {
  if (stats_.discarded > 0)
    to.push_back({"upstream_discards", "upstream " + name, "rejected: " + discard_reason_, stats_.discarded});
}

}  // namespace ph::relay
