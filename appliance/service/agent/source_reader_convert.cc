// SourceReader: lines with an encoding, a container format, filters or a time, and multiline events.
#include <algorithm>
#include <utility>

#include "codec/event/passed_over.h"
#include "core/agent/line_encoding.h"
#include "port/read_range.h"
#include "service/agent/container_rotations.h"
#include "service/agent/conversions.h"
#include "service/agent/source_reader.h"

namespace ph::agent {
namespace {

// A split line may continue in a file that does not exist yet, and whose arrival wakes no reader of this one.
constexpr Duration kRotationPoll = std::chrono::milliseconds(250);

void date_old_lines(DecodedLines& decoded, uint64_t position, const FileFacts& facts) {
  for (DecodedLines::Line& line : decoded.lines) {
    if (position + line.source_end > facts.old_end) break;
    if (!line.time_ns) line.time_ns = facts.old_time_ns;
  }
}

/// Returns true while the previous file may still take the first records of this one into its last line.
bool awaits_previous_file(port::Loop& loop, GenerationTable& table, Cursor& c, const SourceBytes& source,
                          Duration patience) {
  if (source.before.empty() || !previous_file_is_unread(table, c) || !ends_within_line(source.before, source.format))
    return false;
  if (!c.events.split_since) c.events.split_since = loop.now();
  return loop.now() - *c.events.split_since < patience;
}

/// `more`: the file has further bytes.
DecodedLines decode_over_rotation(const SourceReader::Parts& parts, const Cursor& c, SourceBytes source, bool more) {
  DecodedLines decoded = decode_lines(source);
  if (more || (!decoded.waits && std::ranges::none_of(decoded.lines, &DecodedLines::Line::open))) return decoded;
  const std::string next = bytes_of_next_file(parts.tree, parts.table, *c.generation, source.line_max);
  if (next.empty()) return decoded;
  source.next = next;
  decoded = decode_lines(source);
  note_joined(parts.run, parts.loop, parts.table, c, decoded.joined_until);
  return decoded;
}

}  // namespace

Result<SourceReader::Reading> SourceReader::reading_of(const Cursor& c, port::File& file) {
  Reading out{Conversions::at_read(c)};
  if (!out.conversion) return out;
  PH_ASSIGN(const std::string first, port::read_range(file, 0, 3));
  out.encoding = encoding_of(first, out.conversion->rules.encoding);
  // No pattern matches UTF-16, so its secrets would pass a mask.
  if (const Encoding marked = encoding_of(first, Encoding::utf8); out.conversion->filter && is_utf16(marked))
    out.encoding = marked;
  return out;
}

SourceReader::Outcome SourceReader::read_converted(Cursor& c, port::File& file, size_t bytes_max,
                                                   const Reading& reading) {
  Generation& g = *c.generation;
  Outcome outcome;
  SourceBytes source{.position = c.read, .encoding = reading.encoding, .line_max = parts_.options.line_max.value};
  const Multiline* const multiline = g.settings.options ? g.settings.options->multiline.get() : nullptr;
  PackOptions packing{.multiline = multiline != nullptr,
                      .bytes_max = std::clamp(bytes_max, kReadMin, limits::kBlockBytesMax),
                      .until = reading.until,
                      .dropped_apart = c.source == nullptr,
                      .time_key = g.settings.route ? ByteView(g.settings.route->time_key) : ByteView(),
                      .fields = Conversions::fields_of(g, reading.conversion)};
  packing.arrival = [&g, span = ArrivalTimes::Span{}, from = UINT64_MAX](uint64_t position) mutable {
    if (position < from || position >= span.end) span = g.arrivals.times.find(from = position);
    return span.at;
  };
  if (reading.conversion) {
    source.format = reading.conversion->rules.format;
    packing.filter = reading.conversion->filter.get();
    source.has_filters = packing.filter != nullptr;
  }
  const size_t most = std::max(source.line_max + 1, limits::kBlockBytesMax);
  const bool looks_back = source.format != LogFormat::lines && (c.events.parts_before || c.read == 0);
  const auto before = looks_back ? bytes_before(parts_.tree, parts_.table, c, file, most) : std::string();
  if (!before) return lost(g, before.error());
  source.before = *before;
  source.joined_until = g.settings.joined_until;
  if (c.read == 0 && awaits_previous_file(parts_.loop, parts_.table, c, source, kSplitPatience))
    return {.again = kRotationPoll};

  for (size_t limit = packing.bytes_max;; limit = limit < limits::kBlockBytesMax ? limits::kBlockBytesMax : most) {
    const auto want = static_cast<size_t>(std::min<uint64_t>(g.size - c.read, limit));
    if (want == 0) return outcome;
    auto taken = take(c, file, want, outcome);
    if (!taken) return lost(g, taken.error());
    if (!*taken) return outcome;
    Taken& t = **taken;
    const bool more = t.size == want && want < g.size - c.read, full = more && limit == most;
    const Duration waited = parts_.loop.now() - c.events.split_since.value_or(parts_.loop.now());
    source.bytes = t.payload();
    const bool ends = g.final_size == c.read + t.size && outcome.stat.size == *g.final_size;
    source.ends = ends && (reading.conversion || reading.until != UINT64_MAX);
    source.hurry = full || (!more && waited >= kSplitPatience);
    DecodedLines decoded = decode_over_rotation(parts_, c, source, more);
    const bool has_lines = !decoded.lines.empty();
    // The times of the records end the event of a silent stream. If they stand still, this node's clock does.
    const bool blocked =
        multiline && has_lines &&
        multiline->join(decoded, source, decoded.oversize || full || (!more && tail_is_whole(c, outcome)),
                        !more && waited >= multiline->options().timeout);
    date_old_lines(decoded, c.read, g.settings.facts);
    PackedEvents events = pack_events(decoded, head_of(c, {}), packing);
    if (events.source_bytes > 0) {
      parts_.stats.joined_events += events.joined_events;
      parts_.stats.mask_overruns += events.mask_overruns;
      return {.read = Read{.batch = {c.stream, c.read, c.read + events.source_bytes, events.events,
                                     Slice(std::move(events.packed))},
                           .window = t.window(c.read, events.source_bytes),
                           .filtered = std::move(events.filtered),
                           .parts_before = events.parts_before,
                           .converted = t.size + before->size()}};
    }
    if (decoded.passed > 0)
      return {.read = gap(c, c.read + decoded.passed, t.window(c.read, decoded.passed), event::kPassedOver)};
    if (events.at_until) {  // no target has had this event as a whole
      std::ranges::find(c.events.pinned, reading.until, &PinnedConversion::until)->until = c.read;
      const auto next = reading_of(c, file);
      return next ? read_unlocked(c, file, bytes_max, *next) : lost(g, next.error());
    }
    if (decoded.oversize) return read_oversize(c, std::move(t), reading);
    if (ends && !source.ends && !has_lines && t.size > 0) return read_unterminated(c, std::move(t));
    if (more && !full) continue;
    if (blocked && !c.events.split_since) c.events.split_since = parts_.loop.now();
    if (decoded.waits && !has_lines) {
      if (!c.events.split_since) c.events.split_since = parts_.loop.now();
      outcome.again = std::min(kSplitPatience - waited, kRotationPoll);
    }
    return outcome;
  }
}

/// Makes one event of the first `size` bytes, which are a piece of an oversize line.
Result<SourceReader::Read> SourceReader::converted_piece(Cursor& c, Taken& t, size_t size, const Reading& reading,
                                                         event::Block flags) {
  const auto decoded = [&reading](ByteView bytes, uint64_t position) {
    std::string out;
    append_decoded(out, bytes, position, reading.encoding);
    return out;
  };
  std::string text = decoded(t.payload().substr(0, size), c.read);
  const bool continues = !text.ends_with('\n');
  text = std::string(without_line_marks(text, reading.encoding));
  if (const filter::Filter* const filter = reading.conversion->filter.get()) {
    PH_ASSIGN(port::File* const opened, file(*c.generation));
    const size_t context = std::max<size_t>(parts_.options.line_max.value, filter::Filter::kContextBytes);
    const size_t back = *c.in_oversize ? std::min<uint64_t>(c.read, context) : 0;
    PH_ASSIGN(const std::string earlier, port::read_range(*opened, c.read - back, back));
    PH_ASSIGN(const std::string behind, port::read_range(*opened, c.read + size, continues ? context : 0));
    const std::string before = decoded(earlier, c.read - back), after = decoded(behind, c.read + size);
    const bool open = continues && !after.contains('\n') && c.generation->final_size != c.read + size + behind.size();
    std::string line = before.substr(before.rfind('\n') + 1);
    const size_t first = line.size();
    line.append(text).append(after, 0, after.find('\n'));
    filter::Filter::Outcome outcome = filter->apply(line, first, first + text.size(), open);
    if (outcome.dropped_by) {
      Read dropped = gap(c, c.read + size, {}, event::kPassedOver);
      dropped.filtered = {{dropped.batch.last, 1}};
      dropped.converted = size;
      return dropped;
    }
    if (outcome.masked) text = std::move(*outcome.masked);
    parts_.stats.mask_overruns += outcome.overrun;
  }
  text.push_back('\n');
  BlockBuffer buffer(text.size());
  std::ranges::copy(text, buffer.payload());
  return block(c, std::move(buffer), size, text.size(), 1, std::move(flags));
}

}  // namespace ph::agent
