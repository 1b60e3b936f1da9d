#include "core/fleet/plan.h"

#include <algorithm>
#include <set>

#include "base/name.h"

namespace ph::fleet {
namespace {

bool is_sound(const Plan& plan) {
  const auto optional_digest = [](const std::string& text) { return text.empty() || is_digest(text); };
  return is_name(plan.name) && plan.serial > 0 && optional_digest(plan.configuration) &&
         optional_digest(plan.trust.authorities) && plan.updates.size() <= kPlanUpdatesMax &&
         std::ranges::all_of(plan.updates, is_digest, &PlanUpdate::digest) && plan.files.size() <= kPlanFilesMax &&
         std::ranges::all_of(plan.files, is_digest, &PlanFile::digest) &&
         std::max(plan.confirm_ms, plan.soak_ms) <= kPlanTimeMaxMs;
}

bool is_sound(const GroupBundle& group) {
  const WaveRules& rules = group.rules;
  return is_name(group.group) && !group.plans.empty() && rules.waves.size() <= WaveRules::kWavesMax &&
         rules.at_once > 0 && rules.silent_after_ms > 0 && rules.silent_after_ms <= kPlanTimeMaxMs &&
         group.documents.size() <= 2 + kPlanFilesMax && (group.content.empty() || is_digest(group.content)) &&
         std::ranges::all_of(group.documents, [](const Document& document) {
           return is_digest(document.digest) && document.bytes.size() <= kTemplateMax;
         });
}

}  // namespace

bool Plan::has_secrets() const {
  return std::ranges::any_of(files, &PlanFile::secret);
}

bool Plan::is_readable_with(ByteView key) const {
  return !has_secrets() || !for_managers.empty() || for_gateway.recipient == key;
}

std::vector<std::string> Plan::configuration_documents() const {
  std::vector<std::string> out = {configuration};
  for (const PlanFile& file : files)
    if (file.bytes.empty()) out.push_back(file.digest);
  return out;
}

bool Base::lacks(uint64_t serial) const {
  return recorded && serial > since && std::ranges::find(serials, serial) == serials.end();
}

Result<Plan> read_plan(ByteView bytes) {
  if (bytes.size() > kPlanMax) return fail(kBadPlan, "the plan has more than " + std::to_string(kPlanMax) + " bytes");
  const auto outer = peer::unpack<SignedPlan>(bytes);
  if (outer && Reader(outer->plan).varint() > Plan::kFormatWithFiles)
    return fail(kBadPlan, "the plan needs a newer version");
  auto plan = outer ? peer::unpack<Plan>(outer->plan) : std::nullopt;
  if (!plan || !is_sound(*plan)) return fail(kBadPlan, "the plan is damaged");
  return std::move(*plan);
}

Result<Plan> accept_plan(ByteView bytes, const Verify& verify, std::string_view name, uint64_t highest) {
  const auto outer = peer::unpack<SignedPlan>(bytes);
  if (!outer || !verify(outer->claim(), outer->signature))
    return fail(kBadPlan, "no key of fleet.keys has signed the plan");
  PH_ASSIGN(Plan plan, read_plan(bytes));
  if (plan.name != name) return fail(kBadPlan, "the plan is for the gateway " + plan.name);
  if (plan.serial <= highest)
    return fail(kBadPlan, "plan " + std::to_string(plan.serial) + " is not newer than plan " + std::to_string(highest));
  return plan;
}

Result<Bundle> read_bundle(ByteView bytes) {
  auto bundle = bytes.size() <= kBundleMax ? peer::unpack<Bundle>(bytes) : std::nullopt;
  if (!bundle || bundle->groups.empty()) return fail(kBadPlan, "this is no complete output of `posthouse fleet sign`");
  std::set<std::string> groups, gateways;
  for (const GroupBundle& group : bundle->groups) {
    if (!is_sound(group) || !groups.insert(group.group).second) return fail(kBadPlan, "a group is damaged");
    for (const std::string& each : group.plans) {
      PH_ASSIGN(const Plan plan, read_plan(each));
      if (plan.serial != group.serial) return fail(kBadPlan, "the plan of " + plan.name + " has another serial");
      if (!gateways.insert(plan.name).second) return fail(kBadPlan, "the gateway " + plan.name + " has two plans");
    }
  }
  return std::move(*bundle);
}

}  // namespace ph::fleet
