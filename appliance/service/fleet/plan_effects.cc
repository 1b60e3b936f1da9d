#include "service/fleet/plan_effects.h"

#include <algorithm>
#include <boost/algorithm/string/replace.hpp>
#include <set>

#include "core/fleet/first_tables.h"
#include "core/security/acl.h"
#include "core/settings/at.h"
#include "core/settings/device_credentials.h"
#include "core/settings/fleet_template.h"
#include "core/settings/tree.h"
#include "service/fleet/course_rows.h"

namespace ph::fleet {
namespace {

constexpr std::string_view kFilesMark = "${files}/";

/// Returns an empty text for a file that the plan does not carry.
std::string digest_of_file(const Plan& plan, const std::string& path) {
  if (!path.starts_with(kFilesMark)) return "";
  const auto file = std::ranges::find(plan.files, path.substr(kFilesMark.size()), &PlanFile::name);
  return file == plan.files.end() ? "" : file->digest;
}

/// The manager cannot read secret files. Their digests show a change, but not the names in a list.
void add_removals(const Plan& before, const settings::Value& old, const Plan& after, const settings::Value& fresh,
                  std::vector<std::string>& to) {
  const auto credentials = [](const Plan& plan, const settings::Value& tree) {
    return settings::device_credentials(tree, [&plan](const std::string& path) { return digest_of_file(plan, path); });
  };
  for (const std::string& label : settings::ended_credentials(credentials(before, old), credentials(after, fresh)))
    to.push_back("removes or changes " + label + ", which no revert or rollback restores, at");
  const std::vector<std::string> earlier = settings::credential_files(old);
  std::set<std::string> paths(earlier.begin(), earlier.end());
  for (std::string& path : settings::revocation_files(fresh)) paths.insert(std::move(path));
  for (const std::string& path : paths)
    if (digest_of_file(before, path) != digest_of_file(after, path))
      to.push_back("changes " + path.substr(kFilesMark.size()) +
                   "; no revert or rollback restores the devices that this removes at");
}

bool sends_to_manager(const settings::Value& route) {
  const settings::Value* const targets = settings::At{&route}.value("to");
  return targets && std::ranges::any_of(targets->items, [](const settings::Value& target) {
           const settings::Value* const named = settings::At{&target}.value("upstream");
           return (named ? *named : target).text == kManagerUpstream;
         });
}

void add_refused_topics(const settings::Value& tree, const std::string& name, const std::vector<std::string>& granted,
                        std::vector<std::string>& to) {
  const settings::Value* const routes = settings::At{&tree}.value("route");
  if (!routes || granted.empty()) return;
  const auto named = [&name](const std::string& filter) { return boost::replace_all_copy(filter, "{node}", name); };
  for (const settings::Value& route : routes->items) {
    const settings::Value* const topics = settings::At{&route}.value("topics");
    if (!topics || !sends_to_manager(route)) continue;
    for (const settings::Value& topic : topics->items) {
      const auto covers = [&](const std::string& grant) { return security::covers(named(grant), named(topic.text)); };
      if (std::ranges::none_of(granted, covers))
        to.push_back("`topics` in [[receiver.peer]] of this datacenter does not grant " + topic.text +
                     ", so such messages would wait at");
    }
  }
}

}  // namespace

settings::Value PlanEffects::filled(const Plan& plan) {
  const auto [known, is_new] = templates_.try_emplace(plan.configuration);
  if (is_new) {
    const auto fresh = std::ranges::find(fresh_, plan.configuration, &Document::digest);
    known->second = settings::read_tree(
        fresh != fresh_.end() ? fresh->bytes : find_document(tables_, plan.configuration).value_or(""));
  }
  settings::Value tree = known->second;
  settings::Diagnostics checked_at_signing;
  settings::fill_values(tree, plan.values, checked_at_signing);
  return tree;
}

std::vector<std::string> PlanEffects::warnings(const Course& course, const Plan& plan,
                                               const std::vector<std::string>& granted) {
  std::vector<std::string> out;
  if (plan.configuration.empty()) return out;
  const settings::Value tree = filled(plan);
  add_refused_topics(tree, plan.name, granted, out);
  const Chain goal = course.goal();
  if (const KeptPlan* const kept = plan_with(goal, parts::configuration); kept && !plan.rollback) {
    const Plan before = kept->content();
    add_removals(before, filled(before), plan, tree, out);
  }
  return out;
}

}  // namespace ph::fleet
