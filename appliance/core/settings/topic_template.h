// Templates of MQTT topics, such as "site1/{topic}", in routes and upstreams.
#pragma once

#include <string>

#include "core/settings/diagnostic.h"

namespace ph::settings {

/// Reports a template that does not make a topic. Returns false if it has an unknown word. `foreign`: the topic is
/// for another broker, where it may begin with '$'.
bool check_topic_template(const std::string& text, Place place, Diagnostics& out, bool foreign = false);

/// Returns a filter that matches every topic that the template makes of topics that match `filter`. `strip`: prefix
/// that is removed before.
std::string filter_of_template(std::string_view text, std::string_view strip, std::string_view filter);

}  // namespace ph::settings
