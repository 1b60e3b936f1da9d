#include "core/fleet/course.h"

#include <algorithm>

#include "core/fleet/trial.h"

namespace ph::fleet {
namespace {

using Lasts = Difference::Lasts;

std::string plan_name(uint64_t serial) {
  return "plan " + std::to_string(serial);
}

}  // namespace

Chain Course::with_current() const {
  return followed_by(followed_by(desired.good, desired.carried), {current->plan});
}

Chain Course::all_plans() const {
  return current ? with_current() : desired.good;
}

/// Returns true if the plan is kept only for the gateways that have missed its keys.
bool Course::is_history(const KeptPlan& plan) const {
  const Chain chain = all_plans();
  const auto found = std::ranges::find(chain, plan.serial, &KeptPlan::serial);
  return found != chain.end() && found->valid_parts() == 0 && found->sets.keys != 0;
}

Orders Course::orders_for(const KeptPlan& plan, const Progress& progress, bool proceed) const {
  if (!proceed || progress.serial == plan.serial) return {.serial = plan.serial, .proceed = proceed};
  Orders out{.serial = plan.serial, .proceed = true, .plan = plan.plan, .outdated = plan.outdated};
  out.attempt = next_attempt();
  if (is_missed_key_change(all_plans(), plan, reported->holdings)) out.outdated &= ~parts::keys;
  if (progress.phase == Phase::soaking && std::ranges::count(desired.good, progress.serial, &KeptPlan::serial) > 0)
    out.outdated |= kFollowsGoodPlan;
  return out;
}

bool Course::is_locked_out_of(const KeptPlan& plan) const {
  const Reported last = reported.value_or(Reported{});
  return !key.empty() && last.serial < plan.serial && (plan.missing_in(last.holdings) & parts::configuration) &&
         !plan.content().is_readable_with(key);
}

bool Course::awaits_secrets() const {
  const Chain chain = all_plans();
  const KeptPlan* const plan = plan_with(chain, parts::configuration);
  return plan && is_locked_out_of(*plan);
}

bool Course::needs_higher_serial() const {
  if (!current) return true;
  if (!reported) return false;
  if (is_ahead(reported->serial, reported->phase)) return true;
  if (reported->serial < current->plan.serial || is_failure(reported->phase) || is_under_way(current->place.phase))
    return false;
  const Holdings& held = reported->holdings;
  return held.edited ? current->plan.content().overwrite : current->plan.missing_in(held) != 0;
}

/// After a resume, a gateway goes on reporting its failure. It counts as one that has not had the plan yet.
Progress Course::without_retried_failure(const Progress& progress) const {
  const Place& place = current->place;
  const bool retried = progress.serial == current->plan.serial && is_failure(progress.phase) &&
                       !is_failure(place.phase) && progress.attempt > 0 && progress.attempt <= place.attempt;
  return retried ? Progress{.serial = progress.serial - 1} : progress;
}

Chain Course::goal() const {
  const bool counts = current && (current->rollout.state != Rollout::State::stopped || current->rollout.proven());
  return counts ? with_current() : desired.good;
}

const KeptPlan* Course::find(uint64_t serial) const {
  for (const Chain* chain : {&desired.good, &desired.carried})
    if (const auto found = std::ranges::find(*chain, serial, &KeptPlan::serial); found != chain->end()) return &*found;
  return current && current->plan.serial == serial ? &current->plan : nullptr;
}

/// The serial of a refused offer proves nothing, because it needs no signature.
bool Course::is_ahead(uint64_t serial, Phase phase) const {
  return phase != Phase::refused && serial > std::max(desired.newest, current ? current->plan.serial : 0);
}

/// Returns the plan from before the rollout that the gateway carries out, or takes next. `more`: another plan follows.
const KeptPlan* Course::earlier_step(const Chain& chain, const Progress& progress, bool more) const {
  const KeptPlan* begun = nullptr;
  for (const KeptPlan& each : chain) {
    if (current && each.serial == current->plan.serial) break;
    const bool lacks =
        each.missing_in(reported->holdings) != 0 || is_missed_key_change(chain, each, reported->holdings);
    if (each.serial > progress.serial && lacks) return &each;
    if (each.serial != progress.serial || !is_under_way(progress.phase)) continue;
    // A good plan has had its soak time on other gateways, so it does not delay the next one.
    const bool good = std::ranges::count(desired.good, each.serial, &KeptPlan::serial) > 0;
    if (progress.phase != Phase::soaking || !good || each.content().finalize) return &each;
    begun = &each;
  }
  return more ? nullptr : begun;
}

Orders Course::answer(const Progress& progress, uint64_t now) {
  if (!reported) reported.emplace();
  const KeptPlan* const about = find(progress.serial);
  // A gateway that was invited after a rotation does not trust the key of its first plan, and does not need that plan.
  const bool declined = progress.phase == Phase::refused && about && is_history(*about);
  const bool newly_failed = is_failure(progress.phase) && reported->serial != progress.serial && !declined;
  reported->take(progress, about);
  // The manager was restored. The gateway would refuse an older plan, which would stop the rollout.
  if (is_ahead(progress.serial, progress.phase)) return {};
  // A refusal would stop the rollout for all others, so this gateway stays pending until the operator signs again.
  if (awaits_secrets()) {
    // That was the machine that it replaces.
    if (current && (current->place.phase == Phase::done || current->place.phase == Phase::waiting)) {
      current->rollout.give_up(name, current->place, false);
      current->place = {.serial = current->place.serial};
    }
    return {};
  }
  Orders out;
  if (current) {
    out = answer_in_rollout(without_retried_failure(progress), newly_failed, now);
    const Rollout::State state = current->rollout.state;
    const bool placed = state == Rollout::State::running && is_under_way(current->place.phase);
    if (placed || state == Rollout::State::paused || !out.plan.empty()) return out;
  }
  // Good plans need no place, so a replacement waits neither for its wave nor for the end of a stop.
  const Chain chain = current && current->rollout.proven() ? with_current() : desired.good;
  const KeptPlan* const step = earlier_step(chain, progress, false);
  return step && !is_locked_out_of(*step) ? orders_for(*step, progress, true) : out;
}

Orders Course::answer_in_rollout(const Progress& progress, bool newly_failed, uint64_t now) {
  auto& [group, plan, rollout, place] = *current;
  const Chain chain = with_current();
  const KeptPlan* const step = earlier_step(chain, progress, true);
  // The phases of an earlier plan count for the place, so that its failure stops the rollout.
  Progress counted = progress;
  const bool earlier =
      progress.serial < plan.serial && std::ranges::count(chain, progress.serial, &KeptPlan::serial) > 0;
  if (earlier && (newly_failed || (step && step->serial == progress.serial)))
    counted = {plan.serial, progress.phase,
               "the earlier " + plan_name(progress.serial) + (progress.detail.empty() ? "" : ": " + progress.detail)};
  counted.attempt = progress.attempt;
  const bool first = reported->holdings.is_new && plan_with(chain, parts::configuration) != nullptr;
  Orders out = orders_for(step ? *step : plan, progress, rollout.report(name, place, counted, now, first));
  // A gateway that has the content gets its plan at once. Before any change, it would still need a place.
  const bool has_content =
      !step && !progress.holdings.empty() && !reported->holdings.edited && plan.missing_in(reported->holdings) == 0;
  if (has_content && rollout.state == Rollout::State::running && place.phase == Phase::pending &&
      progress.serial < plan.serial) {
    out.plan = plan.plan;
    out.attempt = next_attempt();
  }
  return out;
}

Difference Course::lack(const KeptPlan& plan, PartSet part, bool online) const {
  Difference out{.kind = part == parts::configuration ? "configuration" : part == parts::version ? "version" : "keys"};
  out.text = "it lacks the " + out.kind + (part == parts::version ? " " + plan.sets.version : "") + " of " +
             plan_name(plan.serial);
  if (reported && is_failure(reported->phase))
    out.text += "; " + plan_name(reported->serial) + " ended as " + std::string(name_of(reported->phase));
  const bool passed = reported && reported->serial >= plan.serial;  // it takes no plan twice
  const bool running = current && current->rollout.state == Rollout::State::running;
  const bool has_turn = running && is_under_way(current->place.phase);
  const bool awaits_turn = current && !is_failure(current->place.phase) &&
                           (running ? current->rollout.totals().under_way > 0
                                    : current->rollout.state == Rollout::State::paused && !current->rollout.proven() &&
                                          plan.serial == current->plan.serial);
  if (part == parts::configuration && is_locked_out_of(plan)) {
    out.text += ", whose secrets are not encrypted for its key";
    out.remedy = "Save the output of `posthouse fleet keys` as gateway-keys.csv, then sign and apply.";
  } else if (!passed && (!online || has_turn || awaits_turn)) {
    out.lasts = Lasts::no;
    out.remedy = online ? "Wait for the rollout." : "It takes the plan when it connects.";
  } else if (!passed) {
    out.lasts = Lasts::soon;
    out.remedy = "It needs fleet.allow, its fleet agent, and a rollout that runs.";
  } else if (part == parts::configuration) {
    out.remedy = "Sign and apply a plan with a template, or run `posthouse fleet rollback`.";
  } else {
    out.remedy = part == parts::version ? "Sign and apply the update again; a package needs its package manager."
                                        : "Sign and apply a plan with the keys, issuers and authorities.";
  }
  return out;
}

std::vector<Difference> Course::differences(const Context& context) const {
  if (reported && is_ahead(reported->serial, reported->phase))
    return {{"plan_unknown", "it has " + plan_name(reported->serial) + ", which this manager lacks, as after a restore",
             "Sign and apply its plan again, with the template."}};
  std::vector<Difference> out;
  const Chain chain = goal();
  const Holdings held = reported ? reported->holdings : Holdings{};
  if (held.edited)
    out.push_back(
        {"edited", "its configuration was changed on the gateway", "`posthouse fleet sign --overwrite` replaces it."});
  for (const PartSet part : {parts::configuration, parts::version, parts::trust}) {
    const auto found = std::ranges::find_if(chain, [&](const KeptPlan& each) { return each.missing_in(held) & part; });
    if (found != chain.end()) out.push_back(lack(*found, part, context.online));
  }
  if (context.group_has_template && held.configuration == 0 && !plan_with(chain, parts::configuration))
    out.push_back({"configuration", "other gateways of its group have a template, but none of its plans has one",
                   "Sign and apply a plan with the template."});
  if (!current && context.fleet_has_plans && (context.enrolled || reported))
    out.push_back({"no_plan", "it is in no group", "Add it to the CSV file of a group, then sign and apply.",
                   reported && !held.passive && desired.newest == 0 ? Lasts::now : Lasts::no});
  return out;
}

}  // namespace ph::fleet
