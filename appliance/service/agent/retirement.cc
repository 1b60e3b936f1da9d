#include "service/agent/retirement.h"

#include <algorithm>
#include <vector>

#include "base/backoff.h"
#include "base/log.h"
#include "service/agent/agent_source.h"
#include "service/agent/ledger.h"
#include "service/agent/lost_files.h"
#include "service/agent/scan.h"
#include "service/agent/source_options.h"
#include "service/agent/tail_copier.h"
#include "service/agent/tail_copy_files.h"

namespace ph::agent {
namespace {

constexpr Duration kBackoffMin = std::chrono::seconds(1);
constexpr Duration kBackoffMax = std::chrono::seconds(60);
constexpr Duration kDrainPoll = std::chrono::milliseconds(200);
constexpr Duration kNoProofRetry = std::chrono::minutes(5);
constexpr Duration kNoProofDrain = std::chrono::minutes(1);  // quiet for so long: taken as closed
constexpr int kEmptyAgeFactor = 60;                          // empty files are rotated after so many rotate_ages
constexpr size_t kGroupKeptMax = 64;  // generations of a group; more: none is kept for its copy's sake
constexpr size_t kRetriedMax = 512;   // files of a group in kBackoffMax
constexpr size_t kRefusalsMax = 20;   // directories with an alarm
constexpr size_t kGroupWaitingMax =
    64;  // rotated files of one group that are not acknowledged; more: it grows in place

}  // namespace

Retirement::Retirement(const Parts& parts) : parts_(parts), timer_(parts.loop.make_timer()) {}

void Retirement::start() {
  // Otherwise it is made when it is needed: the place may not even be writable.
  if (!parts_.options.tails() && !parts_.options.dir.empty()) make_hidden_directory();
  arm();
}

/// Makes the hidden directory durable before anything is renamed into it: a power cut that took the directory back
/// would take the files along. Another user's directory or link of that name is an error, and nothing is rotated.
void Retirement::make_hidden_directory() {
  if (std::exchange(making_hidden_, true)) return;
  auto outcome = std::make_shared<Result<>>();
  auto opened = parts_.tree.directory("");
  if (!opened) *outcome = std::unexpected(opened.error());
  parts_.source_disk.run(
      [outcome, root = opened ? *opened : nullptr] {
        if (root) *outcome = root->make_private(std::string(kHiddenDirectory));
        if (*outcome) *outcome = root->sync();
      },
      [this, alive = parts_.run.alive, outcome] {
        if (!*alive) return;
        making_hidden_ = false;
        hidden_durable_ = outcome->has_value();
        no_hidden_directory_.reset();
        if (hidden_durable_) return;
        no_hidden_directory_ = outcome->error();
        log_error("hidden_directory_not_made", {{"error", no_hidden_directory_->to_string()}});
      });
}

/// Raises an alarm, because files that are delivered but not deleted fill the disk.
void Retirement::note_refusal(const std::string& directory, const Error& why) {
  if (why.code == port::file_errors::not_found) return;  // another program was faster
  const Instant now = parts_.loop.now();
  std::erase_if(refusals_, [now](const auto& entry) { return entry.second.until <= now; });
  if (refusals_.size() < kRefusalsMax || refusals_.contains(directory))
    refusals_[directory] = {why.detail, now + 2 * kBackoffMax};
}

void Retirement::add_alarms(std::vector<AgentAlarm>& to) const {
  for (const auto& [directory, refusal] : refusals_)
    if (parts_.loop.now() < refusal.until)
      to.push_back({"files_not_deleted", source_path(parts_.options, directory, ""),
                    "delivered files stay and fill the disk: " + refusal.cause});
}

void Retirement::schedule(Generation& g, Duration after) {
  Instant due = parts_.loop.now() + after;
  if (g.retirement.scheduled && g.retirement.due <= due) return;
  unschedule(g);
  g.retirement.scheduled = true;
  g.retirement.due = due;
  queue_[{due, g.id.value}] = g.id;
  arm();
}

void Retirement::unschedule(Generation& g) {
  if (g.retirement.scheduled) queue_.erase({g.retirement.due, g.id.value});
  g.retirement.scheduled = false;
}

void Retirement::unlist_spare(const Generation& g) {
  const auto listed = spare_sizes_.extract({g.order, g.id});
  if (!listed) return;
  --spare_.spare_files;
  spare_.spare_bytes -= listed.mapped();
}

void Retirement::free_spare() {
  PH_ASSERT(!spare_sizes_.empty(), "only spare copies are given up");
  Generation& g = *parts_.table.find(spare_sizes_.begin()->first.second);
  unlist_spare(g);
  g.retirement.spare_freed = true;
  ++spare_.spare_freed_files;
  schedule(g, Duration::zero());
}

void Retirement::forget(Generation& g) {
  unschedule(g);
  unlist_spare(g);
  auto group = unacknowledged_.find(g.group);
  if (group == unacknowledged_.end()) return;
  group->second.erase(g.id);
  if (group->second.empty()) unacknowledged_.erase(group);
}

void Retirement::arm() {
  if (!parts_.run.running || queue_.empty()) return;
  Instant due = queue_.begin()->first.first;
  if (timer_->pending() && armed_ <= due) return;
  armed_ = due;
  timer_->start(std::max(due - parts_.loop.now(), Duration::zero()), [this] { run_due(); });
}

void Retirement::run_due() {
  Instant now = parts_.loop.now();
  for (int budget = 1000; budget > 0 && !queue_.empty() && queue_.begin()->first.first <= now; --budget) {
    Generation* g = parts_.table.find(queue_.begin()->second);
    if (!g) {
      queue_.erase(queue_.begin());
      continue;
    }
    unschedule(*g);
    step(*g);
  }
  arm();
}

void Retirement::consider(Generation& g) {
  switch (g.state) {
    case GenerationState::live: {
      if (g.cursors.empty() || !g.seen.verified || is_tailed(parts_.options, g)) return;
      Instant now = parts_.loop.now();
      Instant due = g.retirement.first_seen +
                    (g.size > 0 ? parts_.options.rotate_age : parts_.options.rotate_age * kEmptyAgeFactor);
      if (g.size > parts_.options.rotate_size.value || (g.retirement.overdue && g.size > 0 && all_acknowledged(g)))
        due = now;
      if (g.size > 0 || due <= now) schedule(g, std::max({due, g.retirement.not_before, now}) - now);
      return;
    }
    case GenerationState::retiring:
      if (!all_acknowledged(g))
        unacknowledged_[g.group].insert(g.id);
      else if (g.seen.verified)
        schedule(g, parts_.options.delete_grace);
      return;
    case GenerationState::draining:
      schedule(g, kDrainPoll);
      return;
    case GenerationState::ended:
      schedule(g, Duration::zero());
      return;
  }
}

void Retirement::step(Generation& g) {
  unlist_spare(g);
  switch (g.state) {
    case GenerationState::live:
      step_live(g);
      return;
    case GenerationState::retiring:
      step_retiring(g);
      return;
    case GenerationState::draining:
      step_draining(g);
      return;
    case GenerationState::ended:
      step_ended(g);
      return;
  }
}

void Retirement::hold(Generation& g, std::string_view reason, Duration retry) {
  if (g.retirement.staying != reason)
    log_info("source_file_kept", {{"path", source_path(parts_.options, g)}, {"reason", reason}});
  g.retirement.staying = reason;
  if (g.state == GenerationState::live) g.retirement.not_before = parts_.loop.now() + retry;
  schedule(g, retry);
}

void Retirement::hold_and_back_off(Generation& g, std::string_view reason) {
  hold(g, reason, Backoff{kBackoffMin, kBackoffMax}.delay(++g.retirement.attempts, parts_.loop.random()));
}

/// Returns whether the group has its maximum of rotated files that some target has not acknowledged. Files that a
/// writer holds do not count. It looks at these files only, never at the whole group, because it runs for every file.
bool Retirement::too_many_waiting(const Generation& g) {
  auto group = unacknowledged_.find(g.group);
  if (group == unacknowledged_.end()) return false;
  std::erase_if(group->second, [this](StreamId id) {
    const Generation* other = parts_.table.find(id);
    return !other || other->state != GenerationState::retiring || all_acknowledged(*other);
  });
  if (!group->second.empty()) return group->second.size() >= kGroupWaitingMax;
  unacknowledged_.erase(group);
  return false;
}

void Retirement::step_live(Generation& g) {
  if (g.cursors.empty() || g.in_hidden() || is_tailed(parts_.options, g)) return;
  if (!skip_reason(g.name).empty()) return;  // renamed to a name that the agent does not own: read, never deleted
  if (!hidden_durable_) {
    make_hidden_directory();
    if (!no_hidden_directory_) return schedule(g, kDrainPoll);
    note_refusal(std::string(kHiddenDirectory), *no_hidden_directory_);
    return hold(g, no_hidden_directory_->to_string(), kBackoffMax);
  }
  if (!(g.retirement.overdue && all_acknowledged(g)) && too_many_waiting(g)) {
    // The files of a long backlog take turns, so that their retries together cost no more than those of a short one.
    const auto turns = static_cast<int>(1 + parts_.table.group_size(g.group) / kRetriedMax);
    hold(g, "too many rotated files wait for acknowledgement", turns * kBackoffMax);
    g.retirement.overdue = g.retirement.overdue || turns > 1;
    g.retirement.not_before = parts_.loop.now() + kBackoffMax;
    return;
  }
  g.state = GenerationState::retiring;
  if (!all_acknowledged(g)) unacknowledged_[g.group].insert(g.id);
  parts_.ledger.touch(g);
  parts_.ledger.when_durable([this, id = g.id] { rename_away(id); });
}

void Retirement::rename_away(StreamId id) {
  Generation* g = parts_.table.find(id);
  if (!g || g->state != GenerationState::retiring || g->in_hidden() || !parts_.run.running) return;
  const std::string name = hidden_name(g->id, g->category);
  auto back = [&](std::string_view reason) {
    g->state = GenerationState::live;
    parts_.ledger.touch(*g);
    hold(*g, reason, kBackoffMax);
  };
  auto from = parts_.tree.directory(g->directory);
  if (!from) return back("renamed or deleted by another");
  auto to = parts_.tree.directory(std::string(kHiddenDirectory));
  if (!to) {
    hidden_durable_ = false;  // the next attempt makes it again, or keeps the reason
    return back(to.error().to_string());
  }
  auto there = (*from)->stat(g->name);
  if (!there || !*there || (*there)->inode != g->identity.inode || (*there)->device != g->identity.device)
    return back("renamed or deleted by another");  // the scan follows it
  if (auto renamed = (*from)->rename_new(g->name, **to, name); !renamed) {
    note_refusal(g->directory, renamed.error());
    return back(renamed.error().to_string());
  }
  refusals_.erase(g->directory);
  refusals_.erase(std::string(kHiddenDirectory));
  auto moved = (*to)->stat(name);
  if (moved && *moved && (*moved)->inode != g->identity.inode) {
    back("renamed or deleted by another");
    return replaced_by_another(**from, *g, **to, name, **moved);
  }
  ++parts_.stats.rotated;
  g->directory = kHiddenDirectory;
  g->name = std::move(name);
  g->retirement.staying.clear();
  parts_.ledger.touch(*g);
  schedule(*g, std::max<Duration>(parts_.options.delete_grace, std::chrono::seconds(1)));
}

/// Handles an entry that the producer put in the place of `g`'s file between the look and the rename, so that it is
/// hidden now. A file that may be delivered is read on there; anything else goes back.
void Retirement::replaced_by_another(port::Directory& from, const Generation& g, port::Directory& hidden,
                                     const std::string& name, const port::FileStat& moved) {
  auto rights = from.stat();
  if (rights && moved.kind == port::FileKind::regular && parts_.tree.distrust(g.directory, *rights, moved).empty())
    return parts_.scanner.found_hidden(name, moved);
  // If its own name is taken, it stays behind a dot, where it is never read.
  if (!hidden.rename_new(name, from, g.name)) (void)hidden.rename_new(name, hidden, "." + name);
}

bool Retirement::stored_to_end(const Generation& g) {
  return std::all_of(g.cursors.begin(), g.cursors.end(),
                     [this](const auto& c) { return parts_.ledger.released_at(*c, c->read); });
}

/// Returns true if no other process has the file open and its content is completely acknowledged. The lease is then
/// held.
bool Retirement::proven_free(Generation& g, port::File& file) {
  switch (file.take_lease()) {
    case port::Lease::unsupported:
      hold(g, "no proof that nobody has it open (other owner without CAP_LEASE, or a file system without leases)",
           kNoProofRetry);
      return false;
    case port::Lease::held:
      hold_and_back_off(g, "another process has it open");
      return false;
    case port::Lease::granted:
      break;
  }
  auto stat = file.stat();
  if (stat && stat->size == g.size && file.lease_intact()) return true;
  file.release_lease();
  if (stat && stat->size > g.size)
    parts_.table.grown(g, stat->size);
  else if (stat && stat->size < g.size)
    parts_.scanner.replaced(g, *stat);
  else
    hold_and_back_off(g, "another process has it open");
  return false;
}

void Retirement::step_retiring(Generation& g) {
  if (!g.in_hidden() || !g.seen.verified || !all_acknowledged(g)) return;  // each of these changes comes back here
  if (!stored_to_end(g)) return schedule(g, std::max<Duration>(parts_.options.flush * 2, kBackoffMin));
  if (!g.former.empty())
    return hold(g, "lines wait for target " + g.former.front().name + ", which its route no longer has", kNoProofRetry);
  auto opened = parts_.reader.file(g);
  if (!opened) return parts_.scanner.lost(g);
  port::File& file = **opened;
  auto stat = file.stat();
  if (!stat) return hold_and_back_off(g, stat.error().to_string());
  if (stat->size > g.size) return parts_.table.grown(g, stat->size);
  if (stat->links > 1) return hold(g, "it has another name (a hard link)", kNoProofRetry);
  if (!proven_free(g, file)) return;
  if (has_tail(g)) {
    file.release_lease();
    g.final_size = g.size;
    parts_.table.wake(g);
    return;
  }
  if (!may_resend(g)) return unlink(g, file);
  file.release_lease();
  g.retirement.staying.clear();
  spare_sizes_[{g.order, g.id}] = g.size;
  ++spare_.spare_files;
  spare_.spare_bytes += g.size;
  if (g.settings.route && g.settings.route->on_spare) g.settings.route->on_spare();
}

void Retirement::unlink(Generation& g, port::File& file) {
  auto directory = parts_.tree.directory(g.directory);
  Result<> unlinked = directory ? (*directory)->unlink(g.name) : Result<>(std::unexpected(directory.error()));
  bool whole = file.lease_intact();
  file.release_lease();
  if (!unlinked) {
    note_refusal(g.directory, unlinked.error());
    return hold_and_back_off(g, unlinked.error().to_string());
  }
  auto stat = file.stat();
  if (whole && stat && stat->links == 0 && stat->size == g.size) {
    ++parts_.stats.deleted;
    return removed(g);
  }
  ++parts_.stats.drained_after_unlink;
  log_warn("file_opened_during_deletion", {{"path", source_path(parts_.options, g)}});
  drain(g);
}

void Retirement::drain(Generation& g) {
  auto opened = parts_.reader.file(g);
  if (!opened) return parts_.scanner.lost(g);
  if (g.state == GenerationState::draining) return;
  parts_.reader.pin(g);
  if (is_tailed(parts_.options, g)) parts_.copy_files.budget().hold(g);
  g.state = GenerationState::draining;
  g.retirement.attempts = 0;
  g.retirement.drained_since = parts_.loop.now();
  parts_.ledger.touch(g);
  schedule(g, kDrainPoll);
}

void Retirement::step_draining(Generation& g) {
  port::File& file = *g.open.file;
  auto again = [&] { schedule(g, Backoff{kDrainPoll, 5s}.delay(++g.retirement.attempts, parts_.loop.random())); };
  auto stat = file.stat();
  if (!stat) return again();
  if (!g.seen.verified && !parts_.scanner.verify(g, *stat)) return again();
  if (stat->size < g.size) return parts_.table.end(g);
  if (std::exchange(g.seen.unreadable, false)) {  // the descriptor is the only way to the bytes: reads are retried
    for (auto& c : g.cursors) c->stalled = 0;
    parts_.table.wake(g);
    return again();
  }
  if (stat->size > g.size) {
    g.retirement.attempts = 0;
    parts_.table.grown(g, stat->size);
    return schedule(g, kDrainPoll);
  }
  const bool copied = parts_.copier.caught_up(g);
  if (!copied && (!all_settled(g) || (is_tailed(parts_.options, g) && awaits_far(g)))) return again();
  port::Lease lease = file.take_lease();
  bool quiet = lease == port::Lease::unsupported && parts_.loop.now() - g.retirement.drained_since > kNoProofDrain;
  if (lease == port::Lease::held || (lease == port::Lease::unsupported && !quiet)) return again();
  stat = file.stat();
  bool whole = lease == port::Lease::unsupported || file.lease_intact();
  file.release_lease();
  if (!whole || !stat || stat->size != g.size) return again();
  if (copied ? g.tail.copied.end() < g.size : has_tail(g)) {
    g.final_size = g.size;
    parts_.table.wake(g);
    return again();
  }
  if (may_resend(g) && !awaits_far(g) && parts_.lost_files.keep_as_spare(g)) return again();
  removed(g);
}

/// Nothing leads to the file any more and everything of it is acknowledged. The removal must survive a power cut before
/// the records go: a file that came back without them would be sent again from its beginning.
void Retirement::removed(Generation& g) {
  parts_.table.end(g);
  g.retirement.removing = true;
  removed_[g.directory].push_back(g.id);
  if (!syncing_) sync_removals();
}

/// Syncs each directory once for all files that were removed from it during the sync before.
void Retirement::sync_removals() {
  struct Sync {
    std::shared_ptr<port::Directory> directory;  // null: gone, and its files with it
    std::vector<StreamId> files;
    Result<> outcome;
  };
  auto syncs = std::make_shared<std::vector<Sync>>();
  for (auto& [name, files] : std::exchange(removed_, {})) {
    auto opened = parts_.tree.directory(name);
    syncs->push_back({opened ? *opened : nullptr, std::move(files), {}});
  }
  syncing_ = !syncs->empty();
  if (!syncing_) return;
  parts_.source_disk.run(
      [syncs] {
        for (Sync& s : *syncs)
          if (s.directory) s.outcome = s.directory->sync();
      },
      [this, alive = parts_.run.alive, syncs] {
        if (!*alive) return;
        for (const Sync& s : *syncs) {
          if (!s.outcome) log_error("directory_not_synced", {{"error", s.outcome.error().to_string()}});
          for (const StreamId id : s.files) {
            Generation* done = parts_.table.find(id);
            if (!done) continue;
            done->retirement.removing = false;
            // After a failed sync a power cut may bring the file back, which would be sent twice.
            schedule(*done, s.outcome ? Duration::zero() : kBackoffMax);
          }
        }
        sync_removals();
      });
}

void Retirement::step_ended(Generation& g) {
  if (g.retirement.removing || g.retirement.forgetting) return;
  if (parts_.loop.now() < g.retirement.kept_until && parts_.table.group_size(g.group) <= kGroupKeptMax)
    return schedule(g, g.retirement.kept_until - parts_.loop.now());
  for (const auto& c : g.cursors) {
    if (c->settled < *c->end || delivery_of(*c).first_needed() < g.tail.copied.end()) return;
    if (!parts_.ledger.settled_at(*c, *c->end) || !parts_.ledger.released_at(*c, g.tail.copied.end()))
      return schedule(g, std::max<Duration>(parts_.options.flush * 2, kBackoffMin));
  }
  parts_.table.release_former(g);
  if (!g.former.empty())
    return hold_and_back_off(g, "lines wait for target " + g.former.front().name + ", which its route no longer has");
  g.retirement.forgetting = true;
  parts_.ledger.forget(g, [this, id = g.id] {
    Generation* done = parts_.table.find(id);
    if (!done) return;
    std::vector<std::pair<AgentSource*, StreamId>> closed;
    for (const auto& c : done->cursors) {
      closed.emplace_back(c->source, c->stream);
      for (const Past& p : c->streams.past) closed.emplace_back(c->source, p.record.stream);
    }
    parts_.table.erase(id);
    for (auto& [source, stream] : closed) source->closed(stream);
  });
}

}  // namespace ph::agent
