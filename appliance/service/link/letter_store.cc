#include "service/link/letter_store.h"

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "core/link/packed.h"

namespace ph::relay {
namespace {

constexpr std::string_view kCopyPrefix = stored::prefix("letter_copy");
constexpr uint8_t kCopyVersion = stored::version("letter_copy");
constexpr size_t kCopyKeyTail = 1 + 8 + 8;  // behind the name of the upstream

struct StoredCopy {
  std::string upstream;
  std::string route;
  StreamId letters;
  link::Range positions;
  uint64_t batch_last = 0;
  uint64_t events = 0;
  ByteView packed;
};

std::optional<StoredCopy> decode_copy(ByteView key, ByteView value) {
  if (key.size() < kCopyPrefix.size() + kCopyKeyTail) return std::nullopt;
  Reader in(value);
  StoredCopy copy;
  copy.upstream = key.substr(kCopyPrefix.size(), key.size() - kCopyPrefix.size() - kCopyKeyTail);
  copy.letters.value = load_key(key.data() + key.size() - 16);
  const bool known = in.fixed<uint8_t>() == kCopyVersion;
  copy.route = in.sized();
  copy.positions = {load_key(key.data() + key.size() - 8), in.varint()};
  copy.batch_last = in.varint();
  copy.events = in.varint();
  copy.packed = in.rest();
  if (!known || !in.ok() || copy.positions.first >= copy.positions.last || copy.batch_last < copy.positions.last)
    return std::nullopt;
  return copy;
}

}  // namespace

Result<> LetterStore::load(const std::string& upstream, port::KeyedStore& store, const Found& found) {
  store_ = &store;
  prefix_ = std::string(kCopyPrefix) + upstream + "/";
  return store.scan(prefix_, [&](ByteView stored_key, ByteView value) {
    const auto copy = decode_copy(stored_key, value);
    if (!copy) stored::skipping("letter_copy", stored_key);
    if (!copy || copy->upstream != upstream) return true;
    parts_[{copy->letters, copy->positions.last}] = {copy->positions.first, value.size()};
    bytes_ += value.size();
    found(copy->letters, copy->route, copy->positions);
    return true;
  });
}

std::string LetterStore::key(StreamId letters, uint64_t first) const {
  std::string out = prefix_;
  put_key(out, letters.value);
  put_key(out, first);
  return out;
}

bool LetterStore::put(StreamId letters, const std::string& route, const port::Batch& batch, uint64_t last) {
  if (!store_) return false;
  std::string value(1, static_cast<char>(kCopyVersion));
  put_sized(value, route);
  for (const uint64_t number : {last, batch.last, batch.events}) put_varint(value, number);
  value.append(batch.packed.view());
  const Part part{batch.first, value.size()};
  port::WriteBatch entries;
  entries.put(key(letters, batch.first), std::move(value));
  if (const auto written = store_->write(entries, false); !written) {
    log_warn("letter_copy_not_stored", {{"route", route}, {"error", written.error().to_string()}});
    return false;
  }
  Part& kept = parts_[{letters, last}];
  bytes_ += part.bytes - kept.bytes;
  kept = part;
  return true;
}

uint64_t LetterStore::end_at(StreamId letters, uint64_t position) const {
  const auto it = parts_.upper_bound({letters, position});
  return it != parts_.end() && it->first.first == letters && it->second.first <= position ? it->first.second : position;
}

std::optional<port::Batch> LetterStore::read(StreamId letters, uint64_t from) const {
  const auto it = parts_.upper_bound({letters, from});
  PH_ASSERT(it != parts_.end() && it->first.first == letters, "the position is stored");
  const std::string name = key(letters, it->second.first);
  const auto value = store_->get(name);
  if (!value) return std::nullopt;
  const auto copy = *value ? decode_copy(name, **value) : std::nullopt;
  if (!copy) {
    stored::skipping("letter_copy", name);
    return port::Batch{letters, from, it->first.second};
  }
  Slice packed{std::string(copy->packed)};
  const uint64_t first = copy->positions.first;
  if (from == first) return port::Batch{letters, from, copy->batch_last, copy->events, std::move(packed)};
  if (auto rest = link::cut_packed(packed, first, copy->batch_last, from, copy->batch_last))
    return port::Batch{letters, from, copy->batch_last, rest->events, std::move(rest->packed)};
  // The position lies within an event, whose beginning is not missing.
  const auto blocks = link::blocks_within(packed, first, copy->batch_last, from, copy->batch_last);
  return port::Batch{letters, from, blocks.empty() ? copy->batch_last : blocks.front().last};
}

void LetterStore::remove(StreamId letters, link::Range range, const link::RangeSet& needed) {
  port::WriteBatch entries;
  auto it = parts_.upper_bound({letters, range.first});
  while (it != parts_.end() && it->first.first == letters && it->second.first < range.last) {
    if (needed.intersects(it->second.first, it->first.second)) {
      ++it;
      continue;
    }
    entries.remove(key(letters, it->second.first));
    bytes_ -= it->second.bytes;
    it = parts_.erase(it);
  }
  if (entries.empty()) return;
  if (const auto written = store_->write(entries, false); !written)  // the next start asks for them again
    log_warn("letter_copy_not_removed", {{"error", written.error().to_string()}});
}

std::pair<StreamId, link::Range> LetterStore::any() const {
  PH_ASSERT(!parts_.empty(), "a batch is stored");
  const auto& [end, part] = *parts_.begin();
  return {end.first, {part.first, end.second}};
}

Result<> LetterStore::hand_over(port::KeyedStore& store, const Heir& heir) {
  port::WriteBatch entries;
  PH_TRY(store.scan(kCopyPrefix, [&](ByteView key, ByteView value) {
    const auto copy = decode_copy(key, value);
    const std::string to = copy ? heir(copy->upstream, copy->route) : std::string();
    if (!copy || to == copy->upstream) return true;
    entries.remove(std::string(key));
    if (!to.empty())
      entries.put(std::string(kCopyPrefix).append(to).append(key.substr(key.size() - kCopyKeyTail)),
                  std::string(value));
    return true;
  }));
  return entries.empty() ? Result<>() : store.write(entries, false);
}

}  // namespace ph::relay
