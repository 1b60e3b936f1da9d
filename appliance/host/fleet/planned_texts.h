// Decides whether the configuration of a gateway still has the keys that a plan gave it.
//
// A digest in AgentState is of the keys as one release writes them. Another release may omit, rename or reorder keys,
// and so get another digest of the same file. Hence the digest only names a text: the agent keeps a copy of that
// configuration in revisions/plan-DIGEST, and the running release reads both the copy and the file.
//
// Release 0.5.0 ignores the copies, and compares the digests with its own.
#pragma once

#include <cstdint>
#include <string>

#include "host/fleet/agent_state.h"
#include "host/fleet/planned_config.h"

namespace ph::host {

/// Returns true if the file has the keys of the configuration that this digest of AgentState names.
bool has_planned_keys(const PlannedConfig& config, const std::string& digest);

enum class Digests : uint8_t { unchanged, renewed };

/// Makes the missing copies from the revisions or the file. Only a text that has the digest counts, so no edit becomes
/// a copy. A digest of a release before 0.5.0 is renewed, so that it also holds after a rollback; the caller then
/// stores the state. If a copy cannot be written, the next call tries again.
Digests keep_planned_texts(const PlannedConfig& config, AgentState& state);

/// Removes the copies that the stored state does not name. `file` is the path of posthouse.toml.
void remove_unused_texts(const std::string& file, const AgentState& state);

}  // namespace ph::host
