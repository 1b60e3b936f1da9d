#include "service/fleet/member_requests.h"

#include "core/settings/fleet.h"
#include "service/admin/columns.h"
#include "service/events/output_context.h"
#include "service/fleet/api.h"
#include "service/fleet/api_parts.h"

namespace ph::fleet {
namespace {

using admin::Column;

constexpr size_t kPacedMax = 256;

struct ShownMember {
  const settings::Settings& in_use;
  const std::string& upstream;
  const Member& of;
  const Progress& progress;
};

constexpr Column<ShownMember> kMemberColumns[] = {
    {"name", "string", "", PH_VALUE(row.in_use.node.name)},
    {"upstream", "string?", "null: the node has no manager.", PH_VALUE(admin::text_or_null(row.upstream))},
    {"enrolled", "boolean", "Whether its certificate is from a manager.",
     PH_VALUE(row.of.certificate_end().has_value())},
    {"certificate_until_at", "string?", "", PH_VALUE(row.of.certificate_end())},
    {"contact_at", "string?", "The last check for a renewal or for revocations.", PH_VALUE(row.of.contact())},
    {"clock_offset_seconds", "integer?", "From the manager's clock; negative: late. 0 below five minutes.",
     PH_VALUE_IF(row.of.clock().offset(), row.of.clock().offset()->count())},
    {"trouble", "string?", "The cause if the last one has failed.", PH_VALUE(admin::text_or_null(row.of.trouble()))},
    {"allow", "string[]", "fleet.allow.", PH_VALUE(row.in_use.fleet.allow)},
    {"serial", "integer?", "Of its last plan.", PH_VALUE_IF(row.progress.serial != 0, row.progress.serial)},
    {"phase", "string?", "", PH_VALUE_IF(row.progress.serial != 0, name_of(row.progress.phase))},
    {"detail", "string?", "The cause of a failure or delay.", PH_VALUE(admin::text_or_null(row.progress.detail))},
};

}  // namespace

MemberRequests::MemberRequests(MemberHost& host, Member& member, const Jobs& jobs,
                               std::function<UpdateFiles()> update_files, RequestNumbers& numbers)
    : host_(host),
      member_(member),
      loop_(jobs.loop),
      numbers_(numbers),
      cache_(jobs, std::move(update_files), std::bind_front(&MemberRequests::send_paced, this), numbers),
      rate_timer_(loop_.make_timer()) {}

void MemberRequests::relay(link::Ask ask, link::OnAnswer done) {
  if (is_witness(ask)) {
    member_.witness().seen(ask.origin, ask.body);
    return done(link::Answer::of({}));
  }
  if (ask.hops++ >= limits::kHopsMax) return done(link::Answer::refused("the request has passed too many relays"));
  if (ask.kind == link::Ask::Kind::update) return cache_.serve(std::move(ask), std::move(done));
  host_.ask(std::move(ask), Way::link, std::move(done));
}

void MemberRequests::send_paced(link::Ask ask, link::OnAnswer done) {
  if (paced_.size() >= kPacedMax) return done(link::Answer::unavailable("too many downloads wait for upstream.rate"));
  paced_.emplace_back(std::move(ask), [this, done = std::move(done)](link::Answer answer) {
    if (answer.ok()) numbers_.update_bytes += answer.body.size();
    done(std::move(answer));
  });
  if (!rate_timer_->pending()) rate_timer_->start({}, [this] { release_paced(); });
}

void MemberRequests::release_paced() {
  const auto& upstreams = host_.in_use().upstreams;
  const auto upstream = std::ranges::find(upstreams, options().upstream, &settings::Upstream::name);
  const auto rate =
      upstream == upstreams.end() ? std::nullopt : upstream->rate.at(relay::local_minute(loop_.wall_now()));
  while (!paced_.empty()) {
    if (const Duration wait = rate_.excess(loop_.now()); wait > 0s)
      return rate_timer_->start(wait, [this] { release_paced(); });
    auto [ask, done] = std::move(paced_.front());
    paced_.pop_front();
    const uint64_t bytes = peer::unpack<PieceRequest>(ask.body).value_or(PieceRequest{}).update_bytes();
    rate_.take(bytes, rate.value_or(0), loop_.now());
    rate == 0 ? done(link::Answer::unavailable("upstream.rate is \"off\" now"))
              : host_.ask(std::move(ask), Way::link, std::move(done));
  }
}

// --- the API

void MemberRequests::serve_agent(const http::ExchangePtr& exchange) {
  auto request = peer::unpack<AgentRequest>(exchange->body());
  if (!request) return exchange->respond(http::error_response(400, "BAD_REQUEST", "the request is damaged"));
  agent_heard_ = loop_.now();
  if (request->kind == link::Ask::Kind::progress) progress_ = peer::unpack<Progress>(request->body).value_or(progress_);
  const auto respond = [exchange](link::Answer answer) {
    exchange->respond(http::Response{.status = answer.ok() ? 200 : 502,
                                     .body = std::move(answer.body),
                                     .fields = {{"Content-Type", "application/octet-stream"}}});
  };
  link::Ask ask = host_.own(request->kind, std::move(request->body));
  if (ask.kind == link::Ask::Kind::update) return send_paced(std::move(ask), respond);
  host_.ask(std::move(ask), request->alone ? Way::alone : Way::link, respond);
}

std::string MemberRequests::status_document() const {
  return row_text(kMemberColumns, {host_.in_use(), options().upstream, member_, progress_});
}

void MemberRequests::add_routes(http::Router& router) {
  router.add({"POST",
              std::string(kAgentPath),
              http::Role::owner,
              [this](const http::ExchangePtr& e) { serve_agent(e); },
              {.listed = false},
              link::Ask::kBodyMax});
  router.get(std::string(kMemberPath), [this](const http::ExchangePtr& e) { e->respond(200, status_document()); },
             {.summary = "Returns the state of this node in the fleet of its manager.",
              .response = fields_of(kMemberColumns)});
}

void MemberRequests::add_alarms(std::vector<admin::Alarm>& to) const {
  if (options().allow.empty()) return;
  if (agent_heard_ < loop_.now() - Member::kPollsBeforeAlarm * settings::idle_poll(host_.in_use()))
    to.push_back({"fleet_agent_missing", "fleet", "plans are permitted, but the fleet agent does not ask for them"});
  if (is_failure(progress_.phase))
    to.push_back({"fleet_plan_failed", "plan " + std::to_string(progress_.serial),
                  std::string(name_of(progress_.phase)) + ": " + progress_.detail});
}

}  // namespace ph::fleet
