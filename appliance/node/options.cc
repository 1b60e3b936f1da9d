#include "node/options.h"

#include <algorithm>
#include "store/chunk/context_place.h"

#include "base/mask.h"
#include "node/audit_wiring.h"

namespace ph::node {
namespace {

/// Returns an entry for the category of each route with a `format`. Other settings of such a category come from the
/// first entry of the receiver that matches it.
std::vector<settings::Category> formats_of_routes(const settings::Settings& settings) {
  std::vector<settings::Category> out;
  for (const settings::Route& r : settings.routes) {
    if (!r.format || r.topics.empty()) continue;
    const auto& all = settings.receiver->categories;
    auto rest = std::find_if(all.begin(), all.end(), [&](const settings::Category& c) {
      return std::any_of(c.match.begin(), c.match.end(),
                         [&](const std::string& mask) { return mask_matches(mask, r.category); });
    });
    settings::Category& c = out.emplace_back(rest == all.end() ? settings::Category{} : *rest);
    c.match = {r.category};
    c.format = *r.format;
  }
  return out;
}

Result<> compile_categories(agent::AgentOptions& options) {
  for (const auto& c : options.categories) {
    agent::CategoryOptions& category = options.compiled.emplace_back();
    category.masks = c.match;
    category.tail = c.mode.value_or(options.mode) == settings::AgentMode::tail;
    category.encoding = c.encoding;
    category.format = c.format;
    if (c.multiline_start.empty()) continue;
    PH_ASSIGN(category.multiline,
              agent::Multiline::make({c.multiline_start, c.multiline_lines,
                                      static_cast<size_t>(c.multiline_bytes.value), c.multiline_timeout}));
  }
  return {};
}

}  // namespace

std::vector<route::Rule> route_rules(const std::vector<settings::Route>& routes) {
  std::vector<route::Rule> out;
  for (const auto& r : routes) out.push_back({r.categories, r.topics});
  return out;
}

Result<agent::AgentOptions> agent_options(const settings::Settings& settings, const Machine& machine) {
  agent::AgentOptions options{*settings.agent};
  PH_TRY(compile_categories(options));
  options.files_max = std::min(options.files_max, machine.source_files_max);
  options.descriptors_max = std::min(options.descriptors_max, machine.descriptor_share);
  // Three eighths of the descriptors of the process.
  options.tail.descriptors_max = 3 * std::min(machine.descriptor_share, options.files_max);
  options.tail.directory = settings.node.data_dir + "/tail-copies";
  options.run.ids_file = settings.node.data_dir + "/line-ids";
  options.run.boot_id = machine.boot_id;
  for (const auto& r : settings.routes) {
    agent::RouteOptions& route = options.routes.emplace_back();
    route.name = r.name;
    route.filters = r.filters;
    route.categories = r.categories;
    route.time_key = r.time_key;
    route.node_name = settings.node.name;
    for (const auto& t : r.to) {
      auto& target = route.targets.emplace_back();
      target.name = t.name();
      target.wants_far = r.ack == settings::Ack::far;
      target.link = is_link(settings, target.name);
      target.spares = target.link && !target.wants_far;
    }
  }
  return options;
}

chunk::FilesSinkOptions files_sink_options(const settings::Settings& settings, const Machine& machine) {
  chunk::FilesSinkOptions options{*settings.receiver};
  options.state_directory = settings.node.data_dir + "/files";
  options.context_directory = chunk::context_directory(settings.node.data_dir);
  options.open_files_max = std::min(options.open_files_max, machine.descriptor_share);
  // New chunks are synced together, each with a descriptor for itself and one for its directory.
  options.sync_each_max = std::min(options.sync_each_max, machine.descriptor_share / 2);
  const auto formats = formats_of_routes(settings);
  options.categories.insert(options.categories.begin(), formats.begin(), formats.end());
  return options;
}

}  // namespace ph::node
