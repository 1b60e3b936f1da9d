// Route explain: finds the route of a category, a source file or an MQTT topic, with the reason, the targets and the
// policies. It uses only the settings, so a configuration can be tested before a node runs it.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "core/settings/settings.h"

namespace ph::admin {

enum class SampleKind : uint8_t { category, file, topic };

struct RouteWhy {
  const settings::Route* route = nullptr;
  std::string mask;  // the mask or filter that decided; empty: the default route
};

struct Explanation {
  const settings::Settings* settings = nullptr;
  SampleKind kind = SampleKind::category;
  std::string sample;
  std::string category;             // of a file or a category
  std::string refused;              // why nothing takes it; empty: `routes` do
  std::vector<RouteWhy> routes;     // one for a category or file; all that match for a topic
  std::optional<std::string> line;  // a sample event for the filters; the caller sets it
  WallTime now{};                   // the arrival of `line`
  std::vector<std::string> stream;  // as text, by route: the stream that numbers the events, and where they wait
};

/// `sample` may be a path below agent.dir (absolute, or relative to it), if `kind` is file. `exists` returns true if a
/// source file of that name lies beside the sample: only then is "x.log.1" a rotation of "x.log".
Explanation explain(const settings::Settings& settings, SampleKind kind, const std::string& sample,
                    const std::function<bool(std::string_view)>& exists);
/// Returns file for a path below agent.dir, topic for other samples with a '/', otherwise category.
SampleKind guess_kind(const settings::Settings& settings, std::string_view sample);

std::string to_text(const Explanation& explanation);
std::string to_json(const Explanation& explanation);

}  // namespace ph::admin
