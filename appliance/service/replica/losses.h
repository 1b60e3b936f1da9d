// Counts the data that a cluster gives up with a node, from the store of another node. That node may be stopped.
#pragma once

#include "core/members/roster.h"
#include "port/keyed_store.h"
#include "service/replica/records.h"

namespace ph::replica {

/// Counts the sessions of these shards of the node, and the messages for them. Errors: of the store.
Result<members::Loss> loss_of_shards(port::KeyedStore& store, const std::string& node, const Names& shards,
                                     WallTime now);
/// Does the same for those shards of the node of which the store has no complete copy.
Result<members::Loss> loss_in_recovery(port::KeyedStore& store, const std::string& node, WallTime now);

}  // namespace ph::replica
