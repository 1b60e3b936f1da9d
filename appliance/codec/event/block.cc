#include "codec/event/block.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/limits.h"
#include "base/stored_records.h"
#include "codec/event/line_table.h"
#include "codec/event/reused_block.h"
#include "codec/event/summary.h"

namespace ph::event {
namespace {

constexpr uint8_t kVersion = stored::version("event_block");
constexpr uint8_t kOriginVersion = stored::version("event_origin");
constexpr uint8_t kLineTableVersion = stored::version("event_line_table");
constexpr uint8_t kDetailsVersion = stored::version("event_message_details");
constexpr size_t kSiteMax = 255;
// Limits of numbers from a peer that other code calculates with.
constexpr uint64_t kAcceptedMax = 253'402'300'799'999;     // the end of year 9999, in milliseconds
constexpr uint64_t kStampMax = uint64_t{1} << 62;          // leaves room for later versions of the topic
constexpr uint64_t kGapEventsMax = uint64_t{1} << 40;      // sums stay below 2^64
constexpr uint64_t kExpiryMax = uint64_t{UINT32_MAX} + 1;  // MQTT 5, 3.3.2.3.3, plus one

enum Flag : uint8_t { newline_added = 1, truncated = 2, piece = 4, retain = 8, qos_shift = 4, gap = 64, joined = 128 };

enum Detail : uint8_t { with_stamp = 1, with_time = 2, exact_time = 4 };

void put_details(const Block& b, std::string& out) {
  out.push_back(static_cast<char>((b.stamp ? with_stamp : 0) | (b.published.clock != 0 ? with_time : 0) |
                                  (b.published.clock != 0 && b.published.exact ? exact_time : 0)));
  if (b.stamp) {
    put_varint(out, b.stamp.version);
    put_fixed<uint64_t>(out, b.stamp.origin);
  }
  if (b.published.clock == 0) return;
  put_fixed<uint32_t>(out, b.published.clock);
  put_varint(out, b.published.ms);
}

void get_details(Reader& in, RetainedStamp& stamp, PublishTime& published) {
  const auto present = in.fixed<uint8_t>();
  if ((present & with_stamp) != 0) stamp = {in.varint(), in.fixed<uint64_t>()};
  if ((present & with_time) != 0) published = {in.fixed<uint32_t>(), in.varint(), (present & exact_time) != 0};
}

/// Replaces all fields of `b` in place: a block is so large that to move it costs as much as to decode it.
Result<> decode_head(ByteView bytes, Block& b, ByteView& payload) {
  Reader r(bytes);
  auto tag = r.fixed<uint8_t>();
  if (r.ok() && tag >> 4 > kDetailsVersion)
    return fail(errors::newer_version, "block version " + std::to_string(tag >> 4));
  auto kind = static_cast<uint8_t>(tag & 15);
  if (!r.ok() || tag >> 4 < kVersion || (kind != 1 && kind != 2)) return fail(errors::malformed, "block tag");
  b.kind = static_cast<BlockKind>(kind);
  auto flags = r.fixed<uint8_t>();
  b.newline_added = flags & Flag::newline_added;
  b.truncated = flags & Flag::truncated;
  b.piece = flags & Flag::piece;
  b.retain = flags & Flag::retain;
  b.gap = flags & Flag::gap;
  b.joined = flags & Flag::joined;
  b.qos = static_cast<uint8_t>(flags >> Flag::qos_shift & 3);
  b.category = r.sized(UINT16_MAX);
  ByteView origin = r.take(16);
  if (r.ok()) b.id.origin = *NodeId::from_bytes(origin);
  b.id.stream = StreamId{r.fixed<uint64_t>()};
  b.id.first = r.varint();
  uint64_t span = r.varint();
  if (b.id.first + span < b.id.first) return fail(errors::malformed, "position range");
  b.id.last = b.id.first + span;
  b.events = r.varint();
  const uint64_t accepted = r.varint();
  if (accepted > kAcceptedMax) return fail(errors::malformed, "time");
  if (b.gap && b.events > kGapEventsMax) return fail(errors::malformed, "number of events in a gap");
  b.accepted_at = from_unix_ms(static_cast<int64_t>(accepted));
  uint64_t hops = r.varint();
  if (!r.ok() || hops > limits::kHopsMax) return fail(errors::malformed, "hop list");
  b.hops.resize(hops);
  for (std::string& hop : b.hops) hop = r.sized(kSiteMax);
  const bool has_origin = tag >> 4 >= kOriginVersion, is_message = b.kind == BlockKind::message;
  b.node_name = has_origin ? r.sized(kSiteMax) : "";
  b.file = has_origin ? r.sized(kFileMax) : "";
  b.topic = is_message || b.gap ? r.sized(UINT16_MAX) : "";
  b.expiry_seconds_plus_one = is_message ? r.varint() : 0;
  if (b.expiry_seconds_plus_one > kExpiryMax) return fail(errors::malformed, "expiry");
  b.properties = is_message ? r.sized() : "";
  b.stamp = {};
  b.published = {};
  b.payload = {};
  b.table.reset();
  if (tag >> 4 == kDetailsVersion) {
    get_details(r, b.stamp, b.published);
    if (b.kind != BlockKind::message || b.stamp.version > kStampMax || b.published.ms > kAcceptedMax)
      return fail(errors::malformed, "details of a message");
  }
  if (!r.ok() || b.qos == 3) return fail(errors::malformed, "block header");
  payload = r.rest();
  return {};
}

/// Reads a varint. Returns false if it has more bytes than necessary.
bool shortest(Reader& in, uint64_t& value) {
  const size_t before = in.rest().size();
  value = in.varint();
  return in.ok() && before - in.rest().size() == varint_size(value);
}

Result<> check(const Block& b) {
  uint64_t span = b.id.last - b.id.first;
  ByteView p = b.payload.view();
  if (b.table) {
    const bool fits = b.kind == BlockKind::lines && !b.gap && b.events == b.table->lines() &&
                      span == b.table->position(b.events) && (!b.atomic() || b.events == 1);
    return fits ? Result<>() : fail(errors::malformed, "header and line table disagree");
  }
  if (b.gap) return p.empty() ? Result<>() : fail(errors::malformed, "a gap marker with a payload");
  if (b.kind == BlockKind::message)
    return b.events == 1 ? Result<>() : fail(errors::malformed, "a message counts one event");
  if (p.empty() || p.back() != '\n') return fail(errors::malformed, "lines that do not end with a newline");
  if (b.events != count_newlines(p)) return fail(errors::malformed, "number of lines");
  if (b.atomic() ? b.events != 1 : span != p.size())
    return fail(errors::malformed, "position range and payload disagree");
  return {};
}

void put_header(const Block& b, std::span<const std::string> hops, std::string& out) {
  const bool of_message = b.kind == BlockKind::message && (b.stamp || b.published.clock != 0);
  const bool details = of_message || b.table || !b.node_name.empty() || !b.file.empty();
  const uint8_t version = of_message ? kDetailsVersion
                          : b.table  ? kLineTableVersion
                          : details  ? kOriginVersion
                                     : kVersion;
  out.push_back(static_cast<char>(version << 4 | static_cast<uint8_t>(b.kind)));
  out.push_back(static_cast<char>((b.newline_added ? Flag::newline_added : 0) | (b.truncated ? Flag::truncated : 0) |
                                  (b.piece ? Flag::piece : 0) | (b.retain ? Flag::retain : 0) |
                                  (b.gap ? Flag::gap : 0) | (b.joined ? Flag::joined : 0) |
                                  (b.qos & 3) << Flag::qos_shift));
  put_sized(out, b.category);
  out.append(b.id.origin.bytes());
  put_fixed<uint64_t>(out, b.id.stream.value);
  put_varint(out, b.id.first);
  put_varint(out, b.id.last - b.id.first);
  put_varint(out, b.events);
  put_varint(out, static_cast<uint64_t>(to_unix_ms(b.accepted_at)));
  put_varint(out, hops.size());
  for (const std::string& hop : hops) put_sized(out, hop);
  if (details) {
    put_sized(out, ByteView(b.node_name).substr(0, kSiteMax));
    put_sized(out, ByteView(b.file).substr(b.file.size() - std::min(b.file.size(), kFileMax)));
  }
  if (b.kind == BlockKind::message || b.gap) put_sized(out, b.topic);
  if (b.kind == BlockKind::message) {
    put_varint(out, b.expiry_seconds_plus_one);
    put_sized(out, b.properties);
  }
  if (of_message) put_details(b, out);
  if (b.table) {
    PH_ASSERT(b.kind == BlockKind::lines && !b.gap && b.events == b.table->lines(), "the table is that of the lines");
    std::string table;
    b.table->encode(table);
    put_sized(out, table);
  }
}

}  // namespace

bool has_origin_details(ByteView encoded) {
  return !encoded.empty() && static_cast<uint8_t>(encoded.front()) >> 4 == kOriginVersion;
}

bool has_line_table(ByteView encoded) {
  return !encoded.empty() && static_cast<uint8_t>(encoded.front()) >> 4 == kLineTableVersion;
}

bool has_message_details(ByteView encoded) {
  return !encoded.empty() && static_cast<uint8_t>(encoded.front()) >> 4 == kDetailsVersion;
}

void encode_header(const Block& block, std::string& out) {
  put_header(block, block.hops, out);
}

std::string encode(const Block& block) {
  return encode(block, block.hops);
}

std::string encode(const Block& block, std::span<const std::string> hops) {
  std::string out;
  out.reserve(encoded_size_hint(block));
  encode_to(block, hops, out);
  return out;
}

size_t encoded_size_hint(const Block& block) {
  return 128 + block.category.size() + block.node_name.size() + block.file.size() + block.topic.size() +
         block.properties.size() + block.payload.size() + (block.table ? block.table->memory() / 2 : 0);
}

void encode_to(const Block& block, std::span<const std::string> hops, std::string& out) {
  put_header(block, hops, out);
  out.append(block.payload.view());
}

Result<> decode_into(const Slice& bytes, Block& block) {
  ByteView payload;
  PH_TRY(decode_head(bytes.view(), block, payload));
  if (has_line_table(bytes.view())) {
    Reader in(payload);
    const ByteView encoded = in.sized();
    payload = in.rest();
    auto table = LineTable::decode(encoded, payload);
    if (!table) return fail(errors::malformed, "line table");
    block.table = std::make_shared<const LineTable>(std::move(*table));
  }
  block.payload = bytes.sub(bytes.size() - payload.size());
  return check(block);
}

Result<> decode_header_into(ByteView bytes, Block& block) {
  ByteView payload;
  return decode_head(bytes, block, payload);
}

void recycle(Block& block) {
  constexpr size_t kKeptMax = 1024;
  block.payload = {};
  block.table.reset();
  for (std::string* text : {&block.category, &block.topic, &block.properties})
    if (text->capacity() > kKeptMax) std::string().swap(*text);
}

Result<Block> decode(const Slice& bytes) {
  Result<Block> out;
  if (Result<> decoded = decode_into(bytes, *out); !decoded) out = std::unexpected(std::move(decoded).error());
  return out;
}

Result<Block> decode_header(ByteView bytes) {
  Result<Block> out;
  if (Result<> decoded = decode_header_into(bytes, *out); !decoded) out = std::unexpected(std::move(decoded).error());
  return out;
}

std::optional<Parts> split(ByteView encoded) {
  Reader in(encoded);
  const auto tag = in.fixed<uint8_t>(), flags = in.fixed<uint8_t>();
  const bool details = has_origin_details(encoded) || has_line_table(encoded) || has_message_details(encoded);
  if (!in.ok() || (tag >> 4 != kVersion && !details) || ((tag & 15) != 1 && (tag & 15) != 2)) return std::nullopt;
  const bool message = (tag & 15) == static_cast<uint8_t>(BlockKind::message);
  in.sized(UINT16_MAX);
  in.take(16 + 8);
  Parts parts;
  parts.head = encoded.substr(0, encoded.size() - in.rest().size());
  if (!shortest(in, parts.first) || !shortest(in, parts.span) || !shortest(in, parts.events) ||
      !shortest(in, parts.accepted_ms))
    return std::nullopt;
  parts.tail = in.rest();
  uint64_t hops = in.varint();
  if (hops > limits::kHopsMax) return std::nullopt;
  for (; hops > 0; --hops) in.sized(kSiteMax);
  if (details) {
    in.sized(kSiteMax);
    in.sized(kFileMax);
  }
  if (message || (flags & Flag::gap) != 0) in.sized(UINT16_MAX);
  if (message) {
    in.varint();
    in.sized();
  }
  if (has_message_details(encoded)) {
    RetainedStamp stamp;
    PublishTime published;
    get_details(in, stamp, published);
  }
  if (!in.ok()) return std::nullopt;
  parts.payload = in.rest();
  parts.tail.remove_suffix(parts.payload.size());
  return parts;
}

Summary summarize(ByteView encoded) {
  Reader in(encoded);
  in.fixed<uint8_t>();
  const auto flags = in.fixed<uint8_t>();
  Summary out;
  out.category = in.sized();
  out.origin = in.take(16);
  out.stream = in.fixed<uint64_t>();
  out.last = in.varint();
  out.last += in.varint();
  out.events = in.varint();
  out.accepted_ms = in.varint();
  return in.ok() && (flags & Flag::gap) == 0 && !out.category.empty() ? out : Summary();
}

void join(const Parts& parts, std::string& out) {
  out.append(parts.head);
  for (uint64_t number : {parts.first, parts.span, parts.events, parts.accepted_ms}) put_varint(out, number);
  out.append(parts.tail);
  out.append(parts.payload);
}

uint64_t position_at(const Block& block, size_t offset) {
  if (offset == 0) return block.id.first;
  if (offset == block.payload.size()) return block.id.last;
  return block.id.first + (block.table ? block.table->position(block.table->line_at_offset(offset)) : offset);
}

std::optional<size_t> offset_at(const Block& block, uint64_t position) {
  PH_ASSERT(!block.atomic() && position >= block.id.first && position <= block.id.last, "a position of the block");
  const uint64_t within = position - block.id.first;
  if (!block.table)
    return within == 0 || block.payload.view()[within - 1] == '\n' ? std::optional(within) : std::nullopt;
  const size_t line = block.table->line_at_position(within);
  return block.table->position(line) == within ? std::optional(block.table->offset(line)) : std::nullopt;
}

Block cut_payload(const Block& block, size_t begin, size_t end) {
  return cut(block, position_at(block, begin), position_at(block, end));
}

Block cut(const Block& block, uint64_t first, uint64_t last) {
  PH_ASSERT(!block.atomic() && first >= block.id.first && last <= block.id.last && first < last, "cut within a block");
  Block part = block;
  part.id.first = first;
  part.id.last = last;
  size_t begin = first - block.id.first, end = last - block.id.first;
  if (const LineTable* const table = block.table.get()) {
    if (part.id == block.id) return part;
    const size_t from = table->line_at_position(begin), to = table->line_at_position(end);
    PH_ASSERT(table->position(from) == begin && table->position(to) == end, "cut between events");
    auto rows = std::make_shared<LineTable>();
    rows->add(*table, from, to);
    part.table = std::move(rows);
    begin = table->offset(from);
    end = table->offset(to);
  }
  part.payload = block.payload.sub(begin, end - begin);
  part.events = count_newlines(part.payload.view());
  return part;
}

std::vector<Block> cut_into_lines(const Block& block) {
  const ByteView payload = block.payload.view();
  std::vector<Block> out;
  for (size_t at = 0; at < payload.size();) {
    const size_t end = std::min(payload.find('\n', at), payload.size() - 1) + 1;
    out.push_back(cut_payload(block, at, end));
    at = end;
  }
  return out;
}

Located locate_lines(const Block& block, uint64_t first, uint64_t last, size_t offset, size_t size) {
  const Block part = cut_payload(block, offset, offset + size);
  Slice encoded(encode(part));
  // Positions of a file are bytes. A record of a queue has one position for all of its lines.
  if (last - first != block.id.last - block.id.first) return {first, last, std::move(encoded)};
  return {first + (part.id.first - block.id.first), first + (part.id.last - block.id.first), std::move(encoded)};
}

std::string_view category_fault(std::string_view name) {
  if (name.empty()) return "category is empty";
  if (name.size() > limits::kCategoryMax) return "category is longer than 200 bytes";
  if (name.front() == '.') return "category begins with a dot";
  for (unsigned char c : name) {
    if (c == '/') return "category holds a slash";
    if (c < 0x20 || c == 0x7F) return "category holds a control character";
  }
  return {};
}

}  // namespace ph::event
