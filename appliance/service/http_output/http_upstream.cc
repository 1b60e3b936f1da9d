#include "service/http_output/http_upstream.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/coding.h"
#include "base/counted.h"
#include "base/gzip.h"
#include "base/log.h"
#include "service/events/retry_delay.h"
#include "service/events/upstream_network.h"

namespace ph::relay {
namespace {

// A response of the bulk API names each document; only the results are needed.
constexpr std::string_view kBulkFilter = "filter_path=errors,items.*.status,items.*.error.type,items.*.error.reason";
constexpr unsigned kFailuresMax = 5;  // of a request or an event, before it counts as the reason
constexpr unsigned kBlindSplits = 6;  // divisions of a failing request while no other request succeeds
/// Size of the failing batches of a source beside which others are sent.
constexpr size_t kFailingBytes = 32UL * 1024 * 1024;

constexpr unsigned kProbeEvery = 16;  // attempts of an unanswered request for each attempt of a later one
/// A server that has refused so many requests in a row gets one per kUnprovenInterval, apart from new events.
constexpr uint64_t kQuickRefusals = 2000;
constexpr Duration kUnprovenInterval = 1s;
constexpr Duration kRefusingShownAfter = 10s;
constexpr int kUnauthorizedShare = 4;  // a pause is this part of the time for which the login has been refused

/// Returns false if the server cannot have received the request.
bool was_sent(const Error& error) {
  using namespace port::net_errors;
  return error.code != refused && error.code != name && error.code != timeout && error.code != tls &&
         error.code != proxy;
}

bool contains_category(const HttpUpstreamOptions& options) {
  const auto found = [](const std::string& text) { return text.find("{category}") != text.npos; };
  return std::ranges::any_of(options.servers, found, &HttpUpstreamOptions::Server::target) ||
         std::ranges::any_of(options.fields, found, &http::Field::value);
}

}  // namespace

/// A batch with requests.
struct HttpUpstream::Delivery {
  PostQueue& queue;
  post::Batch& batch;
  size_t requests = 0;
  // Writes that must be durable before anything is sent. Their callbacks may run when the batch is finished.
  std::shared_ptr<size_t> waits = std::make_shared<size_t>(0);
  bool reached = false;  // a server may have events of it
  bool counted = false;  // as possible duplicates
};

/// A refused request with events of one category. It counts as one request of its delivery.
struct HttpUpstream::Sifting {
  Delivery* delivery;
  post::Sieve sieve;
  uint64_t proofs_before = 0;  // at the first refusal
  bool posted = true;          // the present part is a Post
};

struct HttpUpstream::Post {
  Delivery* delivery;
  post::Request request;
  uint64_t call = 0;  // of the client; 0: not in flight
  size_t server = 0;
  Instant tried_at{};
  Instant not_before{};
  Instant failing_since{};
  unsigned failures = 0;
  bool answered = false;    // a server had it, and it has failed: its events may be the reason
  unsigned suspicions = 0;  // failures since the server has accepted another request
  unsigned splits = 0;
  uint64_t accepted_before = 0;          // proofs_ at the last attempt
  std::string reason;                    // of the last failure
  std::set<ByteView> categories{};       // of the request, once hold_back() has needed them
  Sifting* sifting = nullptr;            // of which it is the present part
  bool holds = false;                    // the server was busy or silent: later events wait for this request
  bool overtaken = false;                // the server has accepted other requests between its last two attempts
  bool held = false;                     // it waits for an earlier request or sieve
  bool passable = false;                 // that wait does not concern other categories
  std::optional<uint64_t> refused_at{};  // proofs_ when the server first refused all of its events
};

HttpUpstream::HttpUpstream(HttpUpstreamOptions options, port::Loop& loop, port::Network& network,
                           port::KeyedStore& store, commit::Committer& committer,
                           const std::vector<port::EventSource*>& sources)
    : options_(std::move(options)),
      loop_(loop),
      network_(network),
      store_(store),
      committer_(committer),
      client_(loop, network),
      by_category_(contains_category(options_)),
      servers_(options_.servers.size()),
      timer_(loop.make_timer()) {
  for (port::EventSource* source : sources) {
    const bool json = std::ranges::find(options_.json_routes, source->route()) != options_.json_routes.end();
    queues_.push_back(std::make_unique<PostQueue>(
        PostQueue::Options{options_.name, options_.body.format, json, options_.batch_bytes, options_.batch_interval},
        *source, loop));
  }
  for (const auto& server : options_.servers)
    if (server.target.find("{category}", server.target.find('?')) != std::string::npos) names_.emplace(options_.name);
  if (options_.body.format != post::Format::elasticsearch) return;
  for (auto& server : options_.servers)
    if (server.target.find("filter_path=") == std::string::npos)
      server.target += (server.target.find('?') == std::string::npos ? '?' : '&') + std::string(kBulkFilter);
}

HttpUpstream::~HttpUpstream() {
  *alive_ = false;
}

void HttpUpstream::start() {
  stopped_ = false;
  restore();
  if (const auto loaded = names_ ? names_->load(store_) : Result<>(); !loaded)
    log_warn("category_names_unreadable", {{"upstream", options_.name}, {"error", loaded.error().to_string()}});
  for (const auto& queue : queues_) queue->start([this] { soon(); });
  soon();
}

/// Continues with the batches of an earlier run that are not settled.
void HttpUpstream::restore() {
  std::map<StreamId, std::pair<PostQueue*, uint64_t>> open;  // with the settled position
  for (const auto& queue : queues_)
    for (const port::OpenStream& stream : queue->source().open_streams()) {
      if (queue->source().wants_far()) queue->source().far_advanced(stream.stream, stream.settled);
      open[stream.stream] = {queue.get(), stream.settled};
    }
  const std::string prefix = post_prefix(options_.name);
  const auto scanned = store_.scan(prefix, [&](ByteView at, ByteView value) {
    if (at.size() != prefix.size() + 8) return true;
    last_number_ = load_key(at.data() + prefix.size());
    auto batch = post::decode_batch(value);
    PostQueue* queue = nullptr;
    if (batch) {
      batch->number = last_number_;
      for (auto& [stream, part] : batch->parts) {
        const auto found = open.find(stream);
        const uint64_t settled = found == open.end() ? part.last : std::min(found->second.second, part.last);
        part.first = part.filled = std::max(part.first, settled);
        if (settled < part.last) queue = found->second.first;
      }
      std::erase_if(batch->parts, [](const auto& entry) { return entry.second.first == entry.second.last; });
    }
    if (queue)
      queue->restore(std::move(*batch));
    else
      obsolete_.remove(std::string(at));
    return true;
  });
  // Without its boundaries, a batch is sent again with another id.
  if (!scanned)
    log_warn("http_upstream_batches_unreadable", {{"upstream", options_.name}, {"error", scanned.error().to_string()}});
}

void HttpUpstream::soon() {
  if (pump_posted_ || stopped_) return;
  pump_posted_ = true;
  loop_.post([this, alive = alive_] {
    if (!*alive) return;
    pump_posted_ = false;
    if (!stopped_) pump();
  });
}

void HttpUpstream::pump() {
  const bool more = pull();
  const bool taken = take_batches();
  dispatch();
  for (size_t server = 0; server < servers_.size(); ++server) probe(server);
  if (more || taken) soon();
  rearm();
}

// --- from the sources

/// Moves a bounded amount, so that the loop serves its sockets between. Returns true if there is more.
bool HttpUpstream::pull() {
  constexpr int kBatchesPerTurn = 16;
  for (int moved = 0; moved < kBatchesPerTurn; ++moved) {
    size_t tried = 0;
    while (tried < queues_.size() && !queues_[next_queue_++ % queues_.size()]->pull()) ++tried;
    if (tried == queues_.size()) return false;
  }
  return true;
}

/// Returns true if there was a batch, because there is then room for further events.
bool HttpUpstream::take_batches() {
  bool taken = false;
  hold_back();
  for (const auto& queue : queues_)
    while (may_take(*queue)) {
      post::Batch* const batch = queue->take();
      if (!batch) break;
      begin(*queue, *batch);
      hold_back();
      taken = true;
    }
  return taken;
}

/// Returns true if there is room for another batch: one more than can be sent, beside failing ones, because only
/// accepted requests prove that the server works. If there are many failing ones, or many batches behind them, the last
/// room is for such proofs: a batch is taken only when the oldest request in doubt has failed since the last proof.
bool HttpUpstream::may_take(const PostQueue& queue) const {
  std::set<const Delivery*> failing, active;
  const Post* doubtful = nullptr;
  for (const Post& post : posts_) {
    if (&post.delivery->queue != &queue || post.passable || post.refused_at) continue;
    if (!post.answered && post.sifting) continue;
    (post.answered ? failing : active).insert(post.delivery);
    if (post.answered && !doubtful && post.suspicions < kFailuresMax) doubtful = &post;
  }
  for (const Delivery* delivery : active) failing.erase(delivery);
  const size_t others = active.size();
  if (queue.taken() > others + failing.size() && queue.bytes() >= kHeldBytesMax) return false;
  const size_t most = options_.connections + std::clamp<size_t>(kFailingBytes / options_.batch_bytes, 4, 16);
  if (failing.size() >= most) return false;
  const bool scarce = failing.size() >= most / 2 || queue.unsettled() >= post::BatchQueue::kUnsettledMax / 2;
  if (!doubtful || !scarce) return others <= options_.connections;
  return others == 0 && doubtful->accepted_before == proofs_;
}

void HttpUpstream::begin(PostQueue& queue, post::Batch& batch) {
  auto requests = post::requests_of(batch, by_category_);
  Delivery& delivery = deliveries_.emplace_back(queue, batch, requests.size());
  port::WriteBatch names;
  for (post::Request& request : requests) {
    if (names_) names_->claim(request.category, names);
    Post& post = posts_.emplace_back(&delivery, std::move(request));
    post.accepted_before = proofs_;
  }
  if (!names.empty()) committer_.request_alone(std::move(names), waited(delivery));
  if (queue.use_streams(batch)) queue.source().persist_now(waited(delivery));
  if (batch.restored) return count_again(delivery);
  if (batch.repeated > 0) queue.source().rerouted_unasked(batch.repeated, waited(delivery));
  batch.number = ++last_number_;
  port::WriteBatch entries = std::exchange(obsolete_, {});
  entries.append(queue.take_obsolete());
  entries.put(post_key(options_.name, batch.number), post::encode(batch));
  committer_.request_alone(std::move(entries), waited(delivery));
}

/// Returns the callback of a write for which the requests wait.
port::Task HttpUpstream::waited(Delivery& delivery) {
  ++*delivery.waits;
  return [this, alive = alive_, waits = delivery.waits] {
    --*waits;
    if (*alive) soon();
  };
}

/// Counts the events as possible duplicates before they are sent again.
void HttpUpstream::count_again(Delivery& delivery) {
  if (std::exchange(delivery.counted, true)) return;
  uint64_t events = 0;
  for (const auto& [stream, part] : delivery.batch.parts) events += part.events;
  delivery.queue.source().rerouted_unasked(events - std::min(events, delivery.batch.repeated), waited(delivery));
}

// --- to the servers

/// Sieves and other requests take turns.
void HttpUpstream::dispatch() {
  const Instant now = loop_.now();
  while (in_flight_ < options_.connections) {
    const auto server = std::ranges::find_if(servers_, [now](const Server& s) { return s.not_before <= now; });
    if (server == servers_.end()) return;
    Post* post = next_post(now);
    Sifting* const sifting = !post || sieve_turn_ ? next_sifting(now) : nullptr;
    sieve_turn_ = !sifting;
    if (sifting) {
      const auto later = std::ranges::find_if(
          posts_, [&](const Post& other) { return other.delivery->batch.number > sifting->delivery->batch.number; });
      post = &*posts_.emplace(later, sifting->delivery, sifting->sieve.take());
      post->sifting = sifting;
      post->accepted_before = proofs_;
      sifting->posted = true;
      ++sifting->delivery->requests;
    }
    if (!post) return;
    send(*post, static_cast<size_t>(server - servers_.begin()));
  }
}

/// Marks the requests that would overtake earlier events of their category. Separates other categories from them.
void HttpUpstream::hold_back() {
  std::map<std::pair<const PostQueue*, ByteView>, uint64_t> sifted;  // the first batch, by category
  for (const Sifting& s : siftings_)
    if (s.sieve.phase() == post::Sieve::Phase::ordered)
      sifted.try_emplace({&s.delivery->queue, s.sieve.request().pieces.front().entry->block.category},
                         s.delivery->batch.number);
  std::map<std::pair<const PostQueue*, std::string>, const Post*> holders;  // by the category in the address
  for (Post& post : posts_) {
    const PostQueue* const queue = &post.delivery->queue;
    const auto holder = holders.find({queue, post.request.category});
    post.held = holder != holders.end();
    post.passable = by_category_ && (post.held ? holder->second->overtaken : post.holds && post.overtaken);
    if (post.holds || *post.delivery->waits > 0) holders.try_emplace({queue, post.request.category}, &post);
    if (sifted.empty() || post.held || post.sifting || post.tried_at != Instant{}) continue;
    if (post.categories.empty()) post.categories = post::categories_of(post.request);
    std::set<ByteView> waiting = post.categories;
    const size_t free = std::erase_if(waiting, [&](ByteView category) {
      const auto first = sifted.find({queue, category});
      return first == sifted.end() || first->second > post.delivery->batch.number;
    });
    if (waiting.empty()) continue;
    // An earlier process may have sent a restored batch under the id of the whole.
    if (free > 0 && !post.delivery->batch.restored) divide(post, post::partition(post.request, waiting));
    for (const ByteView category : post.categories) sifted.try_emplace({queue, category}, post.delivery->batch.number);
    post.held = post.passable = true;
  }
}

/// Returns the request whose last attempt is the oldest. Refused ones without a proof come last.
HttpUpstream::Post* HttpUpstream::next_post(Instant now) {
  const auto rank = [this](const Post& post) { return std::pair(post.refused_at == proofs_, post.tried_at); };
  Post* next = nullptr;
  for (Post& post : posts_) {
    if (post.call != 0 || post.held || *post.delivery->waits > 0 || post.not_before > now) continue;
    if (post.refused_at == proofs_ && unproven_at_ > now) continue;
    if (!next || rank(post) < rank(*next)) next = &post;
  }
  return next;
}

/// Returns the oldest sieve of the earliest phase; of those at their edge the newest, behind which good events begin.
HttpUpstream::Sifting* HttpUpstream::next_sifting(Instant now) {
  using Phase = post::Sieve::Phase;
  const auto rank = [this](const Sifting& s) {
    return std::pair(s.sieve.phase(), s.proofs_before == proofs_ && s.sieve.only_parked());
  };
  Sifting* next = nullptr;
  for (Sifting& s : siftings_) {
    if (s.posted || *s.delivery->waits > 0) continue;
    const bool slow = s.sieve.phase() == Phase::rest && s.proofs_before == proofs_ &&
                      (refusals_ >= kQuickRefusals || s.sieve.only_parked());
    if (slow && unproven_at_ > now) continue;
    if (!next || rank(s) < rank(*next) || (rank(s) == rank(*next) && s.sieve.phase() == Phase::edge)) next = &s;
  }
  return next;
}

/// Finds out whether a server without requests is reachable.
void HttpUpstream::probe(size_t index) {
  Server& server = servers_[index];
  const Instant now = loop_.now();
  if (now < server.probe_at) return;
  server.probe_at = now + limits::kProbeMax;
  const bool events = std::ranges::any_of(queues_, [](const auto& queue) { return queue->events() > 0; });
  if ((events && index == 0) || server.not_before > now || (server.probe && server.probe->running())) return;
  const HttpUpstreamOptions::Server& to = options_.servers[index];
  ++server.attempts;
  server.probe =
      std::make_unique<ServerProbe>(network_, to.endpoint,
                                    port::ConnectOptions{to.tls ? options_.tls : nullptr, options_.server_name,
                                                         options_.connect_timeout, options_.proxy},
                                    [this, &server, index, attempts = server.attempts](const Result<>& outcome) {
                                      if (server.attempts != attempts) return;  // a request has followed
                                      server.ready = outcome.has_value();
                                      if (outcome) {
                                        server.probe_at = loop_.now() + kProbeInterval;
                                        server.failures_in_row = 0;
                                        return;
                                      }
                                      server_failed(index, port::connection_cause(outcome.error()));
                                      server.not_before = {};
                                    });
}

void HttpUpstream::send(Post& post, size_t index) {
  const HttpUpstreamOptions::Server& server = options_.servers[index];
  Server& state = servers_[index];
  const std::string name = names_ ? names_->name_of(post.request.category) : std::string();
  const post::Values values{post.request.category, options_.body.site, options_.node, post.request.id, name};
  http::Request request{.method = "POST", .target = post::fill_target(server.target, values)};
  for (const http::Field& field : options_.fields)
    request.fields.add(field.name, post::fill_field(field.value, values));
  if (request.fields.count("Content-Type") == 0)
    request.fields.add("Content-Type", post::content_type(options_.body.format));
  request.fields.add("Idempotency-Key", post.request.id);
  request.fields.add("User-Agent", "posthouse");
  if (options_.authorization) {
    const auto value = options_.authorization();
    if (!value) return server_failed(index, value.error().to_string());
    request.fields.add("Authorization", *value);
    const size_t credentials = std::hash<std::string>{}(*value);
    if (std::exchange(state.credentials, credentials) != credentials) state.unauthorized.reset();
  }
  // Each attempt with refused credentials would upload a whole batch.
  if (state.unauthorized && loop_.now() < state.unauthorized->pause_until)
    return server_failed(index, state.last_error);
  request.body = post::body_of(post.request, options_.body);
  if (options_.gzip) {
    request.body = gzip(request.body);
    request.fields.add("Content-Encoding", "gzip");
  }
  post.server = index;
  post.tried_at = loop_.now();
  ++servers_[index].attempts;
  servers_[index].probe_at = post.tried_at + kProbeInterval;
  ++in_flight_;
  post.call = client_.send({.endpoint = server.endpoint,
                            .tls = server.tls ? options_.tls : nullptr,
                            .timeout = options_.request_timeout,
                            .response_max = kResponseMax,
                            .connect_timeout = options_.connect_timeout,
                            .server_name = options_.server_name,
                            .extend = true,
                            .keep = kKeepConnection,
                            .proxy = options_.proxy},
                           std::move(request),
                           [this, &post](const Result<http::Response>& response) { answered(post, response); });
}

void HttpUpstream::answered(Post& post, const Result<http::Response>& response) {
  --in_flight_;
  post.call = 0;
  post::Answer answer;
  if (response) {
    answer = post::read_answer(options_.body.format, *response, post.request.events, loop_.wall_now());
  } else {
    answer.outcome = was_sent(response.error()) ? post::Outcome::unanswered : post::Outcome::busy;
    answer.reason = port::connection_cause(response.error());
  }
  if (auto& unauthorized = servers_[post.server].unauthorized; response && response->status == 401) {
    const Instant now = loop_.now(), since = unauthorized ? unauthorized->since : now;
    unauthorized = {since, now + std::min((now - since) / kUnauthorizedShare, UpstreamNetwork::kRefusalPauseMax)};
  } else if (response) {
    unauthorized.reset();
  }
  const bool uncertain = response ? response->status >= 500 : was_sent(response.error());
  const bool taken = answer.outcome == post::Outcome::accepted || answer.outcome == post::Outcome::refused;
  post.delivery->reached |= uncertain || taken;
  switch (answer.outcome) {
    case post::Outcome::accepted:
      accepted(post, answer);
      break;
    case post::Outcome::too_large:
    case post::Outcome::refused:
      refused(post, answer);
      break;
    case post::Outcome::busy:
    case post::Outcome::unanswered:
    case post::Outcome::denied:
    case post::Outcome::failed:
      ++stats_.failed;
      if (uncertain) count_again(*post.delivery);
      // A request that fails beside accepted ones is no fault of the server.
      if (post.suspicions == 0 || !response || answer.outcome == post::Outcome::busy || answer.retry_after)
        server_failed(post.server, answer.reason, answer.retry_after.value_or(Duration::zero()));
      failed(post, answer);
      break;
  }
  soon();
}

void HttpUpstream::accepted(Post& post, const post::Answer& answer) {
  const auto is_refused = [](const post::EventFault& f) { return f.outcome == post::Outcome::refused; };
  const bool none = answer.faults.size() == post.request.events && std::ranges::all_of(answer.faults, is_refused);
  if (none && !may_reject(post.refused_at.value_or(proofs_), post.request.events)) {
    ++stats_.refused;
    if (refusals_++ == 0) refusing_since_ = loop_.now();
    post.refused_at = proofs_;
    post.holds = post.answered = false;
    return keep_refused(post.server, answer.faults.front().reason);
  }
  Server& server = servers_[post.server];
  if (!std::exchange(server.ready, true))
    log_info("http_upstream_ready",
             {{"upstream", options_.name}, {"address", options_.servers[post.server].endpoint.to_string()}});
  server.failures_in_row = 0;
  server.not_before = {};
  ++stats_.accepted;
  stats_.discarded += answer.discarded;
  if (answer.discarded > 0) server.discarded.emplace(loop_.now(), answer.reason);
  if (!none) {
    ++proofs_;
    rejected_ = refusals_ = 0;
  }
  if (post.sifting) post.sifting->sieve.accepted(loop_.now());
  denied_.erase(post.request.category);
  Delivery& delivery = *post.delivery;
  delivery.batch.parts.begin()->second.duplicates += answer.duplicates;
  std::vector<uint64_t> refused, again;
  for (const post::EventFault& fault : answer.faults)
    (fault.outcome == post::Outcome::refused ? refused : again).push_back(fault.place);
  auto fault = answer.faults.begin();
  for (const post::Piece& piece : post::selection(post.request, refused).pieces) {
    while (fault->outcome != post::Outcome::refused) ++fault;
    reject(delivery, piece, fault++->reason);
  }
  if (none) rejected_ += refused.size();
  if (again.empty()) return end(post);
  post.request = post::selection(post.request, again);
  const auto worst = std::ranges::find_if_not(answer.faults, is_refused);
  failed(post, {.outcome = worst->outcome, .reason = worst->reason});
}

void HttpUpstream::refused(Post& post, const post::Answer& answer) {
  const Instant now = loop_.now();
  ++stats_.refused;
  if (refusals_++ == 0) refusing_since_ = now;
  Delivery& delivery = *post.delivery;
  if (!post.sifting) {
    if (std::set<ByteView> categories = post::categories_of(post.request); categories.size() > 1) {
      categories.erase(std::next(categories.begin(), std::ssize(categories) / 2), categories.end());
      return divide(post, post::partition(post.request, categories));
    }
    // A run of bad events may continue in this request.
    const bool in_run = std::ranges::any_of(siftings_, [&](const Sifting& s) {
      return s.sieve.phase() != post::Sieve::Phase::ordered && refusals_ > post::kRefusalsMax;
    });
    const auto phase = in_run ? post::Sieve::Phase::edge : post::Sieve::Phase::ordered;
    post.sifting = &siftings_.emplace_back(&delivery, post::Sieve(post.request, phase, now), proofs_);
    ++delivery.requests;
  }
  post::Sieve& sieve = post.sifting->sieve;
  unproven_at_ = now + kUnprovenInterval;
  if (post.request.events == 1 && !answer.too_old && !may_reject(post.sifting->proofs_before, 1)) {
    sieve.park(now);
    keep_refused(post.server, answer.reason);
    return end(post);
  }
  if (post.request.events == 1) {
    ++rejected_;
    reject(delivery, post.request.pieces.front(), answer.reason);
    if (answer.too_old)
      for (const post::Piece& piece : sieve.take_older()) reject(delivery, piece, answer.reason);
  }
  sieve.refused(answer.outcome == post::Outcome::refused, now);
  end(post);
}

/// Returns true if refused events may become dead letters. `proofs_before`: proofs_ at their first refusal.
bool HttpUpstream::may_reject(uint64_t proofs_before, uint64_t events) const {
  return proofs_ > proofs_before || rejected_ + events <= post::kRefusalsMax;
}

/// Shows a server that refuses everything as failed. It gets no back-off, because new events may be good ones.
void HttpUpstream::keep_refused(size_t index, const std::string& reason) {
  const Instant now = loop_.now();
  unproven_at_ = now + kUnprovenInterval;
  if (now - refusing_since_ < kRefusingShownAfter) return;
  Server& server = servers_[index];
  if (server.failures_in_row == 0) server_failed(index, reason);
  server.last_error = reason;
  server.ready = false;
  if (servers_.size() > 1) server.not_before = now + 2 * kUnprovenInterval;  // the next server may accept the events
}

/// Decides about another attempt.
void HttpUpstream::failed(Post& post, const post::Answer& answer) {
  const Instant now = loop_.now();
  if (++post.failures == 1) post.failing_since = now;
  const Duration lasting = now - post.failing_since;
  post.reason = answer.reason;
  post.not_before = now + retry_delay(post.failures, limits::kProbeMax, loop_.random());
  const bool others_succeed = std::exchange(post.accepted_before, proofs_) < proofs_;
  post.overtaken = others_succeed;
  // An event can also make a server crash or hang. Only other requests show the difference from an overload.
  const bool silent = answer.outcome == post::Outcome::unanswered;
  const bool doubted = post.suspicions > 0 || post.splits > 0 || (post.answered && others_succeed) ||
                       (lasting >= kLongPatience && post.failures % kProbeEvery == 0);
  post.holds = answer.outcome == post::Outcome::busy || (silent && !doubted);
  post.answered = !post.holds;
  if (post.holds) return;
  leave_sieve(post);
  if (others_succeed || post.suspicions > 0) ++post.suspicions;
  const bool divisible = post.request.events > 1 && answer.outcome != post::Outcome::denied;
  // The parts have other ids, so a server that has stored the request would store its events again.
  const bool proven = post.splits > 0 ? post.suspicions > 1 : post.suspicions >= kFailuresMax && lasting >= kPatience;
  const bool blind = !silent && post.failures >= kFailuresMax && post.splits < kBlindSplits &&
                     (post.splits > 0 || lasting >= kLongPatience);
  if (divisible && (proven || blind)) {
    ++post.splits;
    return divide(post, post::halves(post.request));
  }
  const bool denied = by_category_ && answer.outcome == post::Outcome::denied;
  const bool known = denied && others_succeed && denied_.contains(post.request.category);
  const bool suspected = known || (post.suspicions >= kFailuresMax && lasting >= kPatience);
  if (!suspected || divisible) return;
  if (denied) denied_.insert(post.request.category);
  for (const post::Piece& piece : post.request.pieces) reject(*post.delivery, piece, answer.reason);
  end(post);
}

/// The second part follows the first one, so that the events keep their order.
void HttpUpstream::divide(Post& post, std::pair<post::Request, post::Request> parts) {
  leave_sieve(post);
  const auto place = std::ranges::find_if(posts_, [&post](const Post& other) { return &other == &post; });
  const auto part = [&](post::Request&& request) {
    return Post{.delivery = post.delivery,
                .request = std::move(request),
                .server = post.server,
                .splits = post.splits,
                .accepted_before = proofs_};
  };
  ++post.delivery->requests;
  posts_.insert(std::next(place), part(std::move(parts.second)));
  post = part(std::move(parts.first));
}

/// Lets the sieve of a request continue with its next part.
void HttpUpstream::leave_sieve(Post& post) {
  Sifting* const sifting = std::exchange(post.sifting, nullptr);
  if (!sifting) return;
  sifting->posted = false;
  if (!sifting->sieve.empty()) return;
  --post.delivery->requests;
  siftings_.remove_if([sifting](const Sifting& other) { return &other == sifting; });
}

void HttpUpstream::reject(Delivery& delivery, const post::Piece& piece, const std::string& reason) {
  const post::RefusedBlock block = post::refused_block(piece);
  delivery.batch.parts[piece.entry->stream].events -= piece.events;
  delivery.queue.source().rejected(piece.entry->stream, block.first, block.last, block.encoded, reason);
}

void HttpUpstream::server_failed(size_t index, const std::string& reason, Duration wait) {
  constexpr unsigned kTolerated = 2;  // a single request may be the reason
  Server& server = servers_[index];
  ++server.failures;
  if (++server.failures_in_row > kTolerated) server.ready = false;
  server.not_before =
      loop_.now() + std::max(wait, retry_delay(server.failures_in_row, limits::kProbeMax, loop_.random()));
  if (!stopped_ && (server.failures_in_row == 1 || reason != server.last_error))
    log_warn(
        "http_upstream_failed",
        {{"upstream", options_.name}, {"address", options_.servers[index].endpoint.to_string()}, {"reason", reason}});
  server.last_error = reason;
}

/// Ends a request whose events are all accepted or rejected.
void HttpUpstream::end(Post& post) {
  Delivery& delivery = *post.delivery;
  leave_sieve(post);
  posts_.remove_if([&post](const Post& other) { return &other == &post; });
  if (--delivery.requests > 0) return;
  delivery.queue.finish(delivery.batch);
  deliveries_.remove_if([&delivery](const Delivery& other) { return &other == &delivery; });
}

// --- end, time and status

void HttpUpstream::finish() {
  stopped_ = true;
  timer_->cancel();
}

/// Batches that no server can have are formed anew after the next start, so their events are not possible duplicates.
void HttpUpstream::stop() {
  finish();
  for (Post& post : posts_) {
    if (post.call == 0) continue;
    client_.cancel(std::exchange(post.call, 0));
    post.delivery->reached = true;
  }
  in_flight_ = 0;
  for (Server& server : servers_) server.probe.reset();
  for (const Delivery& delivery : deliveries_)
    if (!delivery.reached && !delivery.batch.restored)
      obsolete_.remove(post_key(options_.name, delivery.batch.number));
    else
      delivery.queue.note_sent(delivery.batch);
  for (const auto& queue : queues_) queue->report_unsent();
  for (const auto& queue : queues_) obsolete_.append(queue->take_obsolete());
  if (obsolete_.empty()) return;
  ending_ = true;
  committer_.request_alone(std::exchange(obsolete_, {}), [this, alive = alive_] {
    if (*alive) ending_ = false;
  });
}

void HttpUpstream::rearm() {
  const Instant now = loop_.now();
  Instant due = Instant::max();
  for (const auto& queue : queues_)
    if (may_take(*queue)) due = std::min(due, queue->due());
  for (const Post& post : posts_) {
    if (post.call == 0 && post.not_before > now) due = std::min(due, post.not_before);
  }
  if (unproven_at_ > now) due = std::min(due, unproven_at_);
  for (const Server& server : servers_)
    due = std::min({due, server.probe_at, server.not_before > now ? server.not_before : Instant::max()});
  timer_->start(std::max<Duration>(due - now, 1ms), [this] { pump(); });
}

void HttpUpstream::add_conditions(const UpstreamStatus& now, Conditions& to) const {
  UpstreamOutput::add_conditions(now, to);
  const auto& discarded = std::ranges::max_element(servers_, {}, &Server::discarded)->discarded;
  if (discarded)
    to.push_back({"upstream_discards", "upstream " + now.name, "rejected: " + discarded->second, stats_.discarded});
}

UpstreamStatus HttpUpstream::status() const {
  UpstreamStatus s;
  s.name = options_.name;
  if (names_) s.name_clashes = names_->clashes();
  for (const auto& queue : queues_) {
    s.unacked_events += queue->events();
    s.unacked_bytes += queue->bytes();
  }
  for (size_t i = 0; i < servers_.size(); ++i) {
    const Server& server = servers_[i];
    link::ReceiverStatus& r = s.receivers.emplace_back();
    r.address = options_.servers[i].endpoint.to_string();
    r.state = server.ready ? link::ReceiverState::ready : link::ReceiverState::idle;
    r.last_error = server.last_error;
    r.connects = server.attempts;
    r.failures = server.failures;
    for (const Post& post : posts_) {
      if (post.server != i) continue;
      if (post.call != 0) {
        ++r.in_flight_batches;
        r.in_flight_bytes += post.request.bytes;
      }
      if (post.failures == 0) continue;
      ++r.held_streams;
      r.pause_reason = by_category_ ? "category " + post.request.category + ": " + post.reason : post.reason;
    }
    s.peers.emplace_back();
  }
  return s;
}

}  // namespace ph::relay
