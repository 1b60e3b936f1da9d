#include "service/fleet/rollout_changes.h"

#include <deque>
#include <utility>

#include "core/fleet/certificate_names.h"
#include "service/fleet/api_parts.h"
#include "service/fleet/course_rows.h"
#include "store/access/access_store.h"

namespace ph::fleet {
namespace {

constexpr size_t kPlansOfTransaction = table::kTransactionBytesMax / kPlanMax - 4;
constexpr size_t kPlacesOfTransaction = table::kChangesMax - 1;  // and their rollout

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

/// Deletes existing rows, unless they change meanwhile.
void remove_rows(table::TableStore& tables, std::vector<std::string> keys) {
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

/// Deletes the plans, places and documents that no gateway will use again. A row that remains after an error has no
/// effect, and the next call deletes it.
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
  const std::set<std::string> needed = needed_digests(tables);
  for (const auto& [key, row] : tables.scan(kKeptDocumentPrefix))
    if (!needed.contains(key.substr(key.rfind('/') + 1))) keys.push_back(key);
  remove_rows(tables, std::move(keys));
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
  if (!now || std::max(now->serial, now->signed_again) < serial) return false;
  if ((now->serial == serial || now->signed_again == serial) && now->state != Rollout::State::withdrawn) return true;
  return fail(access::errors::invalid, "the plans of group " + group + " were replaced or withdrawn; sign them again");
}

/// The rollouts that end: for whole groups, and for single gateways that get a plan in another group.
struct Endings {
  std::map<std::string, Desired::End> groups;
  std::set<std::string> gateways;
};

using Retirements = std::vector<std::pair<std::string, Desired::End>>;  // with the name of the gateway

table::Transaction retire_plans(const table::TableStore& tables, const Retirements& gateways, uint64_t before) {
  table::Transaction out;
  for (const auto& [name, end] : gateways) {
    Course course = course_of(tables, name);
    if (!course.current || course.current->plan.serial >= before) continue;  // another manager was faster
    course.desired.retire(course.current->plan, course.current->place.phase, course.current->rollout, end);
    const std::string key = kDesiredPrefix + name;
    out.expect(key, tables.revision_of(key)).put(key, encode_row(course.desired));
  }
  return out;
}

table::Transaction keep_documents(const table::TableStore& tables, const std::string& group) {
  table::Transaction out;
  const Documents documents = decode_row<Documents>(tables.find(kDocumentsPrefix + group)).value_or(Documents{});
  for (const Document& each : documents.all) out.put(kKeptDocumentPrefix + each.digest, encode_row(each));
  return out;
}

/// Returns the steps that keep the plans with a serial below `before` as the desired state of their gateways. They
/// precede each other step, so an interrupted change forgets no plan.
Steps retirement_steps(const table::TableStore& tables, const Endings& endings, uint64_t before) {
  Steps out;
  std::set<std::string> groups;
  Retirements part;
  size_t bytes = 0;
  const auto end_part = [&] {
    out.emplace_back([&tables, before, all = std::exchange(part, {})]() -> Result<table::Transaction> {
      return retire_plans(tables, all, before);
    });
    bytes = 0;
  };
  for_each_row<PlanRow>(tables, kPlanPrefix, [&](const std::string& name, const PlanRow& plan) {
    const auto whole = endings.groups.find(plan.group);
    if (whole == endings.groups.end() && !endings.gateways.contains(name)) return;
    if (groups.insert(plan.group).second)
      out.emplace_front(
          [&tables, group = plan.group]() -> Result<table::Transaction> { return keep_documents(tables, group); });
    part.emplace_back(name, whole == endings.groups.end() ? Desired::End::replaced : whole->second);
    const table::Row* const kept = tables.find(kDesiredPrefix + name);
    bytes += plan.plan.size() + (kept ? kept->value.size() : 0);
    if (part.size() == table::kChangesMax || bytes > table::kTransactionBytesMax / 2) end_part();
  });
  if (!part.empty()) end_part();
  return out;
}

Result<> check_newest(const table::TableStore& tables, const std::string& name, uint64_t serial) {
  if (const auto now = decode_row<PlanRow>(tables.find(kPlanPrefix + name)); now && now->serial > serial)
    return fail(access::errors::invalid, name + " has a newer plan in group " + now->group + "; sign the plans again");
  if (const auto kept = decode_row<Desired>(tables.find(kDesiredPrefix + name)); kept && kept->newest > serial)
    return fail(access::errors::invalid, name + " has had a newer plan; sign the plans again");
  return {};
}

using PlanRows = std::vector<std::pair<std::string, PlanRow>>;  // with the name of the gateway

Result<table::Transaction> put_plans(const table::TableStore& tables, const PlanRows& rows, const Base& base) {
  table::Transaction out;
  for (const auto& [name, row] : rows) {
    const std::string key = kPlanPrefix + name;
    PH_TRY(check_newest(tables, name, row.serial));
    PH_TRY(check_base(tables, name, row.serial, base));  // again, because another operator may have been faster
    out.expect(key, tables.revision_of(key)).put(key, encode_row(row));
  }
  return out;
}

Result<> add_kept_documents(const table::TableStore& tables, const Plan& plan, std::set<std::string>& to) {
  for (const std::string& digest : plan.configuration_documents()) {
    if (!tables.find(kKeptDocumentPrefix + digest))
      return fail(access::errors::invalid,
                  "the manager no longer has the template of " + plan.name + "; run `posthouse fleet rollback` again");
    to.insert(digest);
  }
  return {};
}

/// A pipeline that signs each hour drops the line of the running plans from its record. So their latest signing is a
/// base for later plans, too.
table::Plan note_signing(const table::TableStore& tables, const GroupBundle& group) {
  return [&tables, key = kRolloutPrefix + group.group, serial = group.serial,
          content = group.content]() -> Result<table::Transaction> {
    auto rollout = decode_row<Rollout>(tables.find(key));
    if (!rollout || rollout->content != content)
      return fail(access::errors::invalid, "another change of the rollout came between; sign the plans again");
    rollout->signed_again = std::max(rollout->signed_again, serial);
    return table::replace_row(tables, key, encode_row(*rollout));
  };
}

/// Returns the gateways with plans of `serial` that have begun with the replaced rollout; those under way first.
std::vector<std::string> exposed_gateways(const table::TableStore& tables, const std::string& group,
                                          const Rollout& replaced, uint64_t serial) {
  std::deque<std::string> out;
  for_each_row<Place>(tables, place_key(group, {}), [&](const std::string& name, const Place& place) {
    if (place.serial != replaced.serial || place.first) return;
    if (decode_row<PlanRow>(tables.find(kPlanPrefix + name)).value_or(PlanRow{}).serial != serial) return;
    if (is_under_way(place.phase)) out.push_front(name);
    if (place.phase == Phase::done) out.push_back(name);
  });
  return {out.begin(), out.end()};
}

Result<> add_steps(table::TableStore& tables, GroupBundle group, const Base& base,
                   const std::function<bool(const std::string&)>& present, Endings& endings, Steps& steps) {
  PH_ASSIGN(const bool repeated, has_rollout(tables, group.group, group.serial));
  if (repeated) return {};
  if (is_signed_again(tables, group)) {
    steps.push_back(note_signing(tables, group));
    return {};
  }
  PH_ASSIGN(const Plan first, read_plan(group.plans.front()));
  endings.groups[group.group] = first.rollback ? Desired::End::rolled_back : Desired::End::replaced;
  uint32_t recent = 0;
  uint32_t recent_new = 0;
  PlanRows rows;
  std::set<std::string> kept;  // documents that the bundle does not bring
  for (std::string& bytes : group.plans) {
    PH_ASSIGN(const Plan plan, read_plan(bytes));
    PH_TRY(check_newest(tables, plan.name, group.serial));
    PH_TRY(check_base(tables, plan.name, group.serial, base));
    const Course course = course_of(tables, plan.name);
    if (const auto kept_names = check_kept_names(course, plan); !kept_names)
      return fail(access::errors::invalid, kept_names.error().detail);
    if (plan.rollback) PH_TRY(add_kept_documents(tables, plan, kept));
    endings.gateways.insert(plan.name);
    if (present(plan.name)) ++(course.reported && course.reported->holdings.is_new ? recent_new : recent);
    const bool last = &bytes == &group.plans.back();
    rows.emplace_back(plan.name, PlanRow{group.group, group.serial, std::move(bytes)});
    if (rows.size() == kPlansOfTransaction || last)
      steps.emplace_back([&tables, base, part = std::exchange(rows, {})] { return put_plans(tables, part, base); });
  }
  Rollout rollout = Rollout::begin(group.serial, group.rules, static_cast<uint32_t>(group.plans.size()),
                                   recent > 0 ? recent : recent_new);
  rollout.all_new = recent == 0;
  rollout.rollback = first.rollback;
  rollout.content = group.content;
  rollout.documents.assign(kept.begin(), kept.end());
  for (const Document& document : group.documents) rollout.documents.push_back(document.digest);
  for (const PlanUpdate& update : first.updates) rollout.updates.push_back(update.digest);
  steps.emplace_back([&tables, name = group.group, rollout,
                      documents = Documents{std::move(group.documents)}]() -> Result<table::Transaction> {
    PH_ASSIGN(const bool begun, has_rollout(tables, name, rollout.serial));
    if (begun) return table::Transaction{};
    // Read in the transaction, which is repeated if another manager has just paused the old rollout, or given a place.
    Rollout next = rollout;
    if (const auto replaced = decode_row<Rollout>(tables.find(kRolloutPrefix + name)))
      next.succeed(*replaced, exposed_gateways(tables, name, *replaced, next.serial));
    return table::replace_row(tables, kRolloutPrefix + name, encode_row(next))
        .put(kDocumentsPrefix + name, encode_row(documents));
  });
  return {};
}

/// Resumes the rollout, and makes as many failed gateways pending as fit into one transaction.
table::Transaction resume_part(const table::TableStore& tables, const std::string& group, Rollout rollout) {
  table::Transaction out;
  rollout.resume();
  for_each_row<Place>(tables, place_key(group, {}), [&](const std::string& name, Place& place) {
    if (out.changes.size() < kPlacesOfTransaction && rollout.retry(place))
      out.put(place_key(group, name), encode_row(place));
  });
  const std::string key = kRolloutPrefix + group;
  out.expect(key, tables.revision_of(key)).put(key, encode_row(rollout));
  return out;
}

}  // namespace

bool is_signed_again(const table::TableStore& tables, const GroupBundle& group) {
  const auto rollout = decode_row<Rollout>(tables.find(kRolloutPrefix + group.group));
  if (!rollout || group.content.empty() || rollout->content != group.content) return false;
  return std::ranges::none_of(group.plans, [&](const std::string& bytes) {
    const Plan plan = read_plan(bytes).value_or(Plan{});
    // A package manager may have upgraded the gateway since the last rollout, and the manager knows no data levels.
    if (plan.finalize && rollout->completed) return true;
    const Course course = course_of(tables, plan.name);
    return course.needs_higher_serial() || (course.current && course.current->group != group.group);
  });
}

Result<> check_base(const table::TableStore& tables, const std::string& name, uint64_t serial, const Base& base) {
  if (!base.recorded) return {};
  // A rollback may be signed on the manager, so no directory has its record. The plan that it has ended counts instead.
  const auto row = decode_row<PlanRow>(tables.find(kPlanPrefix + name));
  const uint64_t last = row && row->serial != serial && !read_plan(row->plan).value_or(Plan{}).rollback
                            ? row->serial
                            : decode_row<Desired>(tables.find(kDesiredPrefix + name)).value_or(Desired{}).base;
  if (last == serial || !base.lacks(last)) return {};
  const auto rollout = row ? decode_row<Rollout>(tables.find(kRolloutPrefix + row->group)) : std::nullopt;
  if (rollout && rollout->serial == last && rollout->signed_again != 0 && !base.lacks(rollout->signed_again)) return {};
  return fail(access::errors::invalid,
              "the base of these plans is outdated: " + name + " has a plan that was signed at " + time_text(last) +
                  " in another copy of the directory. Fetch its changes with signed.txt and sign again, or replace "
                  "that plan with `fleet apply --force`");
}

void begin_rollouts(table::TableStore& tables, Bundle bundle, std::function<bool(const std::string& name)> present,
                    table::Done done) {
  Steps steps;
  Endings endings;
  uint64_t serial = 0;
  for (GroupBundle& group : bundle.groups) {
    serial = std::max(serial, group.serial);
    if (auto added = add_steps(tables, std::move(group), bundle.base, present, endings, steps); !added)
      return done(std::move(added));
  }
  Steps all = retirement_steps(tables, endings, serial);
  std::ranges::move(steps, std::back_inserter(all));
  commit_in_order(tables, std::move(all), then_remove_outdated(tables, std::move(done)));
}

void set_rollout_state(table::TableStore& tables, const std::string& group, Rollout::State state, table::Done done) {
  using enum Rollout::State;
  const auto plan = [&tables, group, state]() -> Result<table::Transaction> {
    auto rollout = decode_row<Rollout>(tables.find(kRolloutPrefix + group));
    if (!rollout || rollout->state == withdrawn) return fail(access::errors::not_found, "a rollout of group " + group);
    if (state == running) return resume_part(tables, group, std::move(*rollout));
    if (state == paused && rollout->state == running) rollout->state = paused;
    if (state == withdrawn) rollout = Rollout{.serial = rollout->serial, .state = withdrawn, .waves = {Wave{}}};
    table::Transaction out = table::replace_row(tables, kRolloutPrefix + group, encode_row(*rollout));
    return state == withdrawn ? out.remove(kDocumentsPrefix + group) : out;
  };
  if (state == paused) return tables.update(plan, std::move(done));
  if (state == running) {
    const auto rollout = decode_row<Rollout>(tables.find(kRolloutPrefix + group));
    Steps parts;
    for (size_t left = 1 + (rollout ? rollout->totals().failed / kPlacesOfTransaction : 0); left > 0; --left)
      parts.emplace_back(plan);
    return commit_in_order(tables, std::move(parts), std::move(done));
  }
  Steps steps = retirement_steps(tables, {.groups = {{group, Desired::End::withdrawn}}}, UINT64_MAX);
  steps.emplace_back(plan);
  commit_in_order(tables, std::move(steps), then_remove_outdated(tables, std::move(done)));
}

void forget_plans(table::TableStore& tables, const std::vector<std::string>& names) {
  std::vector<std::string> keys;
  for (const std::string& name : names)
    for (const char* prefix : {kDesiredPrefix, kReportedPrefix})
      if (tables.find(prefix + name) && !tables.find(kPlanPrefix + name)) keys.push_back(prefix + name);
  remove_rows(tables, std::move(keys));
}

}  // namespace ph::fleet
