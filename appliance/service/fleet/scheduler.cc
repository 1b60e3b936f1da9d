#include "service/fleet/scheduler.h"

#include <algorithm>
#include <map>
#include <utility>

#include "service/fleet/course_rows.h"

namespace ph::fleet {
namespace {

/// Each report can change a place, a rollout and a reported state.
constexpr size_t kReportsOfTransaction = table::kChangesMax / 3;

/// Changes of rollouts and places that are not committed yet.
class Draft {
 public:
  Draft(const table::TableStore& tables, WallTime now)
      : tables_(tables), now_(static_cast<uint64_t>(to_unix_ms(now))) {}

  /// `listed`: the registry has the gateway. This bounds the rows of gateways without a plan.
  Orders report(const std::string& name, const Progress& progress, bool listed) {
    Course course = course_of(tables_, name);
    std::optional<Course::Current>& current = course.current;
    if (!listed && !current && course.desired.newest == 0) return {};
    const std::string key = current ? place_key(current->group, name) : "";
    if (current && rollouts_.contains(current->group)) current->rollout = rollouts_.at(current->group);
    if (current && places_.contains(key)) current->place = places_.at(key);
    if (reported_.contains(name)) course.reported = reported_.at(name);
    const std::optional<Reported> reported = course.reported;
    const Place place = current ? current->place : Place{};
    const uint64_t canaries_until = current ? current->rollout.canaries_until : 0;
    Orders out = course.answer(progress, now_);
    if (course.reported != reported) reported_[name] = *course.reported;
    if (current && (current->place != place || current->rollout.canaries_until != canaries_until)) {
      places_[key] = std::move(current->place);
      rollouts_[current->group] = std::move(current->rollout);
    }
    return out;
  }

  void sweep(const std::string& group, Rollout rollout, Duration heard_for) {
    const uint64_t limit = rollout.rules.silent_after_ms;
    for_each_row<Place>(tables_, place_key(group, {}), [&](const std::string& name, Place& place) {
      if (place.serial != rollout.serial || !is_under_way(place.phase) || places_.size() == kReportsOfTransaction)
        return;
      const auto plan = decode_row<PlanRow>(tables_.find(kPlanPrefix + name));
      const bool member = plan && plan->group == group && plan->serial == rollout.serial;
      if (member && (now_ < place.heard + limit || heard_for < std::chrono::milliseconds(limit))) return;
      rollout.give_up(name, place, member);
      places_[place_key(group, name)] = place;
      rollouts_[group] = rollout;
    });
  }

  bool empty() const { return places_.empty() && reported_.empty(); }
  /// Each change of a place also writes its rollout, so places need no conditions.
  table::Transaction transaction() const {
    table::Transaction out;
    for (const auto& [group, rollout] : rollouts_) {
      const std::string key = kRolloutPrefix + group;
      out.expect(key, tables_.revision_of(key));
      out.put(key, encode_row(rollout));
    }
    for (const auto& [key, place] : places_) out.put(key, encode_row(place));
    for (const auto& [name, reported] : reported_) {
      const std::string key = kReportedPrefix + name;
      out.expect(key, tables_.revision_of(key)).put(key, encode_row(reported));
    }
    return out;
  }

 private:
  const table::TableStore& tables_;
  const uint64_t now_;
  std::map<std::string, Rollout> rollouts_;   // by group
  std::map<std::string, Place> places_;       // by key
  std::map<std::string, Reported> reported_;  // by name
};

}  // namespace

void Scheduler::report(const std::string& name, Progress progress, link::OnAnswer done) {
  if (progress.phase >= Phase::lost || progress.phase == Phase::absent)
    return done(link::Answer::refused("the request has an unknown phase"));
  if (!tables_.current()) return done(link::Answer::unavailable("the manager has no quorum"));
  Draft draft(tables_, loop_.wall_now());
  const Orders orders = draft.report(name, progress, registry_.find(name) != nullptr);
  if (draft.empty()) return done(link::Answer::of(peer::pack(orders)));
  if (waiting_.size() >= kWaitingMax) return done(link::Answer::unavailable("too many reports wait for the tables"));
  waiting_.push_back({name, std::move(progress), std::move(done)});
  commit();
}

void Scheduler::commit() {
  if (waiting_.empty() || std::exchange(committing_, true)) return;
  const auto reports = std::make_shared<std::vector<Report>>();
  for (; !waiting_.empty() && reports->size() < kReportsOfTransaction; waiting_.pop_front())
    reports->push_back(std::move(waiting_.front()));
  const auto plan = [this, reports]() -> Result<table::Transaction> {
    Draft draft(tables_, loop_.wall_now());
    for (Report& each : *reports)
      each.orders = draft.report(each.name, each.progress, registry_.find(each.name) != nullptr);
    return draft.transaction();
  };
  tables_.update(plan, [this, reports](const Result<>& outcome) {
    for (const Report& each : *reports)
      each.done(outcome ? link::Answer::of(peer::pack(each.orders))
                        : link::Answer::unavailable(outcome.error().detail));
    committing_ = false;
    commit();
  });
}

table::Transaction Scheduler::silent_places() const {
  Draft draft(tables_, loop_.wall_now());
  for_each_row<Rollout>(tables_, kRolloutPrefix, [&](const std::string& group, const Rollout& rollout) {
    if (rollout.totals().under_way > 0) draft.sweep(group, rollout, loop_.now() - hears_since_);
  });
  return draft.transaction();
}

void Scheduler::sweep() {
  if (!tables_.current()) hears_since_ = loop_.now();
  if (sweeping_ || silent_places().changes.empty()) return;
  sweeping_ = true;
  tables_.update([this]() -> Result<table::Transaction> { return silent_places(); },
                 [this](const Result<>&) { sweeping_ = false; });  // after an error, the next sweep repeats it
}

}  // namespace ph::fleet
