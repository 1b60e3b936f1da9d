#include "core/agent/line_decoder.h"

#include <array>
#include <span>
#include <utility>

#include "core/agent/container_record.h"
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

void add_line(DecodedLines& to, ByteView text, Encoding encoding, size_t source_end, bool parts_before) {
  to.text.append(without_line_marks(text, encoding)).push_back('\n');
  to.lines.push_back({to.text.size(), source_end, parts_before});
}

struct PlacedRecord : ContainerRecord {
  size_t end = 0;
};
using StreamParts = std::array<std::string, 3>;  // by ContainerRecord::Stream

/// Returns the parts of lines that continue behind `before`. If the last record is such a part of this file, the caller
/// has hurried, and has had the parts as a line.
StreamParts parts_in(ByteView before, LogFormat format, bool of_this_file) {
  StreamParts out;
  std::array<bool, 3> found{};  // the end of the previous line of each stream
  for (bool last = of_this_file; before.ends_with('\n') && !(found[0] && found[1]); last = false) {
    before.remove_suffix(1);
    const ByteView line = before.substr(before.rfind('\n') + 1);
    before.remove_suffix(line.size());
    const ContainerRecord record = read_container_record(line, format);
    found[record.stream] = found[record.stream] || !record.continues || last;
    if (!found[record.stream]) out[record.stream].insert(0, record.text);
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

DecodedLines decode_container_lines(const SourceBytes& source) {
  DecodedLines out;
  std::vector<PlacedRecord> records;
  out.oversize = for_each_source_line(source, [&](ByteView line, size_t at) {
    std::string text;
    append_decoded(text, line, source.position + at, source.encoding);
    records.push_back(
        {read_container_record(without_line_marks(text, source.encoding), source.format), at + line.size()});
  });
  StreamParts parts = parts_in(source.before, source.format, source.position > 0);
  for (std::span<PlacedRecord> rest = records; !rest.empty();) {
    size_t count = records_until_line_ends(rest);
    if (count == 0) {
      out.waits = !out.lines.empty() || !(source.hurry || source.ends || out.oversize);
      if (out.waits) break;
      while (count < rest.size() && rest[count].stream == rest.front().stream) ++count;
      rest[count - 1].continues = false;
    }
    for (const PlacedRecord& record : rest.first(count)) {
      std::string& line = parts[record.stream].append(record.text);
      if (record.continues) continue;
      const std::string whole = std::exchange(line, {});
      add_line(out, whole, source.encoding, record.end, !parts[0].empty() || !parts[1].empty());
    }
    rest = rest.subspan(count);
  }
  out.oversize = out.oversize && !out.waits;
  return out;
}

}  // namespace

DecodedLines decode_lines(const SourceBytes& source) {
  if (source.format != LogFormat::lines) return decode_container_lines(source);
  DecodedLines out;
  out.text.reserve(source.bytes.size());
  std::string decoded;
  out.oversize = for_each_source_line(source, [&](ByteView line, size_t at) {
    const size_t end = at + line.size();
    if (is_utf16(source.encoding)) {
      decoded.clear();
      append_decoded(decoded, line, source.position + at, source.encoding);
      line = decoded;
    }
    add_line(out, line, source.encoding, end, false);
  });
  return out;
}

}  // namespace ph::agent
