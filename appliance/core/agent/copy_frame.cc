#include "core/agent/copy_frame.h"

#include <utility>

#include "base/coding.h"
#include "base/stored_records.h"
#include "codec/event/original_text.h"
#include "codec/event/passed_over.h"
#include "core/agent/conversion_records.h"
#include "core/agent/records.h"

namespace ph::agent {
namespace {

constexpr uint8_t kCopyFrameVersion = stored::version("tail_copy");

}  // namespace

std::string encode(const CopyFrame& frame) {
  std::string records, body, out;
  event::encode_records(frame.block, records);
  put_fixed<uint64_t>(body, frame.block.last());
  put_fixed<uint8_t>(body, kCopyFrameVersion);
  put_fixed<uint8_t>(body, frame.in_oversize);
  put_fixed<uint32_t>(body, frame.window.length);
  put_fixed<uint64_t>(body, frame.window.hash);
  put_varint(body, frame.filters.size());
  for (const uint64_t id : frame.filters) put_fixed<uint64_t>(body, id);
  put_varint(body, frame.checkpoints.size());
  for (const uint32_t hash : frame.checkpoints) put_fixed<uint32_t>(body, hash);
  put_sized(body, records);
  const auto size = static_cast<uint32_t>(body.size() + 3 * sizeof(uint32_t));
  put_fixed<uint32_t>(body, size);
  put_fixed<uint32_t>(out, size);
  put_fixed<uint32_t>(out, crc32c(body));
  out.append(body);
  return out;
}

Result<CopyFrame> decode_copy_frame(ByteView bytes) {
  Reader in(bytes);
  const auto size = in.fixed<uint32_t>(), checksum = in.fixed<uint32_t>();
  if (size != bytes.size() || checksum != crc32c(in.rest())) return fail(errors::malformed, "checksum of a tail copy");
  CopyFrame frame;
  frame.window.end = in.fixed<uint64_t>();
  if (in.fixed<uint8_t>() > kCopyFrameVersion)
    return stored::refuse_newer("tail_copy", errors::newer_version, "tail copy");
  frame.in_oversize = in.fixed<uint8_t>() != 0;
  frame.window.length = in.fixed<uint32_t>();
  frame.window.hash = in.fixed<uint64_t>();
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) frame.filters.push_back(in.fixed<uint64_t>());
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) frame.checkpoints.push_back(in.fixed<uint32_t>());
  auto block = event::decode_records(in.sized());
  if (!block && block.error().code == event::errors::newer_version)
    return stored::refuse_newer("tail_copy", errors::newer_version, "tail copy");
  if (!block || frame.checkpoints.size() > block->records.size() || block->last() != frame.window.end ||
      frame.window.length > kWindowMax || frame.window.length > frame.window.end || in.fixed<uint32_t>() != size ||
      !in.at_end())
    return fail(errors::malformed, "tail copy");
  frame.block = std::move(*block);
  return frame;
}

uint64_t filter_id(const filter::Rule& rule) {
  return id_of(LineRules{.filters = {rule}});
}

std::vector<event::Record> records_of(const Slice& packed, bool escaped) {
  std::vector<event::Record> out;
  for (Reader in(packed.view()); !in.at_end();) {
    const uint64_t span = in.varint();
    const ByteView encoded = in.sized();
    const auto block = event::decode(packed.sub(encoded.data() - packed.data(), encoded.size()));
    PH_ASSERT(block.has_value(), "the agent has made the block");
    if (block->gap && block->topic == event::kPassedOver)
      out.push_back({.kind = event::RecordKind::filtered, .span = span});
    else if (block->gap)
      out.push_back({.kind = event::RecordKind::gap, .span = span, .bytes = kOversizeReason});
    const ByteView lines = block->payload.view();
    for (size_t at = 0, end = 0; at < lines.size(); at = end) {
      end = lines.find('\n', at) + 1;
      const event::Details details = event::details_at(*block, at);
      out.push_back({.unterminated = block->newline_added,
                     .truncated = block->truncated,
                     .piece = block->piece,
                     .escaped = escaped,
                     .span = event::position_at(*block, end) - event::position_at(*block, at),
                     .time_ns = details.time_ns,
                     .bytes = lines.substr(at, end - at - 1)});
      if (const auto stream = stream_named(event::field_value(details.fields, kStreamField));
          stream != ContainerRecord::none)
        out.back().fields = {{kStreamField, kStreamNames[stream]}};
      if (event::has_escapes(details.fields)) out.back().fields.push_back(kEscapesOfRecord);
    }
  }
  return out;
}

}  // namespace ph::agent
