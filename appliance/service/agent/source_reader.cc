#include "service/agent/source_reader.h"

#include <algorithm>
#include <cstring>

#include "base/coding.h"
#include "base/log.h"
#include "base/utf8_cut.h"
#include "codec/event/passed_over.h"
#include "core/agent/copy_frame.h"
#include "core/agent/line_encoding.h"
#include "service/agent/conversions.h"
#include "service/agent/ledger.h"
#include "service/agent/share_delays.h"
#include "service/agent/source_options.h"

namespace ph::agent {
namespace {

constexpr uint64_t kHoleMin = 64 * 1024;        // shorter holes are delivered as the zeros that they read as
constexpr uint64_t kSkipMax = 4 * 1024 * 1024;  // of an over-long line, skipped in one turn

/// Returns how many of `size` bytes at `offset` are zero before the first other one.
Result<uint64_t> zeros_at(port::File& file, uint64_t offset, uint64_t size) {
  std::string bytes(size, '\0');
  PH_ASSIGN(const size_t n, file.read_at(offset, bytes.data(), bytes.size()));
  return std::min(std::string_view(bytes).substr(0, n).find_first_not_of('\0'), n);
}

}  // namespace

/// Returns whether the file still begins as the generation did. A read error is an error, never another content.
Result<bool> SourceReader::verify_prefix(Generation& g, port::File& file, uint64_t size) {
  char first[kPrefixMax];
  PH_ASSIGN(size_t n, file.read_at(0, first, std::min<uint64_t>(size, kPrefixMax)));
  ByteView bytes(first, n);
  if (g.prefix.match(bytes) != Match::same) return false;
  if (bytes.size() > g.prefix.length()) bytes = lasting_prefix(parts_.options, g, bytes);
  if (bytes.size() > g.prefix.length()) {
    g.prefix = Prefix::of(bytes);
    if (!g.cursors.empty()) parts_.ledger.touch(g);
  }
  return true;
}

/// Reads up to `want` bytes at the cursor. Returns nullopt if the file was replaced or lost, and sets `outcome`.
Result<std::optional<SourceReader::Taken>> SourceReader::take(Cursor& c, port::File& file, size_t want,
                                                              Outcome& outcome) {
  Generation& g = *c.generation;
  size_t before = std::min<uint64_t>(c.read, kWindowMax);
  Taken taken{BlockBuffer(want + 1), before, 0};  // one byte more, for a missing newline
  PH_ASSIGN(size_t n, file.read_at(c.read - before, taken.buffer.before_payload(before), before + want));
  taken.size = n > before ? n - before : 0;
  PH_ASSIGN(outcome.stat, file.stat());
  bool same = n >= before && outcome.stat.size >= g.size && outcome.stat.size >= c.read + taken.size;
  if (same && c.read_window.length > 0 && c.read_window.end == c.read)
    same = CursorFingerprint::of(c.read, taken.with_before(0)) == c.read_window;
  if (same) {
    PH_ASSIGN(same, verify_prefix(g, file, outcome.stat.size));
  }
  if (!same) {
    outcome.no_data = NoData::replaced;
    return std::nullopt;
  }
  g.seen.modified_ns = outcome.stat.modified_ns;
  g.proven = outcome.stat.size;
  taken.size = size_before_zeros(parts_.options, parts_.loop, g, file, c.read, taken.payload(), outcome.again);
  return taken;
}

SourceReader::Outcome SourceReader::read(Cursor& c, size_t bytes_max) {
  Generation& g = *c.generation;
  Outcome outcome;
  auto opened = file(g);
  if (!opened) return lost(g, opened.error());
  port::File& f = **opened;
  auto stat = f.stat();
  if (!stat) return lost(g, stat.error());
  outcome.stat = *stat;
  if (stat->size < g.size || stat->size < c.read) {
    outcome.no_data = NoData::replaced;
    return outcome;
  }
  if (stat->size > g.size) parts_.table.grown(g, stat->size);
  parts_.ledger.arrivals().note(g);  // it may have been unreadable
  if (stat->allocated < stat->size && stat->size - c.read >= kHoleMin) {
    auto end = behind_hole(f, c.read);
    if (!end) return lost(g, end.error());
    if (*end > c.read) {
      if (!zeros_are_final(parts_.options, parts_.loop, g, f, c.read, outcome.again)) return outcome;
      outcome.no_data = NoData::hole;
      outcome.hole_end = std::min(*end, g.size);
      return outcome;
    }
  }
  const auto reading = reading_of(c, f);
  if (!reading) return lost(g, reading.error());
  if (!c.in_oversize) {
    c.events.parts_before = true;
    auto inside = stands_in_oversize(c, f, reading->encoding);
    if (!inside) return lost(g, inside.error());
    c.in_oversize = *inside;
  }
  if (!lock(g, f, outcome)) return outcome;
  outcome = read_unlocked(c, f, bytes_max, *reading);
  if (g.open.big) f.unlock();
  return outcome;
}

/// Returns where the file goes on if a hole of at least kHoleMin lies at `at`, otherwise `at`. A writer without
/// O_APPEND leaves one when its file is truncated; `truncate -s 1T` makes one for free. The zeros that fill the written
/// pages on both sides belong to the hole.
Result<uint64_t> SourceReader::behind_hole(port::File& file, uint64_t at) {
  PH_ASSIGN(port::Extent data, file.data_from(at));
  if (data.first == at) {
    if (data.last - at >= kHoleMin) return at;
    PH_ASSIGN(const uint64_t zeros, zeros_at(file, at, data.last - at));
    if (zeros < data.last - at) return at;
    PH_ASSIGN(data, file.data_from(data.last));
  }
  if (data.first - at < kHoleMin) return at;
  PH_ASSIGN(const uint64_t zeros, zeros_at(file, data.first, kHoleMin));
  return data.first + zeros;
}

SourceReader::Outcome SourceReader::lost(const Generation& g, const Error& error) {
  ++parts_.stats.read_failures;
  log_debug("source_read_failed", {{"path", source_path(parts_.options, g)}, {"error", error.to_string()}});
  Outcome outcome;
  outcome.no_data = NoData::unavailable;
  return outcome;
}

/// A writer of a "_big" file has it locked while it appends a line in several pieces. False: later.
bool SourceReader::lock(Generation& g, port::File& file, Outcome& outcome) {
  if (!g.open.big || file.try_lock_shared()) {
    g.open.locked_since.reset();
    return true;
  }
  const Instant now = parts_.loop.now();
  if (!g.open.locked_since) g.open.locked_since = now;
  if (now - *g.open.locked_since >= kLockPatience) {  // its whole lines are whole with the lock or without
    ++parts_.stats.locked_too_long;
    return true;
  }
  ++parts_.stats.locked_waits;
  outcome.again = kLockedRetry;
  return false;
}

SourceReader::Outcome SourceReader::read_unlocked(Cursor& c, port::File& f, size_t bytes_max, const Reading& reading) {
  Generation& g = *c.generation;
  Outcome outcome;
  const uint64_t file_size = g.size;
  if (*c.in_oversize && parts_.options.on_oversize != Oversize::split) return skip_rest(c, f, reading.encoding);
  const bool by_event = c.read < g.settings.facts.old_end || (g.settings.options && g.settings.options->multiline) ||
                        (g.settings.route && !g.settings.route->time_key.empty());
  if (!*c.in_oversize && (by_event || reading.conversion || reading.until != UINT64_MAX))
    return read_converted(c, f, bytes_max, reading);

  const size_t line_max = parts_.options.line_max.value;
  size_t limit = std::clamp<size_t>(bytes_max, kReadMin, limits::kBlockBytesMax);
  while (true) {
    auto want = static_cast<size_t>(std::min<uint64_t>(file_size - c.read, limit));
    if (want == 0) return outcome;
    auto taken = take(c, f, want, outcome);
    if (!taken) return lost(g, taken.error());
    if (!*taken) return outcome;
    Taken& t = **taken;
    if (*c.in_oversize) return read_oversize(c, std::move(t), reading);
    LineCut cut = cut_lines(t.payload(), line_max);
    const bool more = t.size == want && want < file_size - c.read;  // there are bytes after the read ones
    if (cut.size > 0) {
      outcome.read = plain_lines(c, std::move(t), cut.size, limit);
      return outcome;
    }
    if (cut.oversize) return read_oversize(c, std::move(t), reading);
    if (more) {  // a long line: read more, until it is complete or exceeds the maximum
      limit = limit < limits::kBlockBytesMax ? limits::kBlockBytesMax : line_max + 1;
      continue;
    }
    if (g.final_size != c.read + t.size || outcome.stat.size != *g.final_size) return outcome;
    return read_unterminated(c, std::move(t));
  }
}

/// Makes a batch of the whole lines in the first `size` bytes, with a block for each time. Lines of one time are not
/// copied.
SourceReader::Read SourceReader::plain_lines(Cursor& c, Taken t, size_t size, size_t bytes_max) {
  const ByteView lines = t.payload().substr(0, size);
  const auto block_at = [&](size_t first) {
    ArrivalTimes::Span span = c.generation->arrivals.times.find(c.read + first);
    span.end = span.end - c.read >= size ? size : lines.find('\n', span.end - c.read - 1) + 1;
    return span;
  };
  if (block_at(0).end == size) {
    const CursorFingerprint window = t.window(c.read, size);
    const uint64_t events = count_newlines(lines);
    Read out = block(c, std::move(t.buffer), size, size, events, {});
    out.window = window;
    return out;
  }
  event::Block head = head_of(c, {});
  std::string packed, header;
  packed.reserve(size + kReadMin / 4);
  uint64_t events = 0;
  size_t first = 0;
  while (first < size && packed.size() < bytes_max) {
    const auto [at, last] = block_at(first);
    const ByteView payload = lines.substr(first, last - first);
    head.accepted_at = at;
    head.id.first = c.read + first;
    head.id.last = c.read + last;
    head.events = count_newlines(payload);
    header.clear();
    event::encode_header(head, header);
    put_varint(packed, payload.size());
    put_varint(packed, header.size() + payload.size());
    packed.append(header).append(payload);
    events += head.events;
    first = last;
  }
  return {.batch = {c.stream, c.read, c.read + first, events, Slice(std::move(packed))},
          .window = t.window(c.read, first)};
}

SourceReader::Outcome SourceReader::read_unterminated(Cursor& c, Taken t) {
  Outcome outcome;
  event::Block flags;
  flags.newline_added = true;
  size_t size = t.size;
  CursorFingerprint window = t.window(c.read, size);
  t.buffer.payload()[size] = '\n';
  ++parts_.stats.newline_added;
  outcome.read = block(c, std::move(t.buffer), size, size + 1, 1, flags);
  outcome.read->window = window;
  return outcome;
}

/// Returns true if an event of several lines at the end of the file is complete: no writer is left, or its timeout has
/// passed.
bool SourceReader::tail_is_whole(Cursor& c, Outcome& outcome) {
  const Generation& g = *c.generation;
  if (g.final_size == g.size) return true;
  const Instant now = parts_.loop.now();
  const Duration timeout = g.settings.options->multiline->options().timeout;
  if (c.events.tail_size != g.size) {
    c.events.tail_size = g.size;
    c.events.tail_since = now;
  }
  if (now - c.events.tail_since >= timeout) return true;
  outcome.again = c.events.tail_since + timeout - now;
  return false;
}

event::Block SourceReader::head_of(const Cursor& c, event::Block head) const {
  const Generation& g = *c.generation;
  head.kind = event::BlockKind::lines;
  head.category = g.category;
  head.id = {parts_.run.node, parts_.ledger.ids().stream_at(c, c.read), c.read, c.read};
  head.accepted_at = g.arrivals.times.parts() > 0 ? g.arrivals.times.find(c.read).at : parts_.loop.wall_now();
  if (g.settings.route && !g.settings.route->node_name.empty()) {
    head.node_name = g.settings.route->node_name;
    head.file = g.settings.shown_path;
    if (const Conversion* const rules = g.settings.conversion; rules && rules->filter)
      head.file = rules->filter->mask(head.file).masked.value_or(head.file);
  }
  return head;
}

SourceReader::Read SourceReader::block(Cursor& c, BlockBuffer buffer, size_t source_bytes, size_t payload_bytes,
                                       uint64_t events, event::Block head) {
  head = head_of(c, std::move(head));
  head.id.last += source_bytes;
  head.events = events;
  Read out;
  out.batch.stream = c.stream;
  out.batch.first = c.read;
  out.batch.last = c.read + source_bytes;
  out.batch.events = head.gap ? 0 : events;
  out.batch.packed = std::move(buffer).pack(head, payload_bytes);
  return out;
}

SourceReader::Read SourceReader::gap(Cursor& c, uint64_t last, CursorFingerprint window, std::string_view reason) {
  event::Block head;
  head.gap = true;
  head.topic = reason;
  Read out = block(c, BlockBuffer(0), static_cast<size_t>(last - c.read), 0, 0, std::move(head));
  out.window = window;
  return out;
}

SourceReader::Outcome SourceReader::pass_over(Cursor& c) {
  Outcome outcome;
  outcome.read = gap(c, *c.end, c.window, event::kPassedOver);
  return outcome;
}

/// `taken` begins with a line that is longer than line_max, or stands inside one (policy split).
SourceReader::Outcome SourceReader::read_oversize(Cursor& c, Taken t, const Reading& reading) {
  Outcome outcome;
  const size_t line_max = parts_.options.line_max.value;
  bool inside = *c.in_oversize;
  size_t line = line_size(t.payload().substr(0, line_max + 1), c.read, reading.encoding);
  bool complete = inside && line > 0;
  size_t size = complete ? line : std::min(t.size, line_max);
  bool is_final = !complete && size == t.size && c.generation->final_size == c.read + t.size;
  if (!complete && t.size <= line_max && !is_final) {
    // Inside an incomplete line. There may be more bytes after the read ones for a complete piece.
    if (c.read + t.size >= c.generation->size || t.buffer.capacity() > line_max + 1) return outcome;
    auto opened = file(*c.generation);
    if (!opened) return outcome;
    auto more = take(c, **opened, std::min<uint64_t>(c.generation->size - c.read, line_max + 1), outcome);
    if (!more || !*more) return outcome;
    if ((*more)->size <= t.size) return outcome;
    return read_oversize(c, std::move(**more), reading);
  }
  if (!complete && !is_final)
    size -= is_utf16(reading.encoding) ? (c.read + size) % 2 : cut_character_size(t.payload().substr(0, size));
  if (!inside) ++parts_.stats.oversize_lines;
  event::Block flags;
  flags.piece = parts_.options.on_oversize == Oversize::split;
  flags.truncated = !flags.piece;
  flags.newline_added = is_final;
  CursorFingerprint window = t.window(c.read, size);
  if (!complete && !reading.conversion) t.buffer.payload()[size] = '\n';
  Result<Read> made = reading.conversion ? converted_piece(c, t, size, reading, flags)
                                         : block(c, std::move(t.buffer), size, size + (complete ? 0 : 1), 1, flags);
  if (!made) return lost(*c.generation, made.error());
  Read& piece = *made;
  piece.window = window;
  piece.in_oversize = !complete && !is_final;
  if (parts_.options.on_oversize != Oversize::dead_letter || piece.batch.events == 0) {
    outcome.read = std::move(piece);
    return outcome;
  }
  Reader in(piece.batch.packed.view());
  in.varint();
  size_t block_size = in.varint();
  outcome.read = gap(c, piece.batch.last, window, kOversizeReason);
  outcome.read->in_oversize = true;
  outcome.read->dead_letter = piece.batch.packed.sub(piece.batch.packed.size() - block_size);
  return outcome;
}

/// Skips the rest of a line whose beginning was delivered or became a dead letter: returns a gap up to its newline or
/// the end of the file, at most kSkipMax per call.
SourceReader::Outcome SourceReader::skip_rest(Cursor& c, port::File& f, Encoding encoding) {
  Outcome outcome;
  uint64_t at = c.read, until = std::min<uint64_t>(c.generation->size, c.read + kSkipMax);
  bool inside = true;
  std::optional<CursorFingerprint> window;
  Cursor probe;  // reads after the skipped bytes, with the same verification
  probe.generation = c.generation;
  probe.read = c.read;
  probe.read_window = c.read_window;
  while (inside && at < until) {
    auto taken = take(probe, f, static_cast<size_t>(std::min<uint64_t>(until - at, limits::kBlockBytesMax)), outcome);
    if (!taken) {
      outcome.no_data = NoData::unavailable;
      return outcome;
    }
    if (!*taken) return outcome;
    Taken& t = **taken;
    if (t.size == 0) break;
    size_t line = line_size(t.payload(), at, encoding);
    size_t size = line > 0 ? line : t.size - (is_utf16(encoding) && t.size > 1 ? (at + t.size) % 2 : 0);
    inside = line == 0;
    at += size;
    window = t.window(at - size, size);
    probe.read = at;
    probe.read_window = *window;
  }
  if (at == c.read) return outcome;
  parts_.stats.oversize_bytes += at - c.read;
  outcome.read = gap(c, at, *window, kOversizeReason);
  outcome.read->in_oversize = inside;
  return outcome;
}

/// After a restart: the byte before the cursor is not a newline. Either an oversized line was being cut, or a last line
/// without newline was delivered. The distance to the previous newline decides.
Result<bool> SourceReader::stands_in_oversize(Cursor& c, port::File& f, Encoding encoding) {
  if (c.read == 0) return false;
  const uint64_t piece_min = parts_.options.line_max.value - (is_utf16(encoding) ? 0 : kCutCharacterMax);
  std::string back(std::min(c.read, piece_min), '\0');
  PH_ASSIGN(size_t n, f.read_at(c.read - back.size(), back.data(), back.size()));
  if (n < back.size()) return false;                                    // shrunk: the read that follows finds that out
  if (back.find_first_not_of('\0') == std::string::npos) return false;  // a hole, not a line
  return back.size() == piece_min && line_size(back, c.read - back.size(), encoding) == 0;
}

Result<Verdict> SourceReader::inspect(Generation& g, const port::FileStat& stat, bool in_flight) {
  PH_ASSIGN(port::File * f, file(g));
  char bytes[kPrefixMax];
  PH_ASSIGN(size_t n, f->read_at(0, bytes, std::min<uint64_t>(stat.size, kPrefixMax)));
  Known known;
  Found found;
  found.size = stat.size;
  found.prefix = g.prefix.match({bytes, n});
  known.same_boot = g.boot == parts_.run.boot || g.boot == 0 || parts_.run.boot == 0;
  known.in_flight = in_flight;
  known.position = g.tail.copied.end();
  if (known.same_boot && is_tailed(parts_.options, g)) known.position = g.proven;  // unread lines were truncated
  for (const auto& c : g.cursors) known.position = std::max({known.position, c->settled, c->read});
  PH_ASSIGN(found.windows_match, windows_match(g, *f, stat.size));
  return judge(known, found);
}

Result<bool> SourceReader::windows_match(const Generation& g, port::File& file, uint64_t size) {
  std::vector<CursorFingerprint> windows = {g.tail.copied.window};
  for (const auto& c : g.cursors) windows.push_back(c->window);
  char bytes[kWindowMax];
  for (const CursorFingerprint& w : windows) {
    if (w.length == 0 || w.end > size) continue;
    PH_ASSIGN(const size_t n, file.read_at(w.end - w.length, bytes, w.length));
    if (CursorFingerprint::of(w.end, {bytes, n}) != w) return false;
  }
  return true;
}

Result<uint64_t> SourceReader::lines(Generation& g, uint64_t from, uint64_t until) {
  if (from >= until) return 0;
  PH_ASSIGN(port::File * f, file(g));
  std::string bytes;
  uint64_t count = 0, size = 0;
  for (uint64_t at = from; at < until; at += bytes.size()) {
    PH_ASSIGN(const port::Extent data, f->data_from(at));  // holes have no lines
    at = std::max(at, data.first);
    if (at >= until) break;
    bytes.resize(std::min<uint64_t>(until - at, limits::kBlockBytesMax));
    PH_ASSIGN(size_t n, f->read_at(at, bytes.data(), bytes.size()));
    bytes.resize(n);
    count += count_newlines(bytes);
    size += n;
    if (n == 0) break;
  }
  // Lines longer than line_max are delivered in pieces.
  return count + size / parts_.options.line_max.value + (bytes.ends_with('\n') ? 0 : 1);
}

uint64_t SourceReader::step_max(const Cursor& c) const {
  uint64_t whole_line = std::max<uint64_t>(parts_.options.line_max.value + 1, limits::kBlockBytesMax);
  bool skips = c.in_oversize.value_or(true) && parts_.options.on_oversize != Oversize::split;
  return whole_line + (skips ? kSkipMax : 0);
}

Result<bool> SourceReader::unchanged(Generation& g) {
  PH_ASSIGN(port::File * f, file(g));
  PH_ASSIGN(port::FileStat stat, f->stat());
  if (stat.size < g.size) return false;
  PH_ASSIGN(const bool same, verify_prefix(g, *f, stat.size));
  if (!same) return false;
  char bytes[kWindowMax];
  for (const auto& c : g.cursors) {
    const CursorFingerprint& w = c->read_window;
    if (w.length == 0) continue;
    PH_ASSIGN(size_t n, f->read_at(w.end - w.length, bytes, w.length));
    if (CursorFingerprint::of(w.end, {bytes, n}) != w) return false;
  }
  g.proven = stat.size;
  return true;
}

Result<> SourceReader::learn(Generation& g) {
  PH_ASSIGN(port::File * f, file(g));
  char bytes[kPrefixMax];
  PH_ASSIGN(size_t n, f->read_at(0, bytes, sizeof bytes));
  g.prefix = Prefix::of(lasting_prefix(parts_.options, g, {bytes, n}));
  for (auto& c : g.cursors) {
    const size_t length = std::min<uint64_t>(c->read, kWindowMax);
    PH_ASSIGN(n, f->read_at(c->read - length, bytes, length));
    if (n == length && length > 0) c->read_window = CursorFingerprint::of(c->read, {bytes, n});
    if (c->settled == c->read) c->window = c->read_window;
  }
  return {};
}

}  // namespace ph::agent
