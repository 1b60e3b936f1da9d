// OutrunLogs: finds the logs whose rotation has deleted files during a stop that the agent had not finished
// (docs/identity.md). Owned by LostFiles.
//
// With `rotate 1`, a second rotation deletes the file that the agent was reading, with all lines that it got since the
// stop. That the file is gone does not show this: jobs and pods delete their logs too. It shows if the log also has a
// rotation that was written during the stop, and is therefore younger than the missing file.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <utility>

#include "service/agent/past_files.h"

namespace ph::agent {

class OutrunLogs {
 public:
  using Report = std::function<void(const LogName&)>;
  OutrunLogs(port::Loop& loop, const PastFiles& past, Report report)
      : loop_(loop), past_(past), report_(std::move(report)), timer_(loop.make_timer()) {}

  /// Takes the stored generations, the oldest first. `displaced`: it is the current file, and not in its place.
  void load(const Generation& g, bool displaced);
  /// A generation has begun for a file that was last written during the stop.
  void note_unseen(const Generation& g);
  void note_end(const Generation& g);
  /// The content of a generation was found, under any name.
  void note_found(const LogName& log, StreamId id);

 private:
  struct Signs {
    StreamId current;  // at the stop
    bool vanished = false;
    bool rotated = false;
  };
  void judge_soon(const Signs& signs);

  port::Loop& loop_;
  const PastFiles& past_;
  Report report_;
  std::unique_ptr<port::Timer> timer_;
  std::map<LogName, Signs> logs_;
};

}  // namespace ph::agent
