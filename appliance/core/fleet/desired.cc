#include "core/fleet/desired.h"

#include <algorithm>
#include <cstring>
#include <map>
#include <ranges>
#include <utility>

#include "core/fleet/gateway.h"

namespace ph::fleet {
namespace {

/// "1.0.0~rc1" precedes "1.0.0".
bool precedes(const std::string& version, const std::string& other) {
  if (other.starts_with(version + "~")) return false;
  return version.starts_with(other + "~") || ::strverscmp(version.c_str(), other.c_str()) < 0;
}

/// Returns the version that the plan gives each of its architectures at least.
std::string planned_version(const Plan& plan) {
  std::map<std::string, std::string> newest;
  for (const PlanUpdate& each : plan.updates)
    if (std::string& version = newest[each.architecture]; precedes(version, each.version)) version = each.version;
  return newest.empty() ? "" : std::ranges::min(newest | std::views::values, precedes);
}

void take_known(Holdings& to, const Holdings& from) {
  for (const auto part : {&Holdings::configuration, &Holdings::keys, &Holdings::issuers, &Holdings::authorities})
    if (from.*part != 0) to.*part = from.*part;
  if (!from.version.empty()) to.version = from.version;
}

/// Returns the serials of the plans with other keys than the plan before. Of several plans with equal keys, only the
/// first is certain to have the signature of a key from before them.
std::vector<uint64_t> key_changes(const Chain& chain) {
  std::vector<uint64_t> out;
  uint32_t keys = 0;
  for (const KeptPlan& each : chain)
    if (each.sets.keys != 0 && std::exchange(keys, each.sets.keys) != each.sets.keys) out.push_back(each.serial);
  if (out.size() > kKeyChangesMax) out.erase(out.begin(), out.end() - kKeyChangesMax);
  return out;
}

}  // namespace

uint32_t checksum_of(const std::vector<std::string>& texts) {
  if (texts.empty() || texts.front().empty()) return 0;
  std::string bytes;
  for (const std::string& text : texts) put_sized(bytes, text);
  return std::max(crc32c(bytes), 1U);
}

Holdings holdings_of(const Plan& plan) {
  std::vector<std::string> configuration = {plan.configuration};
  for (const PlanValue& value : plan.values) configuration.push_back(value.text);
  for (const PlanFile& file : plan.files) configuration.push_back(file.digest);
  return {checksum_of(configuration), checksum_of(plan.trust.keys), checksum_of(plan.trust.issuers),
          checksum_of({plan.trust.authorities}), planned_version(plan)};
}

PartSet lacking(const Holdings& held, const Holdings& wanted) {
  const auto unless_equal = [&](uint32_t Holdings::* member, PartSet part) {
    return wanted.*member != 0 && wanted.*member != held.*member ? part : 0;
  };
  return unless_equal(&Holdings::configuration, parts::configuration) | unless_equal(&Holdings::keys, parts::keys) |
         unless_equal(&Holdings::issuers, parts::issuers) | unless_equal(&Holdings::authorities, parts::authorities) |
         (precedes(held.version, wanted.version) ? parts::version : 0);
}

void remove_parts(Plan& plan, PartSet which) {
  if (which & parts::configuration) {
    plan.configuration.clear();
    plan.values.clear();
    plan.files.clear();
  }
  if (which & parts::version) {
    plan.updates.clear();
    plan.finalize = false;
  }
  if (which & parts::keys) plan.trust.keys.clear();
  if (which & parts::issuers) plan.trust.issuers.clear();
  if (which & parts::authorities) plan.trust.authorities.clear();
}

std::optional<KeptPlan> KeptPlan::of(std::string signed_plan) {
  const auto read = read_plan(signed_plan);
  if (!read) return std::nullopt;
  return KeptPlan{read->serial, 0, holdings_of(*read), std::move(signed_plan)};
}

Plan KeptPlan::content() const {
  Plan out = read_plan(plan).value_or(Plan{});
  remove_parts(out, outdated);
  return out;
}

Chain followed_by(Chain chain, const Chain& later) {
  for (const KeptPlan& next : later) {
    for (KeptPlan& earlier : chain) earlier.outdated |= next.valid_parts();
    chain.push_back(next);
  }
  std::erase_if(chain, [changes = key_changes(chain)](const KeptPlan& each) {
    return each.valid_parts() == 0 && std::ranges::count(changes, each.serial) == 0;
  });
  return chain;
}

bool is_missed_key_change(const Chain& chain, const KeptPlan& plan, const Holdings& held) {
  const auto has_passed = [&](const KeptPlan& each) {
    return each.serial >= plan.serial && each.sets.keys != 0 && each.sets.keys == held.keys;
  };
  return (plan.outdated & parts::keys) && std::ranges::count(key_changes(chain), plan.serial) > 0 &&
         std::ranges::none_of(chain, has_passed);
}

const KeptPlan* plan_with(const Chain& chain, PartSet part) {
  const auto found = std::ranges::find_if(chain, [part](const KeptPlan& each) { return each.valid_parts() & part; });
  return found == chain.end() ? nullptr : &*found;
}

void Desired::retire(const KeptPlan& plan, Phase phase, Rollout rollout, End end) {
  newest = std::max(newest, plan.serial);
  if (!rollout.rollback) base = std::max(base, plan.serial);
  Chain open = followed_by(std::exchange(carried, {}), {plan});
  // The operator has cancelled it, so it counts only if it was completed before.
  if (end != End::replaced) rollout.state = std::max(rollout.state, Rollout::State::paused);
  if (end == End::rolled_back)
    for (KeptPlan& each : open) each.outdated |= parts::configuration;
  const bool running = rollout.state == Rollout::State::running;
  if (rollout.proven() || (running && phase == Phase::done))
    good = followed_by(std::move(good), open);
  else if (running)
    carried = std::move(open);
}

void Reported::take(const Progress& progress, const KeptPlan* plan) {
  if (!is_under_way(progress.phase)) {
    // A lower serial is from another machine or an older disk. An agent forgets only the plans that it has refused.
    if (progress.serial == 0 || (progress.serial < serial && phase != Phase::refused)) holdings = {};
    serial = progress.serial;
    phase = progress.phase;
  }
  if (auto sent = peer::unpack<Holdings>(progress.holdings)) {
    // If release 0.2.0 has stored the state of the gateway, only the manager has the checksum of its configuration.
    if (sent->configuration == 0) sent->configuration = holdings.configuration;
    sent->version = clean_name(sent->version);
    holdings = std::move(*sent);
  } else if (progress.phase == Phase::edited) {
    holdings.edited = true;
  } else if (plan &&
             (progress.phase == Phase::soaking || progress.phase == Phase::done || progress.phase == Phase::alarmed)) {
    take_known(holdings, plan->sets);
    if (plan->sets.configuration != 0) holdings.edited = false;
  }
}

}  // namespace ph::fleet
