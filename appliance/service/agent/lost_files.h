// LostFiles: finds the content of a tailed file that has lost its name (docs/identity.md): in a descriptor that the
// agent had before a reload, or in an *archive*, a rotation compressed by gzip or zstd. The generation then continues
// like a deleted file that is still open. Owned by the agent.
//
// Store key a/tailed: i64, the time in nanoseconds at which a tailed file last began or ended. The content of an older
// archive is delivered, or dates from before the agent.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/archive_index.h"
#include "service/agent/archive_placeholders.h"
#include "service/agent/outrun_logs.h"
#include "service/agent/past_files.h"
#include "service/agent/source_options.h"
#include "service/agent/unpacked_file.h"

namespace ph::agent {

class GenerationTable;
class Ledger;
class Retirement;
class Scanner;
class SourceReader;

class LostFiles {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    port::KeyedStore& store;
    const SourceTree& tree;
    TailStats& tail_stats;
    GenerationTable& table;
    Ledger& ledger;
    SourceReader& reader;
    Retirement& retirement;
    Scanner& scanner;
  };

  explicit LostFiles(const Parts& parts)
      : parts_(parts),
        index_({parts.options, parts.run, parts.loop, parts.tree, parts.table}),
        timer_(parts.loop.make_timer()) {}

  /// The decisions of the scanner.
  struct Selection {
    std::function<bool(const std::string&)> enters;             // a directory below one that it lists
    std::function<std::optional<Place>(const Archive&)> admit;  // as a log of its own
  };

  /// Continues the stored generations whose files are gone, and begins one for each archive that was written entirely
  /// while the agent was stopped. Call it before the first scan. Errors: of the store.
  Result<> load(Selection selection);
  /// Continues a generation whose file is gone in its archive, as far as that is intact. Returns false if there is
  /// none, or no descriptor for it. If the archive is still being written, the generation waits for it without a file.
  bool resume(Generation& g) { return resume(g, true); }
  /// Continues a deleted file that is read to its end in its archive, from which lines that a relay loses are resent.
  /// Returns false if it has none, or if that is deleted too.
  bool keep_as_spare(Generation& g);
  /// Returns true if an archive may have the content of the generation.
  bool has_archives(const Generation& g) {
    return is_tailed(parts_.options, g) && !index_.of(log_of(g), g.directory, false).empty();
  }
  /// Reports a file that the scan skips. If it is a new archive of a tailed file, a generation begins for it unless its
  /// content is known: a stopped, busy or frozen agent can miss the whole life of a file.
  void noticed(const std::string& directory, const std::string& name, const port::FileStat& stat);
  void examine_noticed();
  /// Returns true if a file was made since the agent began to read its directory, and no forgotten generation has it.
  bool is_new(const std::string& directory, const port::FileStat& stat) const;
  void note_begin(const Generation& g);
  /// `read_to_end`: the agent has had the file open since its deletion.
  void note_end(const Generation& g, bool read_to_end);
  /// The file of a stored generation was found and has its content.
  void note_verified(const Generation& g) { outrun_.note_found(log_of(g), g.id); }
  PastFiles& past() { return past_; }
  /// Leaves the descriptors of deleted files to the next agent of this process.
  void hand_over();
  void add_alarms(std::vector<AgentAlarm>& to) const;

 private:
  /// The part of an archive that other generations have.
  struct Overlap {
    bool whole = false;
    bool undecided = false;  // a generation that has lost its file may continue in it
    uint64_t bytes = 0;
    Generation* ended = nullptr;  // has the whole of it, and is not forgotten yet
  };

  /// The last look at an archive that a compressor has not finished.
  struct Awaited {
    Identity archive;
    uint64_t state = 0;
  };

  bool resume(Generation& g, bool is_gone);
  bool resume_in_any(Generation& g, bool is_gone);
  bool resume_in(Generation& g, const Archive& archive, bool is_gone);
  bool follow_placeholder(const Generation& g);
  bool written_within(const Archive& archive, Duration time) const;
  void await(Generation& g, const Archive& archive);
  void examine_later(const Archive& archive);
  void look_again_soon();
  void look_again();
  uint64_t read_before_cut(const Archive& archive, UnpackedFile& file) const;
  std::shared_ptr<UnpackedFile> open(const Archive& archive);
  uint64_t bytes_max() const;
  int64_t store_time();
  bool in_place(Generation& g);
  void adopt(Generation& g, std::shared_ptr<port::File> file, const port::FileStat& stat);
  void examine(const Archive& archive);
  bool settle(const Archive& archive);
  void examine_made_in_stop();
  Overlap overlap_of(const Archive& archive, const LogName& owner, bool sibling, UnpackedFile& file);
  bool continue_truncated(Generation& g, const Archive& archive, const std::shared_ptr<UnpackedFile>& file);
  Generation& begin_unseen(Place place, const Archive& archive, UnpackedFile& file, uint64_t start);
  void note_examined(const Archive& archive, bool taken);
  void report_rest(const Archive& archive, UnpackedFile::End end, UnpackedFile& file);
  void report_unreadable(const Archive& archive, const LogName& owner);
  void report(const std::string& path, std::string text);

  const Parts parts_;
  Selection selection_;
  ArchiveIndex index_;
  ArchivePlaceholders placeholders_{parts_.tree, parts_.table};
  PastFiles past_;
  OutrunLogs outrun_{
      parts_.loop, past_, [this](const LogName& log) {
        report(source_path(parts_.options, log.directory, log.original),
               "it was rotated while the agent was stopped, and the file that the agent had been reading is gone");
      }};
  std::unique_ptr<port::Timer> timer_;
  std::set<std::pair<std::string, std::string>> noticed_;  // directory and name
  std::map<uint64_t, bool> examined_;                      // by a hash of an archive's state; true: it has a generation
  std::map<LogName, StreamId> displaced_;                  // current files that the start has not found in their place
  std::map<LogName, std::pair<int64_t, uint64_t>> compressed_in_stop_;  // their archives: birth, rotation number
  std::set<std::optional<size_t>> read_before_;  // trees with stored generations; nullopt: agent.dir
  std::map<std::string, AgentAlarm> missed_;     // by path
  std::map<StreamId, Awaited> awaited_;
  std::set<std::pair<std::string, std::string>> unfinished_;  // as noticed_, for the next look
  std::map<std::pair<uint64_t, uint64_t>, CursorFingerprint>
      cuts_;  // by device and inode: the end of the readable lines
  std::unique_ptr<port::Timer> look_timer_ = parts_.loop.make_timer();
  int64_t newest_archive_ns_ = 0;  // just after its birth
  int64_t changed_ns_ = 0;         // a/tailed at the start
  int64_t started_ns_ = 0;
  std::shared_ptr<UnpackedFile::Lanes> lanes_ = std::make_shared<UnpackedFile::Lanes>();
};

}  // namespace ph::agent
