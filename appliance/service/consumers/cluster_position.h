// The position of a consumer in a cluster: NAME=POSITION for each member, sorted and separated by commas. Names are
// percent-encoded. While the members stay the same, later positions sort behind earlier ones.
#pragma once

#include <map>
#include <string>
#include <string_view>

#include "base/result.h"

namespace ph::consumers {

using ClusterPosition = std::map<std::string, std::string>;  // by encoded name

inline bool is_cluster_position(std::string_view text) {
  return text.contains('=');
}
/// The members check their own parts. An empty text has none. Errors: chunk.bad_position.
Result<ClusterPosition> parse_cluster_position(std::string_view text);
std::string to_text(const ClusterPosition& position);
/// Returns true if no event lies between two positions, of a node or of a cluster.
bool reaches(std::string_view position, std::string_view end);

}  // namespace ph::consumers
