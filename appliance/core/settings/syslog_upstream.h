// Keys of [[upstream]] with protocol = "syslog".
#pragma once

#include <cstdint>
#include <vector>

namespace ph::settings {

template <class Row>
struct Key;

enum class SyslogFraming : uint8_t { octets, newline };
struct SyslogUpstream {
  SyslogFraming framing = SyslogFraming::octets;
  bool operator==(const SyslogUpstream&) const = default;
};

std::vector<Key<SyslogUpstream>> syslog_keys();

}  // namespace ph::settings
