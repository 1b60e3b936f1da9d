#include "service/agent/source_sync.h"

#include <algorithm>

#include "base/log.h"
#include "service/agent/agent_source.h"
#include "service/agent/backlogs.h"
#include "service/agent/file_marks.h"

namespace ph::agent {
namespace {

constexpr size_t kRoundFilesMax = 64;
constexpr size_t kSweptPerRound = 256;  // on average
constexpr Duration kMarksPause = 2s;    // without syncs: the marks then cover a minute

bool needs_sync(const Generation& g) {
  const bool has_name = g.state == GenerationState::live || g.state == GenerationState::retiring;
  return has_name && g.seen.verified && !g.seen.unreadable && !g.cursors.empty() && g.size != g.sync.size;
}

/// Returns the number of rounds that may omit a burst whose file is about to be deleted. The sync would write lines
/// that the targets have, and the deletion would free their blocks again; each stops the disk for tenths of a second.
int rounds_to_omit(const Generation& g) {
  constexpr uint64_t kBurstBytes = uint64_t{32} << 20;
  uint64_t settled = g.size;
  for (const auto& cursor : g.cursors) settled = std::min(settled, cursor->settled);
  if (g.state != GenerationState::retiring || settled < g.sync.size + kBurstBytes) return 0;
  return settled == g.size ? 4 : 1;
}

/// Returns true if the targets have all lines, or lack only the last ones since the file had `earlier_size`. Delivered
/// lines are durable there, and the sync of a growing file writes about 25 kB. A target on this node never counts,
/// because it gets no line twice after a power cut.
bool targets_keep_up(const Generation& g, uint64_t earlier_size) {
  return g.state == GenerationState::live && !g.tail.copied.exists() &&
         std::ranges::all_of(g.cursors, [&](const auto& cursor) {
           const uint64_t safe = delivery_of(*cursor).first_needed();
           return !cursor->source->commits_itself && (safe == g.size || safe > earlier_size);
         });
}

}  // namespace

void SourceSync::schedule() {
  if (parts_.options.sync > Duration::zero()) return timer_->start(parts_.options.sync, [this] { begin_round(); });
  timer_->start(kMarksPause, [this] {
    if (!parts_.run.running) return;
    each_candidate([this](Generation& g) {
      if (needs_sync(g)) mark_without_sync(parts_.ledger, g);
    });
    schedule();
  });
}

/// Visits the files that have changed or are undecided. The others take part less often the more there are, so the
/// files of a long outage do not make the rounds longer.
void SourceSync::each_candidate(const std::function<void(Generation&)>& visit) {
  std::set<StreamId> ids = parts_.table.take_woken();
  ids.merge(std::exchange(undecided_, {}));
  if (rounds_to_sweep_ == 0) {
    rounds_to_sweep_ = parts_.table.size() / kSweptPerRound;
    return parts_.table.each(visit);
  }
  --rounds_to_sweep_;
  for (const StreamId id : ids)
    if (Generation* const g = parts_.table.find(id)) visit(*g);
}

void SourceSync::begin_round() {
  if (waiting_.empty()) {
    const auto before = std::exchange(omitted_, {});
    const auto earlier = std::exchange(sizes_, {});
    each_candidate([&](Generation& g) {
      if (!needs_sync(g)) return;
      // The previous round may have left out a delivered file, which then ended at its last mark.
      const uint64_t known = std::max(g.sync.size, g.sync.marks.empty() ? 0 : g.sync.marks.back().end);
      const bool omits =
          mark_instead_of_sync(parts_.ledger, g, targets_keep_up(g, earlier.contains(g.id) ? earlier.at(g.id) : known));
      if (omits) {
        sizes_[g.id] = g.size;
        if (!targets_keep_up(g, g.size)) undecided_.insert(g.id);
        return;
      }
      undecided_.insert(g.id);
      const int rounds = before.contains(g.id) ? before.at(g.id) : 0;
      if (rounds < rounds_to_omit(g))
        omitted_[g.id] = rounds + 1;
      else
        waiting_.push_back(g.id);
    });
  }
  if (of_backlogs_.empty()) of_backlogs_ = parts_.backlogs.take_unsynced();
  left_in_round_ = kRoundFilesMax;
  sync_next();
}

/// Returns the reader's descriptor if it is open, because a second one prevents a lease. Otherwise opens one that
/// displaces none of the reader's. Returns null if the file is not at its place; the scan follows it.
std::shared_ptr<port::File> SourceSync::descriptor_of(const Generation& g) const {
  if (g.open.file) return g.open.file;
  auto opened = parts_.tree.open_file(g.directory, g.name);
  if (!opened) return nullptr;
  const auto stat = (*opened)->stat();
  if (!stat || stat->device != g.identity.device || stat->inode != g.identity.inode) return nullptr;
  return std::move(*opened);
}

/// Returns null if the round is over.
std::shared_ptr<port::File> SourceSync::next_file() {
  while (left_in_round_ > 0 && !waiting_.empty()) {
    Generation* g = parts_.table.find(waiting_.back());
    waiting_.pop_back();
    if (!g || !needs_sync(*g)) continue;
    --left_in_round_;
    auto file = descriptor_of(*g);
    if (!file) continue;
    g->sync.size = g->size;  // also if the sync fails: the kernel does not write these pages again
    return file;
  }
  while (left_in_round_ > 0 && !of_backlogs_.empty()) {
    const auto [directory, name] = std::move(of_backlogs_.extract(of_backlogs_.begin()).value());
    --left_in_round_;
    if (auto opened = parts_.tree.open_file(directory, name)) return std::move(*opened);
  }
  return nullptr;
}

void SourceSync::sync_next() {
  if (!parts_.run.running) return;
  if (auto file = next_file()) {
    auto outcome = std::make_shared<Result<>>();
    parts_.disk.run_aside([outcome, file = std::move(file)] { *outcome = file->sync(); },
                          [this, alive = parts_.run.alive, outcome] {
                            if (!*alive) return;
                            ++(*outcome ? parts_.stats.syncs : parts_.stats.sync_failures);
                            if (!*outcome)
                              log_warn("source_file_not_synced", {{"error", outcome->error().to_string()}});
                            sync_next();
                          });
    return;
  }
  parts_.stats.syncs_postponed += waiting_.size() + of_backlogs_.size();
  schedule();
}

}  // namespace ph::agent
