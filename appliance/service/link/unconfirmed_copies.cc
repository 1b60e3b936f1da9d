#include "service/link/unconfirmed_copies.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"

namespace ph::relay {
namespace {

constexpr std::string_view kDoubtPrefix = stored::prefix("unconfirmed_copy");
constexpr uint8_t kDoubtVersion = stored::version("unconfirmed_copy");
constexpr size_t kDoubtKeySize = kDoubtPrefix.size() + 16 + 16 + 4 * sizeof(uint64_t);
constexpr size_t kDoubtSpansMax = 256;  // in one answer; the last one also has the positions between

std::string of_sender(const NodeId& sender) {
  return std::string(kDoubtPrefix).append(sender.bytes());
}

/// Without the hop stream, because a sender resends events in another one.
std::string of_ids(const UnconfirmedCopies::Subject& of) {
  std::string key = of_sender(of.hop.sender).append(of.id.origin.bytes());
  put_key(key, of.id.stream.value);
  put_key(key, link::target_hash(of.scope));
  return key;
}

std::string doubt_key(const UnconfirmedCopies::Subject& of) {
  std::string key = of_ids(of);
  put_key(key, of.hop.target);
  put_key(key, of.hop.stream.value);
  return key;
}

link::Range joined(link::Range a, link::Range b) {
  return {std::min(a.first, b.first), std::max(a.last, b.last)};
}

link::Range read_range(Reader& in) {
  const uint64_t first = in.varint();
  return {first, first + in.varint()};
}

}  // namespace

UnconfirmedCopies::UnconfirmedCopies(port::Loop& loop, Owner owner)
    : owner_(std::move(owner)), timer_(loop.make_timer()) {}

Result<> UnconfirmedCopies::load(port::KeyedStore& store) {
  PH_TRY(store.scan(kDoubtPrefix, [this](ByteView key, ByteView value) {
    Reader in(value);
    const bool known = in.fixed<uint8_t>() == kDoubtVersion;
    const bool asked_for = key.size() == kDoubtKeySize + sizeof(uint64_t);
    const link::Range at = read_range(in);
    const link::Range ids = read_range(in);
    const auto sender = NodeId::from_bytes(key.substr(kDoubtPrefix.size(), 16));
    if (!known || !in.ok() || !sender || (key.size() != kDoubtKeySize && !asked_for)) {
      stored::skipping("unconfirmed_copy", key);
      return true;
    }
    const char* const hop = key.data() + kDoubtKeySize - 16;
    doubts_[std::string(key)] = {{*sender, load_key(hop), StreamId{load_key(hop + 8)}}, at, ids, asked_for};
    return true;
  }));
  if (!doubts_.empty()) timer_->start(kLookEvery, [this] { look(); });
  return {};
}

void UnconfirmedCopies::add(const Subject& of, link::Range at) {
  std::string key = doubt_key(of);
  if (doubts_.size() >= kStreamsMax && !doubts_.contains(key)) return;
  const link::Range ids{of.id.first, of.id.last};
  Doubt& doubt = doubts_.try_emplace(key, Doubt{of.hop, at, ids}).first->second;
  doubt = {of.hop, joined(doubt.at, at), joined(doubt.ids, ids)};
  changed_.insert(std::move(key));
  if (!timer_->pending()) timer_->start(kLookEvery, [this] { look(); });
}

std::optional<link::Range> UnconfirmedCopies::confirm(const Subject& of, uint64_t position) {
  const auto it = doubts_.empty() ? doubts_.end() : doubts_.find(doubt_key(of));
  if (it == doubts_.end() || position < it->second.ids.last) return std::nullopt;
  const link::Range at = it->second.at;
  changed_.insert(it->first);
  doubts_.erase(it);
  return at;
}

void UnconfirmedCopies::refute(const Subject& of) {
  if (!doubts_.empty()) ask_for(doubt_key(of));
}

/// Moves the entry to another key, so that later events of its stream neither confirm nor extend it.
void UnconfirmedCopies::ask_for(const std::string& key) {
  const auto waiting = doubts_.extract(key);
  if (waiting.empty()) return;
  const Doubt& doubt = waiting.mapped();
  std::string moved = key;
  put_key(moved, doubt.at.first);
  doubts_[moved] = {doubt.hop, doubt.at, doubt.ids, true};
  changed_.insert({key, moved});
  log_info("unconfirmed_copies_requested", {{"sender", doubt.hop.sender.hex()},
                                            {"stream", doubt.hop.stream.value},
                                            {"first", doubt.at.first},
                                            {"last", doubt.at.last}});
}

bool UnconfirmedCopies::is_asked_for(const Subject& of) const {
  if (doubts_.empty()) return false;
  const std::string stem = of_ids(of);
  for (auto it = doubts_.lower_bound(stem); it != doubts_.end() && it->first.starts_with(stem); ++it)
    if (const Doubt& d = it->second; d.asked_for && of.id.first < d.ids.last && of.id.last > d.ids.first) return true;
  return false;
}

void UnconfirmedCopies::withhold(const link::StreamKey& hop, std::vector<link::Span>& far,
                                 std::vector<link::Span>* owed) const {
  if (doubts_.empty() || (far.empty() && !owed)) return;
  link::RangeSet kept;
  link::RangeSet waiting;
  const std::string stem = of_sender(hop.sender);
  for (auto it = doubts_.lower_bound(stem); it != doubts_.end() && it->first.starts_with(stem); ++it) {
    const Doubt& doubt = it->second;
    if (doubt.hop != hop) continue;
    kept.add(doubt.at.first, doubt.at.last);
    if (owed && !doubt.asked_for) waiting.add(doubt.at.first, doubt.at.last);
  }
  for (const link::Span& span : std::exchange(far, {}))
    for (const link::Range& r : kept.missing(span.first, span.last)) far.push_back({r.first, r.last});
  if (!owed) return;
  size_t spans = 0;
  for (const link::Range& r : waiting.list()) {
    if (spans++ < kDoubtSpansMax) owed->push_back({r.first, r.last});
    owed->back().last = r.last;
  }
}

void UnconfirmedCopies::put(port::WriteBatch& entries) {
  for (const std::string& key : std::exchange(changed_, {})) {
    const auto it = doubts_.find(key);
    if (it == doubts_.end()) {
      entries.remove(key);
      continue;
    }
    const Doubt& doubt = it->second;
    std::string value(1, static_cast<char>(kDoubtVersion));
    for (const link::Range& r : {doubt.at, doubt.ids}) {
      put_varint(value, r.first);
      put_varint(value, r.last - r.first);
    }
    entries.put(key, std::move(value));
  }
}

void UnconfirmedCopies::look() {
  std::vector<std::string> due;
  for (auto it = doubts_.begin(); it != doubts_.end();) {
    auto& [key, doubt] = *it;
    const Hop hop = owner_.state_of(doubt.hop);
    if (hop == Hop::connected) doubt.waited += kLookEvery;
    if (!doubt.asked_for && doubt.waited >= kWait) due.push_back(key);
    const bool ended = hop == Hop::closed || doubt.waited >= kAskedFor;
    if (ended) changed_.insert(key);
    it = ended ? doubts_.erase(it) : std::next(it);
  }
  for (const std::string& key : due) ask_for(key);
  if (!changed_.empty()) owner_.commit();
  if (!doubts_.empty()) timer_->start(kLookEvery, [this] { look(); });
}

}  // namespace ph::relay
