// The lines of a container that a rotation has divided: the runtime rotates by size, also between two parts of a line.
//
// Such a line belongs to the file of its first part, whose reader looks ahead into the next file. That file then
// passes over the last parts. Only memory holds this fact (FileSettings::joined_until). Without it, as after a restart
// in between, the last parts become an event of their own, which repeats them but never loses them.
#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

/// Returns up to `size` bytes before the cursor. They continue in the previous file of the log, if that exists.
Result<std::string> bytes_before(const SourceTree& tree, GenerationTable& table, const Cursor& c, port::File& file,
                                 size_t size);
/// Returns up to `size` bytes from the beginning of the next file of the log; empty if there is none.
std::string bytes_of_next_file(const SourceTree& tree, GenerationTable& table, const Generation& g, size_t size);

/// Returns true if the reader of this cursor has not yet had the end of the previous file.
bool previous_file_is_unread(GenerationTable& table, const Cursor& c);
/// Lets the next file pass over the records that this cursor has joined, unless a target may have got the line without.
void note_joined(const AgentRun& run, port::Loop& loop, GenerationTable& table, const Cursor& c,
                 const std::array<uint64_t, 2>& until);

}  // namespace ph::agent
