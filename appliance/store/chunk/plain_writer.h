// PlainWriter: writes the files of plain mode: one file per category, which is appended forever, followed by consumers
// and rotated by other programs. It runs on the disk thread in the sink's flush(). The loop calls committed() and
// failed() between groups.
//
// The lines of a group are durable, and acknowledged, when they are in the journal. The next group copies them to the
// file, at an offset that was stored before the first byte, and updates the store entry. After a crash at any point the
// same bytes are written again at the same place, so the file is never truncated and no line is repeated. At most one
// group waits to be copied: while copying fails, new lines are refused.
//
// A compressed log is a sequence of gzip members or zstd frames, one for each group. They are compressed before they go
// to the journal, so that a repeated write has the same bytes, also after a change of the library or settings.
//
// Files are identified by inode, not by name. If the name is now another file (rotated), is missing, or is shorter than
// the written size (copied and truncated), the lines go to the end of the present file. If a copy may be incomplete in
// the previous file, it is completed there if the directory still has that file. Otherwise the lines are written to the
// new file, which is counted as maybe_duplicate.
//
// Other users may put something in place of the file: a directory, a link, a file that the node cannot write, or one
// with a second name elsewhere. Acknowledged lines then go to a new file with the name "<file>.displaced-...", and the
// sink accepts no more lines of the category until the place is free.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "port/keyed_store.h"
#include "store/chunk/disk_files.h"
#include "store/chunk/journal.h"

namespace ph::chunk {

struct PlainCategory {
  std::string name;
  std::string base;  // <directory>/<name>: the file without its suffix
  Compression compression = Compression::none;
  std::optional<PlainEntry> stored;  // position of the next byte
  bool displaced = false;            // lines went to another file; the sink resets this

  std::string path(Compression how) const { return base + std::string(suffix_of(how)); }
  std::string path() const { return path(compression); }
};

struct PlainWork {
  PlainCategory* category = nullptr;
  std::vector<LinePart> lines;  // bytes for the file, after they are in the journal
};

struct PlainCounters {
  uint64_t files = 0;            // begun
  uint64_t late_commits = 0;     // groups that were reported as failed but are durable
  uint64_t maybe_duplicate = 0;  // copies that were repeated because the file of the first attempt is missing
  uint64_t displaced = 0;        // copies that went to another file, because another entry is in place of the log
};

class PlainWriter {
 public:
  PlainWriter(port::Files& files, port::KeyedStore& store, OpenFiles& open_files, CutBytes& cut, Compressor& compressor,
              std::string directory, std::string journal_directory, size_t sync_each_max)
      : files_(files),
        store_(store),
        open_(open_files),
        cut_(cut),
        compressor_(compressor),
        directory_(std::move(directory)),
        sync_(files, directory_, sync_each_max),
        journal_(files, std::move(journal_directory)) {}

  /// At start: finds the records of the journal that may not be copied yet.
  Result<> open(const std::function<PlainCategory&(std::string_view name)>& category);
  /// Copies the previous group, then makes this group durable in the journal.
  Result<> flush(std::vector<PlainWork>& group, commit::DeferredSyncs* deferred);
  void add_entries(port::WriteBatch& entries) const;
  /// The group of the last flush() is durable. Returns true if its lines must now be copied.
  bool committed();
  void failed();
  /// Returns true if lines wait to be copied, or the store must be read: call flush() again.
  bool owes() const { return !backlog_.empty() || store_uncertain_; }
  const PlainCounters& counters() const { return counters_; }
  /// Returns the reason why the journal cannot be copied now; empty if it can.
  const std::string& trouble() const { return trouble_; }
  uint64_t journal_damaged() const { return journal_.damaged(); }

 private:
  struct Copy {
    PlainCategory* category = nullptr;
    Compression compression = Compression::none;
    std::vector<LinePart> bytes;
    std::string path = {};  // location of the file; usually category->path(compression)
    PlainEntry to = {};
    PlainEntry after = {};
  };
  Result<> ask_store();
  Result<> copy_backlog();
  Result<> resolve(Copy& copy, port::WriteBatch& assignments);
  Result<> assign(Copy& copy, const std::optional<port::FileStat>& named, port::WriteBatch& assignments);
  Result<std::unique_ptr<port::File>> open_displaced(Copy& copy);
  bool denies(const std::string& path, FileId file);
  Result<std::optional<std::string>> find(FileId id, uint64_t size_min);
  Result<> write(Copy& copy);
  Result<> append(std::vector<PlainWork>& group, commit::DeferredSyncs* deferred);
  Result<> compress(PlainWork& work);

  port::Files& files_;
  port::KeyedStore& store_;
  OpenFiles& open_;
  CutBytes& cut_;
  Compressor& compressor_;
  std::string directory_;
  GroupSync sync_;
  Journal journal_;
  std::string buffer_;
  JournalMark mark_;       // value in the store
  JournalMark next_mark_;  // value after this group
  std::vector<Copy> backlog_;
  bool attempted_ = false;  // the backlog may have been written completely or in part
  bool copied_ = false;     // by this group
  bool wrote_ = false;      // this group changed data that the store must record
  bool store_uncertain_ = false;
  std::vector<PlainWork> journaled_;  // by this group: the next backlog
  PlainCounters counters_;
  std::string trouble_;
};

}  // namespace ph::chunk
