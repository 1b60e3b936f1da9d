// The tables [[input]]: addresses at which programs and devices send lines.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/time.h"
#include "core/settings/files.h"
#include "core/settings/upstream.h"

namespace ph::settings {

enum class InputProtocol : uint8_t { http, syslog, otlp };
enum class Transport : uint8_t { both, tcp, udp };

struct InputToken {
  std::string name;
  Secret secret;
  std::vector<std::string> categories;  // masks; empty: all
  bool operator==(const InputToken&) const = default;
};

struct LineInput {
  std::string name;
  InputProtocol protocol = InputProtocol::http;
  std::string bind;
  std::optional<Transport> transport;  // always set after parse()
  bool tls = false;
  bool insecure_plain = false;
  bool proxy_protocol = false;
  std::string cert, key;                // empty: those of [tls]
  std::string ca;                       // not empty: senders need a certificate
  std::vector<std::string> allow_from;  // networks; empty: all
  bool allow_anonymous = false;
  std::string category;  // a template; never empty after parse()
  uint32_t categories_max = 1000;
  MessageFormat format = MessageFormat::raw;
  std::optional<Bytes> line_max;  // always set after parse()
  Bytes request_max{32UL << 20};
  Duration request_timeout = 60s;
  Bytes memory_max{32UL << 20};
  uint32_t connections_max = 2000;
  Duration idempotency_ttl = std::chrono::hours(24);
  uint32_t idempotency_keys_max = 1'000'000;
  std::vector<InputToken> tokens;
  std::vector<std::string> proxies{};  // networks that may send a PROXY header; empty: all
  bool operator==(const LineInput&) const = default;
};

constexpr std::string_view name_of(InputProtocol protocol) {
  return protocol == InputProtocol::http ? "http" : protocol == InputProtocol::syslog ? "syslog" : "otlp";
}

/// The fields of the template `category`.
inline constexpr std::array<std::string_view, 5> kSyslogFields = {"host", "program", "facility", "severity", "peer"};
inline constexpr std::array<std::string_view, 2> kOtlpFields = {"service", "host"};

}  // namespace ph::settings
