// Judges a rollback by the data on disk: first by its level, then by its content (stored_data.h). A running node has
// locked its store, so it makes the second check itself, over a private route of its API.
#pragma once

#include <functional>
#include <memory>

#include "host/revisions/stored_data.h"
#include "host/revisions/version_change.h"
#include "port/crypto.h"
#include "service/http/router.h"

namespace ph::host {

/// Adds the obstacles in the data to an answer. If there is one, or if the data cannot be read, the exit code is 1.
/// Call it while the process has one thread.
///
///   {"obstacles": [{"code", "about", "effect", "remedy", "places"}]}
void add_data_check(const VersionChange& change, HelperAnswer& answer);

/// The check for a node without slots, whose older program will start with the same configuration.
///
///   {"version", "possible": bool, "features": as in version_change.h, "obstacles": as above}
HelperAnswer check_rollback(const std::string& configuration, const std::string& version);

/// The referenced objects outlive the jobs.
struct RollbackRoute {
  port::Loop& loop;
  port::JobPool& jobs;
  port::Files& files;
  port::KeyedStore& store;
  std::function<std::shared_ptr<const settings::Settings>()> settings;  // in use
};
void add_rollback_route(http::Router& router, RollbackRoute parts);

}  // namespace ph::host
