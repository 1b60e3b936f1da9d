#include "store/spool/reserved_sequences.h"

#include "base/coding.h"
#include "codec/event/block.h"
#include "codec/event/passed_over.h"
#include "store/spool/segment_format.h"

namespace ph::spool {

ReservedSequences::ReservedSequences(const SegmentLogOptions& options)
    : key_(store_prefix(options.name) + "reserved"), permitted_(options.readable_unsynced) {}

uint64_t ReservedSequences::end_of(ByteView entry) {
  return entry.size() < sizeof(uint64_t) ? 0 : load_key(entry.data());
}

bool ReservedSequences::covers(uint64_t end, port::WriteBatch& entries) {
  if (!permitted_) return false;
  if (end <= end_) return true;
  end_ = end + kAhead;
  std::string value;
  put_key(value, end + kAhead);
  entries.put(key_, std::move(value));
  return false;
}

/// After a failure it covers nothing, but release() still removes the entry of an earlier group.
void ReservedSequences::group_ended(bool written) {
  if (!written && end_ > 0) end_ = 1;
  synced_end_ = end_;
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
