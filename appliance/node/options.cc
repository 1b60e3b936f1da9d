#include "node/options.h"

#include <algorithm>

#include "base/mask.h"

namespace ph::node {
namespace {

static_assert(static_cast<int>(settings::Compress::gzip) == static_cast<int>(chunk::Compression::gzip));
static_assert(static_cast<int>(settings::Compress::zstd) == static_cast<int>(chunk::Compression::zstd));

chunk::CategoryOptions category_options(const settings::Receiver& receiver, const settings::Category& from) {
  chunk::CategoryOptions out;
  out.masks = from.match;
  out.mode = from.mode == settings::FileMode::plain ? chunk::FileMode::plain : chunk::FileMode::chunks;
  out.chunk_max = from.chunk_max.value;
  out.chunk_interval = from.chunk_interval;
  out.compression = static_cast<chunk::Compression>(from.compress);
  out.retention = {.keep = from.retain_age ? from.retain_age : receiver.retain_age, .max = {}};
  if (from.retain_size) out.retention.max = from.retain_size->value;
  if (from.quota) out.quota = from.quota->value;
  out.format = from.format == settings::MessageFormat::json ? chunk::MessageFormat::json : chunk::MessageFormat::raw;
  return out;
}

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

agent::Oversize oversize(settings::Oversize from) {
  switch (from) {
    case settings::Oversize::split:
      return agent::Oversize::split;
    case settings::Oversize::truncate:
      return agent::Oversize::truncate;
    case settings::Oversize::dead_letter:
      return agent::Oversize::dead_letter;
  }
  return agent::Oversize::split;
}

}  // namespace

std::vector<route::Rule> route_rules(const std::vector<settings::Route>& routes) {
  std::vector<route::Rule> out;
  for (const auto& r : routes) out.push_back({r.categories, r.topics});
  return out;
}

agent::AgentOptions agent_options(const settings::Settings& settings, const Machine& machine) {
  const settings::Agent& from = *settings.agent;
  agent::AgentOptions options;
  options.directory = from.dir;
  options.line_max = from.line_max.value;
  options.oversize = oversize(from.on_oversize);
  options.rotate_bytes = from.rotate_size.value;
  options.rotate_age = from.rotate_age;
  options.grace = from.delete_grace;
  options.sync = from.sync;
  options.rescan = from.rescan_interval;
  options.owner_categories_max = from.owner_categories_max;
  options.descriptors_max = std::min(options.descriptors_max, machine.descriptor_share);
  options.boot_id = machine.boot_id;
  for (const auto& r : settings.routes) {
    agent::RouteOptions& route = options.routes.emplace_back();
    route.name = r.name;
    for (const auto& t : r.to) {
      auto& target = route.targets.emplace_back();
      target.name = t.name();
      target.wants_far = r.ack == settings::Ack::far;
      for (const auto& u : settings.upstreams)
        if (u.name == target.name) target.live_share = u.live_ratio;
    }
  }
  return options;
}

Result<> set_agent_categories(const settings::Agent& from, agent::AgentOptions& options) {
  options.include = from.include;
  options.exclude = from.exclude;
  options.tail = from.mode == settings::AgentMode::tail;
  options.mode_chosen = from.mode_set;
  for (const auto& c : from.categories) {
    agent::CategoryOptions& category = options.categories.emplace_back();
    category.masks = c.match;
    category.tail = c.mode.value_or(from.mode) == settings::AgentMode::tail;
    if (c.multiline_start.empty()) continue;
    PH_ASSIGN(category.multiline,
              agent::Multiline::make({c.multiline_start, c.multiline_lines,
                                      static_cast<size_t>(c.multiline_bytes.value), c.multiline_timeout}));
  }
  return {};
}

chunk::FilesSinkOptions files_sink_options(const settings::Settings& settings, const Machine& machine) {
  const settings::Receiver& from = *settings.receiver;
  chunk::FilesSinkOptions options;
  options.directory = from.dir;
  options.state_directory = settings.node.data_dir + "/files";
  options.categories_max = from.categories_max;
  options.open_files_max = std::min(options.open_files_max, machine.descriptor_share);
  options.utc = from.timezone == settings::Timezone::utc;
  if (from.retain_size) options.max = from.retain_size->value;
  if (from.quota) options.quota = from.quota->value;
  options.over_quota = from.on_quota == settings::OnQuota::block ? chunk::OverQuota::block : chunk::OverQuota::refuse;
  for (const auto& c : formats_of_routes(settings)) options.categories.push_back(category_options(from, c));
  for (const auto& c : from.categories) options.categories.push_back(category_options(from, c));
  options.categories.push_back(category_options(from, {}));  // all other categories
  return options;
}

}  // namespace ph::node
