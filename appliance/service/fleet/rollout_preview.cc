#include "service/fleet/rollout_preview.h"

#include <map>

#include "base/counted.h"
#include "base/data_level.h"
#include "base/join.h"
#include "core/fleet/certificate_names.h"
#include "core/fleet/summary.h"
#include "service/admin/columns.h"
#include "service/fleet/course_rows.h"
#include "service/fleet/rollout_changes.h"
#include "service/fleet/rollout_diff.h"

namespace ph::fleet {
namespace {

constexpr size_t kWarnedNamesMax = 5;

struct GroupPreview {
  std::string group;
  boost::json::array changes;
  std::vector<std::string> warnings;
  std::string refusal;
  std::string lost_name;
};

constexpr admin::Column<GroupPreview> kGroupPreviewColumns[] = {
    {"group", "string", "", PH_VALUE(row.group)},
    {"changes", "array", "From the desired state of its gateways.", PH_VALUE(row.changes), change_fields},
    {"warnings", "string[]", "About gateways that will not take their plans.", PH_VALUE(row.warnings)},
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

GroupPreview preview_group(const table::TableStore& tables, const Registry& registry, const GroupBundle& group,
                           const Base& base) {
  GroupPreview out{.group = group.group, .changes = changes_json(tables, group)};
  std::map<std::string, std::vector<std::string>> gateways;  // by the beginning of their warning
  for (const std::string& bytes : group.plans) {
    const Plan plan = read_plan(bytes).value_or(Plan{});
    if (const auto based = check_base(tables, plan.name, group.serial, base); !based && out.refusal.empty())
      out.refusal = based.error().detail;
    if (const auto kept = check_kept_names(course_of(tables, plan.name), plan); !kept && out.lost_name.empty())
      out.lost_name = kept.error().detail;
    if (const std::string lack = lacked_settings(version_at_change(registry, plan), group.needs); !lack.empty())
      gateways[lack].push_back(plan.name);
    if (const auto enrolled = decode_row<EnrolledKey>(tables.find(kEnrolmentPrefix + plan.name));
        enrolled && !plan.is_readable_with(enrolled->key))
      gateways["gateway-keys.csv is outdated, so the secrets are unreadable for"].push_back(plan.name);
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

boost::json::object preview_json(const table::TableStore& tables, const Registry& registry, const Bundle& bundle) {
  std::vector<GroupPreview> groups;
  for (const GroupBundle& group : bundle.groups) groups.push_back(preview_group(tables, registry, group, bundle.base));
  return admin::row_json(kPreviewColumns, groups);
}

std::vector<http::Property> preview_fields() {
  return admin::fields_of(kPreviewColumns);
}

}  // namespace ph::fleet
