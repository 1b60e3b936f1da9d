// IdleFiles: closes tailed files that are delivered and have had no write for a minute, because an open descriptor
// prevents an unmount. The next change opens them again. Owned by the SourceReader.
//
// A program can append to a closed file and delete it before the agent has opened it. Nothing can save these lines, but
// the notification of the write shows that there were some, and raises an alarm (lost_files.h).
#pragma once

#include <map>
#include <memory>
#include <string>
#include <utility>

#include "service/agent/generation_table.h"

namespace ph::agent {

class Retirement;
class SourceReader;

class IdleFiles {
 public:
  struct Parts {
    const AgentOptions& options;
    port::Loop& loop;
    const SourceTree& tree;
    GenerationTable& table;
    SourceReader& reader;
    Retirement& retirement;
  };

  explicit IdleFiles(const Parts& parts) : parts_(parts), timer_(parts.loop.make_timer()) {}

  void start() { sweep(); }
  void stop() { timer_->cancel(); }
  /// Follows a file to a new name.
  void renamed(const Generation& g);
  /// Notes a notification about a name. Returns true if a closed file had it.
  bool notified(const std::string& directory, const std::string& name, bool written);

 private:
  struct Closed {
    StreamId id;
    bool name_taken = false;  // by an open file, whose writes must not count
  };

  void sweep();
  bool may_close(Generation& g);

  const Parts parts_;
  std::unique_ptr<port::Timer> timer_;
  std::map<std::pair<std::string, std::string>, Closed> closed_;  // by directory and name
};

}  // namespace ph::agent
