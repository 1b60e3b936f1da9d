// HeldCopy: the copy of another node's log on this node's disk.
#pragma once

#include <deque>
#include <memory>

#include "service/mirror/context.h"
#include "service/mirror/records.h"

namespace ph::mirror {

/// Returns the name of a copy in the store and in the directory.
std::string copy_name(uint64_t copy);
/// Deletes the files of a copy, and then its record. Any thread.
Result<> remove_copy(port::Files& files, port::KeyedStore& store, const std::string& directory,
                     const std::string& name);

class HeldCopy {
 public:
  /// Errors: of the store, file.*, spool.newer_version.
  static Result<std::unique_ptr<HeldCopy>> open(Context& context, CopyRecord record);
  HeldCopy(Context& context, CopyRecord record, std::unique_ptr<spool::SegmentLog> log);
  ~HeldCopy();

  /// Returns the state on disk.
  const CopyRecord& record() const { return durable_; }
  /// Returns true if the request follows the previous one.
  bool continued_by(const Append& request) const;
  void append(Append request, port::Peers::Respond respond);
  /// Replaces the record, in one commit with `needs` and `with`. Requires !writing().
  void store(CopyRecord fresh, std::vector<commit::Participant*> needs, port::WriteBatch with,
             std::move_only_function<void(const Result<>&)> done);
  bool writing() const { return writes_ > 0 || log_->committing(); }
  spool::SegmentLog& log() const { return *log_; }

 private:
  /// The records of the log below `sequence` have the positions below `position`.
  struct Mark {
    uint64_t position = 0;
    uint64_t sequence = 0;
    uint64_t bytes = 0;  // since the previous mark
  };

  void mark(uint64_t sequence, uint64_t bytes);
  void release_settled();

  Context& context_;
  const std::unique_ptr<spool::SegmentLog> log_;
  CopyRecord durable_;
  CopyRecord accepted_;  // with the writes that are open
  size_t writes_ = 0;
  std::deque<Mark> marks_;  // one for each segment; records from before the start have one together
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::mirror
