#include "service/http_output/http_upstream.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/server_text.h"
#include "core/http_output/body_size.h"
#include "core/http_output/index_name.h"
#include "service/events/upstream_network.h"
#include "service/http/was_sent.h"

namespace ph::relay {
namespace {

// A response of the bulk API names each document; only the results are needed.
constexpr std::string_view kBulkFilter = "filter_path=errors,items.*.status,items.*.error.type,items.*.error.reason";
constexpr size_t kResponseForEvent = 1024;  // a server may name each event that it refuses
constexpr int kUnauthorizedShare = 4;       // a pause is this part of the time for which the login has been refused
constexpr int kZstdLevel = 1;               // the event loop compresses, so speed matters more than size

using Encoding = HttpUpstreamOptions::Encoding;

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
          .wraps_events = options.body.format != post::Format::lines || options.body.envelopes,
          .judges_each_event = options.body.format == post::Format::elasticsearch};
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
    const size_t query = server.target.find('?');
    if (options_.body.format == post::Format::elasticsearch && server.target.find("{category}") < query)
      names_.emplace(options_.name, post::index_name);
    else if (!names_ && server.target.find("{category}", query) != std::string::npos)
      names_.emplace(options_.name, post::query_name);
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
  if (now - buffers_used_at_ >= kKeepConnection) {
    buffers_.clear();
    zstd_.reset();
  }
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

size_t HttpUpstream::encoded_size(std::span<const post::Piece> pieces) const {
  return post::body_size(pieces, options_.body);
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
  auto delivery = std::make_unique<Delivery>(post::Exchange(events, options_.body, state.time_limits, loop.wall_now()),
                                             events, index, std::move(authorization), std::move(done));
  post_next(std::move(delivery));
}

Slice HttpUpstream::body_of(Delivery& delivery) {
  const auto unused = std::ranges::find_if(buffers_, [](const auto& buffer) { return buffer.use_count() == 1; });
  const auto buffer = unused != buffers_.end() ? *unused : std::make_shared<std::string>();
  if (unused == buffers_.end() && buffers_.size() < options_.connections) buffers_.push_back(buffer);
  buffers_used_at_ = loop.now();
  buffer->clear();
  delivery.exchange.append_body(*buffer);
  delivery.body_bytes = buffer->size();
  if (options_.encoding == Encoding::none) return {buffer, *buffer};
  if (options_.encoding == Encoding::gzip) return Slice(gzip(*buffer));
  if (!zstd_) zstd_ = StreamCompressor::make(CompressedFormat::zstd, kZstdLevel);
  std::string frame;
  zstd_->reset();
  zstd_->append(*buffer, true, frame);
  return Slice(std::move(frame));
}

http::Request HttpUpstream::head_of(const Delivery& delivery, const std::string& id) const {
  const std::string& target = options_.servers[delivery.server].target;
  const std::string& category = delivery.events.destination;
  const std::string mapped = names_ ? names_->name_of(category) : std::string();
  const post::Values values{category, options_.body.site, options_.node, id, mapped};
  http::Request request{.method = "POST"};
  if (options_.body.format == post::Format::elasticsearch)
    request.target =
        post::fill_target(target, {mapped, post::index_name(values.site), post::index_name(values.node), id});
  else
    request.target = post::fill_target(target, values);
  for (const http::Field& field : options_.fields)
    request.fields.add(field.name, post::fill_field(field.value, values));
  if (request.fields.count("Content-Type") == 0)
    request.fields.add("Content-Type", post::content_type(options_.body.format));
  request.fields.add("Idempotency-Key", id);
  request.fields.add("User-Agent", "posthouse");
  if (delivery.authorization) request.fields.add("Authorization", *delivery.authorization);
  return request;
}

http::Destination HttpUpstream::way_of(const Delivery& delivery) const {
  const HttpUpstreamOptions::Server& server = options_.servers[delivery.server];
  const uint64_t named = traits.wraps_events ? delivery.events.events : 0;
  return {.endpoint = server.endpoint,
          .tls = server.tls ? options_.tls : nullptr,
          .timeout = options_.request_timeout,
          .response_max = std::max<size_t>(kResponseMax, named * kResponseForEvent),
          .connect_timeout = options_.connect_timeout,
          .server_name = options_.server_name,
          .extend = true,
          .keep = kKeepConnection,
          .proxy = options_.proxy,
          .proves_path = [format = options_.body.format, portal = options_.may_meet_portal(delivery.server)](
                             const http::Response& response) { return post::proves_path(format, response, portal); }};
}

void HttpUpstream::post_next(std::unique_ptr<Delivery> delivery) {
  const size_t index = delivery->server;
  const http::Destination to = way_of(*delivery);
  http::Request request = head_of(*delivery, delivery->exchange.id());
  if (options_.encoding != Encoding::none)
    request.fields.add("Content-Encoding", options_.encoding == Encoding::gzip ? "gzip" : "zstd");
  Slice body = body_of(*delivery);
  auto answered = [this, index, delivery = std::move(delivery)](const Result<http::Response>& response) mutable {
    --in_flight_;
    post::Exchange& exchange = delivery->exchange;
    auto answer = exchange.answered(classify(response, index, exchange.events()), response ? &*response : nullptr,
                                    loop.wall_now());
    if (!answer) return post_next(std::move(delivery));
    stats_.replaced_times += exchange.replaced();
    conclude(std::move(delivery), std::move(*answer), response);
  };
  ++servers[index].attempts;
  states_[index].probe_at = loop.now() + kProbeInterval;
  ++in_flight_;
  client_->send(to, std::move(request), std::move(body), std::move(answered));
}

/// Passes an answer on, as too_large if the size is the likely reason.
void HttpUpstream::conclude(std::unique_ptr<Delivery> delivery, post::Answer answer,
                            const Result<http::Response>& response) {
  using enum post::Outcome;
  post::SizeEvidence& sizes = states_[delivery->server].sizes;
  const size_t bytes = delivery->body_bytes;
  const uint64_t events = delivery->events.events;
  const bool cut = response ? response->status == 502
                            : response.error().code != http::client_errors::timeout &&
                                  response.error().code != port::net_errors::stalled;
  if (cut && answer.outcome == unanswered) {
    if (sizes.cut(bytes, events)) return post_empty(std::move(delivery), std::move(answer));
  } else if (response) {
    sizes.answered(bytes, answer.outcome == accepted);
  } else {
    sizes.forget();
  }
  if (answer.outcome == rejected && response && response->status == 400 && events > 1 &&
      !post::names_entries(answer.reason) && sizes.blames_rejection(bytes)) {
    answer.outcome = too_large;
    answer.uncertain = events;
  }
  delivery->done(std::move(answer));
}

/// Finds out whether a server that has cut a large request answers one without events.
void HttpUpstream::post_empty(std::unique_ptr<Delivery> delivery, post::Answer answer) {
  const http::Destination to = way_of(*delivery);
  http::Request request = head_of(*delivery, loop.random().node_id().hex());
  if (options_.body.format == post::Format::loki) request.body = R"({"streams":[]})";
  auto answered = [this, delivery = std::move(delivery),
                   answer = std::move(answer)](const Result<http::Response>& response) mutable {
    --in_flight_;
    if (states_[delivery->server].sizes.blames_cut(response ? response->status : 0)) {
      answer.outcome = post::Outcome::too_large;
      answer.reason = "the server answers only smaller requests: " + without_server_text(answer.reason);
    }
    delivery->done(std::move(answer));
  };
  ++in_flight_;
  client_->send(to, std::move(request), std::move(answered));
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
  post::Answer answer =
      post::read_answer(options_.body.format, *response, events, loop.wall_now(), options_.may_meet_portal(index));
  const bool refusal = answer.outcome == too_large || answer.outcome == refused || answer.outcome == rejected ||
                       answer.faults.size() == events;
  ++(refusal ? stats_.refused : answer.outcome == accepted ? stats_.accepted : stats_.failed);
  stats_.discarded += answer.discarded;
  if (answer.discarded > 0) discard_reason_ = without_server_text(answer.reason);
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
