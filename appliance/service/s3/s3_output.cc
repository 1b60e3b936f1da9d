// An upload has the steps reserve, encode and put. Each further attempt begins with a look for the object, which finds
// a success whose response was lost, and learns of a lasting refusal without the cost of a body. Event plane's loop.
#include "service/s3/s3_output.h"

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"
#include "core/http_output/answer.h"
#include "core/settings/http_upstream.h"
#include "service/events/delivery_protocol.h"
#include "service/events/server_probe.h"
#include "service/http/was_sent.h"
#include "service/s3/client.h"
#include "service/s3/object_body.h"
#include "service/s3/upload_ledger.h"
#include "store/chunk/compressor.h"

namespace ph::s3 {
namespace {

constexpr Duration kBucketProbeInterval = 1min;

struct UploadStats {
  uint64_t stored = 0;
  uint64_t found = 0;
  uint64_t conflict = 0;
  uint64_t failed = 0;
  uint64_t bytes = 0;

  using Self = UploadStats;
  static constexpr MetricFamily kUploads{"s3_uploads_total",
                                         "Attempts to upload an object. found: an earlier attempt had stored it. "
                                         "conflict: its key was taken, so it got another one.",
                                         "result"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(stored, kUploads, "stored"),
      PH_METRIC(found, kUploads, "found"),
      PH_METRIC(conflict, kUploads, "conflict"),
      PH_METRIC(failed, kUploads, "failed"),
      PH_METRIC(bytes, {"s3_sent_bytes_total", "Bytes of the uploads, after compression."}),
  };
};
static_assert(all_declared<UploadStats>());

UploadLedger::Options ledger_options(const relay::OutputContext& context) {
  const settings::Upstream& from = context.upstream;
  UploadLedger::Options out{from.name, from.s3->bucket + "/" + from.s3->prefix, context.settings.node.name};
  out.layout = from.s3->layout;
  if (from.compress != settings::LinkCompress::none)
    out.suffix = from.compress == settings::LinkCompress::gzip ? ".gz" : ".zst";
  return out;
}

/// A server does not read the events, so only their size can make them dead letters.
post::Outcome upload_outcome(const http::Response& response) {
  const std::string code = error_code(response);
  if (response.status == 413 || code == "EntityTooLarge") return post::Outcome::too_large;
  return code == "AccessDenied" ? post::Outcome::denied : post::Outcome::busy;
}

class S3Output final : public relay::DeliveryProtocol {
 public:
  explicit S3Output(const relay::OutputContext& context);

  std::map<StreamId, uint64_t> load(port::KeyedStore&, const std::vector<port::OpenStream>& open,
                                    port::WriteBatch&) override;
  Instant tend(bool busy) override;
  bool reachable() const override { return in_flight_ > 0 || std::ranges::any_of(states_, &State::reachable); }
  std::optional<size_t> free_server(size_t first) override;
  bool serial(const std::string&) const override { return true; }
  std::string destination_of(const event::Block& block) override { return block.category; }
  Slice text_of(const event::Block& message) const override { return post::message_text(message, body_.format); }
  void cursor_stored(StreamId stream, uint64_t settled) override { ledger_.settle(stream, settled); }
  void stream_closed(StreamId stream) override { ledger_.settle(stream, UINT64_MAX); }
  void send(const post::Request& events, size_t server, Done done) override;
  void stop() override;
  void add_status(relay::UpstreamStatus& to) const override;
  std::vector<MetricValue> metrics() const override { return values_of(stats_); }

 private:
  struct State {
    bool reachable = false;
    bool takes_conditions = true;
    std::string refusal;  // of all uploads, since the last success
    Instant probe_at{};
    std::unique_ptr<relay::ServerProbe> probe;
  };
  struct Attempt {
    const post::Request& events;
    size_t server;
    Done done;
    std::string digest;
    UploadLedger::Upload upload{};
    std::optional<ObjectBody> body{};
    unsigned conflicts = 0;
    bool uncertain = false;  // the server may have stored the object
  };
  using AttemptPtr = std::shared_ptr<Attempt>;
  using Step = void (S3Output::*)(const AttemptPtr&, const http::Response&);

  void probe(size_t index);
  void reserve(const AttemptPtr& attempt);
  void encode(const AttemptPtr& attempt);
  void put(const AttemptPtr& attempt);
  void on_put(const AttemptPtr& attempt, const http::Response& response);
  void look(const AttemptPtr& attempt);
  void on_look(const AttemptPtr& attempt, const http::Response& response);
  void request(const AttemptPtr& attempt, Call call, Step next);
  void refused(Attempt& attempt, const http::Response& response);
  void refuse_all(Attempt& attempt, const std::string& reason);
  void end(Attempt& attempt, post::Answer answer);

