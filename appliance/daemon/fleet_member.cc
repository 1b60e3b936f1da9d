#include "daemon/fleet_member.h"

#include "core/settings/fleet.h"
#include "host/helper/durable_file.h"
#include "service/events/output_context.h"
#include "service/fleet/api.h"
#include "service/fleet/api_parts.h"

namespace ph {
namespace {

using link::Answer;
using AskKind = link::Ask::Kind;

constexpr uint8_t kRevokedVersion = 1;
constexpr size_t kRevokedBytesMax = fleet::kRevocationsMax * fleet::kFingerprintBytes;
constexpr size_t kPacedMax = 256;
constexpr int kPollsBeforeAlarm = 5;
constexpr int kPollsOfStanding = 10;  // of a node that needs no revocations

}  // namespace

FleetMember::FleetMember(const FleetParts& parts)
    : parts_(parts),
      loop_(parts.ports.loop),
      certificate_(parts),
      cache_(
          parts.jobs, [this] { return parts_.update_files(); }, std::bind_front(&FleetMember::send_paced, this)),
      rate_timer_(loop_.make_timer()) {}

Result<> FleetMember::load() {
  const std::string path = parts_.directory() + "/revoked";
  const auto bytes = host::read_file(path, 1 + kRevokedBytesMax);
  if (!bytes) return bytes.error().code == port::file_errors::not_found ? Result<>() : std::unexpected(bytes.error());
  if (!bytes->starts_with(static_cast<char>(kRevokedVersion)))
    return fail("fleet.bad_revocations", path + " is damaged; without it, the node fetches the list again");
  parts_.revocations.add(ByteView(*bytes).substr(1));
  return {};
}

void FleetMember::configure() {
  certificate_.configure();
  due_ = agent_heard_ = loop_.now();
}

// --- requests to the upstream

void FleetMember::relay(link::Ask ask, link::OnAnswer done) {
  if (ask.hops++ >= limits::kHopsMax) return done(Answer::refused("the request has passed too many relays"));
  if (ask.kind == AskKind::update) return cache_.serve(std::move(ask), std::move(done));
  send(std::move(ask), std::move(done));
}

void FleetMember::send(link::Ask ask, link::OnAnswer done, bool alone) {
  relay::Requester* const requester = parts_.requester();
  if (!requester)
    return loop_.post([done = std::move(done)] { done(Answer::unavailable("fleet.upstream is not open")); });
  if (alone) return requester->ask_alone(std::move(ask), parts_.tls.at({}), std::move(done));
  requester->ask(std::move(ask), std::move(done));
}

void FleetMember::send_paced(link::Ask ask, link::OnAnswer done) {
  if (paced_.size() >= kPacedMax) return done(Answer::unavailable("too many downloads wait for upstream.rate"));
  paced_.emplace_back(std::move(ask), [this, done = std::move(done)](Answer answer) {
    if (answer.ok()) parts_.numbers.update_bytes += answer.body.size();
    done(std::move(answer));
  });
  if (!rate_timer_->pending()) rate_timer_->start({}, [this] { release_paced(); });
}

void FleetMember::release_paced() {
  const auto& upstreams = parts_.in_use().upstreams;
  const auto upstream = std::ranges::find(upstreams, options().upstream, &settings::Upstream::name);
  const auto rate =
      upstream == upstreams.end() ? std::nullopt : upstream->rate.at(relay::local_minute(loop_.wall_now()));
  while (!paced_.empty()) {
    if (const Duration wait = rate_.excess(loop_.now()); wait > 0s)
      return rate_timer_->start(wait, [this] { release_paced(); });
    auto [ask, done] = std::move(paced_.front());
    paced_.pop_front();
    rate_.take(fleet::kUpdatePiece, rate.value_or(0), loop_.now());
    rate == 0 ? done(Answer::unavailable("upstream.rate is \"off\" now")) : send(std::move(ask), std::move(done));
  }
}

// --- renewals and revocations

void FleetMember::tick() {
  if (options().upstream.empty()) return;
  certificate_.tick();
  if (loop_.now() < due_ || std::exchange(asking_, true)) return;
  const fleet::StandingRequest request{static_cast<uint64_t>(to_unix_ms(certificate_.end().value_or(WallTime()))),
                                       !options().issuers.empty()};
  send(own(AskKind::standing, peer::pack(request)), [this](const Answer& answer) { take_standing(answer); });
}

void FleetMember::take_standing(const Answer& answer) {
  const auto standing = answer.ok() ? peer::unpack<fleet::Standing>(answer.body) : std::nullopt;
  const Duration soon = options().poll / 3;
  if (!standing || !fleet::is_digest(standing->revocations)) {
    certificate_.doubted();
    const Duration failing = trouble_.empty() ? 0s : loop_.now() - trouble_since_;
    return end_contact(answer.ok() || answer.body.empty() ? "the answer is damaged" : answer.body,
                       std::min(failing, soon));
  }
  contact_ = loop_.wall_now();
  certificate_.confirmed(standing->renew);
  const bool receives = !options().issuers.empty();
  if (receives && standing->revocations != stored_revocations_)
    return fetch_revocations(std::make_shared<fleet::Document>(standing->revocations, ""));
  uint64_t pause_ms =
      (receives || standing->renew ? soon : kPollsOfStanding * settings::idle_poll(parts_.in_use())) / 1ms;
  if (standing->valid_ms > 0) pause_ms = std::min(pause_ms, standing->valid_ms);
  end_contact({}, std::chrono::milliseconds(pause_ms));
}

void FleetMember::fetch_revocations(const std::shared_ptr<fleet::Document>& list) {
  const fleet::PieceRequest request{list->digest, list->bytes.size()};
  send(own(AskKind::document, peer::pack(request)), [this, list](const Answer& answer) {
    if (!answer.ok()) return end_contact("revocations: " + answer.body, options().poll / 12);
    list->bytes += answer.body;
    const bool fits = list->bytes.size() <= kRevokedBytesMax;
    if (fits && !answer.body.empty()) return fetch_revocations(list);
    if (!fits || fleet::digest_of(parts_.ports.crypto, list->bytes) != list->digest)
      return end_contact("the revocations are damaged", options().poll / 3);
    store_revocations(*list);
  });
}

/// The list applies at once, also if the disk is full.
void FleetMember::store_revocations(const fleet::Document& list) {
  parts_.revocations.add(list.bytes);
  const auto write = [&files = parts_.ports.files, directory = parts_.directory(),
                      bytes = static_cast<char>(kRevokedVersion) + parts_.revocations.document().bytes]() -> Result<> {
    PH_TRY(files.make_directories(directory));
    return replace_private_file(directory + "/revoked", bytes);
  };
  parts_.jobs.run("gateway", write, [this, digest = list.digest](const Result<>& written) {
    if (written) stored_revocations_ = digest;
    end_contact(written ? "" : written.error().to_string(), options().poll / 3);
  });
}

void FleetMember::end_contact(const std::string& trouble, Duration pause) {
  if (trouble_.empty()) trouble_since_ = loop_.now();
  trouble_ = trouble;
  asking_ = false;
  due_ = loop_.now() + loop_.random().jitter(pause);
}

// --- the API

void FleetMember::serve_agent(const http::ExchangePtr& exchange) {
  auto request = peer::unpack<fleet::AgentRequest>(exchange->body());
  if (!request) return exchange->respond(http::error_response(400, "BAD_REQUEST", "the request is damaged"));
  agent_heard_ = loop_.now();
  if (request->kind == AskKind::progress) progress_ = peer::unpack<fleet::Progress>(request->body).value_or(progress_);
  const auto respond = [exchange](Answer answer) {
    exchange->respond(http::Response{.status = answer.ok() ? 200 : 502,
                                     .body = std::move(answer.body),
                                     .fields = {{"Content-Type", "application/octet-stream"}}});
  };
  link::Ask ask = own(request->kind, std::move(request->body));
  if (ask.kind == AskKind::update) return send_paced(std::move(ask), respond);
  send(std::move(ask), respond, request->alone);
}

std::string FleetMember::status_document() const {
  using boost::json::value;
  const auto time = [](const std::optional<WallTime>& at) { return at ? value(admin::rfc3339(*at)) : value(); };
  const auto text = [](const std::string& from) { return from.empty() ? value() : value(from); };
  const bool planned = progress_.serial != 0;
  return admin::json_text({{"name", parts_.in_use().node.name},
                           {"upstream", text(options().upstream)},
                           {"enrolled", certificate_.end().has_value()},
                           {"certificate_until_at", time(certificate_.end())},
                           {"contact_at", time(contact_)},
                           {"trouble", text(certificate_.trouble().empty() ? trouble_ : certificate_.trouble())},
                           {"allow", boost::json::value_from(options().allow)},
                           {"serial", planned ? value(progress_.serial) : value()},
                           {"phase", planned ? value(name_of(progress_.phase)) : value()},
                           {"detail", text(progress_.detail)}});
}

void FleetMember::add_routes(http::Router& router) {
  router.add({"POST",
              std::string(fleet::kAgentPath),
              http::Role::owner,
              [this](const http::ExchangePtr& e) { serve_agent(e); },
              {.listed = false},
              link::Ask::kBodyMax});
  router.get(std::string(fleet::kMemberPath),
             [this](const http::ExchangePtr& e) { e->respond(200, status_document()); },
             {.summary = "Returns the state of this node in the fleet of its manager.",
              .response = {{"name", "string", ""},
                           {"upstream", "string?", "null: the node has no manager."},
                           {"enrolled", "boolean", "Whether its certificate is from a manager."},
                           {"certificate_until_at", "string?", ""},
                           {"contact_at", "string?", "The last check for a renewal or for revocations."},
                           {"trouble", "string?", "The cause if the last one has failed."},
                           {"allow", "array", "fleet.allow."},
                           {"serial", "integer?", "Of its last plan."},
                           {"phase", "string?", ""},
                           {"detail", "string?", "The cause of a failure or delay."}}});
}

void FleetMember::add_alarms(std::vector<admin::Alarm>& to) const {
  if (options().upstream.empty()) return;
  const Instant long_ago = loop_.now() - kPollsBeforeAlarm * options().poll;
  if (!certificate_.trouble().empty())
    to.push_back({"fleet_certificate_missing", "fleet", certificate_.trouble()});
  else if (!trouble_.empty() && trouble_since_ < long_ago)
    to.push_back({"fleet_manager_unreachable", "upstream " + options().upstream, trouble_});
  if (options().allow.empty()) return;
  if (agent_heard_ < loop_.now() - kPollsBeforeAlarm * settings::idle_poll(parts_.in_use()))
    to.push_back({"fleet_agent_missing", "fleet", "plans are permitted, but the fleet agent does not ask for them"});
  if (is_failure(progress_.phase))
    to.push_back({"fleet_plan_failed", "plan " + std::to_string(progress_.serial),
                  std::string(name_of(progress_.phase)) + ": " + progress_.detail});
}

}  // namespace ph
