#include "service/config/coordinator.h"

#include <fmt/core.h>

#include <algorithm>
#include <utility>

namespace ph::config {
namespace {

constexpr const char* kService = "config";
constexpr Duration kCheckTimeout = 15s;  // longer than the detection of a frozen node
constexpr Duration kStateTimeout = 3s;
constexpr Duration kApplyTimeout = 20s;
constexpr Duration kPollInterval = 100ms;

NodeState refusal(const Error& error) {
  return {.state = NodeState::kRefused, .code = std::string(error.code.name()), .error = error.detail};
}

Error error_of(const NodeState& refused) {
  Error out{errors::unavailable, "node " + refused.node + ": " + refused.error};
  for (const ErrorCode code : {errors::invalid, errors::events_waiting, errors::not_failed})
    if (code.name() == refused.code) out.code = code;
  return out;
}

/// Returns a callback that passes the states on, or an error if a revision fails on this node.
Coordinator::Done unless_failed(std::string node, Coordinator::Done done) {
  return [node = std::move(node), done = std::move(done)](Result<NodeStates> states) {
    if (!states) return done(std::move(states));
    const auto found = std::ranges::find(*states, node, &NodeState::node);
    if (found == states->end() || found->state != NodeState::kFailed) return done(std::move(states));
    done(fail(errors::not_applied, "node " + node + ": " + found->error));
  };
}

}  // namespace

struct Coordinator::Request {
  static constexpr uint8_t kState = 0, kCheck = 1, kSkip = 2, kFastForward = 3;

