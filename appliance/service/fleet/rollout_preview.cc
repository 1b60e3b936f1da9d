#include "service/fleet/rollout_preview.h"

#include <map>

#include "base/counted.h"
#include "base/data_level.h"
#include "base/join.h"
#include "core/fleet/certificate_names.h"
#include "core/fleet/summary.h"
#include "service/admin/columns.h"
#include "service/fleet/course_rows.h"
#include "service/fleet/download_preview.h"
#include "service/fleet/plan_effects.h"
#include "service/fleet/rollout_changes.h"
#include "service/fleet/rollout_diff.h"

namespace ph::fleet {
namespace {

constexpr size_t kWarnedNamesMax = 5;
constexpr size_t kWarningsMax = 1000;  // of a group

struct GroupPreview {
  std::string group;
  boost::json::array changes;
  boost::json::array downloads;
  std::vector<std::string> warnings;
  std::string refusal;
  std::string lost_name;
  bool unchanged = false;
};

constexpr admin::Column<GroupPreview> kGroupPreviewColumns[] = {
    {"group", "string", "", PH_VALUE(row.group)},
    {"changes", "array", "From the desired state of its gateways.", PH_VALUE(row.changes), change_fields},
    {"downloads", "array", "Of its updates.", PH_VALUE(row.downloads), download_fields},
    {"unchanged", "boolean", "Whether the rollout of the group has these plans already.", PH_VALUE(row.unchanged)},
    {"warnings", "string[]", "About plans that will fail, remove credentials, or send topics without a grant.",
     PH_VALUE(row.warnings)},
    {"refusal", "string?", "null: the base of the plans is not outdated.", PH_VALUE(admin::text_or_null(row.refusal))},
    {"lost_name", "string?", "A refusal that `force` does not lift. null: no certificate loses a name by accident.",
     PH_VALUE(admin::text_or_null(row.lost_name))},
};

constexpr admin::Column<std::vector<GroupPreview>> kPreviewColumns[] = {
    {"groups", "array", "", PH_NESTED(kGroupPreviewColumns, row)}};

/// Returns the version with which the gateway will read its template; empty if it has never reported one.
std::string version_at_change(const Registry& registry, const Plan& plan) {
  const Row* const row = registry.find(plan.name);
  const std::string present(row ? version_of(*row) : ""), planned = holdings_of(plan).version;
  return present.empty() || !is_older(present, planned) ? present : planned;
}

/// Returns an empty text if the version has all settings.
std::string lacked_settings(const std::string& version, const std::vector<NeededRelease>& needs) {
  std::vector<std::string> lacked;
  for (const NeededRelease& need : needs)
    if (!version.empty() && is_older(version, need.since)) lacked.push_back(need.setting + " (" + need.since + ")");
  return lacked.empty() ? "" : "release " + version + " lacks " + join_texts(lacked) + ", so the rollout would stop at";
}

GroupPreview preview_group(const RolloutApi& api, const GroupBundle& group, const Base& base) {
  const table::TableStore& tables = api.tables;
  if (is_signed_again(tables, group)) return {.group = group.group, .unchanged = true};
  GroupPreview out{
      .group = group.group, .changes = changes_json(tables, group), .downloads = downloads_json(api.registry, group)};
  PlanEffects effects(tables, group.documents);
  std::map<std::string, std::vector<std::string>> gateways;  // by the beginning of their warning
  for (const std::string& bytes : group.plans) {
    const Plan plan = read_plan(bytes).value_or(Plan{});
    if (const auto based = check_base(tables, plan.name, group.serial, base); !based && out.refusal.empty())
      out.refusal = based.error().detail;
    const Course course = course_of(tables, plan.name);
    if (const auto kept = check_kept_names(course, plan); !kept && out.lost_name.empty())
      out.lost_name = kept.error().detail;
    if (const std::string lack = lacked_settings(version_at_change(api.registry, plan), group.needs); !lack.empty())
      gateways[lack].push_back(plan.name);
    if (const auto enrolled = decode_row<EnrolledKey>(tables.find(kEnrolmentPrefix + plan.name));
        enrolled && !plan.is_readable_with(enrolled->key))
      gateways["gateway-keys.csv is outdated, so the secrets are unreadable for"].push_back(plan.name);
    for (const std::string& warning : effects.warnings(course, plan, api.granted_topics(plan.name)))
      if (gateways.size() < kWarningsMax || gateways.contains(warning)) gateways[warning].push_back(plan.name);
  }
  for (auto& [warning, names] : gateways) {
    const size_t count = names.size();
    names.resize(std::min(count, kWarnedNamesMax));
    out.warnings.push_back(warning + " " + counted(count, "gateway") + ": " + join_texts(names) +
                           (count > names.size() ? ", ..." : ""));
  }
  return out;
}

}  // namespace

boost::json::object preview_json(const RolloutApi& api, const Bundle& bundle) {
  std::vector<GroupPreview> groups;
  for (const GroupBundle& group : bundle.groups) groups.push_back(preview_group(api, group, bundle.base));
  return admin::row_json(kPreviewColumns, groups);
}

std::vector<http::Property> preview_fields() {
  return admin::fields_of(kPreviewColumns);
}

}  // namespace ph::fleet
