// Marks: fingerprints of a source file at its last rounds of syncs. After a power cut they show where its old lines
// end, also if a producer has appended others before the agent starts (docs/power_cuts.md).
//
// Store entry a/m/<8 id, big-endian>:
//   u8 version 1; for each mark, ascending: varint end, varint length, u64 hash
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class Ledger;
class SourceReader;

std::string marks_key(StreamId id);

/// Adds a mark at the cursor of the slowest target. Returns true if the marks replace the sync of this round, which
/// needs `delivered`.
bool mark_instead_of_sync(Ledger& ledger, Generation& g, bool delivered);
/// Call before the cursor moves to `next`. Adds a mark at the cursor if it leaves the synced part of its file.
void mark_before_unsynced(Ledger& ledger, const Cursor& c, uint64_t next);
/// Adds a mark at the fastest reader of a file that the agent does not sync.
void mark_without_sync(Ledger& ledger, Generation& g);
std::string encode_marks(const Generation& g);
void store_marks(Ledger& ledger, Generation& g);

/// Loads the marks at a start. If a power cut has taken delivered or copied lines from the file, which now has `size`
/// bytes, returns the last position that a fingerprint proves, or 0. Errors: file.*, of the store.
Result<std::optional<uint64_t>> recover_marks(const AgentRun& run, port::KeyedStore& store, SourceReader& reader,
                                              Generation& g, uint64_t size);

}  // namespace ph::agent
