// CopyWatch: recognizes the copies of copy-truncate rotation. The copy x.log.1 has the bytes of x.log, so reading it
// from the beginning would deliver all lines twice. A recognized copy is read from the position that x.log had reached,
// so lines that were truncated before they were read come from the copy.
//
// Only a file with the name of a rotation and with new content can be a copy: its inode is unknown, or its content
// changed (`cp` over the previous copy). It may be a copy of a truncated generation, of the file that now has the
// original name, or of a younger rotation (`cp x.log.1 x.log.2`) or copy. Rotation by rename keeps the inode and is
// never mistaken for a copy. An empty file is not a copy yet, nor is a part of the first line.
//
// With logrotate's `olddir`, the copy lies in a directory without its log, so all tailed logs of that name are
// compared. With `extension`, it is named x.1.log, which may as well be a log of its own that begins alike. Such a file
// is a copy only if the original is truncated.
//
// Not recognized: a copy that appears more than a minute after its original was truncated and delivered.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "core/agent/source_name.h"
#include "service/agent/generation_table.h"
#include "service/agent/past_files.h"

namespace ph::agent {

class SourceReader;

class CopyWatch {
 public:
  struct Parts {
    const AgentOptions& options;
    port::Loop& loop;
    const SourceTree& tree;
    GenerationTable& table;
    SourceReader& reader;
  };

  explicit CopyWatch(const Parts& parts) : parts_(parts) {}

  enum class Verdict : uint8_t {
    unrelated,
    wait,  // empty, or another's bytes so far: wait until that is truncated, or is read as far as this goes
    copy,  // begin where the original was read to
  };
  struct Decision {
    Verdict verdict = Verdict::unrelated;
    Generation* original = nullptr;
    port::FileStat stat;  // state of the file after the decision
    bool again = false;   // wait: check again, because no event reports the end of the reason
  };
  /// Judges new content at `directory`/`name`. After a read error the verdict is to wait.
  Decision judge(const std::string& directory, const std::string& name, const SourceName& source,
                 const port::FileStat& stat);
  /// Returns the logs of which a tailed file may be a rotation. The first is the one that its name and directory give.
  std::vector<LogName> logs_of(const std::string& directory, const std::string& name, const SourceName& source) const;
  /// Returns the directories with a file that has waited for the truncation of this log.
  std::set<std::string> directories_awaiting(const LogName& log) const;
  /// Whether a known copy that grew still goes along with another file: the copying is not over.
  bool still_copied(Generation& copy, const SourceName& source);
  /// The known copy that has the bytes of a truncated generation which were in flight when the process ended; null:
  /// none.
  Generation* holder_of(Generation& truncated);

 private:
  struct Waiting {
    uint64_t size = 0;
    int64_t modified_ns = 0;
    Instant since{};
    Instant first_seen{};
    LogName log{};  // whose bytes it has
  };
  struct Live {
    Generation* original = nullptr;
    bool changes = false;  // none, but a possible copy has changed and will be checked
  };
  Live live_original(const std::vector<LogName>& logs, const SourceName& source, port::File& copy,
                     const port::FileStat& stat);
  Result<Generation*> truncated_original(const std::vector<LogName>& logs, port::File& copy, uint64_t size);
  bool may_be_original(const Generation& g, const LogName& log, const SourceName& source);
  bool unknown_original(const std::string& directory, const SourceName& source, port::File& copy,
                        const port::FileStat& stat);
  Result<bool> continues(port::File& copy, uint64_t size, Generation& live);
  static Result<bool> same_bytes(port::File& copy, port::File& original, uint64_t size);
  static Result<bool> continues_ended(port::File& copy, uint64_t size, const Generation& ended);
  static bool gone_meanwhile(port::File& copy, const port::FileStat& compared);
  Duration unchanged_for(const std::pair<std::string, std::string>& key, const port::FileStat& stat);
  void make_room();

  const Parts parts_;
  std::map<std::pair<std::string, std::string>, Waiting> waiting_;  // (directory, name)
};

}  // namespace ph::agent
