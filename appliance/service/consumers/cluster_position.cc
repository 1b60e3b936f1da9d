#include "service/consumers/cluster_position.h"

#include <algorithm>

#include "store/chunk/position.h"

namespace ph::consumers {

Result<ClusterPosition> parse_cluster_position(std::string_view text) {
  ClusterPosition out;
  while (!text.empty()) {
    const std::string_view part = text.substr(0, text.find(','));
    text.remove_prefix(std::min(text.size(), part.size() + 1));
    const size_t sign = part.find('=');
    if (sign == 0 || sign == std::string_view::npos || sign + 1 == part.size() ||
        !out.emplace(part.substr(0, sign), part.substr(sign + 1)).second)
      return fail(chunk::errors::bad_position,
                  "the position of a cluster has MEMBER=POSITION once for each member, separated by commas");
  }
  return out;
}

std::string to_text(const ClusterPosition& position) {
  std::string out;
  for (const auto& [name, own] : position) out.append(out.empty() ? "" : ",").append(name).append("=").append(own);
  return out;
}

bool reaches(std::string_view position, std::string_view end) {
  if (!is_cluster_position(end)) return position >= end;
  ClusterPosition parts = parse_cluster_position(position).value_or(ClusterPosition{});
  return std::ranges::all_of(parse_cluster_position(end).value_or(ClusterPosition{}),
                             [&parts](const auto& own) { return parts[own.first] >= own.second; });
}

}  // namespace ph::consumers