  port::Network& network_;
  commit::Committer& committer_;
  const post::BodyOptions body_;
  const size_t connections_;
  std::optional<Client> client_;
  UploadLedger ledger_;
  std::vector<State> states_;  // by server
  size_t in_flight_ = 0;
  std::string scratch_;
  UploadStats stats_;
  std::shared_ptr<void> token_ = std::make_shared<bool>();
};

S3Output::S3Output(const relay::OutputContext& context)
    : DeliveryProtocol({.name = "s3",
                        .failure_log = "s3_upstream_failed",
                        .batches = 1,
                        .sends_ids = true,
                        .wraps_events = true,  // also without envelopes: a changed setting must form the same requests
                        .stores_requests = true},
                       context.upstream.name, context.loop),
      network_(context.network),
      committer_(context.committer),
      body_{.site = context.settings.node.site,
            .self = context.self,
            .node = context.settings.node.name,
            .envelopes = context.upstream.envelope},
      connections_(context.upstream.connections),
      client_(std::in_place, context.upstream, context.tls, loop, network_, context.crypto, context.read_secret),
      ledger_(ledger_options(context), context.store, context.crypto),
      states_(client_->servers().size()) {
  for (const http::Destination& server : client_->servers()) servers.push_back({server.endpoint.to_string()});
}

std::map<StreamId, uint64_t> S3Output::load(port::KeyedStore&, const std::vector<port::OpenStream>& open,
                                            port::WriteBatch&) {
  // Without its entry, an upload gets a new key.
  if (const Result<> loaded = ledger_.load(open, loop.wall_now()); !loaded)
    log_warn("s3_uploads_unreadable", {{"upstream", name}, {"error", loaded.error().to_string()}});
  return {};
}

void S3Output::stop() {
  token_.reset();
  client_.reset();
  for (State& state : states_) state.probe.reset();
}

// --- servers

Instant S3Output::tend(bool busy) {
  if (!busy) std::string().swap(scratch_);
  for (size_t index = 0; index < states_.size(); ++index) {
    State& state = states_[index];
    if (loop.now() < state.probe_at) continue;
    state.probe_at = loop.now() + limits::kProbeMax;
    if (!busy && !(state.probe && state.probe->running())) probe(index);
  }
  return std::ranges::min_element(states_, {}, &State::probe_at)->probe_at;
}

void S3Output::probe(size_t index) {
  const auto done = [this, index, attempts = ++servers[index].attempts](const Result<>& outcome) {
    if (servers[index].attempts != attempts) return;  // an upload has followed
    State& state = states_[index];
    outcome ? server_works(index) : server_failed(index, port::connection_cause(outcome.error()));
    servers[index].ready = state.reachable = outcome.has_value();
    state.refusal.clear();
    state.probe_at = outcome ? loop.now() + kBucketProbeInterval : servers[index].not_before;
    wake();
  };
  const http::Destination& to = client_->servers()[index];
  states_[index].probe = std::make_unique<relay::ServerProbe>(
      network_, to.endpoint, port::ConnectOptions{to.tls, to.server_name, to.connect_timeout, to.proxy}, done);
}

std::optional<size_t> S3Output::free_server(size_t first) {
  std::optional<size_t> out;
  for (size_t n = 0; n < servers.size() && in_flight_ < connections_; ++n) {
    const size_t index = (first + n) % servers.size();
    if (servers[index].not_before > loop.now()) continue;
    if (!out || servers[index].failures_in_row < servers[*out].failures_in_row) out = index;
  }
  return out;
}

void S3Output::add_status(relay::UpstreamStatus& to) const {
  for (size_t index = 0; index < states_.size(); ++index) {
    if (states_[index].refusal.empty()) continue;
    to.receivers[index].state = link::ReceiverState::ready;
    to.receivers[index].pause_reason = states_[index].refusal;
  }
}

// --- uploads

void S3Output::send(const post::Request& events, size_t server, Done done) {
  const auto attempt = std::make_shared<Attempt>(events, server, std::move(done), ledger_.digest(events));
  ++in_flight_;
  ++servers[server].attempts;
  states_[server].probe_at = loop.now() + kBucketProbeInterval;
  const auto earlier = ledger_.find(attempt->digest);
  if (!earlier) return reserve(attempt);
  attempt->upload = *earlier;
  look(attempt);
}

void S3Output::reserve(const AttemptPtr& attempt) {
  attempt->upload = ledger_.reserve(attempt->digest, attempt->events, loop.wall_now());
  committer_.request_alone(ledger_.take_changes(), guarded(token_, [this, attempt] { encode(attempt); }));
}

void S3Output::encode(const AttemptPtr& attempt) {
  // The key decides, because the setting may have changed since its reservation.
  if (!attempt->body) attempt->body.emplace(attempt->events, body_, chunk::compression_of(attempt->upload.name.text()));
  if (attempt->body->step(scratch_)) return put(attempt);
  loop.post(guarded(token_, [this, attempt] { encode(attempt); }));
}

void S3Output::put(const AttemptPtr& attempt) {
  Call call{.method = "PUT", .fields = {{"content-type", "application/octet-stream"}}, .body = attempt->body->take()};
  attempt->body.reset();
  call.fields.emplace(bucket::kDigestField, attempt->digest);
  if (!attempt->upload.previous.empty()) call.fields.emplace(bucket::kPreviousField, attempt->upload.previous);
  // Only a clone of the running process, with its memory, can want the same key for other events.
  if (states_[attempt->server].takes_conditions) call.fields.emplace("if-none-match", "*");
  stats_.bytes += call.body.size();
  request(attempt, std::move(call), &S3Output::on_put);
}

void S3Output::on_put(const AttemptPtr& attempt, const http::Response& response) {
  if (response.status == 412 && ++attempt->conflicts == 1) return look(attempt);
  const bool unsupported = response.status == 501 || error_code(response) == "NotImplemented";
  if (unsupported && std::exchange(states_[attempt->server].takes_conditions, false)) return encode(attempt);
  attempt->uncertain = response.status < 300 || response.status >= 500;
  // Without an ETag, the address may be that of a web server that accepts anything.
  if (response.status != 200 || response.fields.count("ETag") == 0) return refused(*attempt, response);
  if (time_field(response, "Date").value_or(loop.wall_now()) - attempt->upload.name.day >= bucket::kUploadsCountUntil)
    return end(*attempt, {post::Outcome::busy, "the object has arrived too late for its date"});
  ++stats_.stored;
  end(*attempt, {});
}

/// The response to HEAD would not name the cause of an error. It is for a server that ignores the range, and
/// for an object in an archive, of which only the metadata can be read.
void S3Output::look(const AttemptPtr& attempt) {
  request(attempt, {.fields = {{"range", "bytes=0-0"}}}, &S3Output::on_look);
}

void S3Output::on_look(const AttemptPtr& attempt, const http::Response& response) {
  const bucket::Day day = attempt->upload.name.day;
  const std::string code = error_code(response);
  const bool exists = (response.status < 300 && response.fields.count("ETag") > 0) || code == "InvalidRange";
  // AWS denies a missing key to credentials that may not list the bucket.
  if (!exists && code != "NoSuchKey" && code != "AccessDenied") return refused(*attempt, response);
  if (exists && response.fields.single(bucket::kDigestField) == attempt->digest &&
      time_field(response, "Last-Modified").value_or(loop.wall_now()) - day < bucket::kUploadsCountUntil) {
    ++stats_.found;
    return end(*attempt, {});
  }
  if (const std::string clock = client_->clock_fault(response); !clock.empty()) return refuse_all(*attempt, clock);
  const bool taken = exists || attempt->conflicts > 0;
  stats_.conflict += taken;
  const auto age = loop.wall_now() - day;
  taken || age < 0s || age >= bucket::kUploadsBeginUntil ? reserve(attempt) : encode(attempt);
}

void S3Output::request(const AttemptPtr& attempt, Call call, Step next) {
  call.key = attempt->upload.name.key(attempt->events.destination);
  auto done = [this, attempt, next, method = call.method](const Result<http::Response>& response) {
    State& state = states_[attempt->server];
    state.reachable = response || http::was_sent(response.error());
    if (response && method == "GET" && is_archived(*response)) return request(attempt, {.method = "HEAD"}, next);
    if (response) return (this->*next)(attempt, *response);
    if (method == "GET" && response.error().code == http::client_errors::too_long)
      return request(attempt, {.method = "HEAD"}, next);
    state.refusal.clear();
    attempt->uncertain = method == "PUT" && state.reachable;
    end(*attempt, {post::Outcome::busy, port::connection_cause(response.error())});
  };
  if (const Result<> sent = client_->send(attempt->server, std::move(call), std::move(done)); !sent)
    refuse_all(*attempt, sent.error().to_string());
}

void S3Output::refused(Attempt& attempt, const http::Response& response) {
  const post::Outcome outcome = upload_outcome(response);
  const bool passes = response.status >= 500 || response.status == 409 || response.status == 429;
  if (outcome == post::Outcome::busy && !passes) return refuse_all(attempt, client_->explain(response));
  states_[attempt.server].refusal.clear();
  end(attempt, {outcome, client_->explain(response),
                post::parse_retry_after(response.fields.single("Retry-After"), loop.wall_now())});
}

void S3Output::refuse_all(Attempt& attempt, const std::string& reason) {
  states_[attempt.server].refusal = reason;
  end(attempt, {post::Outcome::busy, reason});
}

void S3Output::end(Attempt& attempt, post::Answer answer) {
  --in_flight_;
  if (answer.outcome == post::Outcome::accepted) {
    states_[attempt.server].refusal.clear();
    ledger_.stored(attempt.events.destination, attempt.upload);
    committer_.request_alone(ledger_.take_changes(), [] {}, commit::Sync::later);
  } else {
    ++stats_.failed;
    answer.uncertain = attempt.uncertain ? attempt.events.events : 0;
  }
  attempt.done(std::move(answer));
}

}  // namespace

Result<std::unique_ptr<relay::UpstreamOutput>> open_output(const relay::OutputContext& context) {
  return relay::drive(context, std::make_unique<S3Output>(context));
}

}  // namespace ph::s3
