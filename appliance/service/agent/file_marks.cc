#include "service/agent/file_marks.h"

#include <algorithm>

#include "base/coding.h"
#include "base/stored_records.h"
#include "service/agent/ledger.h"
#include "service/agent/source_reader.h"

namespace ph::agent {
namespace {

constexpr char kMarksVersion = stored::version("agent_marks");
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

bool add_mark(Generation& g, const CursorFingerprint& mark) {
  if (mark.length == 0 || (!g.sync.marks.empty() && mark.end <= g.sync.marks.back().end)) return false;
  if (g.sync.marks.size() == kMarksMax) g.sync.marks.erase(g.sync.marks.begin());
  g.sync.marks.push_back(mark);
  return true;
}

}  // namespace

std::string marks_key(StreamId id) {
  std::string key = stored::prefix("agent_marks");
  put_key(key, id.value);
  return key;
}

bool mark_instead_of_sync(Ledger& ledger, Generation& g, bool delivered) {
  const Cursor& slowest = **std::ranges::min_element(g.cursors, {}, [](const auto& c) { return c->settled; });
  const bool adds = add_mark(g, slowest.window);
  // A round begins after the syncs of the previous one, so `synced` is on disk. One mark below it is enough.
  while (g.sync.marks.size() > 1 && g.sync.marks[1].end <= g.sync.size) g.sync.marks.erase(g.sync.marks.begin());
  if (slowest.window.length == 0) return false;
  const bool replaces = delivered && g.sync.marks.front().end <= g.sync.size && g.sync.marks.size() < kMarksMax;
  if (g.sync.marks_stored ? adds : replaces) store_marks(ledger, g);
  return replaces;
}

void mark_before_unsynced(Ledger& ledger, const Cursor& c, uint64_t next) {
  Generation& g = *c.generation;
  if (c.read > g.sync.size || next <= g.sync.size || !g.readable()) return;
  if (add_mark(g, c.read_window) || (!g.sync.marks_stored && !g.sync.marks.empty())) store_marks(ledger, g);
}

void mark_without_sync(Ledger& ledger, Generation& g) {
  CursorFingerprint last = g.tail.copied.window;
  for (const auto& c : g.cursors)
    if (c->read_window.end > last.end) last = c->read_window;
  if (add_mark(g, last)) store_marks(ledger, g);
}

std::string encode_marks(const Generation& g) {
  std::string value(1, kMarksVersion);
  for (const CursorFingerprint& mark : g.sync.marks) {
    put_varint(value, mark.end);
    put_varint(value, mark.length);
    put_fixed(value, mark.hash);
  }
  return value;
}

void store_marks(Ledger& ledger, Generation& g) {
  ledger.put(marks_key(g.id), encode_marks(g));
  g.sync.marks_stored = true;
}

Result<std::optional<uint64_t>> recover_marks(const AgentRun& run, port::KeyedStore& store, SourceReader& reader,
                                              Generation& g, uint64_t size) {
  PH_ASSIGN(const auto value, store.get(marks_key(g.id)));
  if (value) g.sync.marks = decode_marks(*value);
  if (value && !value->starts_with(kMarksVersion)) stored::skipping("agent_marks", marks_key(g.id));
  g.sync.marks_stored = value.has_value();
  if (g.boot == run.boot || g.boot == 0 || run.boot == 0) return std::nullopt;
  PH_ASSIGN(port::File* const file, reader.file(g));
  PH_ASSIGN(const bool same, SourceReader::windows_match(g, *file, size));
  const auto inside = [size](const auto& c) { return c->settled <= size; };
  if (same && g.tail.copied.end() <= size && std::ranges::all_of(g.cursors, inside)) return std::nullopt;
  // The size proves nothing: the end of the file may have been written after the power cut.
  std::vector<CursorFingerprint> known = g.sync.marks;
  known.push_back(g.tail.copied.window);
  for (const auto& c : g.cursors) known.push_back(c->window);
  std::erase_if(known, [](const CursorFingerprint& mark) { return mark.length == 0; });
  std::ranges::sort(known, {}, &CursorFingerprint::end);
  uint64_t intact = 0;
  char bytes[kWindowMax];
  for (const CursorFingerprint& mark : known) {
    PH_ASSIGN(const size_t read, file->read_at(mark.end - mark.length, bytes, mark.length));
    if (CursorFingerprint::of(mark.end, {bytes, read}) != mark) break;
    intact = mark.end;
  }
  return intact;
}

}  // namespace ph::agent
