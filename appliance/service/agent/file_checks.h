// Checks of single files that need no state of a scan, for the Scanner and the SourceReader.
#pragma once

#include "service/agent/generation_table.h"

namespace ph::agent {

class Retirement;
class SourceReader;

/// Returns true if the name of the generation has its file. A file with two names keeps the one that it was found under
/// first.
bool leads_to(const SourceTree& tree, const Generation& g);
/// Needs an open descriptor. A file without a link can still have a name, through a bind mount.
bool is_deleted(const SourceTree& tree, const Generation& g);
/// Returns true if a tailed file that scans have not found for this time may be on a volume that is not mounted yet.
bool awaits_volume(const AgentOptions& options, const SourceTree& tree, const Generation& g, Duration absent_for);
/// Looks at an open tailed file before its descriptor is closed, because notifications may still be on their way.
/// Pins the descriptor if the file is deleted.
void refresh(const SourceTree& tree, GenerationTable& table, SourceReader& reader, Retirement& retirement,
             Generation& g);
/// Takes the last look at the tailed files before a stop.
void check_open(const AgentOptions& options, const SourceTree& tree, GenerationTable& table, SourceReader& reader,
                Retirement& retirement);
/// Delivers the tail copy of a file that the start cannot verify, as in a tree that was deleted or is not mounted. If
/// the file returns, each read verifies it. Positions that were sent but not copied need the full check of verify().
void read_copy_instead(GenerationTable& table, Generation& g);
/// A power cut has taken lines from the file that its tail copy has. The generation ends with the copy, and a new one
/// gets the lines behind the `intact` bytes.
Generation& outlived_by_copy(AgentStats& stats, GenerationTable& table, SourceReader& reader, Generation& g,
                             const port::FileStat& stat, uint64_t intact);
/// Returns the known files of a category's directory by name; nullopt if one of them is not in its place.
std::optional<std::map<std::string, port::FileStat>> files_in_place(const SourceTree& tree, GenerationTable& table,
                                                                    const std::string& directory);

}  // namespace ph::agent
