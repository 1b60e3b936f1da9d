#include "service/link/pending_far_acks.h"

#include <algorithm>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"

namespace ph::relay {
namespace {

static_assert(PendingFarAcks::kPrefix.starts_with(stored::prefix("receiver_stream")), "Intake::load() scans both");
constexpr std::string_view kLossesPrefix = stored::prefix("far_losses");

std::string far_key(const std::string& route, uint64_t sequence) {
  std::string key = std::string(PendingFarAcks::kPrefix) + route + "/";
  put_key(key, sequence);
  return key;
}

struct Entry {
  static constexpr uint8_t kDamaged = 1, kPart = 2, kSpare = 4;

  link::StreamKey key{};
  link::Range range;
  bool damaged = false;
  bool is_part = false;
  uint64_t parts = 0;
  bool spare = false;
};

std::string encode_far(const Entry& entry) {
  std::string value(entry.key.sender.bytes());
  put_fixed(value, entry.key.target);
  put_fixed(value, entry.key.stream.value);
  put_varint(value, entry.range.first);
  put_varint(value, entry.range.last - entry.range.first);
  const int flags =
      (entry.damaged ? Entry::kDamaged : 0) | (entry.is_part ? Entry::kPart : 0) | (entry.spare ? Entry::kSpare : 0);
  if (flags != 0 || entry.parts > 0) value += static_cast<char>(flags);
  if (entry.parts > 0) put_varint(value, entry.parts);
  return value;
}

std::optional<Entry> decode_far(ByteView value) {
  Reader in(value);
  Entry entry;
  const auto sender = NodeId::from_bytes(in.take(16));
  entry.key.target = in.fixed<uint64_t>();
  entry.key.stream.value = in.fixed<uint64_t>();
  entry.range.first = in.varint();
  entry.range.last = entry.range.first + in.varint();
  const uint8_t flags = in.at_end() ? 0 : in.fixed<uint8_t>();
  entry.damaged = (flags & Entry::kDamaged) != 0;
  entry.is_part = (flags & Entry::kPart) != 0;
  entry.spare = (flags & Entry::kSpare) != 0;
  entry.parts = in.at_end() ? 0 : in.varint();
  if (!in.ok() || !sender) return std::nullopt;
  entry.key.sender = *sender;
  return entry;
}

/// Visits the entries of `records`. If they end within the parts of a later entry, it also visits that one.
template <typename Visit>
Result<> scan_far(port::KeyedStore& store, const std::string& route, link::Range records, const Visit& visit) {
  const auto each = [&](ByteView key, ByteView value) {
    const uint64_t sequence = load_key(key.data() + key.size() - 8);
    const std::optional<Entry> entry = decode_far(value);
    if (sequence < records.last) {
      visit(sequence, entry);
      return true;
    }
    if (!entry) return false;
    if (sequence - entry->parts < records.last) visit(sequence, entry);
    return entry->is_part;
  };
  return store.scan_from(std::string(PendingFarAcks::kPrefix) + route + "/", far_key(route, records.first), each);
}

/// A spool has one position for each record. A source file has those of the ids, which are bytes.
link::Range positions_in(const Entry& entry, uint64_t sequence, link::Range records, const event::EventId& id) {
  const link::Range all = entry.range;
  const uint64_t begins = sequence - entry.parts;
  if (all.last - all.first == entry.parts + 1)
    return {all.first + (std::max(records.first, begins) - begins),
            all.first + (std::min(records.last, sequence + 1) - begins)};
  const bool of_file = all.last - all.first > entry.parts && id.origin == entry.key.sender;
  return of_file && id.first >= all.first && id.first < id.last && id.last <= all.last ? link::Range{id.first, id.last}
                                                                                       : all;
}

}  // namespace

void PendingFarAcks::put(const std::string& route, uint64_t sequence, const link::StreamKey& key, link::Range range,
                         port::WriteBatch& entries, uint64_t parts) {
  PH_ASSERT(parts <= sequence, "the parts are earlier records of the same log");
  entries.put(far_key(route, sequence), encode_far({.key = key, .range = range, .parts = parts}));
  owe(route, sequence, key, range);
}

void PendingFarAcks::put_spare(const std::string& route, uint64_t sequence, const link::StreamKey& key,
                               link::Range range, port::WriteBatch& entries, uint64_t parts) {
  PH_ASSERT(parts <= sequence, "the parts are earlier records of the same log");
  entries.put(far_key(route, sequence), encode_far({.key = key, .range = range, .parts = parts, .spare = true}));
  owe(route, sequence, key, range);
}

void PendingFarAcks::put_part(const std::string& route, uint64_t sequence, port::WriteBatch& entries) {
  entries.put(far_key(route, sequence), encode_far({.range = {0, 1}, .is_part = true}));
}

void PendingFarAcks::owe(const std::string& route, uint64_t sequence, const link::StreamKey& key, link::Range range) {
  if (link::RangeSet& exact = owed_[key]; exact.size() < kOwedRangesMax) return exact.add(range.first, range.last);
  Overflow& overflow = overflows_[key];
  overflow.span = {std::min(overflow.span.first, range.first), std::max(overflow.span.last, range.last)};
  overflow.records[route] = sequence;
}

void PendingFarAcks::abandon(const link::StreamKey& key, link::Range range) {
  const auto it = owed_.find(key);
  if (it == owed_.end()) return;
  it->second.remove(range.first, range.last);
  if (it->second.empty()) owed_.erase(it);
}

std::vector<link::Span> PendingFarAcks::owed(const link::StreamKey& key) const {
  std::vector<link::Span> out;
  if (const auto it = owed_.find(key); it != owed_.end())
    for (const link::Range& r : it->second.list()) {
      if (out.size() < kOwedRangesMax) out.push_back({r.first, r.last});
      out.back().last = r.last;  // acknowledgements can split ranges
    }
  if (const auto it = overflows_.find(key); it != overflows_.end()) out.push_back(it->second.span);
  return out;
}

uint64_t PendingFarAcks::first_awaited(port::KeyedStore& store, const std::string& route, uint64_t from) {
  uint64_t first = UINT64_MAX;
  const auto scanned =
      store.scan_from(std::string(kPrefix) + route + "/", far_key(route, from), [&](ByteView key, ByteView value) {
        if (const auto entry = decode_far(value); entry && entry->spare) return true;
        first = load_key(key.data() + key.size() - 8);
        return false;
      });
  return scanned ? first : from;
}

std::vector<std::pair<link::StreamKey, link::Range>> PendingFarAcks::positions_of(const std::string& route,
                                                                                  link::Range records,
                                                                                  const event::EventId& id) const {
  std::vector<std::pair<link::StreamKey, link::Range>> out;
  const auto scanned = scan_far(store_, route, records, [&](uint64_t sequence, const std::optional<Entry>& entry) {
    if (entry && !entry->is_part) out.emplace_back(entry->key, positions_in(*entry, sequence, records, id));
  });
  if (!scanned) log_error("far_scan_failed", {{"error", scanned.error().to_string()}});
  return out;
}

Result<> PendingFarAcks::forget(port::KeyedStore& store, const std::string& route) {
  port::WriteBatch batch;
  PH_TRY(store.scan(std::string(kPrefix) + route + "/", [&](ByteView key, ByteView) {
    batch.remove(std::string(key));
    return true;
  }));
  return batch.empty() ? Result<>() : store.write(batch, false);
}

Result<> PendingFarAcks::withhold(port::KeyedStore& store, const std::string& route, link::Range records) {
  port::WriteBatch batch;
  auto outcome = scan_far(store, route, records, [&](uint64_t sequence, std::optional<Entry> entry) {
    if (entry && !std::exchange(entry->damaged, true)) batch.put(far_key(route, sequence), encode_far(*entry));
  });
  // Ordered before the cursor that passes the records; if this is lost, they are read again.
  if (outcome && !batch.empty()) outcome = store.write(batch, false);
  if (!outcome) log_error("far_scan_failed", {{"error", outcome.error().to_string()}});
  return outcome;
}

uint64_t PendingFarAcks::losses(const std::string& route) {
  if (const auto known = losses_.find(route); known != losses_.end()) return known->second;
  const auto stored = store_.get(std::string(kLossesPrefix) + route);
  if (!stored) return UINT64_MAX;  // no mark has this number
  return losses_[route] = *stored ? Reader(**stored).varint() : 0;
}

void PendingFarAcks::load(ByteView entry, ByteView value, std::map<link::StreamKey, uint64_t>& lowest) {
  const std::optional<Entry> stored = decode_far(value);
  if (entry.size() < kPrefix.size() + 9 || !stored) return stored::skipping("receiver_stream", entry);
  if (stored->is_part) return;
  entry.remove_prefix(kPrefix.size());
  owe(std::string(entry.substr(0, entry.size() - 9)), load_key(entry.data() + entry.size() - 8), stored->key,
      stored->range);
  uint64_t& position = lowest.try_emplace(stored->key, stored->range.first).first->second;
  position = std::min(position, stored->range.first);
}

std::optional<PendingFarAcks::Reached> PendingFarAcks::reached(const std::string& route, link::Range records) {
  Reached out;
  bool lost = false;
  std::vector<std::pair<link::StreamKey, link::Range>> ended;
  // The store cannot tell which parts still wait, because the caller writes the removals later.
  link::RangeSet& complete = reached_[route];
  complete.add(records.first, records.last);
  // Not from the beginning: the store would walk over all that was removed since it was compacted.
  const link::Range unsent{std::max(sent_[route], records.first), records.last};
  auto scanned = scan_far(store_, route, unsent, [&](uint64_t sequence, const std::optional<Entry>& entry) {
    if (entry && !entry->is_part) {
      if (entry->parts > 0 && !complete.contains(sequence - entry->parts, sequence + 1)) return;
      lost |= entry->damaged;
      if (!entry->damaged) {
        link::Ack& ack = out.acks[entry->key];
        ack.stream = entry->key.stream;
        ack.far.push_back({entry->range.first, entry->range.last});
      }
      ended.emplace_back(entry->key, entry->range);
    }
    out.only_spare = out.only_spare && entry && entry->spare && !entry->damaged;
    out.removals.remove(far_key(route, sequence));
  });
  if (!scanned) {
    log_error("far_scan_failed", {{"error", scanned.error().to_string()}});
    return std::nullopt;
  }
  if (lost) {
    const uint64_t earlier = losses(route);
    if (earlier == UINT64_MAX) return std::nullopt;  // unreadable
    std::string count;
    put_varint(count, losses_[route] = earlier + 1);
    out.removals.put(std::string(kLossesPrefix) + route, std::move(count));
  }
  for (const auto& [stream, range] : ended) abandon(stream, range);
  for (auto it = overflows_.begin(); records.first == 0 && it != overflows_.end();) {
    std::erase_if(it->second.records, [&](const auto& of) { return of.first == route && of.second < records.last; });
    it = it->second.records.empty() ? overflows_.erase(it) : std::next(it);
  }
  return out;
}

void PendingFarAcks::sent(const std::string& route, link::Range records) {
  if (records.first == 0) sent_[route] = std::max(sent_[route], records.last);
}

}  // namespace ph::relay