  uint8_t kind = kState;
  uint64_t writes = 0;  // a node with an older log is behind
  Overlay overlay;
  QueueDecisions queues;
  PH_FIELDS(kind, writes, overlay, queues)
};

Coordinator::Coordinator(port::Loop& loop, table::TableStore& tables, port::Peers* peers, Target& target,
                         Applier& applier)
    : loop_(loop), tables_(tables), peers_(peers), target_(target), applier_(applier) {
  if (!peers_) return;
  peers_->serve(kService, [this](const std::string&, ByteView bytes, port::Peers::Respond respond) {
    const auto request = decode<Request>(bytes);
    respond(encode(request ? answer(*request) : refusal(request.error())));
  });
}

NodeState Coordinator::answer(const Request& request) {
  if (request.kind == Request::kState) {
    NodeState out{.state = NodeState::kCurrent, .revision = applier_.in_use()};
    out.stranded = target_.stranded();
    out.stranded_by_revert = applier_.stranded_by_revert();
    if (out.revision != applier_.newest().number) out.state = NodeState::kSkipped;
    if (applier_.replaced()) out.state = NodeState::kReplaced;
    if (applier_.behind()) out.state = NodeState::kBehind;
    if (const auto& failure = applier_.failure()) {
      out.state = NodeState::kFailed;
      out.error = failure->text;
    }
    if (applier_.log().writes < request.writes) out.state = NodeState::kBehind;
    return out;
  }
  Result<> outcome = fail(errors::unavailable, "this version does not support the request");
  if (request.kind == Request::kSkip) outcome = applier_.skip();
  if (request.kind == Request::kFastForward) outcome = applier_.fast_forward();
  if (request.kind == Request::kCheck)
    outcome = std::max(request.overlay.keys.size(), request.overlay.file_keys.size()) > kKeysBytesMax
                  ? fail(errors::invalid, "the cluster keys have more than 256 KiB; use the API for users and rules")
                  : target_.check({request.overlay, request.queues});
  return outcome ? NodeState{.state = NodeState::kAccepted} : refusal(outcome.error());
}

/// Returns the nodes that share the log, this one first.
std::vector<std::string> Coordinator::nodes() const {
  std::vector<std::string> out{target_.name()};
  if (peers_ && tables_.shared())
    for (const port::Peers::Node& node : peers_->nodes()) out.push_back(node.name);
  return out;
}

void Coordinator::ask(const std::string& node, const Request& request, std::function<void(NodeState)> done) {
  const auto finish = [node, done = std::move(done)](NodeState state) {
    state.node = node;
    done(std::move(state));
  };
  if (node == target_.name()) return finish(answer(request));
  const bool checks = request.kind == Request::kCheck;
  const auto answered = [this, node, checks, finish](const Result<std::string>& bytes) {
    const auto state = bytes ? decode<NodeState>(*bytes) : std::unexpected(bytes.error());
    if (state) return finish(*state);
    const port::Peers::Node* peer = peers_->find(node);
    const bool reachable = peer && peer->up && state.error().code != port::peer_errors::unreachable;
    finish({.state = checks && reachable ? NodeState::kRefused : NodeState::kUnreachable,
            .error = state.error().to_string()});
  };
  peers_->call(node, kService, encode(request), checks ? kCheckTimeout : kStateTimeout, answered);
}

void Coordinator::ask_all(const Request& request, OnStates done) {
  const std::vector<std::string> names = nodes();
  const auto all = std::make_shared<NodeStates>();
  const auto collect = [all, count = names.size(), done = std::move(done)](NodeState state) {
    all->push_back(std::move(state));
    if (all->size() < count) return;
    std::ranges::sort(*all, {}, &NodeState::node);
    done(std::move(*all));
  };
  for (const std::string& name : names) ask(name, request, collect);
}

void Coordinator::states(OnStates done) {
  ask_all({.writes = applier_.log().writes}, std::move(done));
}

void Coordinator::check(const Proposal& proposal, OnStates done) {
  ask_all({.kind = Request::kCheck, .overlay = proposal.overlay, .queues = proposal.revision.queues}, std::move(done));
}

Result<> Coordinator::may_write() const {
  if (target_.joins() && !tables_.shared()) return fail(errors::unavailable, "the node has not joined its cluster yet");
  if (!tables_.current()) return fail(table::errors::no_quorum, "nothing was changed: " + tables_.trouble());
  return {};
}

void Coordinator::propose(Proposal proposal, Done done) {
  if (const auto may = may_write(); !may) return done(std::unexpected(may.error()));
  proposal.revision.id = loop_.random().next() | 1;
  proposal.revision.state = proposal.revision.confirm_ms ? Revision::kPending : Revision::kApplied;
  proposal.revision.node = target_.name();
  check(proposal, [this, proposal, done = std::move(done)](const NodeStates& checked) {
    for (const NodeState& node : checked)
      if (node.state == NodeState::kRefused) return done(std::unexpected(error_of(node)));
    commit([this, proposal] { return append(proposal); },
           [this, revision = proposal.revision, done](Result<NodeStates> applied) {
             if (!applied) return done(std::move(applied));
             take_back_if_failed(revision, std::move(*applied), done);
           });
  });
}

Result<table::Transaction> Coordinator::append(const Proposal& proposal) const {
  PH_ASSIGN(ChangeLog log, read_log(tables_));
  if (log.has_pending()) {
    if (applier_.valid(log.revisions.back()))
      return fail(errors::other_pending, fmt::format("revision {} waits for confirmation; confirm or revert it first",
                                                     log.revisions.back().number));
    log.revisions.back().state = Revision::kReverted;
  }
  uint64_t newest = 0;
  for (const Revision& r : log.revisions)
    if (r.state == Revision::kApplied) newest = r.number;
  if (proposal.base && *proposal.base != newest)
    return fail(errors::stale_base,
                fmt::format("the newest revision is {}, not {}: another change came between", newest, *proposal.base));
  const QueueDecisions& queues = proposal.revision.queues;
  if (read_overlay(tables_, newest) == proposal.overlay && queues.moves.empty() && queues.drops.empty() &&
      applier_.position().overlay == proposal.overlay)
    return fail(errors::unchanged);
  const uint64_t number = log.revisions.empty() ? 1 : log.revisions.back().number + 1;
  Revision& added = log.revisions.emplace_back(proposal.revision);
  added.number = number;
  added.at_ms = static_cast<uint64_t>(to_unix_ms(loop_.wall_now()));
  return write_log(tables_, std::move(log)).put(overlay_key(number), encode(proposal.overlay));
}

void Coordinator::take_back_if_failed(const Revision& revision, NodeStates states, const Done& done) {
  const auto& failure = applier_.failure();
  if (!failure || failure->id != revision.id) return done(std::move(states));
  commit([this, revision] { return change_state(tables_, revision.id, revision.state, Revision::kFailed); },
         [text = failure->text, done](const Result<NodeStates>& back) {
           done(fail(errors::not_applied, text + (back ? "; it was taken back" : "; it could not be taken back")));
         });
}

void Coordinator::decide(std::optional<uint64_t> number, bool keep, Done done) {
  if (const auto may = may_write(); !may) return done(std::unexpected(may.error()));
  const auto plan = [this, number, keep]() -> Result<table::Transaction> {
    PH_ASSIGN(ChangeLog log, read_log(tables_));
    if (!log.has_pending() || !applier_.valid(log.revisions.back()))
      return fail(errors::nothing_pending, "no change waits for confirmation");
    if (number && *number != log.revisions.back().number)
      return fail(errors::nothing_pending, fmt::format("revision {} does not wait for confirmation", *number));
    log.revisions.back().state = keep ? Revision::kApplied : Revision::kReverted;
    return write_log(tables_, std::move(log));
  };
  commit(plan, std::move(done));
}

void Coordinator::commit(table::Plan plan, Done done) {
  tables_.update(std::move(plan), [this, done = std::move(done)](Result<> outcome) {
    if (outcome || outcome.error().code == table::errors::not_visible)
      return await_nodes(applier_.log().writes + (outcome ? 0 : 1), loop_.now() + kApplyTimeout, done);
    if (outcome.error().code == table::errors::no_quorum)
      outcome.error().detail = "no quorum answered in time; the history will show whether the change was committed";
    done(std::unexpected(std::move(outcome).error()));
  });
}

void Coordinator::await_nodes(uint64_t writes, Instant until, Done done) {
  const auto polled = [this, writes, until, done = std::move(done)](NodeStates all) {
    const bool waits = std::ranges::any_of(all, [](const NodeState& n) { return n.state == NodeState::kBehind; });
    if (waits && loop_.now() < until) return await_nodes(writes, until, done);
    done(std::move(all));
  };
  auto idle = std::ranges::find_if(waits_, [](const auto& timer) { return !timer->pending(); });
  if (idle == waits_.end()) idle = waits_.insert(idle, loop_.make_timer());
  (*idle)->start(kPollInterval, [this, writes, polled] { ask_all({.writes = writes}, polled); });
}

void Coordinator::skip(const std::string& node, bool to_newest, Done done) {
  if (std::ranges::count(nodes(), node) == 0) return done(fail(errors::not_found, "there is no node " + node));
  ask(node, {.kind = to_newest ? Request::kFastForward : Request::kSkip},
      [this, to_newest, done = std::move(done)](const NodeState& state) {
        if (state.state != NodeState::kAccepted) return done(std::unexpected(error_of(state)));
        await_nodes(applier_.log().writes, loop_.now() + kApplyTimeout,
                    to_newest ? unless_failed(state.node, done) : done);
      });
}

}  // namespace ph::config
