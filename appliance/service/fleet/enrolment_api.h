// The routes of the API for invitations and the certificates of gateways.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "service/fleet/enrolments.h"
#include "service/http/router.h"

namespace ph::fleet {

inline constexpr const char* kInvitationsPath = "/api/v5/fleet/invitations";
inline constexpr const char* kCertificatesPath = "/api/v5/fleet/certificates";

/// The referenced objects outlive the router's requests.
struct EnrolmentApi {
  Enrolments& enrolments;
  const Revocations& revocations;
  const table::TableStore& tables;
  const port::Crypto& crypto;
  port::Loop& loop;
  std::function<Result<std::string>()> authorities;     // the content of tls.ca
  std::function<std::vector<std::string>()> plan_keys;  // fleet.keys
  /// Returns the names in this node's certificate if they do not include the host; otherwise an empty text.
  std::function<std::string(const std::string& host)> names_without;
  std::function<std::string()> link;  // receiver.link
  /// Returns true if the gateways of this name or pattern may get the commands of core/fleet/first_tables.h.
  std::function<bool(const std::string& names)> has_grant;
  /// Replaces the addresses of a manager from which this node has taken over.
  std::function<std::vector<std::string>(std::vector<std::string>)> present_addresses = std::identity();
};
void add_enrolment_routes(http::Router& router, const EnrolmentApi& api);

/// Return the lists as tables for a terminal. Errors: admin.malformed.
Result<std::string> invitations_text(std::string_view document);
Result<std::string> certificates_text(std::string_view document);

}  // namespace ph::fleet
