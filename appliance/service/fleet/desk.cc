#include "service/fleet/desk.h"

#include <algorithm>

#include "service/fleet/action_api.h"
#include "service/fleet/course_rows.h"
#include "service/fleet/rollout_api.h"

namespace ph::fleet {
namespace {

constexpr uint64_t kTicksOfSweep = 5;
constexpr Duration kFirstReport = 10s;  // after an enrolment

/// A backup has the enrolments, but not the contacts. The last known contact is then the issue of the certificate.
void list_enrolled(Registry& registry, const table::TableStore& tables, const Revocations& revocations,
                   port::Loop& loop) {
  const ByteView prefix = kEnrolmentPrefix;
  for (const auto& [key, row] : tables.scan(prefix)) {
    // A crowded registry would delete such rows again.
    if ((registry.rows().size() + 1) * 10 >= size_t{registry.options().gateways_max} * 9) return;
    const ByteView name = ByteView(key).substr(prefix.size());
    if (registry.rows().contains(name)) continue;
    const auto enrolment = decode_row<Enrolment>(&row);
    if (!enrolment || revocations.contains(enrolment->key)) continue;
    const Duration age =
        loop.wall_now() - from_unix_ms(static_cast<int64_t>(std::max(enrolment->issued, enrolment->enrolled)));
    if (age > kFirstReport) registry.restore({.report = {.name = std::string(name)}, .contact = loop.now() - age});
  }
}

}  // namespace

Desk::Desk(Parts parts)
    : parts_(std::move(parts)),
      scheduler_(parts_.tables, parts_.registry, parts_.jobs.loop),
      records_(parts_.registry, parts_.tables, parts_.revocations, parts_.jobs.loop) {}

void Desk::tick() {
  records_.sweep();
  if (!parts_.settings().manager || ++ticks_ % kTicksOfSweep != 0) return;
  list_enrolled(parts_.registry, parts_.tables, parts_.revocations, parts_.jobs.loop);
  scheduler_.sweep();
  actions_.sweep();
}

void Desk::serve(const link::Ask& ask, const link::OnAnswer& done) {
  using Kind = link::Ask::Kind;
  if (ask.kind != Kind::certificate && parts_.enrolments.is_revoked(ask.origin))
    return done(link::Answer::refused("the key of the gateway is revoked"));
  switch (ask.kind) {
    case Kind::progress:
      if (auto progress = peer::unpack<Progress>(ask.body))
        return scheduler_.report(ask.origin, std::move(*progress), actions_.announcing(ask.origin, done));
      break;
    case Kind::action:
      return actions_.serve(ask.origin, ask.body, done);
    case Kind::document:
    case Kind::update:
      if (const auto piece = peer::unpack<PieceRequest>(ask.body); piece && is_digest(piece->digest))
        return ask.kind == Kind::update ? send_update_piece(*piece, done)
                                        : send_document_piece(ask.origin, *piece, done);
      break;
    default:
      break;
  }
  done(link::Answer::refused("the request is damaged, or needs a newer manager"));
}

void Desk::send_document_piece(const std::string& name, const PieceRequest& piece, const link::OnAnswer& done) const {
  const auto send = [&](const std::string& bytes) {
    done(link::Answer::of(bytes.substr(std::min<uint64_t>(piece.offset, bytes.size()), kDocumentPiece)));
  };
  if (const Document& revoked = parts_.revocations.document(); revoked.digest == piece.digest)
    return send(revoked.bytes);
  if (const auto found = find_document(parts_.tables, piece.digest)) return send(*found);
  const Course course = course_of(parts_.tables, name);
  Chain own = course.desired.good;
  own.insert(own.end(), course.desired.carried.begin(), course.desired.carried.end());
  if (course.current) own.push_back(course.current->plan);
  for (const KeptPlan& each : own)
    if (const Plan plan = each.content(); digest_of(parts_.crypto, plan.secrets_request()) == piece.digest)
      return send_secrets(plan, done);
  done(link::Answer::unavailable("the manager lacks the document"));
}

/// A relay can ask in the name of its gateways. So the request has no key, and the answer is for the enrolled one.
void Desk::send_secrets(const Plan& plan, const link::OnAnswer& done) const {
  const auto enrolment = decode_row<Enrolment>(parts_.tables.find(kEnrolmentPrefix + plan.name));
  if (!parts_.reseal || !enrolment || enrolment->certificate.empty())
    return done(link::Answer::refused("the manager has no certificate of the gateway, and so no key for its secrets"));
  // NOLINTNEXTLINE(clang-analyzer-cplusplus.NewDeleteLeaks): the closure owns its copy of `done`, and frees it.
  parts_.jobs.run(
      "secrets",
      [reseal = parts_.reseal, own = parts_.settings(), plan, certificate = enrolment->certificate] {
        return reseal(own, plan, certificate);
      },
      [done](Result<std::string> box) {
        done(box ? link::Answer::of(std::move(*box)) : link::Answer::unavailable(box.error().detail));
      });
}

void Desk::send_update_piece(const PieceRequest& piece, const link::OnAnswer& done) const {
  // NOLINTNEXTLINE(clang-analyzer-cplusplus.NewDeleteLeaks): the closure owns its copy of `done`, and frees it.
  parts_.jobs.run(
      "updates",
      [files = parts_.update_files(), piece] { return files.read(piece.digest, piece.offset, piece.update_bytes()); },
      [done](Result<std::string> bytes) {
        if (bytes) return done(link::Answer::of(std::move(*bytes)));
        const bool missing = bytes.error().code == port::file_errors::not_found;
        done(link::Answer::unavailable(missing ? "the manager lacks the update; run `posthouse fleet upload` there"
                                               : bytes.error().detail));
      });
}

void Desk::add_routes(http::Router& router) {
  add_action_routes(router, {actions_, parts_.tables, parts_.registry, parts_.revocations, parts_.crypto, parts_.jobs,
                             parts_.settings});
  const auto updates = [this] {
    UpdateFiles files = parts_.update_files();
    files.needed = needed_digests(parts_.tables);
    return files;
  };
  add_rollout_routes(router, {parts_.tables, parts_.registry, parts_.crypto, parts_.jobs, parts_.settings, updates,
                              parts_.granted_topics});
}

void Desk::add_alarms(std::vector<admin::Alarm>& to) const {
  for_each_row<Rollout>(parts_.tables, kRolloutPrefix, [&](const std::string& group, const Rollout& rollout) {
    if (rollout.state == Rollout::State::stopped) to.push_back({"rollout_stopped", "group " + group, rollout.reason});
  });
}

}  // namespace ph::fleet
