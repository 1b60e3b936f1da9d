#include "core/agent/record_packer.h"

#include <memory>
#include <utility>

#include "base/coding.h"
#include "codec/event/passed_over.h"

namespace ph::agent {

RecordPacker::RecordPacker(event::Block head, size_t bytes_expected) : block_(std::move(head)) {
  block_.id.last = block_.id.first;
  payload_.reserve(bytes_expected);
}

void RecordPacker::add(const event::Record& record, ByteView fields, uint64_t last, WallTime accepted_at) {
  const bool is_event = record.kind == event::RecordKind::event, filtered = record.kind == event::RecordKind::filtered;
  const bool flagged = record.unterminated || record.truncated || record.piece;
  const bool resized = is_event && record.bytes.size() + 1 != last - position();
  const bool shares = is_event && !flagged;
  const bool has_room = block_.events > 0 && block_.events < event::kResizedLinesMax && !block_.atomic();
  if (filtered ? filtered_ == 0 : !shares || !has_room || accepted_at != block_.accepted_at) {
    end_block();
    block_.accepted_at = accepted_at;
    block_.gap = !is_event;
    block_.topic = filtered ? event::kPassedOver : is_event ? ByteView() : record.bytes;
    block_.newline_added = is_event && record.unterminated;
    block_.truncated = is_event && record.truncated;
    block_.piece = is_event && record.piece;
    block_.joined = false;
  }
  if (is_event) payload_.append(record.bytes).push_back('\n');
  if (shares) table_.add(record.bytes.size() + 1, last - position(), {record.time_ns, fields});
  block_.events += is_event;
  filtered_ += filtered;
  resized_ += resized;
  block_.id.last = last;
}

void RecordPacker::end_block() {
  const uint64_t span = block_.id.last - block_.id.first;
  if (span == 0) return;
  if (table_.has_details() || (!table_.positions_are_bytes() && block_.events > 1))
    block_.table = {std::shared_ptr<void>(), &table_};  // not owned: the table keeps its memory for the next block
  else if (!table_.positions_are_bytes())
    block_.joined = true;
  header_.clear();
  event::encode_header(block_, header_);
  block_.table.reset();
  table_.clear();
  put_varint(out_.packed, span);
  put_varint(out_.packed, header_.size() + payload_.size());
  out_.packed.append(header_).append(payload_);
  out_.source_bytes += span;
  out_.events += std::exchange(block_.events, 0);
  if (filtered_ > 0) out_.filtered.push_back({block_.id.last, std::exchange(filtered_, 0)});
  payload_.clear();
  block_.id.first = block_.id.last;
}

PackedEvents RecordPacker::finish() && {
  end_block();
  return std::move(out_);
}

}  // namespace ph::agent
