// TlsContext: this node's credentials and trusted authorities, for any number of connections and listeners of all
// threads. Read from PEM files; reload() reads them again, and later connections use the new ones.
// IoLoop::check_tls_peers() closes the open connections that they would refuse.
//
// TLS 1.2, and 1.3 with mbedTLS 3.6. A connection with a context is encrypted, and its peer is verified before
// on_open(). A client always checks the server's chain and name (a DNS name, or an address in the certificate's
// iPAddress names); a server requests a client certificate according to `peer`. Servers issue session tickets, except
// with pre-shared keys. docs/tls.md describes resumption and the encryption of records.
//
// Pre-shared keys (RFC 4279): a server with keys offers their cipher suites in addition to those of its certificate, or
// alone if it has none. The identity of the key is the client's name.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "core/security/psk.h"
#include "port/network.h"

namespace ph::io {

namespace tls_errors {
inline constexpr ErrorCode bad_file{"tls.bad_file"};        // missing, unreadable, no PEM; the detail has the path
inline constexpr ErrorCode mismatch{"tls.mismatch"};        // the key is not the certificate's
inline constexpr ErrorCode unsupported{"tls.unsupported"};  // an option that this TLS library does not support
}  // namespace tls_errors

/// A warning is due so long before the own certificate expires.
inline constexpr auto kExpiryNotice = std::chrono::days(30);
/// A new authority must reach each node, also those that are switched off for months.
inline constexpr auto kAuthorityNotice = std::chrono::days(365);

/// Server: request for client certificates. A certificate that a client sends must be valid in any case.
enum class PeerCertificate { required, optional, none };

class FleetTrust;
struct KnownList;

struct TlsOptions {
  std::string ca_file;           // PEM, one or more; empty: no trusted authority (only for servers with peer = none)
  std::string certificate_file;  // PEM, the chain with the leaf first; empty: none (clients only)
  std::string key_file;          // PEM
  std::string crl_file;          // PEM, revocation lists of the authorities; empty: none. An expired one refuses all
  PeerCertificate peer = PeerCertificate::required;
  std::shared_ptr<const security::PskKeys> psk;  // of a server: clients may show one of these keys; null: none
  bool tls13_only = false;
  bool ca_may_have_others = false;  // certificates in ca_file that cannot be read are passed over: a system's bundle
  bool clock_floor = false;         // see TlsMaterial::apply_clock_floor()
  /// Of a client: resume sessions. Only for nodes, because some other servers fail a handshake that offers a session.
  bool resumes = false;
  std::string alpn{};   // of a client: the name of the protocol that it offers (RFC 7301); empty: none
  bool strict = false;  // only the cipher suites of RFC 9325
  /// As `crl_file`, and in addition to it. A peer is refused unless this file has a list of its authority.
  std::string required_crl_file{};
  /// Certificates (DER) of further authorities. Their peers have the role edge, and must have one of their names
  /// (fleet_keys.h).
  std::vector<std::string> issuers{};
  bool ignores_start = false;           // of a client whose clock may have stopped: no certificate is "not valid yet"
  bool ignores_dates = false;           // of a client that sends no secret, and accepts only signed answers
  std::shared_ptr<FleetTrust> fleet{};  // null: no key is revoked, and only the clock counts
  /// The lists of the whole node, whose revocations apply in addition (revocation_order.h); null: none.
  std::shared_ptr<const std::vector<KnownList>> known_lists{};
};

struct ExpiringAuthority {
  std::string file;
  std::string name;
  WallTime at;
};

/// A revocation list that expires soon, or has expired.
struct ExpiringList {
  std::string file;
  WallTime at;
};

class TlsMaterial;

/// Returns true if this build supports TLS 1.3.
bool tls13_available();
/// Returns whether a file has the certificate of a root, which has signed itself. Errors: tls.bad_file.
Result<bool> has_root_certificate(const std::string& path);

/// Create a context for servers or clients. Missing files are reported now, not at the first connection.
Result<std::shared_ptr<port::TlsContext>> make_tls_server(const TlsOptions& options);
Result<std::shared_ptr<port::TlsContext>> make_tls_client(const TlsOptions& options);

}  // namespace ph::io

namespace ph::port {

class TlsContext {
 public:
  static Result<std::shared_ptr<TlsContext>> load(io::TlsOptions options);
  explicit TlsContext(io::TlsOptions options);
  ~TlsContext();

  /// Reads the files again. On failure the old ones stay in use.
  Result<> reload();
  /// The same in two steps, for several contexts that change together or not at all: read files, perhaps other ones,
  /// then put them to use.
  static Result<std::shared_ptr<const io::TlsMaterial>> read(const io::TlsOptions& options);
  void use(io::TlsOptions options, std::shared_ptr<const io::TlsMaterial> material);
  io::TlsOptions options() const;
  /// When the own certificate expires; nullopt without one.
  std::optional<WallTime> expires() const;
  /// Returns the lists within kExpiryNotice of their end. A list that is renewed often counts in its last third.
  std::vector<io::ExpiringList> expiring_lists(WallTime now) const;
  /// Returns the authorities of `ca_file` and of the own chain that are within kAuthorityNotice of their end, and in
  /// the last third of their life. Omits renewed ones, and bundles of public authorities.
  std::vector<io::ExpiringAuthority> expiring_authorities(WallTime now) const;
  /// Returns the path and the fault of each unreadable list beside `ca_file` (revocation_order.h).
  std::vector<std::string> unreadable_lists() const;
  /// Returns true if the certificates of enrolled gateways are accepted.
  bool trusts_issuer() const;
  /// Returns the present credentials, for connections of this room.
  std::shared_ptr<const io::TlsMaterial> material() const;

 private:
  mutable std::mutex mutex_;
  io::TlsOptions options_;
  std::shared_ptr<const io::TlsMaterial> material_;
};

}  // namespace ph::port
