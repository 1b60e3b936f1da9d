#include "core/settings/syslog_upstream.h"

#include "core/settings/key.h"

namespace ph::settings {

std::vector<Key<SyslogUpstream>> syslog_keys() {
  return {
      choice<SyslogUpstream, SyslogFraming, SyslogFraming>(
          "framing", &SyslogUpstream::framing, {{"octets", SyslogFraming::octets}, {"newline", SyslogFraming::newline}},
          "How a syslog server finds the end of a message. octets: its length comes first, and the header is that of "
          "RFC 5424. newline: it ends with a newline, and the header is that of RFC 3164."),
  };
}

}  // namespace ph::settings
