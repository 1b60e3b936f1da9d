#include "store/spool/cursor_entry.h"

#include "base/coding.h"
#include "base/stored_records.h"

namespace ph::spool {
namespace {

constexpr uint8_t kCursorVersion = stored::version("spool_cursor");
constexpr uint8_t kChainedVersion = stored::version("spool_chained_cursor");

}  // namespace

std::string encode(const CursorEntry& e) {
  std::string out(1, static_cast<char>(e.chain == 0 ? kCursorVersion : kChainedVersion));
  for (uint64_t n : {e.settled, e.events, e.began, e.dropped, e.dropped_damaged, e.dead_lettered, e.duplicate,
                     e.maybe_duplicate, uint64_t{e.drops.size()}})
    put_varint(out, n);
  for (const Drop& d : e.drops)
    for (uint64_t n : {d.first, d.last - d.first, d.events}) put_varint(out, n);
  for (uint64_t n : {e.dropped_expired, e.dropped_full, e.dropped_keep}) put_varint(out, n);
  encode(e.late, out);
  if (e.chain != 0) put_fixed(out, e.chain);
  return out;
}

std::optional<CursorEntry> decode_cursor(ByteView bytes) {
  CursorEntry e;
  Reader in(bytes);
  const auto version = in.fixed<uint8_t>();
  const bool known = version >= 3 && version <= kChainedVersion;
  for (uint64_t* n : {&e.settled, &e.events, &e.began, &e.dropped, &e.dropped_damaged, &e.dead_lettered, &e.duplicate,
                      &e.maybe_duplicate})
    *n = in.varint();
  for (uint64_t drops = in.varint(); drops > 0 && in.ok(); --drops) {
    Drop& d = e.drops.emplace_back();
    d.first = in.varint();
    d.last = d.first + in.varint();
    d.events = in.varint();
  }
  for (uint64_t* n : {&e.dropped_expired, &e.dropped_full, &e.dropped_keep}) *n = in.varint();
  if (version >= 4) e.late = decode_late_ranges(in);
  if (version == kChainedVersion) e.chain = in.fixed<uint32_t>();
  if (!known || !in.ok() || !in.at_end()) return std::nullopt;
  return e;
}

}  // namespace ph::spool
