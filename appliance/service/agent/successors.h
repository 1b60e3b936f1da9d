// Successors: recognizes a new file as the continuation of a tailed one that has lost its place (docs/identity.md).
// It has no state of its own.
//
// rsync replaces a log by a longer copy, and a volume returns with another device number. Such a file has a new
// identity, but reading it from its beginning would repeat all lines. It continues its predecessor if it has that
// file's name or the name of one of its rotations, and if it has all fingerprints of that file. A file that is still in
// its place has no successor, so two logs with the same beginning stay distinct.
#pragma once

#include <optional>
#include <string>

#include "service/agent/past_files.h"

namespace ph::agent {

class GenerationTable;
class LostFiles;
class Retirement;
class SourceReader;

class Successors {
 public:
  struct Parts {
    const AgentOptions& options;
    port::Loop& loop;
    const SourceTree& tree;
    TailStats& tail_stats;
    GenerationTable& table;
    SourceReader& reader;
    Retirement& retirement;
    LostFiles& lost_files;
  };

  explicit Successors(const Parts& parts) : parts_(parts) {}

  struct Predecessor {
    KnownContent content;
    LogName log;
    Generation* present = nullptr;  // null: its generation has ended
    bool complete = false;          // false: the new file has only a part of it so far, and is still being written
  };
  /// Returns the longest predecessor of a file.
  std::optional<Predecessor> find(const std::string& directory, const std::string& name, const port::FileStat& stat);
  /// Continues a complete predecessor in the file. Returns the generation of the file.
  Generation& take_over(const Predecessor& from, Place place, const port::FileStat& stat);
  /// Returns the generation that had this file under another device number, and continues it here; null if none had.
  Generation* follow_device(const std::string& directory, const std::string& name, const port::FileStat& stat);

 private:
  struct Candidate {
    port::File& file;
    port::FileStat stat;
    std::string first_bytes;
  };
  std::optional<Predecessor> present_in(Generation& g, const Candidate& candidate);
  std::optional<Predecessor> past_in(const KnownContent& known, const Candidate& candidate) const;

  const Parts parts_;
};

}  // namespace ph::agent
