#include "service/members/admission.h"

#include <algorithm>

#include "base/log.h"
#include "base/printable.h"

namespace ph::members {
namespace {

/// Returns the answer if it does not depend on the members of the roster.
std::optional<Answer> early_answer(const Context& context, const port::Peer& from, const Request& request) {
  const std::string self = "node " + context.options.node_name;
  if (from.certificate_role != port::CertificateRole::node || from.certificate_name != request.member.name)
    return Answer{Verdict::refused, "'" + printable(from.certificate_name) + "' is no node certificate for node.name"};
  if (request.member.name == context.options.node_name) return Answer{Verdict::refused, self + " cannot join itself"};
  if (request.cluster_name != context.options.cluster.name)
    return Answer{Verdict::refused, self + " has another cluster.name"};
  if (context.record.phase == Phase::founding) return Answer{Verdict::busy, self + " starts its cluster"};
  if (context.record.phase == Phase::alone && !context.tables.shared() && context.is_seed(context.options.node_name)) {
    if (request.seeds == context.seed_names) return Answer{Verdict::alone, self + " is in no cluster yet"};
    return Answer{Verdict::busy, self + " is in no cluster yet, and has other cluster.seeds"};
  }
  if (!context.record.in_cluster())
    return Answer{Verdict::refused, self + " is no member of a cluster; `posthouse cluster init` founds one"};
  if (!request.cluster_id.empty() && request.cluster_id != context.roster().id)
    return Answer{Verdict::refused, self + " is a member of another cluster"};
  return std::nullopt;
}

Candidate candidate_of(const Context& context, const port::Peer& from, const Request& request) {
  const std::string& name = request.member.name;
  // A node with cluster.peers is itself connected before its admission.
  const bool listed = std::ranges::binary_search(context.listed, name, {}, &Member::name);
  Candidate out{request.member,
                request.lost_ticket,
                context.is_seed(name),
                context.up(name) && !listed,
                request.has_records && context.has_records(),
                request.etcd_version};
  if (std::string& host = out.member.address.host; host.empty()) {
    const Member* const known = context.roster().find(name);
    host = known && context.up(name) ? known->address.host
                                     : port::parse_endpoint(from.address).value_or(port::Endpoint{}).host;
  }
  return out;
}

Answer answer_from(const Roster& roster, const Request& request, const Result<>& admitted) {
  const std::string reason = admitted ? "" : admitted.error().detail;
  if (const Member* m = roster.find(request.member.name);
      m && m->node_id == request.member.node_id && m->state != MemberState::listed)
    return {Verdict::member, reason, roster};
  if (!admitted && admitted.error().code != errors::refused) return {Verdict::busy, reason};
  if (request.cluster_id.empty()) return {Verdict::refused, reason};
  return {Verdict::outside, reason, {roster.id, roster.generation, roster.version}};
}

}  // namespace

void answer_inquiry(Context& context, const port::Peer& from, ByteView bytes,
                    const std::function<void(const Answer&)>& reply) {
  const auto send = [&context, from, reply](const Answer& answer) {
    if ((answer.verdict == Verdict::refused || answer.verdict == Verdict::outside) && !answer.reason.empty()) {
      ++context.refused;
      log_warn("cluster_join_refused", {{"address", from.address}, {"reason", answer.reason}});
    }
    reply(answer);
  };
  const auto request = peer::unpack<Request>(bytes);
  if (!request) return send({Verdict::refused, "malformed inquiry"});
  if (const auto answer = early_answer(context, from, *request)) return send(*answer);
  const auto finish = [&context, request, send](const Result<>& admitted) {
    send(answer_from(context.roster(), *request, admitted));
  };
  if (!request->joins) return finish({});
  const auto edit = [&context, candidate = candidate_of(context, from, *request),
                     host = request->dialed_host](Roster& roster) {
    // A founder that listens on all addresses gets its host from the first node that joins.
    if (Member* self = roster.find(context.options.node_name); self && self->address.host.empty())
      self->address.host = host;
    return admit(roster, candidate, context.loop.wall_now());
  };
  Roster trial = context.roster();
  if (const Result<> admitted = edit(trial); !admitted || trial == context.roster()) return finish(admitted);
  if (context.record.phase != Phase::member || !context.tables.current())
    return finish(fail(table::errors::no_quorum, "node " + context.options.node_name + " has no quorum"));
  context.change(edit, finish);
}

}  // namespace ph::members
