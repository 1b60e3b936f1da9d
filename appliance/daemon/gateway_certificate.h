// GatewayCertificate: enrols a gateway, and renews its certificate (core/fleet/docs/enrolment.md). Event plane's loop.
//
// The files node.key and node.crt are in the node's own directory, so no step needs root. Until the enrolment, the
// certificate is self-signed: listeners and upstreams open as usual, and events wait.
#pragma once

#include <string>

#include "daemon/fleet_parts.h"
#include "io/tls/fleet_keys.h"

namespace ph {

/// Makes the key if it is missing, and a certificate if none fits to key and name. Requires `fleet.enrols`.
Result<io::CertificateFacts> prepare_gateway_files(const settings::Settings& settings);
/// Replaces a file of the node durably. Only its user can read it.
Result<> replace_private_file(const std::string& path, ByteView bytes);

class GatewayCertificate {
 public:
  explicit GatewayCertificate(const FleetParts& parts) : parts_(parts) {}

  /// Call it at the start, and after each change of the settings.
  void configure();
  /// Call it once a second.
  void tick();
  /// A manager has answered over the link.
  void confirmed(bool renew);
  /// No manager has answered. The cause can be the certificate, whatever the clock of this machine shows.
  void doubted();

  /// Returns nullopt before the enrolment.
  std::optional<WallTime> end() const { return end_; }
  /// Returns why the gateway has not enrolled, or has not got a renewal that it needs; empty: neither is the case.
  const std::string& trouble() const { return trouble_; }

 private:
  void send(const std::string& request);
  void install(const link::Answer& answer);
  void retry(const std::string& reason, bool certain);

  const FleetParts parts_;
  std::optional<WallTime> end_;
  Instant due_ = Instant::max();
  unsigned failures_ = 0;
  bool busy_ = false;
  bool needed_ = false;
  std::string trouble_;
};

}  // namespace ph
