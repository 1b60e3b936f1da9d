// The routes of the API for a takeover, and for a change of the authority.
#pragma once

#include <functional>
#include <string>

#include "core/fleet/registry.h"
#include "service/fleet/revocations.h"
#include "service/fleet/standby_copy.h"
#include "service/http/router.h"

namespace ph::fleet {

/// The referenced objects outlive the router's requests.
struct TakeoverApi {
  const SuccessionHost& host;
  Succession& succession;
  const StandbyCopy& copy;
  const table::TableStore& tables;
  const Registry& registry;
  const Revocations& revocations;
  const port::Crypto& crypto;
  port::Loop& loop;
  /// Returns true if the certificate of this node has the host name or address.
  std::function<bool(const std::string& host)> is_certified;
  /// Makes the sessions in which commands wait for the enrolled gateways.
  std::function<void(std::function<void()> done)> open_sessions;
  std::function<std::string()> authorities;  // the content of tls.ca
};
void add_takeover_routes(http::Router& router, const TakeoverApi& api);

/// Adds the routes of `from` to `to`. On a node that stands by, those that change something are refused, because the
/// next copy would undo the change.
void add_manager_routes(const http::Router& from, const Succession& succession, http::Router& to);
/// Returns the reason why a node that stands by does not act as a manager.
std::string standby_refusal(const Succession& succession);

}  // namespace ph::fleet
