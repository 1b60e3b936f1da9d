#include "service/fleet/rollout_changes.h"

#include <deque>
#include <utility>

#include "store/access/access_store.h"

namespace ph::fleet {
namespace {

constexpr size_t kPlansOfTransaction = table::kTransactionBytesMax / kPlanMax - 4;

using Steps = std::deque<table::Plan>;

void commit_in_order(table::TableStore& tables, Steps steps, table::Done done) {
  if (steps.empty()) return done({});
  table::Plan first = std::move(steps.front());
  steps.pop_front();
  tables.update(std::move(first), [&tables, rest = std::move(steps), done = std::move(done)](Result<> outcome) mutable {
    if (!outcome && outcome.error().code != table::errors::not_visible) return done(std::move(outcome));
    commit_in_order(tables, std::move(rest), std::move(done));
  });
}

/// Deletes the plans and places that no rollout will use again. A row that remains after an error has no effect, and
/// the next call deletes it.
void remove_outdated(table::TableStore& tables) {
  std::map<std::string, uint64_t> oldest;  // serial that counts, by group
  std::vector<std::string> keys;
  for_each_row<Rollout>(tables, kRolloutPrefix, [&](const std::string& group, const Rollout& rollout) {
    oldest[group] = rollout.serial + (rollout.state == Rollout::State::withdrawn ? 1 : 0);
    for_each_row<Place>(tables, place_key(group, {}), [&](const std::string& name, const Place& place) {
      if (place.serial < oldest[group]) keys.push_back(place_key(group, name));
    });
  });
  for_each_row<PlanRow>(tables, kPlanPrefix, [&](const std::string& name, const PlanRow& plan) {
    if (plan.serial < oldest[plan.group]) keys.push_back(kPlanPrefix + name);
  });
  Steps steps;
  while (!keys.empty()) {
    std::map<std::string, std::string> rows;
    for (; !keys.empty() && rows.size() < table::kChangesMax; keys.pop_back())
      rows[keys.back()] = tables.find(keys.back())->value;
    steps.emplace_back([&tables, rows = std::move(rows)]() -> Result<table::Transaction> {
      table::Transaction out;
      for (const auto& [key, value] : rows)
        if (const table::Row* row = tables.find(key); row && row->value == value)
          out.expect(key, row->revision).remove(key);
      return out;
    });
  }
  commit_in_order(tables, std::move(steps), [](const Result<>&) {});
}

table::Done then_remove_outdated(table::TableStore& tables, table::Done done) {
  return [&tables, done = std::move(done)](Result<> outcome) mutable {
    if (outcome) remove_outdated(tables);
    done(std::move(outcome));
  };
}

/// Returns true if the group has this rollout already.
Result<bool> has_rollout(const table::TableStore& tables, const std::string& group, uint64_t serial) {
  const auto now = decode_row<Rollout>(tables.find(kRolloutPrefix + group));
  if (!now && count_rows(tables, kRolloutPrefix) >= kGroupsMax)
    return fail(access::errors::full, "there are " + std::to_string(kGroupsMax) + " groups");
  if (!now || now->serial < serial) return false;
  if (now->serial == serial && now->state != Rollout::State::withdrawn) return true;
  return fail(access::errors::invalid, "the plans of group " + group + " were replaced or withdrawn; sign them again");
}

using PlanRows = std::vector<std::pair<std::string, PlanRow>>;  // with the name of the gateway

Result<table::Transaction> put_plans(const table::TableStore& tables, const PlanRows& rows) {
  table::Transaction out;
  for (const auto& [name, row] : rows) {
    const std::string key = kPlanPrefix + name;
    if (const auto now = decode_row<PlanRow>(tables.find(key)); now && now->serial > row.serial)
      return fail(access::errors::invalid,
                  name + " has a newer plan in group " + now->group + "; sign the plans again");
    out.expect(key, tables.revision_of(key)).put(key, encode_row(row));
  }
  return out;
}

Result<> add_steps(table::TableStore& tables, GroupBundle group, const std::function<bool(const std::string&)>& present,
                   Steps& steps) {
  PH_ASSIGN(const bool repeated, has_rollout(tables, group.group, group.serial));
  if (repeated) return {};
  PH_ASSIGN(const Plan first, read_plan(group.plans.front()));
  uint32_t recent = 0;
  PlanRows rows;
  for (std::string& bytes : group.plans) {
    PH_ASSIGN(const Plan plan, read_plan(bytes));
    recent += present(plan.name) ? 1 : 0;
    const bool last = &bytes == &group.plans.back();
    rows.emplace_back(plan.name, PlanRow{group.group, group.serial, std::move(bytes)});
    if (rows.size() == kPlansOfTransaction || last)
      steps.emplace_back([&tables, part = std::exchange(rows, {})] { return put_plans(tables, part); });
  }
  Rollout rollout = Rollout::begin(group.serial, group.rules, static_cast<uint32_t>(group.plans.size()), recent);
  for (const Document& document : group.documents) rollout.documents.push_back(document.digest);
  for (const PlanUpdate& update : first.updates) rollout.updates.push_back(update.digest);
  steps.emplace_back([&tables, name = group.group, rollout,
                      documents = Documents{std::move(group.documents)}]() -> Result<table::Transaction> {
    PH_ASSIGN(const bool begun, has_rollout(tables, name, rollout.serial));
    if (begun) return table::Transaction{};
    return table::replace_row(tables, kRolloutPrefix + name, encode_row(rollout))
        .put(kDocumentsPrefix + name, encode_row(documents));
  });
  return {};
}

}  // namespace

void begin_rollouts(table::TableStore& tables, Bundle bundle, std::function<bool(const std::string& name)> present,
                    table::Done done) {
  Steps steps;
  for (GroupBundle& group : bundle.groups)
    if (auto added = add_steps(tables, std::move(group), present, steps); !added) return done(std::move(added));
  commit_in_order(tables, std::move(steps), then_remove_outdated(tables, std::move(done)));
}

void set_rollout_state(table::TableStore& tables, const std::string& group, Rollout::State state, table::Done done) {
  using enum Rollout::State;
  const auto plan = [&tables, group, state]() -> Result<table::Transaction> {
    auto rollout = decode_row<Rollout>(tables.find(kRolloutPrefix + group));
    if (!rollout || rollout->state == withdrawn) return fail(access::errors::not_found, "a rollout of group " + group);
    if (state == running) rollout->resume();
    if (state == paused && rollout->state == running) rollout->state = paused;
    if (state == withdrawn) rollout = Rollout{.serial = rollout->serial, .state = withdrawn, .waves = {Wave{}}};
    table::Transaction out = table::replace_row(tables, kRolloutPrefix + group, encode_row(*rollout));
    return state == withdrawn ? out.remove(kDocumentsPrefix + group) : out;
  };
  tables.update(plan, state == withdrawn ? then_remove_outdated(tables, std::move(done)) : std::move(done));
}

}  // namespace ph::fleet
