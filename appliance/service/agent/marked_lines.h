// MarkedLines: the lines that the source files had for one target at one time, as port::EventSource::Mark. It is owned
// by the flush that waits for them, and must not be called after the end of the agent.
//
// Files in a backlog (backlogs.h) have no cursor yet. If there are any, the ends of all files are marked when the
// youngest of them has got its cursor. That includes some later lines, but no endless number of them.
//
// A last line without a newline may still be written, so it is not sent. The mark gives its writer a moment, and then
// leaves it to MarkedLastLines, which names the file.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "service/agent/backlogs.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class MarkedLines {
 public:
  MarkedLines(port::Loop& loop, GenerationTable& table, Backlogs& backlogs, const AgentSource& source);
  /// Returns true if the target has settled all of them.
  bool operator()();

 private:
  void mark_files();
  bool waits(const Generation& g, uint64_t end) const;

  port::Loop& loop_;
  GenerationTable& table_;
  Backlogs& backlogs_;
  const AgentSource& source_;
  std::map<std::string, Backlogs::Key> youngest_;    // the youngest file, by directory
  std::vector<std::pair<StreamId, uint64_t>> ends_;  // of the generations that may still wait
  const Instant newline_by_;
};

/// See Agent::mark_last_lines().
class MarkedLastLines {
 public:
  MarkedLastLines(const AgentOptions& options, port::Loop& loop, const GenerationTable& table);
  std::vector<UnfinishedLine> operator()() const;

 private:
  uint64_t marked_end(const Generation& g) const;

  const AgentOptions& options_;
  port::Loop& loop_;
  const GenerationTable& table_;
  const WallTime marked_at_;
  std::map<StreamId, uint64_t> ends_;
};

}  // namespace ph::agent
