#include "service/link/pending_far_acks.h"

#include <algorithm>

#include "base/coding.h"
#include "base/log.h"

namespace ph::relay {
namespace {

std::string far_key(const std::string& route, uint64_t sequence) {
  std::string key = std::string(PendingFarAcks::kPrefix) + route + "/";
  put_key(key, sequence);
  return key;
}

bool decode_far(ByteView value, link::StreamKey& key, link::Range& range) {
  Reader in(value);
  auto sender = NodeId::from_bytes(in.take(16));
  key.target = in.fixed<uint64_t>();
  key.stream.value = in.fixed<uint64_t>();
  range.first = in.varint();
  range.last = range.first + in.varint();
  if (!in.ok() || !sender) return false;
  key.sender = *sender;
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
}

void PendingFarAcks::note_lowest(ByteView value, std::map<link::StreamKey, uint64_t>& lowest) {
  link::StreamKey key;
  link::Range range;
  if (!decode_far(value, key, range)) return;
  uint64_t& position = lowest.try_emplace(key, range.first).first->second;
  position = std::min(position, range.first);
}

PendingFarAcks::Reached PendingFarAcks::reached(const std::string& route, link::Range records) {
  Reached out;
  const std::string end = far_key(route, records.last);
  // Not from the beginning: the store would walk over all that was removed since it was compacted.
  const std::string begin = far_key(route, std::max(sent_[route], records.first));
  auto scanned = store_.scan_from(std::string(kPrefix) + route + "/", begin, [&](ByteView key, ByteView value) {
    if (key >= end) return false;
    link::StreamKey stream;
    link::Range range;
    if (decode_far(value, stream, range)) {
      link::Ack& ack = out.acks[stream];
      ack.stream = stream.stream;
      ack.far.push_back({range.first, range.last});
    }
    out.removals.remove(std::string(key));
    return true;
  });
  if (!scanned) log_error("far_scan_failed", {{"error", scanned.error().to_string()}});
  return out;
}

void PendingFarAcks::sent(const std::string& route, link::Range records) {
  if (records.first == 0) sent_[route] = std::max(sent_[route], records.last);
}

}  // namespace ph::relay
