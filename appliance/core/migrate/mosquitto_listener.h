// Converts a listener of Mosquitto.
#pragma once

#include <string>
#include <vector>

#include "core/migrate/mosquitto_realm.h"

namespace ph::migrate {

/// Returns the reasons for which the listener is written as a comment.
std::vector<std::string> write_listener(const MosquittoConfig& config, const MosquittoListener& listener,
                                        const MosquittoRealm& realm, const MosquittoFiles& files, TomlOutput& to);

}  // namespace ph::migrate
