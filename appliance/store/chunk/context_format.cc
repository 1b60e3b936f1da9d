#include "store/chunk/context_format.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/hash.h"
#include "base/stored_records.h"

namespace ph::chunk {
namespace {

constexpr uint8_t kContextVersion = stored::version("chunk_context");
constexpr size_t kFrameBytes = 128UL * 1024;  // a reader has one frame in memory

/// Returns the bits of a name in the filter. With 200 names, it admits 2 % of all others.
std::array<size_t, 3> filter_bits(ByteView name) {
  constexpr size_t kBits = ContextSummary::kFilterBytes * 8;
  const uint64_t hash = mix_bits(fnv1a(name));
  return {hash % kBits, (hash >> 16) % kBits, (hash >> 32) % kBits};
}

void put_times(std::string& out, const TimeSpan& times) {
  put_varint(out, times.earliest);
  put_varint(out, times.latest - times.earliest);
}

TimeSpan read_times(Reader& in) {
  const uint64_t earliest = in.varint();
  return {earliest, earliest + in.varint()};
}

std::optional<FrameHead> read_frame_head(Reader& in) {
  in.fixed<uint32_t>();
  const size_t body = in.fixed<uint32_t>();
  if (in.fixed<uint8_t>() != kContextVersion || body > FrameHead::kBodyMax) return std::nullopt;
  const FrameHead head{in.varint(), in.varint(),    in.varint(),
                       in.varint(), read_times(in), FrameHead::kPrefixBytes + body};
  return in.ok() && head.line_bytes > 0 ? std::optional(head) : std::nullopt;
}

}  // namespace

void TimeSpan::add(const TimeSpan& more) {
  earliest = std::min(earliest, more.earliest);
  latest = std::max(latest, more.latest);
}

void ContextSummary::add_name(ByteView name) {
  for (const size_t bit : filter_bits(name)) filter[bit / 8] = static_cast<char>(filter[bit / 8] | 1 << bit % 8);
}

bool ContextSummary::may_have_name(ByteView name) const {
  return std::ranges::all_of(filter_bits(name), [this](size_t bit) { return (filter[bit / 8] & 1 << bit % 8) != 0; });
}

std::string ContextSummary::encode() const {
  std::string body(1, static_cast<char>(kContextVersion));
  for (const uint64_t number : {end, times.earliest, times.latest}) put_fixed(body, number);
  body.append(filter.data(), filter.size());
  std::string out;
  put_fixed(out, crc32c(body));
  return out + body;
}

std::optional<ContextSummary> ContextSummary::decode(ByteView bytes) {
  if (bytes.size() != kBytes) return std::nullopt;
  Reader in(bytes);
  const auto checksum = in.fixed<uint32_t>();
  if (checksum != crc32c(in.rest()) || in.fixed<uint8_t>() != kContextVersion) return std::nullopt;
  ContextSummary out{in.fixed<uint64_t>(), {in.fixed<uint64_t>(), in.fixed<uint64_t>()}};
  std::ranges::copy(in.rest(), out.filter.begin());
  return out;
}

BlockNote::BlockNote(const event::Block& block, ByteView site, ByteView node, LineForm line_form, size_t parts)
    : table(block.table), end_part(parts), form(line_form) {
  bytes.reserve(160 + block.category.size() + block.file.size() + block.topic.size());
  put_sized(bytes, site);
  put_sized(bytes, node);
  event::encode_header(block, bytes);
}

std::optional<FrameHead> FrameHead::peek(ByteView bytes) {
  Reader in(bytes);
  return read_frame_head(in);
}

uint32_t FrameBuilder::number_of(ByteView text) {
  const auto [at, added] = numbers_.try_emplace(text, static_cast<uint32_t>(numbers_.size()));
  if (added) put_sized(texts_, text);
  return at->second;
}

void FrameBuilder::add(const BlockNote& note, uint64_t line_bytes, uint32_t checksum) {
  Reader in(note.bytes);
  in.sized();
  in.sized();
  const auto parts = event::split(in.rest());
  PH_ASSERT(parts.has_value(), "a header that this node has encoded has parts");
  const ContextRecord record{
      .origin = ByteView(note.bytes).substr(0, note.bytes.size() - in.rest().size() + parts->head.size()),
      .tail = parts->tail,
      .table = note.table ? Reader(parts->payload).sized() : ByteView()};
  const size_t known = numbers_.size();
  put_varint(records_, number_of(record.origin));
  put_varint(records_, number_of(record.tail));
  if (const auto context = numbers_.size() > known ? record.context() : std::nullopt) {
    for_each_origin(*context, [this](ByteView name) { summary_.add_name(name); });
    const ByteView topic = context->header.topic;
    if (!topic.empty()) summary_.add_name(topic.substr(0, topic.find('/')));
  }
  put_varint(records_, line_bytes);
  put_fixed(records_, checksum);
  const uint64_t accepted = parts->accepted_ms;
  put_varint(records_, zigzag(static_cast<int64_t>(accepted - std::exchange(accepted_ms_, accepted))));
  put_varint(records_, record.table.size() << 2 | static_cast<uint8_t>(note.form));
  records_.append(record.table);
  head_.times.add(note.table ? add_table(*note.table, accepted) : TimeSpan{accepted, accepted});
  head_.line_bytes += line_bytes;
}

/// Appends the origins and times of a table to its record, and returns the times.
TimeSpan FrameBuilder::add_table(const event::LineTable& table, uint64_t accepted_ms) {
  TimeSpan times;
  std::set<const char*> seen;  // lines with equal fields share their bytes
  std::set<ByteView> origins;
  const char* previous = nullptr;
  for (size_t line = 0; line < table.lines(); ++line) {
    const event::Details details = table.details(line);
    const uint64_t time = details.time_ns ? static_cast<uint64_t>(*details.time_ns / 1'000'000) : accepted_ms;
    times.add({time, time});
    if (std::exchange(previous, details.fields.data()) != details.fields.data() && seen.insert(previous).second)
      for_each_origin_field(details.fields, [&origins](ByteView name) { origins.insert(name); });
  }
  std::string& names = names_.emplace_back();
  for (const ByteView name : origins) {
    put_sized(names, name);
    summary_.add_name(name);
  }
  put_varint(records_, number_of(names));
  put_times(records_, times);
  return times;
}

bool FrameBuilder::full() const {
  return texts_.size() + records_.size() >= kFrameBytes;
}

std::string FrameBuilder::take(uint64_t end) {
  PH_ASSERT(head_.line_bytes > 0, "a frame has a record");
  std::string body(1, static_cast<char>(kContextVersion));
  for (const uint64_t number : {head_.offset, head_.before, head_.line_bytes, end}) put_varint(body, number);
  put_times(body, head_.times);
  put_varint(body, numbers_.size());
  body.append(texts_).append(records_);
  std::string out;
  put_fixed(out, crc32c(body));
  put_fixed(out, static_cast<uint32_t>(body.size()));
  summary_.times.add(head_.times);
  summary_.end = std::max(summary_.end, end);
  head_ = {.offset = head_.offset, .before = head_.before + head_.line_bytes};
  numbers_.clear();
  names_.clear();
  texts_.clear();
  records_.clear();
  accepted_ms_ = 0;
  return out + body;
}

std::optional<BlockContext> ContextRecord::context() const {
  Reader in(origin);
  BlockContext out{.site = std::string(in.sized()), .node = std::string(in.sized()), .form = form};
  std::string encoded;
  event::join({.head = in.rest(), .accepted_ms = accepted_ms, .tail = tail}, encoded);
  auto header = event::decode_header(encoded);
  if (!header) return std::nullopt;
  out.header = std::move(*header);
  return out;
}

std::optional<FrameRecords> FrameRecords::open(ByteView frame) {
  FrameRecords out;
  out.in_ = Reader(frame);
  const auto head = read_frame_head(out.in_);
  if (!head || head->size != frame.size() ||
      load_fixed<uint32_t>(frame.data()) != crc32c(frame.substr(FrameHead::kPrefixBytes)))
    return std::nullopt;
  for (uint64_t left = out.in_.varint(); left > 0 && out.in_.ok(); --left) out.texts_.push_back(out.in_.sized());
  return out.in_.ok() ? std::optional(std::move(out)) : std::nullopt;
}

std::optional<ContextRecord> FrameRecords::next() {
  bool known = true;
  const auto text = [&] {
    const uint64_t number = in_.varint();
    known = known && number < texts_.size();
    return known ? texts_[number] : ByteView();
  };
  ContextRecord out{.origin = text(), .tail = text(), .line_bytes = in_.varint(), .checksum = in_.fixed<uint32_t>()};
  out.accepted_ms = accepted_ms_ += static_cast<uint64_t>(unzigzag(in_.varint()));
  const uint64_t size_and_form = in_.varint();
  out.form = static_cast<LineForm>(size_and_form & 3);
  out.table = in_.take(size_and_form >> 2);
  if (!out.table.empty()) out.names = text();
  out.times = out.table.empty() ? TimeSpan{out.accepted_ms, out.accepted_ms} : read_times(in_);
  return in_.ok() && known && out.line_bytes > 0 ? std::optional(out) : std::nullopt;
}

}  // namespace ph::chunk
