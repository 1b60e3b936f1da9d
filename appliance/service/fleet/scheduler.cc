#include "service/fleet/scheduler.h"

#include <algorithm>
#include <map>
#include <utility>

namespace ph::fleet {
namespace {

/// Each report can change a place and a rollout.
constexpr size_t kReportsOfTransaction = table::kChangesMax / 2;

/// Changes of rollouts and places that are not committed yet.
class Draft {
 public:
  Draft(const table::TableStore& tables, WallTime now)
      : tables_(tables), now_(static_cast<uint64_t>(to_unix_ms(now))) {}

  Orders report(const std::string& name, const Progress& progress) {
    auto plan = decode_row<PlanRow>(tables_.find(kPlanPrefix + name));
    if (!plan) return {};
    auto rollout = rollout_of(plan->group);
    if (!rollout || rollout->serial != plan->serial || rollout->state == Rollout::State::withdrawn) return {};
    const std::string key = place_key(plan->group, name);
    const Place before = places_.contains(key) ? places_.at(key) : place_of(tables_, *plan, name);
    Place place = before;
    Orders out{.serial = plan->serial, .proceed = rollout->report(name, place, progress, now_)};
    if (out.proceed && progress.serial != plan->serial) out.plan = std::move(plan->plan);
    if (place != before) {
      places_[key] = std::move(place);
      rollouts_[plan->group] = std::move(*rollout);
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

  bool empty() const { return places_.empty(); }
  /// Each change of a place also writes its rollout, so the revisions of the rollouts are the only conditions.
  table::Transaction transaction() const {
    table::Transaction out;
    for (const auto& [group, rollout] : rollouts_) {
      const std::string key = kRolloutPrefix + group;
      out.expect(key, tables_.revision_of(key));
      out.put(key, encode_row(rollout));
    }
    for (const auto& [key, place] : places_) out.put(key, encode_row(place));
    return out;
  }

 private:
  std::optional<Rollout> rollout_of(const std::string& group) const {
    return rollouts_.contains(group) ? rollouts_.at(group) : decode_row<Rollout>(tables_.find(kRolloutPrefix + group));
  }

  const table::TableStore& tables_;
  const uint64_t now_;
  std::map<std::string, Rollout> rollouts_;  // by group
  std::map<std::string, Place> places_;      // by key
};

}  // namespace

void Scheduler::report(const std::string& name, Progress progress, link::OnAnswer done) {
  if (progress.phase >= Phase::lost || progress.phase == Phase::absent)
    return done(link::Answer::refused("the request has an unknown phase"));
  if (!tables_.current()) return done(link::Answer::unavailable("the manager has no quorum"));
  Draft draft(tables_, loop_.wall_now());
  const Orders orders = draft.report(name, progress);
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
    for (Report& each : *reports) each.orders = draft.report(each.name, each.progress);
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

std::optional<std::string> Scheduler::document(const std::string& digest) const {
  std::optional<std::string> out;
  for_each_row<Rollout>(tables_, kRolloutPrefix, [&](const std::string& group, const Rollout& rollout) {
    if (out || std::ranges::count(rollout.documents, digest) == 0) return;
    Documents documents = decode_row<Documents>(tables_.find(kDocumentsPrefix + group)).value_or(Documents{});
    for (Document& each : documents.all)
      if (each.digest == digest) out = std::move(each.bytes);
  });
  return out;
}

}  // namespace ph::fleet
