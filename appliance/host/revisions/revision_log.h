// RevisionLog: the numbered revisions of posthouse.toml, and the change that waits for confirmation.
//
// Files in <directory of posthouse.toml>/revisions/, mode 0700:
//   <number>.toml  text of a revision; changed only to keep access rules current (stored_credentials.h)
//   <number>.first the text before such a change, which `config rollback` returns to
//   <number>.files the files that it has changed (file_history.h)
//   state.json     {"schema": 1, "current": number, "version": text, "pending": null or
//                   {"revision", "previous", "until_ms", "moves": [[route, target, route, target], ...]},
//                   "revisions": [{"revision", "applied_at_ms", "version", "applied_by", "origin", "state"}, ...]}
//                  A version skips the revisions with a newer "version", so that member has Revision::readable_from.
//                  Where "applied_by" is missing, "version" stands for both.
//   lock           held with flock() while a process changes anything here or in posthouse.toml
// Every file is replaced atomically and synced. If state.json is missing or malformed, the revisions that have a text
// are taken as applied. At most kRevisionsMax revisions are kept; the oldest ones are removed.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "host/helper/descriptor.h"
#include "host/revisions/features.h"

namespace ph::host {

inline constexpr size_t kRevisionsMax = 100;
/// Maximum size of all <number>.files. Beyond it, the oldest revisions are removed, too.
inline constexpr size_t kRevisionFilesMax = 48UL << 20;

enum class RevisionState : uint8_t {
  pending,   // in use, not confirmed
  applied,   // the node ran with it
  reverted,  // taken back: not confirmed in time, or on request
  failed,    // the node did not start with it
  unused,    // an edit of posthouse.toml that the node does not use
};
std::string_view name_of(RevisionState state);

struct Revision {
  uint64_t number = 0;
  WallTime applied_at{};
  std::string version;  // of the posthouse that applied it
  std::string origin;   // how it was made, for a person
  RevisionState state = RevisionState::applied;
  std::string readable_from{};  // oldest version that reads the text; add() sets it
};

/// A queue of unsent events that moves from one target to another.
struct QueueMove {
  std::string from_route, from_target, to_route, to_target;
  QueueMove reversed() const { return {to_route, to_target, from_route, from_target}; }
};

struct PendingChange {
  uint64_t revision = 0;
  uint64_t previous = 0;
  WallTime until{};
  std::vector<QueueMove> moves;  // to be reversed if the change is taken back
};

class RevisionLog {
 public:
  /// Takes the lock of the directory, which is made if it is missing, and loads the state. Waits for the lock up to
  /// `wait`; processes get it in the order of their calls. `table` tells which version reads a new text.
  /// Errors: revisions.locked, file.*
  static Result<RevisionLog> open(std::string directory, Duration wait, Features table = features());
  /// Loads the state without the lock; for reading only. A missing directory is an empty log.
  static RevisionLog read(std::string directory);

  Features feature_table() const { return features_; }
  uint64_t current() const { return current_; }
  const std::string& version() const { return version_; }
  const std::optional<PendingChange>& pending() const { return pending_; }
  const std::vector<Revision>& revisions() const { return revisions_; }
  const Revision* find(uint64_t number) const;
  /// Returns the text of a revision. Errors: revisions.unknown, file.*
  Result<std::string> text(uint64_t number) const;
  std::string files_path(uint64_t number) const { return directory_ + "/" + std::to_string(number) + ".files"; }

  /// Stores the text durably as the next revision and returns its number. The state changes with the next save().
  Result<uint64_t> add(std::string_view text, Revision revision);
  Result<> replace_text(uint64_t number, std::string_view text);
  /// Like replace_text(), but keeps the first text.
  Result<> correct_text(uint64_t number, std::string_view text);
  /// Like text(), without the changes of correct_text().
  Result<std::string> first_text(uint64_t number) const;
  void set_state(uint64_t number, RevisionState state);
  void set_current(uint64_t number) { current_ = number; }
  void set_version(std::string version) { version_ = std::move(version); }
  void set_pending(std::optional<PendingChange> pending) { pending_ = std::move(pending); }
  /// Writes the state durably and removes the texts of revisions that are no longer kept.
  Result<> save();

 private:
  explicit RevisionLog(std::string directory) : directory_(std::move(directory)) {}
  std::string path_of(uint64_t number) const { return directory_ + "/" + std::to_string(number) + ".toml"; }
  std::string first_path(uint64_t number) const { return directory_ + "/" + std::to_string(number) + ".first"; }
  bool load_state();
  void find_texts();

  std::string directory_;
  Descriptor lock_;
  Features features_ = features();
  uint64_t current_ = 0;
  uint64_t next_ = 1;
  std::string version_;
  std::optional<PendingChange> pending_;
  std::vector<Revision> revisions_;  // ascending
};

namespace revision_errors {
inline constexpr ErrorCode locked{"revisions.locked"};    // another process changes the configuration
inline constexpr ErrorCode unknown{"revisions.unknown"};  // no such revision
}  // namespace revision_errors

}  // namespace ph::host
