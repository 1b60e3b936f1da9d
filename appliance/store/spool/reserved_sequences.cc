#include "store/spool/reserved_sequences.h"

#include "base/coding.h"
#include "codec/event/block.h"
#include "codec/event/passed_over.h"
#include "store/spool/segment_format.h"

namespace ph::spool {

ReservedSequences::ReservedSequences(const SegmentLogOptions& options)
    : key_(store_prefix(options.name) + "reserved"),
      disk_run_(options.disk_run),
      permitted_(options.readable_unsynced) {}

/// A machine resumes from a snapshot of its memory, takes an event, and crashes. Its receiver has another event at that
/// position, and more behind it. A filler would explain those as lost in a power cut, and the new event would count as
/// received. But a crash alone loses no record, so no filler is needed, and the link notices the difference.
uint64_t ReservedSequences::maybe_lost_until(ByteView entry) const {
  constexpr size_t kNumber = sizeof(uint64_t);
  if (entry.size() < kNumber) return 0;
  const bool same_run = disk_run_ != 0 && entry.size() == 2 * kNumber && load_key(entry.data() + kNumber) == disk_run_;
  return same_run ? 0 : load_key(entry.data());
}

bool ReservedSequences::covers(uint64_t end, port::WriteBatch& entries) {
  if (!permitted_) return false;
  if (end <= end_) return true;
  end_ = end + kAhead;
  std::string value;
  put_key(value, end + kAhead);
  put_key(value, disk_run_);
  entries.put(key_, std::move(value));
  return false;
}

/// Covers nothing, but release() still removes the entry of an earlier group.
void ReservedSequences::group_failed() {
  if (end_ > 0) end_ = 1;
}

void ReservedSequences::release(port::WriteBatch& entries) {
  if (permitted_.exchange(false) && end_ > 0) entries.remove(key_);
}

Slice filler_block(uint64_t epoch, uint64_t first, uint64_t last) {
  event::Block block;
  block.gap = true;
  block.topic = event::kPassedOver;
  block.id = {NodeId{}, StreamId{epoch}, first, last};
  block.events = 0;
  return Slice(event::encode(block));
}

bool is_filler(const Record& record) {
  if (record.events > 0 || record.damaged) return false;
  const auto block = event::decode(record.block);
  return block && block->gap && block->topic == event::kPassedOver;
}

}  // namespace ph::spool
