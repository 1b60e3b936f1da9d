// The addresses at which a node accepts events. Checks, firewall and reload read this list, and name no protocol.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "core/settings/settings.h"

namespace ph::settings {

/// A key of [receiver] that has the address of an input.
struct InputKey {
  std::string_view key;
  std::string_view protocol;  // its name for people
  std::string Receiver::* address;
  bool has_tls;  // `receiver.tls` applies to it
};
inline constexpr InputKey kInputKeys[] = {
    {"link", "link", &Receiver::link, true},
    {"lsd", "LSD", &Receiver::lsd, false},
};

struct InputAddress {
  std::string_view protocol;
  std::string address;
  bool datagrams = false;  // UDP instead of TCP
};
/// Returns the addresses that are set.
inline std::vector<InputAddress> input_addresses(const Settings& settings) {
  std::vector<InputAddress> out;
  for (const LineInput& input : settings.inputs) {
    if (input.transport != Transport::udp) out.push_back({name_of(input.protocol), input.bind});
    if (input.transport != Transport::tcp) out.push_back({name_of(input.protocol), input.bind, true});
  }
  if (!settings.receiver) return out;
  for (const InputKey& input : kInputKeys)
    if (const std::string& address = *settings.receiver.*input.address; !address.empty())
      out.push_back({input.protocol, address});
  return out;
}

/// Returns true if `name`, such as "receiver.link", is the key of an input.
inline bool is_input_key(std::string_view name) {
  constexpr std::string_view kTable = "receiver.";
  for (const InputKey& input : kInputKeys)
    if (name.starts_with(kTable) && name.substr(kTable.size()) == input.key) return true;
  return false;
}

}  // namespace ph::settings
