// ArchiveIndex: finds the compressed files of a directory, and the log of which each is a rotation, by their names
// (docs/identity.md). A name only selects candidates; LostFiles compares the content. Owned by LostFiles.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/past_files.h"
#include "store/chunk/compressor.h"

namespace ph::agent {

class GenerationTable;

struct Archive {
  std::string directory;
  std::string name;
  std::string plain_name;
  std::optional<chunk::Compression> how;  // nullopt: a format that the agent cannot read
  port::FileStat stat{};

  /// Returns nullopt if the name is not that of a compressed file.
  static std::optional<Archive> named(const std::string& directory, const std::string& name);
};

class ArchiveIndex {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    const SourceTree& tree;
    GenerationTable& table;
  };

  explicit ArchiveIndex(const Parts& parts) : parts_(parts) {}

  /// Returns the archives in a directory that are named after the log, the oldest first. With `unnamed`, the latest of
  /// those that are named after no log follow.
  std::vector<Archive> of(const LogName& log, const std::string& directory, bool unnamed);
  /// Returns the directories up to two levels below one of a tree, as far as their number is small.
  std::vector<std::string> directories_below(const std::string& directory);
  struct Owner {
    const Generation* latest = nullptr;  // null: the name leads to no log
    bool sibling = false;                // the archive was a log of its own, as app.2.log.gz beside app.1.log
  };
  /// Returns the log after which an archive is named.
  Owner owner_of(const Archive& archive);
  /// Returns the logs of a directory, as far as their number is small.
  std::set<LogName> logs_in(const std::string& directory);
  /// The content of an archive has shown that such names are rotations of this log.
  void learn(const Archive& archive, const LogName& log);
  /// Returns the names of the logs whose content a file of this name can have, the most specific first.
  static std::vector<std::string> originals_of(const std::string& name);

 private:
  struct Listing {
    std::map<LogName, std::vector<Archive>> archives;  // the empty name has those of no log
    std::vector<std::string> directories;
  };
  struct Logs {
    std::set<LogName> all;
    std::map<std::string, StreamId> dated;     // by base name
    std::map<std::string, StreamId> numbered;  // by name without digits
  };
  const Logs& logs_of(const std::string& directory);
  const Listing& listing_of(const std::string& directory);
  const Generation* latest_of(const LogName& log);
  const Generation* named_owner(const Archive& archive);
  bool excluded(const std::string& directory, const std::string& name) const;
  void keep_for_turn();

  const Parts parts_;
  std::map<LogName, LogName> learned_;  // by directory and base name of an archive
  // For one turn of the loop:
  std::map<std::string, Listing> listings_;
  std::map<LogName, StreamId> latest_;
  std::optional<std::map<std::string, Logs>> logs_;  // by directory
  bool kept_ = false;
};

}  // namespace ph::agent
