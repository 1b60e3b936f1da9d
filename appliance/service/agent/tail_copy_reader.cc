#include "service/agent/tail_copy_reader.h"

#include <algorithm>

#include "base/log.h"
#include "codec/event/original_text.h"
#include "codec/event/passed_over.h"
#include "service/agent/conversions.h"
#include "service/agent/source_options.h"

namespace ph::agent {
namespace {

bool is_marked_as_escaped(const event::Record& record) {
  return std::ranges::count(record.fields, kEscapesOfRecord) > 0;
}

filter::Filter::Outcome filter_record(const event::Record& record, const filter::Filter& filter) {
  if (is_marked_as_escaped(record)) {
    std::string original;
    event::append_without_escapes(original, record.bytes);
    return filter.apply_escaped(original, append_escaped);
  }
  if (!record.escaped || record.truncated || record.kind != event::RecordKind::event) return filter.apply(record.bytes);
  return line_of(unescaped(record.bytes), &filter, true);
}

}  // namespace

SourceReader::Outcome TailCopyReader::read(Cursor& c, size_t bytes_max) {
  Filling batch{RecordPacker(parts_.reader.head_of(c, {})), Conversions::at_read(c),
                std::clamp(bytes_max, SourceReader::kReadMin, limits::kBlockBytesMax)};
  if (const auto filled = fill(c, batch); !filled) {
    ++parts_.tail_stats.tail_copy_failures;
    log_warn("tail_copy_not_read",
             {{"path", source_path(parts_.options, *c.generation)}, {"error", filled.error().to_string()}});
  }
  PackedEvents events = std::move(batch.packer).finish();
  if (events.source_bytes == 0) return {.again = 1s};
  batch.read.batch = {c.stream, c.read, c.read + events.source_bytes, events.events, Slice(std::move(events.packed))};
  batch.read.filtered = std::move(events.filtered);
  batch.read.parts_before = true;  // unknown
  return {.read = std::move(batch.read)};
}

/// A copy has fingerprints at the ends of its frames, and of the records that may have been sent before it was made.
/// Any other position needs evidence that this disk has sent it. Without that, a clone or a later state of this node
/// may have: counted duplicates are better than a loss.
port::Content TailCopyReader::compare(const Cursor& c, uint64_t end, uint32_t fingerprint) {
  const Generation& g = *c.generation;
  if (c.settled >= g.tail.copied.end()) return port::Content::unknown;
  CopyPlace hint;
  const auto found = parts_.copy_files.find(g, end - 1, hint).value_or(std::nullopt);
  CursorFingerprint window = found ? found->frame.window : CursorFingerprint{};
  for (uint64_t i = 0, last = found ? found->frame.block.first : 0; found && i < found->frame.checkpoints.size(); ++i) {
    last += found->frame.block.records[i].span;
    if (last == end) window = {end, kWindowMax, found->frame.checkpoints[i]};
  }
  for (const Handed& handed : c.handed)
    if (handed.window.end == end) window = handed.window;
  if (window.end == end && window.length > 0)
    return static_cast<uint32_t>(window.hash) == fingerprint ? port::Content::same : port::Content::different;
  // A stop or an outage reduces the reservation to the sent positions. After a crash it lies far ahead. The
  // checkpoints of this run were compared above, so another one among its positions is that of a clone.
  const bool reserved = c.reservation.sent_below > c.read && c.reservation.sent_below <= g.size;
  const uint64_t sent = std::max({c.events.read_before, c.sent_before, reserved ? c.reservation.sent_below : 0});
  return end > sent ? port::Content::different : port::Content::unknown;
}

Result<> TailCopyReader::fill(Cursor& c, Filling& batch) {
  const Generation& g = *c.generation;
  for (bool more = true; more && batch.packer.position() < g.tail.copied.end();) {
    const uint64_t position = batch.packer.position();
    PH_ASSIGN(const auto found, parts_.copy_files.find(g, position, c.events.copy_place));
    const uint64_t intact = found ? found->frame.block.first : g.tail.copied.end();
    if (intact > position) {
      if (position > c.read || g.readable()) break;  // an unreadable file may return
      log_error("tail_copy_incomplete", {{"path", source_path(parts_.options, g)}, {"from", position}, {"to", intact}});
      batch.packer.add({.kind = event::RecordKind::gap, .bytes = event::kPassedOver}, {}, intact,
                       parts_.loop.wall_now());
      batch.read.lost_bytes = intact - position;
      break;
    }
    batch.read.converted += found->bytes.size();
    PH_ASSIGN(more, add_frame(c, found->frame, batch));
  }
  return {};
}

/// Returns true if the batch has room for more. If a timeout has ended an event earlier for the target than for the
/// copy, the cursor stands inside a record. The target then gets the whole record, rather than lose its rest.
Result<bool> TailCopyReader::add_frame(const Cursor& c, const CopyFrame& frame, Filling& batch) {
  using event::RecordKind;
  uint64_t last = frame.block.first;
  const filter::Filter* filter = later_filters(batch.rules.conversion, frame.filters);
  const SourceFields fields = Conversions::fields_of(*c.generation, batch.rules.conversion);
  const SourceFields marked = with_escapes(fields);
  for (const event::Record& stored : frame.block.records) {
    last += stored.span;
    if (last <= batch.packer.position()) continue;
    const bool full = last - c.read > batch.bytes_max || batch.packer.full(batch.bytes_max);
    if (batch.packer.position() > c.read && (full || last > batch.rules.until || stored.kind == RecordKind::refused))
      return false;
    // No target has had an event as a whole that ends behind the pin.
    if (last > batch.rules.until) filter = later_filters(c.generation->settings.conversion, frame.filters);
    event::Record record = stored;
    filter::Filter::Outcome outcome;
    if (filter && (record.kind == RecordKind::event || record.kind == RecordKind::refused)) {
      PH_ASSIGN(outcome, record.piece ? filter_piece(c, frame, *filter) : filter_record(record, *filter));
    }
    parts_.stats.mask_overruns += outcome.overrun;
    if (outcome.dropped_by) record.kind = RecordKind::filtered;
    if (outcome.masked) record.bytes = *outcome.masked;
    if (record.kind == RecordKind::refused) {
      event::Block letter = parts_.reader.head_of(c, {.truncated = true, .events = 1});
      letter.id.last = last;
      letter.payload = Slice(std::string(record.bytes) + "\n");
      batch.read.dead_letter = Slice(event::encode(letter));
      record = {.kind = RecordKind::gap, .bytes = kOversizeReason};
    }
    const auto stream = stream_named(record.fields.empty() ? ByteView() : record.fields.front().value);
    const ArrivalTimes& arrivals = c.generation->arrivals.times;
    const uint64_t first = last - stored.span;
    batch.packer.add(record, (is_marked_as_escaped(stored) ? marked : fields)[stream], last,
                     arrivals.covers(first) ? arrivals.find(first).at : frame.block.accepted_at);
    batch.read.window = last == frame.window.end ? frame.window : CursorFingerprint{};
    batch.read.in_oversize = frame.in_oversize;
  }
  return !batch.read.dead_letter;
}

/// Returns the filters that a frame has not passed, or null. No filter runs twice, because a mask may match its own
/// replacement, and `keep` may have matched the text that is masked now.
const filter::Filter* TailCopyReader::later_filters(const Conversion* conversion,
                                                    const std::vector<uint64_t>& applied) {
  if (!conversion || !conversion->filter) return nullptr;
  const auto [entry, added] = filters_.try_emplace({conversion->id, applied});
  if (added) {
    std::vector<filter::Rule> rules = conversion->rules.filters;
    std::erase_if(rules, [&](const filter::Rule& rule) { return std::ranges::count(applied, filter_id(rule)) > 0; });
    auto made = filter::Filter::make(rules);
    PH_ASSERT(made.has_value(), "the conversion has the same rules");
    if (!rules.empty()) entry->second = std::move(*made);
  }
  return entry->second.get();
}

/// Filters a piece of an oversize line, which is alone in its frame. A secret may continue in the adjacent pieces.
Result<filter::Filter::Outcome> TailCopyReader::filter_piece(const Cursor& c, const CopyFrame& frame,
                                                             const filter::Filter& filter) {
  CopyPlace hint;
  std::string line;
  const size_t context = std::max<size_t>(parts_.options.line_max.value, filter::Filter::kContextBytes);
  for (uint64_t at = frame.block.first; line.size() < context;) {
    PH_ASSIGN(const auto before, parts_.copy_files.find(*c.generation, at - 1, hint));
    if (!before || !before->frame.in_oversize || before->frame.window.end != at) break;
    line.insert(0, before->frame.block.records.back().bytes);
    at = before->frame.block.first;
  }
  const size_t first = line.size(), last = line.append(frame.block.records.front().bytes).size();
  bool open = frame.in_oversize;
  for (uint64_t at = frame.window.end; open && line.size() - last < context;) {
    PH_ASSIGN(const auto after, parts_.copy_files.find(*c.generation, at, hint));
    if (!after || after->frame.block.first != at || after->frame.window.end <= at) break;
    line.append(after->frame.block.records.front().bytes);
    open = after->frame.in_oversize;
    at = after->frame.window.end;
  }
  return filter.apply(line, first, last, open);
}

}  // namespace ph::agent
