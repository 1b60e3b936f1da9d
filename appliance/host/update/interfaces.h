// The health gate's check of the network: each interface that worked in the previous version must work again.
//
// A good version writes interfaces.json when it installs an update, and again when it shuts down:
//
//   {"version": that of the writer, "interfaces": {NAME: "present"|"carrier"|"address"|"ipv4"}}
//
// Releases up to 0.2.0 neither write nor read it. After them, the journal of systemd-networkd has the same facts.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "base/result.h"
#include "host/update/machine.h"

namespace ph::update {

/// Each state includes those before it.
enum class LinkState : uint8_t { present, carrier, address, ipv4 };
using LinkStates = std::map<std::string, LinkState>;  // by name

/// Returns the interfaces of this machine, without loopback. Link-local addresses do not count.
LinkStates present_interfaces();

/// Stores the working interfaces, if the running version is good. A failure is only logged: the journal remains.
void record_interfaces(const Machine& machine);

/// Returns the interfaces that worked in version `previous`.
LinkStates previous_interfaces(const Machine& machine, const std::string& previous);

/// Removes the record at the end of the gate. Release 0.2.0 would leave it outdated for the next update.
void forget_interfaces(const Machine& machine);

/// Returns the working interfaces at the end of the last boot before `boot_id`, given networkd's messages as lines of
/// JSON. If the journal has lost the start of that boot, `configured` completes them. Pure.
LinkStates interfaces_in_journal(const std::string& lines, std::string_view boot_id, const LinkStates& configured);

/// Names an interface that is in a lower state than before. Pure.
Result<> check_interfaces(const LinkStates& before, const LinkStates& now);

}  // namespace ph::update
