#include "service/fleet/download_preview.h"

#include <map>
#include <set>

#include "base/data_level.h"
#include "core/fleet/summary.h"

namespace ph::fleet {
namespace {

struct ShownDownload {
  std::string from, to, architecture;
  uint64_t gateways = 0, bytes = 0;
  bool exact = true;
};

constexpr admin::Column<ShownDownload> kDownloadColumns[] = {
    {"from", "string?", "The running version. null: it is unknown.", PH_VALUE(admin::text_or_null(row.from))},
    {"to", "string", "", PH_VALUE(row.to)},
    {"architecture", "string", "", PH_VALUE(row.architecture)},
    {"gateways", "integer", "With this version, of any architecture.", PH_VALUE(row.gateways)},
    {"size_bytes", "integer", "For each gateway, including required versions in between.", PH_VALUE(row.bytes)},
    {"exact", "boolean", "false: an upper limit, because it counts a whole update.", PH_VALUE(row.exact)},
};

/// Returns the update that a gateway with this version takes next, or null. An unknown version takes each one.
const PlanUpdate* following(const Plan& plan, const ShownDownload& way) {
  const PlanUpdate* best = nullptr;
  for (const PlanUpdate& each : plan.updates) {
    if (each.architecture != way.architecture) continue;
    if (!way.to.empty() && (!is_older(way.to, each.version) || is_older(way.to, each.readable_from))) continue;
    if (!best || is_older(best->version, each.version) != way.from.empty()) best = &each;
  }
  return best;
}

void add_step(ShownDownload& way, const PlanUpdate& update, const std::vector<Download>& sizes) {
  const auto from = [&](const std::string& version) {
    return std::ranges::find_if(sizes,
                                [&](const Download& d) { return d.digest == update.digest && d.from == version; });
  };
  auto size = from(way.to);
  if (size == sizes.end()) size = from("");
  way.exact = way.exact && size != sizes.end() && !size->from.empty() && !way.from.empty();
  way.bytes += size == sizes.end() ? 0 : size->bytes;
  way.to = update.version;
}

}  // namespace

boost::json::array downloads_json(const Registry& registry, const GroupBundle& group) {
  boost::json::array rows;
  if (group.downloads.empty()) return rows;
  Plan plan;  // all plans of a group have the same updates
  std::map<std::string, uint64_t> gateways;
  for (const std::string& bytes : group.plans) {
    plan = read_plan(bytes).value_or(Plan{});
    const Row* const row = registry.find(plan.name);
    ++gateways[std::string(row ? version_of(*row) : "")];
  }
  std::set<std::string> architectures;
  for (const PlanUpdate& update : plan.updates) architectures.insert(update.architecture);
  for (const auto& [version, count] : gateways)
    for (const std::string& architecture : architectures) {
      ShownDownload way{version, version, architecture, count};
      for (size_t step = 0; step < plan.updates.size(); ++step)
        if (const PlanUpdate* const update = following(plan, way)) add_step(way, *update, group.downloads);
      if (way.bytes > 0) rows.push_back(admin::row_json(kDownloadColumns, way));
    }
  return rows;
}

std::vector<http::Property> download_fields() {
  return admin::fields_of(kDownloadColumns);
}

}  // namespace ph::fleet
