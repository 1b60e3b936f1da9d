// The machine's journal as events: entries of `journalctl -o json` become lines of a source file, which the agent
// delivers like those of any producer. docs/design.md explains why journald does not send them itself.
//
// Each entry becomes a line once. commit() syncs the lines before it saves the position, the cursor of the last entry;
// if it is interrupted in between, open() finds the last entry in the source file.
//
// Entries of the node and of this intake are left out: each event could cause a log line, and each line an event.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/result.h"

namespace ph::host {

inline constexpr std::string_view kJournalCategory = "journal";
/// Undelivered bytes of the category, also limited by the size of the disk. At this size the intake pauses, and
/// journald deletes the entries above its own limits; they are counted.
inline constexpr uint64_t kJournalWaitingMax = 256ULL * 1024 * 1024;
inline constexpr uint64_t kJournalDiskPart = 8;            // at most one eighth of the disk
inline constexpr size_t kJournalEntryMax = 1024UL * 1024;  // a longer entry is dropped and counted

namespace journal_errors {
inline constexpr ErrorCode failed{"journal.failed"};
}

class JournalIntake {
 public:
  /// `source_directory` is agent.dir; `state_file` holds the position.
  JournalIntake(std::string source_directory, std::string state_file);

  /// Reads the position. Without one the cursor is empty.
  Result<> open();
  const std::string& cursor() const { return position_.cursor; }

  /// Takes one entry, an object as JSON without newline.
  void add(std::string_view entry);
  /// Counts an entry that is longer than kJournalEntryMax.
  void add_oversize() { drop(1); }
  /// Bytes that commit() has to write.
  size_t buffered() const { return lines_.size() - written_; }
  /// Appends the lines to the source file, syncs them and saves the position. After an error, call it again.
  Result<> commit();

  /// Returns the size of the category's files that are not delivered yet.
  uint64_t waiting_bytes() const;
  uint64_t waiting_bytes_max() const;
  /// Entries since the first start that the journal lost, or this object dropped.
  uint64_t dropped() const { return position_.dropped; }

 private:
  struct Position {
    std::string cursor;
    uint64_t dropped = 0;
    uint64_t file_inode = 0;  // the source file, and its size after the last commit
    uint64_t file_bytes = 0;
  };
  void take_position(std::string_view entry);
  void drop(uint64_t entries);
  void find_unsaved_lines();
  Result<> save() const;
  std::string source_file() const;

  std::string source_directory_;
  std::string state_file_;
  Position position_;
  std::string lines_;
  size_t written_ = 0;  // bytes of lines_ that are in the source file
};

}  // namespace ph::host
