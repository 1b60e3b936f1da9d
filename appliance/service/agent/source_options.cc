#include "service/agent/source_options.h"

#include <algorithm>

#include "base/mask.h"

namespace ph::agent {

const CategoryOptions* category_options(const AgentOptions& options, std::string_view category) {
  for (const CategoryOptions& o : options.compiled)
    if (std::ranges::any_of(o.masks, [&](const std::string& mask) { return mask_matches(mask, category); })) return &o;
  return nullptr;
}

std::string source_path(const AgentOptions& options, std::string_view directory, std::string_view name) {
  std::string out(in_tree(directory) ? directory : options.dir);
  for (std::string_view part : {in_tree(directory) ? std::string_view() : directory, name})
    if (!part.empty()) out.append("/").append(part);
  return out;
}

}  // namespace ph::agent
