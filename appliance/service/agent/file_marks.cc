#include "service/agent/file_marks.h"

#include <algorithm>

#include "base/coding.h"
#include "service/agent/ledger.h"
#include "service/agent/source_reader.h"

namespace ph::agent {
namespace {

constexpr char kMarksVersion = 1;
constexpr size_t kMarksMax = 30;  // the kernel writes the file after about 30 s anyway

std::vector<CursorFingerprint> decode_marks(ByteView value) {
  std::vector<CursorFingerprint> marks;
  Reader in(value);
  if (in.fixed<char>() != kMarksVersion) return marks;
  while (!in.at_end() && marks.size() < kMarksMax) {
    const CursorFingerprint mark{in.varint(), static_cast<uint32_t>(in.varint()), in.fixed<uint64_t>()};
    if (!in.ok() || mark.length > std::min<uint64_t>(mark.end, kWindowMax)) break;
    marks.push_back(mark);
  }
  return marks;
}

}  // namespace

std::string marks_key(StreamId id) {
  std::string key = "a/m/";
  put_key(key, id.value);
  return key;
}

bool mark_instead_of_sync(Parts& parts, Generation& g, bool delivered) {
  const Cursor& slowest = **std::ranges::min_element(g.cursors, {}, [](const auto& c) { return c->settled; });
  if (slowest.window.length == 0) return false;
  const bool adds = g.marks.empty() || slowest.window.end > g.marks.back().end;
  if (adds) g.marks.push_back(slowest.window);
  // A round begins after the syncs of the previous one, so `synced` is on disk. One mark below it is enough.
  while (g.marks.size() > kMarksMax || (g.marks.size() > 1 && g.marks[1].end <= g.synced))
    g.marks.erase(g.marks.begin());
  const bool replaces = delivered && g.marks.front().end <= g.synced && g.marks.size() < kMarksMax;
  if (g.marks_stored ? adds : replaces) store_marks(parts, g);
  return replaces;
}

void store_marks(Parts& parts, Generation& g) {
  std::string value(1, kMarksVersion);
  for (const CursorFingerprint& mark : g.marks) {
    put_varint(value, mark.end);
    put_varint(value, mark.length);
    put_fixed(value, mark.hash);
  }
  parts.ledger->put(marks_key(g.id), std::move(value));
  g.marks_stored = true;
}

Result<std::optional<uint64_t>> recover_marks(Parts& parts, Generation& g, uint64_t size) {
  PH_ASSIGN(const auto value, parts.store.get(marks_key(g.id)));
  if (!value) return std::nullopt;
  g.marks = decode_marks(*value);
  g.marks_stored = true;
  if (g.boot == parts.boot || g.boot == 0 || parts.boot == 0 || g.copied.exists()) return std::nullopt;
  PH_ASSIGN(port::File* const file, parts.reader->file(g));
  PH_ASSIGN(const bool same, SourceReader::windows_match(g, *file, size));
  if (same && std::ranges::all_of(g.cursors, [size](const auto& c) { return c->settled <= size; })) return std::nullopt;
  uint64_t intact = 0;
  char bytes[kWindowMax];
  for (const CursorFingerprint& mark : g.marks) {
    PH_ASSIGN(const size_t read, file->read_at(mark.end - mark.length, bytes, mark.length));
    if (CursorFingerprint::of(mark.end, {bytes, read}) != mark) break;
    intact = mark.end;
  }
  return intact;
}

}  // namespace ph::agent
