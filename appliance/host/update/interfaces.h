// The health gate's check of the network: each interface that worked in the previous version must work again.
//
// A good version writes interfaces.json when it installs an update, and again when it shuts down:
//
//   {"version": that of the writer, "interfaces": {NAME: "present"|"carrier"|"address"|"ipv4"}}
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "base/result.h"
#include "host/update/machine.h"

namespace ph::update {

/// Each state includes those before it.
enum class LinkState : uint8_t { present, carrier, address, ipv4 };
using LinkStates = std::map<std::string, LinkState>;  // by name

/// Returns the interfaces of this machine, without loopback. Link-local addresses do not count.
LinkStates present_interfaces();

/// Stores the working interfaces, if the running version is good. A failure is only logged.
void record_interfaces(const Machine& machine);

/// Returns the interfaces that worked in version `previous`. Without its record, any one must have an address.
LinkStates previous_interfaces(const Machine& machine, const std::string& previous);

/// Removes the record at the end of the gate. It describes the previous version, so the next update must not use it.
void forget_interfaces(const Machine& machine);

/// Names an interface that is in a lower state than before. Pure.
Result<> check_interfaces(const LinkStates& before, const LinkStates& now);

}  // namespace ph::update
