#include "service/consumers/replay_blocks.h"

#include <boost/json.hpp>
#include <utility>

#include "base/base64.h"
#include "codec/event/original_text.h"
#include "codec/json/read.h"
#include "core/envelope/payload.h"
#include "store/chunk/message_line.h"

namespace ph::consumers {
namespace {

std::string payload_of_message(const chunk::StoredEvent& stored) {
  if (stored.block->form == chunk::LineForm::envelope)
    return envelope::payload_of(stored.line).value_or(std::string(stored.line));
  std::string buffer;
  if (stored.block->form != chunk::LineForm::json) return std::string(stored.text(buffer));
  const boost::json::object message = parse_object_or_empty(stored.line);
  if (auto text = find_text(message, "payload")) return std::move(*text);
  return security::base64_decode(text_field(message, "payload_base64")).value_or("");
}

}  // namespace

Result<std::vector<event::Block>> ReplayBlocks::make(ByteView records, bool envelopes, WallTime now) {
  now_ = now;
  PH_TRY(chunk::for_each_record(records, [&](const chunk::StoredEvent& stored) {
    if (stored.block && stored.block->header.kind == event::BlockKind::message) return add_message(stored);
    add_line(stored, envelopes);
  }));
  end_lines();
  return std::exchange(blocks_, {});
}

event::Block& ReplayBlocks::next_block(uint64_t positions) {
  id_.first = std::exchange(id_.last, id_.last + positions);
  event::Block& block = blocks_.emplace_back();
  block.category = category_;
  block.id = id_;
  return block;
}

void ReplayBlocks::add_message(const chunk::StoredEvent& stored) {
  end_lines();
  const event::Block& header = stored.block->header;
  event::Block& block = next_block(1);
  block.kind = event::BlockKind::message;
  block.events = 1;
  block.accepted_at = header.accepted_at;
  block.file = header.file;
  block.topic = header.topic;
  block.qos = header.qos;
  block.properties = header.properties;
  block.payload = Slice(payload_of_message(stored));
}

void ReplayBlocks::add_line(const chunk::StoredEvent& stored, bool envelopes) {
  event::Details details = stored.details;
  if (stored.block && !details.time_ns)
    details.time_ns = static_cast<int64_t>(std::min<uint64_t>(stored.time_ms(), INT64_MAX / 1'000'000)) * 1'000'000;
  std::string unwrapped;
  ByteView line = stored.line;
  const bool wrapped = stored.block ? stored.block->form == chunk::LineForm::envelope : envelopes;
  if (auto payload = wrapped ? envelope::payload_of(line) : std::nullopt) {
    const bool escaped = event::has_escapes(details.fields) || payload->contains('\n');
    line = unwrapped = escaped ? chunk::with_escapes(*payload) : std::move(*payload);
  }
  const ByteView file = stored.block ? ByteView(stored.block->header.file) : ByteView();
  if (file != file_ || lines_.size() + line.size() >= limits::kBlockBytesMax ||
      table_.lines() == event::kResizedLinesMax)
    end_lines();
  file_ = file;
  lines_.append(line).push_back('\n');
  table_.add(line.size() + 1, line.size() + 1, details);
}

void ReplayBlocks::end_lines() {
  if (lines_.empty()) return;
  event::Block& block = next_block(lines_.size());
  block.events = table_.lines();
  block.accepted_at = now_;
  block.file = file_;
  block.payload = Slice(std::exchange(lines_, {}));
  if (table_.has_details()) block.table = std::make_shared<const event::LineTable>(table_);
  table_.clear();
}

}  // namespace ph::consumers
