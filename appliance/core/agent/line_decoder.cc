#include "core/agent/line_decoder.h"

#include <algorithm>
#include <array>
#include <span>
#include <utility>

#include "base/utf8_cut.h"
#include "core/agent/line_encoding.h"

namespace ph::agent {
namespace {

/// Calls visit(bytes of a line, its offset) for each whole line. Returns true if an oversize line follows them.
template <class Visit>
bool for_each_source_line(const SourceBytes& source, const Visit& visit) {
  for (size_t at = 0; at < source.bytes.size();) {
    const ByteView rest = source.bytes.substr(at, source.line_max + 1);
    size_t size = line_size(rest, source.position + at, source.encoding);
    if (size == 0 && rest.size() > source.line_max) return true;
    if (size == 0 && !source.ends) break;
    if (size == 0) size = rest.size();
    visit(rest.substr(0, size), at);
    at += size;
  }
  return false;
}

struct PlacedRecord : ContainerRecord {
  size_t end = 0;
  bool hurried = false;  // its line ends here, although it has a further part
};
/// The first parts of a line.
struct LineParts {
  std::string text;
  std::optional<int64_t> time_ns;
  std::string earlier;  // parts before `text` that have become lines
};
using StreamParts = std::array<LineParts, 3>;  // by ContainerRecord::Stream

/// Calls visit(record) for each whole line of the source. Returns true if an oversize line follows them.
template <class Visit>
bool for_each_record(const SourceBytes& source, KeptTexts& kept, const Visit& visit) {
  std::string buffer;
  return for_each_source_line(source, [&](ByteView line, size_t at) {
    const size_t end = at + line.size();
    if (is_utf16(source.encoding)) {
      buffer.clear();
      append_decoded(buffer, line, source.position + at, source.encoding);
      line = kept.keep(buffer);
    }
    PlacedRecord record{read_container_record(without_line_marks(line, source.encoding), source.format, buffer), end};
    if (record.text.data() == buffer.data()) record.text = kept.keep(record.text);
    visit(record);
  });
}

/// Adds a line if the record is its last part.
void add_record(DecodedLines& to, PlacedRecord record, StreamParts& parts, const SourceBytes& source) {
  LineParts& own = parts[record.stream];
  if (record.continues || !own.text.empty()) {
    if (own.text.empty()) own.time_ns = record.time_ns;
    own.text.append(record.text);
    if (record.continues) return;
    record.text = to.kept.keep(own.text);
    record.time_ns = own.time_ns;
    own.text.clear();
  }
  // A further newline at the end belongs to the text.
  const ByteView text = record.text.ends_with('\n') ? record.text : without_line_marks(record.text, source.encoding);
  const ByteView earlier = own.earlier.empty() ? ByteView() : to.kept.keep(own.earlier);
  record.hurried&& source.has_filters ? own.earlier.append(text) : own.earlier.erase();
  const auto has_parts = [](const LineParts& each) { return !each.text.empty() || !each.earlier.empty(); };
  to.lines.push_back({text, record.end, record.time_ns, record.stream, has_parts(parts[0]) || has_parts(parts[1]),
                      record.hurried, earlier});
}

/// Returns the parts of lines that continue behind `before`. With `as_read`, a last record that is such a part shows
/// that the caller has hurried, and has had the parts as a line.
StreamParts parts_in(ByteView before, LogFormat format, bool as_read) {
  StreamParts out;
  std::string buffer;
  std::array<bool, 3> found{};  // the end of the previous line of each stream
  for (bool last = as_read; before.ends_with('\n') && !(found[0] && found[1]); last = false) {
    before.remove_suffix(1);
    const ByteView line = before.substr(before.rfind('\n') + 1);
    before.remove_suffix(line.size());
    const ContainerRecord record = read_container_record(line, format, buffer);
    found[record.stream] = found[record.stream] || !record.continues || last;
    if (found[record.stream] || record.text.empty()) continue;
    out[record.stream].text.insert(0, record.text);
    out[record.stream].time_ns = record.time_ns;
  }
  return out;
}

/// Returns the number of records until both streams are at a line end; 0 if they never are.
size_t records_until_line_ends(std::span<const PlacedRecord> records) {
  std::array<bool, 3> open{};
  for (size_t i = 0; i < records.size(); ++i) {
    open[records[i].stream] = records[i].continues;
    if (!open[0] && !open[1]) return i + 1;
  }
  return 0;
}

/// Returns the number of parts up to the last one that ends with a whole character, or else of all. Runtimes cut by
/// bytes.
size_t parts_until_character_end(std::span<const PlacedRecord> parts) {
  for (size_t count = parts.size(); count > 0; --count)
    if (cut_character_size(parts[count - 1].text) == 0) return count;
  return parts.size();
}

/// Ends the lines that are open behind `records` with their parts in the next file. Returns false, and changes nothing,
/// unless all of them end there.
bool join_next_file(std::span<PlacedRecord> records, const SourceBytes& source, DecodedLines& out) {
  std::array<PlacedRecord*, 3> last{};
  std::array<std::string, 3> texts;
  std::array<uint64_t, 3> ends{};
  size_t size = 0;
  for (PlacedRecord& record : records) {
    last[record.stream] = record.continues ? &record : nullptr;
    size += record.text.size();
  }
  const SourceBytes next{source.next, 0, source.encoding, source.format, source.line_max};
  for_each_record(next, out.kept, [&](const PlacedRecord& record) {
    if (!last[record.stream] || ends[record.stream] > 0) return;
    texts[record.stream].append(record.text);
    size += record.text.size();
    if (!record.continues) ends[record.stream] = record.end;
  });
  if (size > source.line_max || (last[0] && ends[0] == 0) || (last[1] && ends[1] == 0)) return false;
  for (size_t stream = 0; stream < out.joined_until.size(); ++stream) {
    if (!last[stream]) continue;
    last[stream]->text = out.kept.keep(std::string(last[stream]->text) + texts[stream]);
    last[stream]->continues = false;
    out.joined_until[stream] = ends[stream];
  }
  return true;
}

/// Returns the parts that the first lines of a read continue. Those in the previous file have become a line there.
StreamParts first_parts(const SourceBytes& source) {
  const size_t own = std::min<uint64_t>(source.before.size(), source.position);
  StreamParts parts = parts_in(source.before.substr(source.before.size() - own), source.format, true);
  if (source.has_filters) {
    const StreamParts all = parts_in(source.before, source.format, false);
    for (size_t i = 0; i < parts.size(); ++i)
      parts[i].earlier = all[i].text.substr(0, all[i].text.size() - parts[i].text.size());
  }
  for (size_t i = 0; i < source.joined_until.size(); ++i)
    if (source.position < source.joined_until[i]) parts[i] = {};
  return parts;
}

void decode_container_lines(const SourceBytes& source, DecodedLines& out) {
  StreamParts parts = first_parts(source);
  std::vector<PlacedRecord> records;  // from the first split line on
  size_t end = 0;
  out.oversize = for_each_record(source, out.kept, [&](const PlacedRecord& record) {
    const size_t begin = std::exchange(end, record.end);
    if (record.stream != ContainerRecord::none && source.position + end <= source.joined_until[record.stream]) {
      if (begin == out.passed) out.passed = end;
      return;
    }
    if (records.empty() && !record.continues) return add_record(out, record, parts, source);
    records.push_back(record);
  });
  const bool has_next = !source.next.empty() && end == source.bytes.size();
  for (std::span<PlacedRecord> rest = records; !rest.empty();) {
    size_t count = records_until_line_ends(rest);
    if (count == 0 && has_next && join_next_file(rest, source, out)) count = rest.size();
    if (count == 0) {
      out.waits = !out.lines.empty() || !(source.hurry || source.ends || out.oversize);
      if (out.waits) break;
      while (count < rest.size() && rest[count].stream == rest.front().stream) ++count;
      if (source.bytes.size() > source.line_max) count = parts_until_character_end(rest.first(count));
      rest[count - 1].hurried = std::exchange(rest[count - 1].continues, false);
    }
    for (const PlacedRecord& record : rest.first(count)) add_record(out, record, parts, source);
    rest = rest.subspan(count);
  }
  out.oversize = out.oversize && !out.waits;
}

}  // namespace

ByteView KeptTexts::keep(ByteView text) {
  constexpr size_t kChunkBytes = 32UL * 1024;
  if (chunks_.empty() || chunks_.back().capacity() - chunks_.back().size() < text.size())
    chunks_.emplace_back().reserve(std::max(kChunkBytes, text.size()));
  std::vector<char>& chunk = chunks_.back();
  chunk.insert(chunk.end(), text.begin(), text.end());
  return {chunk.data() + chunk.size() - text.size(), text.size()};
}

bool ends_within_line(ByteView last_bytes, LogFormat format) {
  return std::ranges::any_of(parts_in(last_bytes, format, false), [](const LineParts& of) { return !of.text.empty(); });
}

DecodedLines decode_lines(const SourceBytes& source) {
  DecodedLines out;
  out.lines.reserve(count_newlines(source.bytes) + 1);
  if (source.format != LogFormat::lines)
    decode_container_lines(source, out);
  else
    out.oversize =
        for_each_record(source, out.kept, [&](const PlacedRecord& r) { out.lines.push_back({r.text, r.end}); });
  return out;
}

DecodedLines decode_lines_before(const SourceBytes& source) {
  const size_t size = source.before.size(), of_other_file = size - std::min<uint64_t>(size, source.position);
  DecodedLines out;
  StreamParts parts;
  for_each_record({source.before, source.position - size, source.encoding, source.format, size}, out.kept,
                  [&](const PlacedRecord& record) { add_record(out, record, parts, source); });
  std::erase_if(out.lines, [&](const DecodedLines::Line& line) { return line.source_end <= of_other_file; });
  return out;
}

}  // namespace ph::agent
