#include "service/replica/replicated_log.h"

#include "base/guarded.h"
#include "service/replica/mark_check.h"
#include "service/replica/prefixed_store.h"

namespace ph::replica {

void ReplicatedLog::write(broker::JournalWrite batch) {
  const bool replicated =
      std::ranges::any_of(batch.entries.entries(), [](const auto& e) { return is_replicated(e.key); });
  // Outside of a term the mark stays, or a start from an old disk could make that disk seem new.
  const uint64_t count = replicated && tail_.term != 0 ? ++mark_->count : 0;
  if (count != 0) batch.entries.put(std::string(keys::kMark), peer::pack(*mark_));
  std::string changes;
  for (const auto& [key, value] : batch.entries.entries())
    if (!streams_.empty() && is_replicated(key)) put_change(changes, key, value);
  tail_.appended += replicated;
  if (changes.size() > kBatchBytesMax) {
    forget_tail();
  } else if (!changes.empty()) {
    tail_bytes_ += tail_.batches.emplace_back(std::move(changes)).size();
    if (!std::exchange(pump_posted_, true)) context_.loop.post(guarded(alive_, [this] { pump(); }));
  }
  // An empty batch is a barrier for those of other workers. Retained messages alone need no replica.
  const uint64_t needs = replicated || batch.entries.empty() ? tail_.appended : 0;
  port::WriteBatch entries = prefix_.empty() ? std::move(batch.entries) : with_prefix(prefix_, batch.entries);
  auto on_written = [this, position = tail_.appended, needs, count, tasks = std::move(batch)]() mutable {
    tail_.written = position;
    if (count != 0) mark_->written = count;
    tasks.written();
    waiting_[tasks.worker].push_back({needs, count, std::move(tasks.done)});
    complete();
  };
  context_.committer.request_alone(std::move(entries), guarded(alive_, std::move(on_written)));
}

std::optional<uint64_t> ReplicatedLog::mark() {
  if (mark_) return mark_->count;
  const Result<JournalMark> stored = read_mark(tail_.store);
  if (!stored && stored.error().code != ErrorCode("store.damaged")) return std::nullopt;
  const uint64_t count = stored ? stored->count : 0;
  mark_ = {count, count};
  completed_count_ = count;
  return count;
}

void ReplicatedLog::set_replicas(const ShardRow& row, const Names& nodes) {
  const bool same_term = std::exchange(tail_.term, row.term) == row.term;
  tail_.shard = row.name();
  std::erase_if(streams_, [&](const auto& s) { return !same_term || !contains(nodes, s.first); });
  if (streams_.empty()) forget_tail();
  for (const std::string& node : nodes) streams_.try_emplace(node, context_, tail_, node, [this] { pump(); });
}

void ReplicatedLog::forget_tail() {
  tail_.batches.clear();
  tail_bytes_ = 0;
}

void ReplicatedLog::require(std::optional<Names> nodes) {
  required_ = std::move(nodes);
  complete();
}

void ReplicatedLog::pump() {
  pump_posted_ = false;
  uint64_t sent = tail_.appended;
  for (auto& [node, to] : streams_) {
    to.pump();
    sent = std::min(sent, to.sent());
  }
  // The journal limits the batches that are not complete.
  for (; tail_.forgotten() < sent || (tail_bytes_ > kTailBytesMax && tail_.forgotten() < completed_);
       tail_.batches.pop_front())
    tail_bytes_ -= tail_.batches.front().size();
  complete();
}

void ReplicatedLog::complete() {
  if (required_) {
    uint64_t position = tail_.written;
    for (const std::string& node : *required_)
      position = std::min(position, streams_.contains(node) ? stream(node).stored() : 0);
    completed_ = std::max(completed_, position);
  }
  for (auto& [worker, batches] : waiting_)
    for (; !batches.empty() && batches.front().position <= completed_; batches.pop_front()) {
      completed_count_ = std::max(completed_count_, batches.front().count);
      batches.front().done();
    }
}

Instant ReplicatedLog::confirmed() const {
  if (!required_) return Instant::min();
  Instant out = Instant::max();
  for (const std::string& node : *required_) out = std::min(out, stream(node).confirmed());
  return out;
}

size_t ReplicatedLog::waiting() const {
  size_t out = 0;
  for (const auto& [worker, batches] : waiting_) out += batches.size();
  return out;
}

}  // namespace ph::replica
