// The delays of file shares, in tailed files (docs/identity.md). A share can report an earlier size, and it can show
// zeros in the place of bytes that have not reached its server yet. Both look like other content, which would be read
// from its beginning again. So the agent waits for a few seconds before it believes them.
#pragma once

#include <optional>

#include "service/agent/generation_table.h"

namespace ph::agent {

class SourceReader;

/// Returns true while a file that seems truncated may only have a stale size.
bool may_be_stale(const AgentOptions& options, port::Loop& loop, SourceReader& reader, Generation& g,
                  const port::FileStat& stat);
/// Returns true if the zeros at a position are to be read as they are. Otherwise it may set the time of the next try.
bool zeros_are_final(const AgentOptions& options, port::Loop& loop, Generation& g, port::File& file, uint64_t position,
                     std::optional<Duration>& again);
/// Returns the size of `bytes`, which the file has at a position, up to the first zeros that are not final.
size_t size_before_zeros(const AgentOptions& options, port::Loop& loop, Generation& g, port::File& file,
                         uint64_t position, ByteView bytes, std::optional<Duration>& again);
/// Returns the first bytes of a file, as far as they will not change.
ByteView lasting_prefix(const AgentOptions& options, const Generation& g, ByteView first_bytes);

}  // namespace ph::agent
