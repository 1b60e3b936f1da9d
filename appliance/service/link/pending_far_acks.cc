#include "service/link/pending_far_acks.h"

#include <algorithm>

#include "base/coding.h"
#include "base/log.h"

namespace ph::relay {
namespace {

constexpr std::string_view kLossesPrefix = "u/lost/";

std::string far_key(const std::string& route, uint64_t sequence) {
  std::string key = std::string(PendingFarAcks::kPrefix) + route + "/";
  put_key(key, sequence);
  return key;
}

bool decode_far(ByteView value, link::StreamKey& key, link::Range& range, bool* withheld = nullptr) {
  Reader in(value);
  auto sender = NodeId::from_bytes(in.take(16));
  key.target = in.fixed<uint64_t>();
  key.stream.value = in.fixed<uint64_t>();
  range.first = in.varint();
  range.last = range.first + in.varint();
  if (!in.ok() || !sender) return false;
  key.sender = *sender;
  if (withheld) *withheld = !in.at_end();
  return true;
}

}  // namespace

void PendingFarAcks::put(const std::string& route, uint64_t sequence, const link::StreamKey& key, link::Range range,
                         port::WriteBatch& entries) {
  std::string value;
  value.append(key.sender.bytes());
  put_fixed(value, key.target);
  put_fixed(value, key.stream.value);
  put_varint(value, range.first);
  put_varint(value, range.last - range.first);
  entries.put(far_key(route, sequence), value);
  owe(route, sequence, key, range);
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
      store.scan_from(std::string(kPrefix) + route + "/", far_key(route, from), [&](ByteView key, ByteView) {
        first = load_key(key.data() + key.size() - 8);
        return false;
      });
  return scanned ? first : from;
}

Result<> PendingFarAcks::withhold(port::KeyedStore& store, const std::string& route, link::Range records) {
  port::WriteBatch batch;
  const std::string end = far_key(route, records.last);
  auto outcome = store.scan_from(std::string(kPrefix) + route + "/", far_key(route, records.first),
                                 [&](ByteView key, ByteView value) {
                                   link::StreamKey stream;
                                   link::Range range;
                                   bool withheld = false;
                                   if (key < end && decode_far(value, stream, range, &withheld) && !withheld)
                                     batch.put(std::string(key), std::string(value) + '\1');
                                   return key < end;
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
  link::StreamKey key;
  link::Range range;
  entry.remove_prefix(kPrefix.size());
  if (entry.size() < 9 || !decode_far(value, key, range)) return;
  owe(std::string(entry.substr(0, entry.size() - 9)), load_key(entry.data() + entry.size() - 8), key, range);
  uint64_t& position = lowest.try_emplace(key, range.first).first->second;
  position = std::min(position, range.first);
}

std::optional<PendingFarAcks::Reached> PendingFarAcks::reached(const std::string& route, link::Range records) {
  Reached out;
  bool lost = false;
  std::vector<std::pair<link::StreamKey, link::Range>> ended;
  const std::string end = far_key(route, records.last);
  // Not from the beginning: the store would walk over all that was removed since it was compacted.
  const std::string begin = far_key(route, std::max(sent_[route], records.first));
  auto scanned = store_.scan_from(std::string(kPrefix) + route + "/", begin, [&](ByteView key, ByteView value) {
    if (key >= end) return false;
    link::StreamKey stream;
    link::Range range;
    bool withheld = false;
    const bool valid = decode_far(value, stream, range, &withheld);
    if (withheld) {
      lost = true;
    } else if (valid) {
      link::Ack& ack = out.acks[stream];
      ack.stream = stream.stream;
      ack.far.push_back({range.first, range.last});
    }
    if (valid) ended.emplace_back(stream, range);
    out.removals.remove(std::string(key));
    return true;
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
