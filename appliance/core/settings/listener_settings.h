// The values of [[listener]]. They are apart from settings.h, so that the broker does not depend on all settings.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/ids.h"
#include "core/settings/access.h"

namespace ph::settings {

enum class ListenerProtocol : uint8_t { mqtt, ws };
enum class ClientCertificate : uint8_t { none, optional, required };
enum class TlsProfile : uint8_t { compatible, strict };
enum class TlsVersion : uint8_t { v12, v13 };
struct ProxyProtocol {
  bool on = false;
  std::vector<std::string> proxies{};  // networks that may send the header; empty: all
};
struct Listener {
  std::string name;
  std::string bind;
  ListenerProtocol protocol = ListenerProtocol::mqtt;
  std::string path = "/mqtt";        // of WebSocket
  std::vector<std::string> origins;  // web origins that may connect; empty: all
  bool tls = false;
  ClientCertificate client_certificate = ClientCertificate::optional;
  ProxyProtocol proxy_protocol;
  std::optional<bool> allow_anonymous;  // always set after parse(); default: only on loopback without proxy_protocol
  uint32_t connections_max = 15'000;
  std::optional<std::vector<AuthMethod>> authn;
  CertificateAs certificate_as = CertificateAs::none;
  CertificateField certificate_field = CertificateField::cn;
  bool psk = false;
  uint32_t connect_rate_max = 0;
  uint32_t messages_rate = 0;
  std::optional<Bytes> bytes_rate;
  uint32_t messages_rate_total = 0;
  std::optional<Bytes> bytes_rate_total;
  std::string mountpoint;
  std::string ca, cert, key, crl;  // empty: those of [tls]
  TlsProfile tls_profile = TlsProfile::compatible;
  TlsVersion tls_version_min = TlsVersion::v12;
  std::string realm;  // empty: none
  std::string clientid_prefix;
  bool allow_empty_clientid = true;
  bool username_as_clientid = false;
};

}  // namespace ph::settings
