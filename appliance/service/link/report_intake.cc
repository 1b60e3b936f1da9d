#include "service/link/report_intake.h"

#include <algorithm>
#include <utility>

#include "base/name.h"
#include "service/link/state_announcements.h"

namespace ph::relay {
namespace {

constexpr size_t kDeniedFlowsMax = 16;  // with more, any change of the rules may permit one
constexpr int kPauseAfterRefusal = 10;  // times the duration of the check

}  // namespace

bool ReportIntake::take(const link::Hello& sender, link::Report report, Instant now) {
  if (report.origin == sender.node) {  // the name in HELLO is that of the certificate
    report.name = sender.name.substr(0, link::Report::kNameMax);
    report.site = sender.site.substr(0, link::Report::kNameMax);
    report.hops = 0;
    contact_at_ = now;
    if (parts_.gateways) parts_.gateways->reported(report, {}, now);
  } else if (!parts_.peers || parts_.peers->may_speak_for(sender.node, report.origin, report.name) == Permit::granted) {
    report.hops = std::max<uint8_t>(report.hops, 1);
    list_relayed(sender, report, now);
  } else {
    if (parts_.gateways && report.origin != parts_.self) parts_.gateways->refused_relay(sender.name, now);
    refused_ = true;
    return false;
  }
  return parts_.reports && parts_.reports->receive(sender.node, std::move(report), now);
}

ReportIntake::Permit ReportIntake::permit(const link::Hello& sender, const NodeId& origin, std::string_view name,
                                          std::string_view category) const {
  if (!parts_.peers) return Permit::granted;
  return parts_.peers->may_send(sender.node, category) ? parts_.peers->may_speak_for(sender.node, origin, name)
                                                       : Permit::denied;
}

bool ReportIntake::take_statement(const link::Hello& sender, ByteView body, port::Task go_on) {
  Statements* const statements = parts_.peers && parts_.loop ? parts_.peers->statements() : nullptr;
  if (!statements) return false;
  const uint64_t checked = statements->stats().statements_checked;
  const Instant begin = parts_.loop->exact_now();
  const bool taken = statements->take(sender.name, body,
                                      [&](const NodeId& origin) { return parts_.peers->trusts(sender.node, origin); });
  if (!taken && !statements_revision_) statements_revision_ = parts_.peers->revision();
  if (statements->stats().statements_checked == checked) return false;
  if (!pause_) pause_ = parts_.loop->make_timer();
  pause_->start((parts_.loop->exact_now() - begin) * (taken ? 1 : kPauseAfterRefusal), std::move(go_on));
  return true;
}

/// The statement may also be one of an earlier connection, which this one has left out.
bool ReportIntake::misses_statements(const link::Hello& sender) {
  if (statements_revision_) return *statements_revision_ != parts_.peers->revision();
  const Statements* const statements = parts_.peers ? parts_.peers->statements() : nullptr;
  if (statements && statements->has_refused(sender.name)) statements_revision_ = parts_.peers->revision();
  return false;
}

bool ReportIntake::misses_tallies(const link::Hello& sender) {
  if (misses_statements(sender)) return true;
  if (denied_flows_.empty() || std::exchange(denied_revision_, parts_.peers->revision()) == parts_.peers->revision())
    return false;
  return denied_flows_.size() == kDeniedFlowsMax || std::ranges::any_of(denied_flows_, [&](const auto& flow) {
           const auto& [origin, name, category] = flow;
           return permit(sender, origin, name, category) == Permit::granted;
         });
}

bool ReportIntake::take(const link::Hello& sender, const link::Tally& tally) {
  const auto admits = [&](const NodeId& origin, std::string_view name, std::string_view category) {
    const Permit out = permit(sender, origin, name, category);
    if (out == Permit::granted) {
      if (!denied_flows_.empty() && denied_flows_.size() < kDeniedFlowsMax)
        denied_flows_.erase({origin, std::string(name), std::string(category)});
      return out;
    }
    if (denied_flows_.empty()) denied_revision_ = parts_.peers->revision();
    if (denied_flows_.size() < kDeniedFlowsMax) denied_flows_.emplace(origin, name, category);
    return out;
  };
  const auto is_sender = [&](const NodeId& node) {
    return node == sender.node || (parts_.peers && parts_.peers->owner(node) == parts_.peers->owner(sender.node));
  };
  return parts_.tallies && parts_.tallies->take(sender.node, sender.name, tally.body, admits, is_sender);
}

bool ReportIntake::take(const link::Hello& sender, const link::Ask& announcement) const {
  const auto body = peer::unpack<StateTopicBody>(announcement.body);
  const auto origin = body ? NodeId::from_bytes(body->node) : std::nullopt;
  if (!body || !origin || !parts_.gateways || !is_name(body->upstream) ||
      body->topic.size() > StateTopicBody::kTopicMax)
    return false;
  event::Block claim;
  claim.id.origin = *origin;
  claim.node_name = announcement.origin;
  if (parts_.peers && (parts_.peers->certified_name(sender.node, claim) != announcement.origin ||
                       parts_.peers->may_speak_for(sender.node, *origin, announcement.origin) == Permit::denied))
    return false;
  if (*origin != parts_.self)
    parts_.gateways->announced(fleet::clean_name(announcement.origin), {body->upstream, body->topic});
  return true;
}

void ReportIntake::list_relayed(const link::Hello& sender, const link::Report& report, Instant now) const {
  if (!parts_.gateways || report.origin == parts_.self) return;
  // The right to relay one origin is no right to report under the name of another one.
  const std::string_view owner = parts_.peers ? parts_.peers->owner(report.origin) : "";
  if (owner.empty() || owner == report.name) parts_.gateways->reported(report, sender.name, now);
}

void ReportIntake::note_input(const link::Hello& sender, Instant at) {
  if (!parts_.gateways || at <= contact_at_ + kContactStep) return;
  contact_at_ = at;
  parts_.gateways->heard(sender.node, sender.name, sender.site, at);
}

std::optional<link::Heartbeat> ReportIntake::new_limits(const link::Hello& sender) {
  if (!(sender.features & link::features::heartbeat)) return std::nullopt;
  link::RelayLimit relayed = parts_.reports ? parts_.reports->relay_limit() : link::RelayLimit();
  Duration own = relayed.interval;
  if (parts_.gateways) {
    if (const auto watched = parts_.gateways->silent_after(fleet::clean_name(sender.name)))
      own = std::min(own, link::heartbeat_within(*watched));
    // The names behind a relay are not known in advance.
    for (const fleet::Watch& watch : parts_.gateways->options().watches)
      relayed = std::min(relayed, link::RelayLimit{link::heartbeat_within(watch.silent_after)});
  }
  const link::Heartbeat limits{static_cast<uint32_t>(own / 1ms), static_cast<uint32_t>(relayed.interval / 1ms),
                               relayed.hops};
  const uint64_t revision = parts_.peers ? parts_.peers->revision() : 0;
  const bool new_rights = std::exchange(rules_revision_, revision) != revision && std::exchange(refused_, false);
  if (std::exchange(limits_, limits) == limits && !new_rights) return std::nullopt;
  return limits;
}

}  // namespace ph::relay
