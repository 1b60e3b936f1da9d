#include "service/replica/mark_check.h"

#include "base/guarded.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "service/replica/witness.h"

namespace ph::replica {

Result<JournalMark> read_mark(port::KeyedStore& store, const std::string& prefix) {
  PH_ASSIGN(const auto value, store.get(std::string(prefix).append(keys::kMark)));
  const auto mark = peer::unpack<JournalMark>(value.value_or(""));
  if (value && !mark) stored::skipping("replica_mark", std::string(prefix).append(keys::kMark));
  return mark.value_or(JournalMark{});
}

MarkCheck::Outcome MarkCheck::step(Context& context, const ShardRow& row, uint64_t count) {
  if (outdated_) return Outcome::outdated;
  const bool cleared = ask_witnesses(context, row, count);
  bool open = false;
  for (const std::string& node : row.in_sync) {
    const std::optional<JournalMark> mark = questions_[node].answer;
    const port::Peers::Node* const replica = context.peers->find(node);
    if (mark && mark->count > count) {
      const bool restored = mark->written > count;
      if (restored) note_restored(context);
      log_write(restored ? LogLevel::error : LogLevel::warn, "cluster_journal_outdated",
                {{"shard", row.name()}, {"replica", node}, {"missing_batches", mark->count - count}});
      outdated_ = true;
      return Outcome::outdated;
    }
    if (mark || replica == nullptr || (replica->down && cleared)) continue;
    open = true;
    if (replica->up) ask(context, node, row.name());
  }
  return open ? Outcome::open : Outcome::newest;
}

/// Returns true if all cores that are not down have answered, and none knows of a later batch.
bool MarkCheck::ask_witnesses(Context& context, const ShardRow& row, uint64_t count) {
  bool answered = true;
  for (const port::Peers::Node& core : context.peers->nodes()) {
    Question& question = witnesses_[core.name];
    if (!core.core || core.down || question.answer) continue;
    answered = false;
    if (!core.up || std::exchange(question.open, true)) continue;
    const auto got = [this, &context, &question, count, shard = row.name(),
                      name = core.name](std::optional<uint64_t> known) {
      question.open = false;
      if (known) question.answer = JournalMark{*known};
      if (known.value_or(0) <= count) return;
      log_error("cluster_journal_outdated", {{"shard", shard}, {"witness", name}, {"missing_batches", *known - count}});
      note_restored(context);
    };
    ask_witness(context, core.name, row, guarded(alive_, got));
  }
  return answered && !restored_;
}

void MarkCheck::note_restored(Context& context) {
  if (!std::exchange(restored_, true)) ++context.counters.disks_restored;
}

void MarkCheck::ask(Context& context, const std::string& node, const std::string& shard) {
  Question& question = questions_[node];
  if (std::exchange(question.open, true)) return;
  const auto on_answer = [&question](const Result<std::string>& answer) {
    question.open = false;
    if (answer) question.answer = peer::unpack<JournalMark>(*answer).value_or(JournalMark{});
  };
  context.peers->call(node, kMarkService, shard, context.peers->peer_timeout(), guarded(alive_, on_answer));
}

}  // namespace ph::replica
