#include "service/members/reconciler.h"

#include <algorithm>
#include <utility>

#include "base/log.h"

namespace ph::members {
namespace {

constexpr Duration kCompareInterval = 10s;        // finds changes that an operator has made with etcdctl
constexpr Duration kCompareIntervalBusy = 250ms;  // while a core waits
constexpr Duration kLearnerTimeout = 5min;        // then the learner begins again, behind the other cores that wait

}  // namespace

void Reconciler::tick() {
  const Phase phase = context_.record.phase;
  if ((phase != Phase::member && phase != Phase::leaving) || context_.identity.role != Role::core) return;
  watch_replicants();
  if (busy_ || !context_.tables.current()) return;
  // Not the roster of the record: that can come from another node, and be newer than the local member's list.
  const table::Row* const row = context_.tables.find(kRosterKey);
  Result<Roster> roster = decode_roster(row ? ByteView(row->value) : ByteView());
  const Instant now = context_.loop.now();
  if (!roster) return;
  if (expire(*roster)) {
    busy_ = true;
    const auto edit = [this](Roster& newest) {
      expire(newest);
      return Result<>();
    };
    return context_.change(edit, [this](const Result<>& outcome) { finish(outcome); });
  }
  if (!etcd_.view().leader || (roster->version == compared_version_ && now < compare_at_)) return;
  const auto waits = [](const Member& m) { return m.ticket != 0 && !m.votes(); };
  compared_version_ = roster->version;
  compare_at_ = now + (std::ranges::any_of(roster->members, waits) ? kCompareIntervalBusy : kCompareInterval);
  busy_ = true;
  etcd_.admin().list([this, roster, leader = context_.self()->ticket](const Result<std::vector<EtcdPeer>>& peers) {
    if (!peers) return finish(std::unexpected(peers.error()));
    if (const auto step = next_step(*roster, *peers, leader, context_.is_up())) return execute(*step);
    record_version(roster->etcd_minor);
  });
}

/// With the version in the roster, each node can refuse an unsuitable etcd before that one starts.
void Reconciler::record_version(uint32_t recorded) {
  etcd_.admin().agreed_minor([this, recorded](const Result<uint32_t>& minor) {
    if (minor.value_or(0) == 0 || *minor == recorded) {
      busy_ = false;
      return;
    }
    const auto edit = [agreed = *minor](Roster& roster) {
      roster.etcd_minor = agreed;
      return Result<>();
    };
    context_.change(edit, [this](const Result<>& outcome) { finish(outcome); });
  });
}

void Reconciler::watch_replicants() {
  const auto absent = [this](const Member* m) {
    return m && m->role == Role::replicant && !context_.up(m->name) && context_.hooks.failed_over(m->name);
  };
  std::erase_if(failed_over_, [&](const auto& entry) { return !absent(context_.roster().find(entry.first)); });
  for (const Member& m : context_.roster().members)
    if (absent(&m)) failed_over_.try_emplace(m.name, context_.loop.now());
}

/// Returns true if the roster has changed.
bool Reconciler::expire(Roster& roster) const {
  const size_t invitations =
      std::erase_if(roster.invitations, [this](const Invitation& i) { return i.expired(context_.loop.wall_now()); });
  const size_t replicants = std::erase_if(roster.members, [this](const Member& m) {
    const auto since = failed_over_.find(m.name);
    return m.role == Role::replicant && since != failed_over_.end() &&
           context_.loop.now() - since->second >= context_.options.cluster.replicant_expiry;
  });
  return invitations + replicants != 0;
}

void Reconciler::execute(EtcdStep step) {
  using Kind = EtcdStep::Kind;
  if (step.kind == Kind::promote) {
    if (std::exchange(learner_, step.ticket) != step.ticket) learner_since_ = context_.loop.now();
    // etcd refuses the promotion until the learner has the log.
    return etcd_.admin().execute(step, [this, step](const Result<>& promoted) {
      if (promoted) return finish({});
      if (context_.loop.now() - learner_since_ > kLearnerTimeout) return execute({Kind::readmit, step.ticket});
      busy_ = false;
    });
  }
  const auto done = [this](const Result<>& outcome) { finish(outcome); };
  if (step.kind < Kind::mark_learner) return etcd_.admin().execute(step, done);
  const auto edit = [step](Roster& roster) {
    apply_step(roster, step);
    return Result<>();
  };
  context_.change(edit, done);
}

void Reconciler::finish(const Result<>& outcome) {
  busy_ = false;
  if (!outcome) return log_warn("cluster_change_delayed", {{"error", outcome.error().to_string()}});
  compare_at_ = {};
}

}  // namespace ph::members
