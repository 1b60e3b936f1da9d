#include "service/link/letter_debts.h"

#include <utility>

#include "base/coding.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/stored_records.h"

namespace ph::relay {
namespace {

constexpr std::string_view kDebtPrefix = stored::prefix("letter_debt");
constexpr uint8_t kDebtVersion = stored::version("letter_debt");
constexpr size_t kDebtStemSize = kDebtPrefix.size() + 16 + 8;

/// The name of the sender's upstream is no part, so the copies of a renamed upstream find their letters.
std::string debt_stem(const NodeId& sender, StreamId letters) {
  std::string stem(kDebtPrefix);
  stem.append(sender.bytes());
  put_key(stem, letters.value);
  return stem;
}

void add_limited(link::RangeSet& to, link::Range range) {
  to.add(range.first, range.last);
  if (to.size() <= LetterDebts::kRangesMax) return;
  const std::vector<link::Range> all = to.list();
  to.add(all[0].first, all[1].last);
}

/// A sender may have copied the positions between two letters, too. It must not take them for lost.
link::Range hull_of(const link::RangeSet& set) {
  return set.empty() ? link::Range{} : link::Range{set.list().front().first, set.highest()};
}

}  // namespace

StreamId letter_stream(StreamId hop_stream) {
  return {mix_bits(hop_stream.value ^ fnv1a("dead letters")) | 1};
}

LetterDebts::LetterDebts(port::Loop& loop, port::KeyedStore& store, LettersWait letters_wait, Duration keep_ended)
    : loop_(loop),
      store_(store),
      letters_wait_(std::move(letters_wait)),
      keep_ended_(keep_ended),
      timer_(loop.make_timer()) {}

Result<> LetterDebts::load() {
  PH_TRY(store_.scan(kDebtPrefix, [this](ByteView key, ByteView value) {
    Reader in(value);
    Debt debt;
    const bool known = in.fixed<uint8_t>() == kDebtVersion && debt.waiting.decode(in) && debt.ended.decode(in);
    debt.ended_at = from_unix_ms(static_cast<int64_t>(in.varint()));
    if (!known || !in.ok() || key.size() < kDebtStemSize) {
      stored::skipping("letter_debt", key);
      return true;
    }
    if (!debt.waiting.empty()) waiting_[std::string(key.substr(kDebtStemSize))].emplace_back(key);
    debts_[std::string(key)] = std::move(debt);
    return true;
  }));
  if (!waiting_.empty()) timer_->start(kLookEvery, [this] { end_routes(); });
  return {};
}

void LetterDebts::add(const std::string& route, const NodeId& sender, StreamId hop_stream, link::Range positions) {
  const std::string key = debt_stem(sender, letter_stream(hop_stream)) + route;
  if (debts_.size() >= kStreamsMax && !debts_.contains(key)) {
    ++untold_;
    return;
  }
  Debt& debt = debts_[key];
  if (debt.waiting.contains(positions.first, positions.last)) return;
  if (debt.waiting.empty()) waiting_[route].push_back(key);
  add_limited(debt.waiting, positions);
  port::WriteBatch batch;
  batch.put(key, encode(debt));
  write(batch);
  if (!timer_->pending()) timer_->start(kLookEvery, [this] { end_routes(); });
}

std::vector<link::Span> LetterDebts::within(const NodeId& sender, StreamId hop_stream,
                                            const std::vector<link::Span>& spans) const {
  std::vector<link::Span> out;
  if (waiting_.empty()) return out;
  const std::string stem = debt_stem(sender, letter_stream(hop_stream));
  link::RangeSet dead;
  for (auto it = debts_.lower_bound(stem); it != debts_.end() && it->first.starts_with(stem); ++it)
    for (const link::Span& span : spans)
      for (const link::Range& r : it->second.waiting.within(span.first, span.last)) add_limited(dead, r);
  for (const link::Range& r : dead.list()) out.push_back({r.first, r.last});
  return out;
}

void LetterDebts::answer(const NodeId& sender, link::Resumed::Stream& to) const {
  const std::string stem = debt_stem(sender, to.stream);
  link::RangeSet waiting;
  link::RangeSet ended;
  for (auto it = debts_.lower_bound(stem); it != debts_.end() && it->first.starts_with(stem); ++it) {
    waiting.add(it->second.waiting);
    ended.add(it->second.ended);
  }
  if (const link::Range owed = hull_of(waiting); owed.first < owed.last) {
    to.owed.push_back({owed.first, owed.last});
    ended.remove(owed.first, owed.last);
  }
  for (const link::Range& r : ended.list()) to.far.push_back({r.first, r.last});
}

/// The debts of a route end together. So they need no link to single letters, which an operator can also retry or drop
/// while the node is stopped.
void LetterDebts::end_routes() {
  port::WriteBatch batch;
  for (auto it = waiting_.begin(); it != waiting_.end();) {
    if (letters_wait_(it->first)) {
      ++it;
      continue;
    }
    for (const std::string& key : it->second) {
      Debt& debt = debts_.at(key);
      debt.ended.add(std::exchange(debt.waiting, {}));
      add_limited(debt.ended, hull_of(debt.ended));
      debt.ended_at = loop_.wall_now();
      batch.put(key, encode(debt));
    }
    it = waiting_.erase(it);
  }
  write(batch);
  if (!waiting_.empty()) timer_->start(kLookEvery, [this] { end_routes(); });
}

void LetterDebts::sweep() {
  port::WriteBatch batch;
  const WallTime before = loop_.wall_now() - std::chrono::duration_cast<std::chrono::milliseconds>(keep_ended_);
  std::erase_if(debts_, [&](const auto& entry) {
    const bool old = entry.second.waiting.empty() && entry.second.ended_at < before;
    if (old) batch.remove(entry.first);
    return old;
  });
  write(batch);
}

void LetterDebts::write(const port::WriteBatch& batch) {
  if (batch.empty()) return;
  if (const auto written = store_.write(batch, false); !written)
    log_warn("letter_debts_not_stored", {{"error", written.error().to_string()}});
}

std::string LetterDebts::encode(const Debt& debt) {
  std::string value(1, static_cast<char>(kDebtVersion));
  debt.waiting.encode(value);
  debt.ended.encode(value);
  put_varint(value, static_cast<uint64_t>(to_unix_ms(debt.ended_at)));
  return value;
}

}  // namespace ph::relay
