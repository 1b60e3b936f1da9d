#include "service/agent/generation_table.h"

#include <algorithm>
#include <utility>

#include "base/counted.h"
#include "base/log.h"
#include "service/agent/agent_source.h"
#include "service/agent/conversions.h"
#include "service/agent/file_marks.h"
#include "service/agent/ledger.h"
#include "service/agent/lost_files.h"
#include "service/agent/retirement.h"
#include "service/agent/source_options.h"
#include "service/agent/tail_copier.h"

namespace ph::agent {

namespace {

constexpr size_t kOwnerTimesFree = 3;

constexpr Duration kCopyAwaited = std::chrono::minutes(1);  // after another program truncated the file

std::pair<std::string_view, std::string_view> name_and_group(std::string_view group) {
  return {group.substr(group.rfind('/') + 1), group};
}

/// Returns the generation that has the name of a rotation's log; null if there is none, or the file is no rotation.
Generation* current_file_of(const SourceTree& tree, GenerationTable& table, const Generation& rotation) {
  const LogName log = log_of(rotation);
  if (rotation.in_hidden() || rotation.name == log.original) return nullptr;
  const auto stat = tree.stat(log.directory, log.original).value_or(std::nullopt);
  Generation* const g = stat ? table.by_inode(stat->device, stat->inode) : nullptr;
  return g && g != &rotation && g->group == rotation.group && g->identity == identity_of(*stat) ? g : nullptr;
}

const TargetOptions& options_of(const AgentOptions& agent, const AgentSource& source) {
  const RouteOptions& route = *std::ranges::find(agent.routes, source.route(), &RouteOptions::name);
  return *std::ranges::find(route.targets, source.target(), &TargetOptions::name);
}

/// Without a link, a record has its settled position as the far one.
Delivery delivery_of(const CursorRecord& record) {
  return {record.settled, record.far, was_sent_over_link(record.receivers) || !record.past.empty()};
}

/// Returns true if the cursor has moved back, because its target has replaced a link.
bool rewind_to_awaited(CursorRecord& record, const TargetOptions& target, const Generation& g) {
  const uint64_t begins = delivery_of(record).successor_begins(target.link);
  if (begins == record.settled || (!target.wants_far && !g.readable())) return false;
  record.settled = begins;
  record.window = {};
  record.past.clear();
  return true;
}

void detach_from(auto& by_inode, const Generation& g) {
  auto it = by_inode.find({g.identity.device, g.identity.inode});
  if (it != by_inode.end() && it->second == &g) by_inode.erase(it);
}

}  // namespace

Generation& GenerationTable::add(std::unique_ptr<Generation> g) {
  Generation& ref = *g;
  ref.retirement.first_seen = parts_.loop.now();
  ref.arrivals.written_at = parts_.loop.wall_now();
  ref.settings.options = category_options(parts_.options, ref.category);
  ref.open.big = is_big(ref.name);
  const auto [group, is_new] = groups_.try_emplace(ref.group);
  if (is_new) group_names_.insert(name_and_group(group->first));
  group->second.emplace(std::pair(ref.order, ref.id.value), &ref);
  generations_[ref.id] = std::move(g);
  if (ref.readable()) attach(ref);
  if (auto route = parts_.options.route_of(ref.category); route && *route < parts_.sources_of_route.size()) {
    ref.settings.route = &parts_.options.routes[*route];
    for (AgentSource* source : parts_.sources_of_route[*route]) {
      auto cursor = std::make_unique<Cursor>();
      cursor->generation = &ref;
      cursor->source = source;
      cursor->stream = ref.id;
      ref.cursors.push_back(std::move(cursor));
    }
  }
  return ref;
}

Generation& GenerationTable::load(GenerationRecord record, std::map<std::string, CursorRecord> cursors,
                                  TailCopy copied) {
  auto g = std::make_unique<Generation>();
  g->id = record.id;
  g->identity = record.identity;
  g->boot = record.boot;
  g->order = record.order;
  g->prefix = record.prefix;
  g->group = std::move(record.group);
  g->category = std::move(record.category);
  g->directory = std::move(record.directory);
  g->name = std::move(record.name);
  g->size = g->proven = std::max(record.size, copied.end());
  g->tail.copied = std::move(copied);
  g->truncated = record.truncated;
  g->copy = record.copy;
  g->record.stored = true;
  // Only where it lies counts. It may not have been renamed yet, or a power cut may have taken that or its removal
  // back.
  g->state = record.state == GenerationState::ended ? GenerationState::ended
             : g->in_hidden()                       ? GenerationState::retiring
                                                    : GenerationState::live;
  next_order_ = std::max(next_order_, record.order + 1);
  Generation& ref = add(std::move(g));
  for (auto& c : ref.cursors) {
    if (auto it = cursors.find(c->source->target()); it != cursors.end()) {
      CursorRecord& r = it->second;
      if (const uint64_t settled = r.settled; rewind_to_awaited(r, options_of(parts_.options, *c->source), ref))
        c->sent_before = settled;
      c->record.known = true;
      c->stream = r.stream;
      c->settled = c->record.settled = r.settled;
      c->far = c->record.far = r.far;
      c->read = c->events.read_before = r.read;  // until verified: shows if events were in flight
      c->end = r.end;
      c->window = c->record.window = r.window;
      c->receivers = std::move(r.receivers);
      c->events.sent_by_earlier_run = !c->receivers.empty();
      c->reservation.durable = c->reservation.asked = c->reservation.sent_below = r.reserved;
      c->reservation.read_when_asked = r.settled;
      uint64_t far = c->far;
      for (PastStream& p : r.past) {
        uint64_t until = p.until;
        c->streams.past.push_back({std::move(p), far});
        far = until;
      }
      c->streams.far_own = far;
      cursors.erase(it);
    }
  }
  if (!ref.cursors.empty() || ref.tail.copied.exists()) succeed(ref, cursors);
  if (!ref.readable()) load_ended(ref);
  parts_.copier.watch(ref);
  for (auto& c : ref.cursors) {
    c->source->add_stream(*c);
    if (has_data(*c)) c->source->ready(*c);
  }
  return ref;
}

void GenerationTable::identify(const std::vector<GenerationRecord>& records) {
  for (const GenerationRecord& record : records) {
    Generation* const g = find(record.id);
    if (!g || g->identity == record.identity) continue;
    detach_from(by_inode_, *g);
    g->identity = record.identity;
    if (g->readable()) attach(*g);
  }
}

void GenerationTable::load_ended(Generation& g) {
  if (g.truncated && is_tailed(parts_.options, g)) g.retirement.kept_until = parts_.loop.now() + kCopyAwaited;
  release_former(g);
  for (auto& c : g.cursors) {
    if (!c->record.known && !c->end && g.tail.copied.exists())  // a new target gets the lines that still exist
      c->settled = c->read = c->far = c->streams.far_own = std::max(c->settled, g.tail.copied.parts.front().first);
    const uint64_t end = std::max(c->end.value_or(c->read), g.tail.copied.end());
    c->dropped = std::max(g.size, end) - end;
    abandon(*c, end, end);
  }
}

/// `lost`: records of targets that the route had and has no more. New targets take their place; without one the lines
/// wait.
void GenerationTable::succeed(Generation& g, const std::map<std::string, CursorRecord>& lost) {
  if (lost.empty()) return;
  const auto by_settled = [](const auto& a, const auto& b) { return a.second.settled < b.second.settled; };
  bool succeeded = false;
  for (auto& c : g.cursors) {
    if (c->record.known || !parts_.run.last.targets_known) continue;
    succeeded = true;
    CursorRecord last = std::ranges::min_element(lost, by_settled)->second;
    rewind_to_awaited(last, options_of(parts_.options, *c->source), g);
    c->settled = c->read = c->reservation.read_when_asked = c->far = c->streams.far_own = last.settled;
    if (c->source->wants_far()) c->far = c->streams.far_own = last.far;  // the new target sends the rest again
    c->window = last.window;
    c->sent_before = last.read;
    if (!g.readable()) c->end = last.end;
    // If an upstream was only renamed, its receivers recognise their events by the stream.
    if (lost.size() == 1) c->stream = last.stream;
    c->in_oversize.reset();
    parts_.ledger.touch(*c);
  }
  // Spare copies are given up with their target.
  const auto has_far_ack = [](const RouteOptions& r) {
    return std::ranges::any_of(r.targets, &TargetOptions::wants_far);
  };
  const bool awaited =
      g.settings.route ? has_far_ack(*g.settings.route) : std::ranges::any_of(parts_.options.routes, has_far_ack);
  for (const auto& [target, record] : lost) {
    if (succeeded)
      parts_.ledger.remove(cursor_key(g.id, target));
    else
      g.former.push_back({target, awaited ? delivery_of(record).first_needed() : record.settled});
  }
}

void GenerationTable::keep_for_former(Generation& g) {
  std::erase_if(g.former, [&](FormerTarget& f) {
    if (f.waiting > 0) return false;
    if (f.settled >= g.size) {
      parts_.ledger.remove(cursor_key(g.id, f.name));
      return true;
    }
    f.waiting = g.size - f.settled;
    Kept& kept = kept_for_[f.name];
    ++kept.files;
    kept.bytes += f.waiting;
    return false;
  });
}

void GenerationTable::release_former(Generation& g) {
  if (std::ranges::any_of(g.former, [&g](const FormerTarget& f) { return f.settled < g.tail.copied.end(); }) &&
      !parts_.copy_files.deleted(g))
    return keep_for_former(g);
  for (const FormerTarget& f : std::exchange(g.former, {})) {
    parts_.ledger.remove(cursor_key(g.id, f.name));
    const uint64_t dropped = std::max(g.size, f.settled) - f.settled;
    parts_.stats.dropped_bytes += dropped;
    if (f.waiting > 0) orphaned_bytes_lost_ += dropped;
    log_warn("lines_dropped_with_target",
             {{"target", f.name}, {"path", source_path(parts_.options, g)}, {"bytes", dropped}});
    auto kept = kept_for_.find(f.name);
    if (f.waiting == 0 || kept == kept_for_.end()) continue;
    kept->second.bytes -= f.waiting;
    if (--kept->second.files == 0) kept_for_.erase(kept);
  }
}

void GenerationTable::add_alarms(std::vector<AgentAlarm>& to) const {
  for (const auto& [target, kept] : kept_for_)
    to.push_back({"source_orphaned", "target " + target,
                  std::to_string(kept.bytes) + " bytes in " + counted(kept.files, "source file") +
                      " wait for a target that their route no longer has. The files are kept: configure "
                      "the target again, or delete the files that `posthouse status --verbose` lists for it",
                  1, kept.bytes});
  if (orphaned_bytes_lost_ > 0)
    to.push_back({"orphaned_bytes_lost", "agent", "of source files vanished while they waited for a removed target",
                  orphaned_bytes_lost_});
}

Generation& GenerationTable::create(Place place, const port::FileStat& stat, uint64_t start) {
  const std::string path =
      parts_.options.begins_at ? source_path(parts_.options, place.directory, place.name) : std::string();
  Generation& g = add_new(std::move(place), stat);
  if (parts_.options.begins_at) start = std::min(parts_.options.begins_at(path, stat), stat.size);
  if (parts_.options.begins_at || (start > 0 && start <= stat.size))
    for (auto& c : g.cursors) continue_at(*c, start, 0);
  grown(g, stat.size);
  if (g.size > start && parts_.ledger.arrivals().is_older_than_agent(g)) parts_.conversions.date_by_file(g);
  parts_.retirement.consider(g);
  return g;
}

void GenerationTable::continue_at(Cursor& c, uint64_t position, uint64_t recovered) {
  PH_ASSERT(c.handed.empty(), "only a cursor that has sent nothing can skip lines");
  c.settled = c.read = c.far = c.streams.far_own = position;
  c.in_oversize.reset();
  parts_.ledger.touch(c);
  if (recovered == 0) return;
  c.source->recovered(c, recovered);
  parts_.stats.dropped_bytes -= std::min(recovered, parts_.stats.dropped_bytes);
}

/// Reverts the drop of bytes that a copy of this size has.
void GenerationTable::recover(Cursor& c, uint64_t copy_size) {
  const uint64_t missing = std::max(c.generation->proven, copy_size) - copy_size;
  uint64_t recovered = c.dropped - std::min(c.dropped, missing);
  c.dropped -= recovered;
  if (c.lost) {
    const uint64_t before = c.lost->missing_bytes(*c.end);
    if (c.lost->first < std::min(*c.end, copy_size)) c.lost->found.add(c.lost->first, std::min(*c.end, copy_size));
    if (c.lost->counted) recovered += before - c.lost->missing_bytes(*c.end);
  }
  if (recovered == 0) return;
  c.source->recovered(c, recovered);
  parts_.stats.dropped_bytes -= std::min(recovered, parts_.stats.dropped_bytes);
}

Generation& GenerationTable::create_copy(Place place, const port::FileStat& stat, Generation& original) {
  Generation& g = add_new(std::move(place), stat);
  g.copy = true;
  g.arrivals.times = original.arrivals.times;
  g.arrivals.times.truncate(stat.size);
  parts_.ledger.arrivals().touch(g);
  std::vector<uint64_t> again(g.cursors.size());  // bytes in flight when the process ended
  for (size_t i = 0; i < g.cursors.size(); ++i) {
    Cursor& c = *g.cursors[i];
    for (const auto& from : original.cursors) {
      if (from->source != c.source) continue;
      const Loss* lost = from->lost.get();
      const uint64_t begin =
          std::min(lost ? lost->found.contiguous_from(lost->first) : from->end.value_or(from->read), stat.size);
      const uint64_t sent = !lost ? begin : lost->counted ? lost->found.highest() : *from->end;
      again[i] = std::min(std::max(begin, sent), stat.size);
      recover(*from, stat.size);
      c.settled = c.read = c.far = c.streams.far_own = begin;
    }
    c.in_oversize.reset();
    parts_.ledger.touch(c);
  }
  if (auto learned = parts_.reader.learn(g); !learned)
    log_warn("copy_not_read", {{"path", source_path(parts_.options, g)}, {"error", learned.error().to_string()}});
  for (size_t i = 0; i < g.cursors.size(); ++i)
    if (auto lines = parts_.reader.lines(g, g.cursors[i]->read, again[i]); lines && *lines > 0)
      g.cursors[i]->source->count({.maybe_duplicate = *lines}, nullptr);
  g.size = g.proven = stat.size;
  // The next start would move a truncated original to this copy, which has delivered the lines behind it by then.
  if (original.truncated && stat.size >= original.proven) {
    original.truncated = false;
    parts_.lost_files.past().forget(log_of(original), original.id);
    parts_.ledger.touch(original);
  }
  wake(g);
  parts_.retirement.consider(g);
  return g;
}

bool GenerationTable::can_move(const Generation& g, const port::FileStat& copy) const {
  const bool same_boot = g.boot == parts_.run.boot || g.boot == 0 || parts_.run.boot == 0;
  if (g.readable() || !g.truncated || g.retirement.removing || g.retirement.forgetting || !same_boot) return false;
  return std::ranges::all_of(g.cursors, [&](const auto& c) {
    // While the agent runs, receivers may have the information that the stream has ended.
    return c->end && handed_out(*c) <= copy.size && (!c->lost || !parts_.run.running);
  });
}

void GenerationTable::move_to_copy(Generation& g, Place place, const port::FileStat& stat) {
  parts_.lost_files.past().forget(log_of(g), g.id);
  g.state = GenerationState::live;
  g.identity = identity_of(stat);
  g.boot = parts_.run.boot;
  g.directory = std::move(place.directory);
  g.name = std::move(place.name);
  g.open.big = is_big(g.name);
  g.seen.modified_ns = stat.modified_ns;
  g.retirement.first_seen = parts_.loop.now();
  g.seen.verified = g.copy = true;
  g.truncated = g.seen.unreadable = false;
  g.final_size.reset();
  g.open.locked_since.reset();
  for (auto& c : g.cursors) {
    recover(*c, stat.size);
    c->dropped = 0;
    c->stalled = 0;
    if (c->lost) {  // as after any restart: from the stored cursor, under the same id
      c->source->count_lost(*c);
      c->settled = c->read = std::min(c->settled, c->lost->first);
      c->lost.reset();
      c->read_window = c->window.end == c->read ? c->window : CursorFingerprint{};
      c->in_oversize.reset();
    }
    c->end.reset();
    parts_.ledger.touch(*c);
  }
  g.size = g.proven = stat.size;
  parts_.ledger.ids().shorten(g, std::max(stat.size, g.tail.copied.end()));
  attach(g);
  parts_.ledger.touch(g);
  // Held open while there is something to read: such files are often compressed and deleted next.
  if (has_tail(g)) (void)parts_.reader.file(g);
  wake(g);
  parts_.retirement.consider(g);
}

void GenerationTable::move_to_successor(Generation& g, const std::string& directory, const std::string& name,
                                        const port::FileStat& stat) {
  PH_ASSERT(g.readable(), "the end of a generation may have been reported");
  detach_from(by_inode_, g);
  parts_.reader.close(g);
  g.state = GenerationState::live;
  g.identity = identity_of(stat);
  g.directory = directory;
  g.name = name;
  g.final_size.reset();
  g.sync.size = 0;
  attach(g);
  parts_.ledger.touch(g);
}

void GenerationTable::move_to_nameless(Generation& g, const port::FileStat& stat) {
  detach_from(by_inode_, g);
  g.identity = identity_of(stat);
  if (!g.in_archive()) attach(g);
  g.copy = g.seen.unreadable = false;
  for (auto& c : g.cursors) {
    c->stalled = 0;
    if (g.proven <= stat.size) continue;  // else lines were written between a copy and its truncation
    parts_.stats.dropped_bytes += g.proven - stat.size;
    c->source->count({.dropped_bytes = g.proven - stat.size}, &*c);
  }
  g.size = g.proven = stat.size;
}

Generation& GenerationTable::add_new(Place place, const port::FileStat& stat) {
  auto g = std::make_unique<Generation>();
  do g->id = parts_.loop.random().stream_id();
  while (generations_.contains(g->id));
  g->identity = identity_of(stat);
  g->boot = parts_.run.boot;
  g->order = place.order != 0 ? place.order : next_order_++;
  g->retirement.overdue = place.order != 0;
  g->group = std::move(place.group);
  g->category = std::move(place.category);
  g->directory = std::move(place.directory);
  g->name = std::move(place.name);
  g->settings.shown_path = std::move(place.shown_path);
  g->seen.modified_ns = stat.modified_ns;
  g->seen.verified = true;
  if (g->in_hidden()) g->state = GenerationState::retiring;
  Generation& ref = add(std::move(g));
  set_owner(ref, stat.owner);
  parts_.conversions.begin(ref);
  parts_.lost_files.note_begin(ref);
  for (auto& c : ref.cursors) {
    c->source->add_stream(*c);
    parts_.ledger.touch(*c);  // also before it moves: the records list the targets of the route
  }
  if (!ref.cursors.empty()) parts_.ledger.touch(ref);
  // A rotation can be found after the file that its program writes now, as after two `copytruncate` during a stop.
  if (Generation* const younger = current_file_of(parts_.tree, *this, ref)) {
    for (auto& c : younger->cursors) c->source->groups().remove(*c);
    OrderingGroup& group = groups_.at(ref.group);
    group.erase({younger->order, younger->id.value});
    younger->order = next_order_++;
    group.emplace(std::pair(younger->order, younger->id.value), younger);
    if (!younger->cursors.empty()) parts_.ledger.touch(*younger);
    for (auto& c : younger->cursors)
      if (has_data(*c)) c->source->ready(*c);
  }
  return ref;
}

std::vector<const Generation*> GenerationTable::logs_named(std::string_view original, size_t count) const {
  std::vector<const Generation*> out;
  for (auto it = group_names_.lower_bound({original, std::string_view()});
       it != group_names_.end() && it->first == original && out.size() < count; ++it)
    out.push_back(groups_.at(std::string(it->second)).begin()->second);
  return out;
}

Generation& GenerationTable::replace(Generation& old, const port::FileStat& stat) {
  Place place{old.directory, old.name, old.group, old.category, old.settings.shown_path};
  uint64_t scan = old.seen.in_scan;
  old.truncated = true;
  end(old);
  Generation& fresh = create(std::move(place), stat);
  fresh.seen.in_scan = scan;
  return fresh;
}

void GenerationTable::end(Generation& g) {
  if (g.state == GenerationState::ended) return;
  const bool read_to_end = g.open.pinned;
  detach_from(by_inode_, g);
  parts_.reader.close(g);
  g.state = GenerationState::ended;
  release_former(g);
  if (g.truncated && is_tailed(parts_.options, g)) g.retirement.kept_until = parts_.loop.now() + kCopyAwaited;
  for (auto& c : g.cursors) {
    // Of a file that holds something else now, the size seen last may be the other content's.
    const uint64_t own = g.truncated ? g.proven : g.size;
    if (g.seen.verified)
      c->end = std::max(c->read, g.tail.copied.end());
    else
      abandon(*c, c->read, own);
    const uint64_t unread = std::max(own, *c->end) - *c->end;
    c->dropped += unread;
    parts_.stats.dropped_bytes += unread;
    c->source->ended(*c, unread);
    if (has_data(*c)) c->source->ready(*c);
    parts_.ledger.touch(*c);
  }
  parts_.lost_files.note_end(g, read_to_end);
  if (!g.cursors.empty() || g.record.stored) parts_.ledger.touch(g);
  parts_.retirement.consider(g);
}

void GenerationTable::end_without_copy(Generation& g, uint64_t copy_end) {
  PH_ASSERT(!g.readable() && !g.tail.copied.exists(), "nothing of the generation can be read");
  for (auto& c : g.cursors) {
    if (c->read >= copy_end) continue;
    if (c->lost) {  // an earlier run may have sent these lines, so the receivers are asked first
      c->lost->first = std::min(c->lost->first, c->read);
      if (!c->receivers.empty() || c->settled != c->read) continue;
      c->settled = c->read = *c->end;
      c->source->count_lost(*c);
    }
    const uint64_t unread = *std::exchange(c->end, c->read) - c->read;
    c->dropped += unread;
    parts_.stats.dropped_bytes += unread;
    c->source->ended(*c, unread);
    parts_.ledger.touch(*c);
  }
  parts_.retirement.consider(g);
}

void GenerationTable::abandon(Cursor& c, uint64_t handed, uint64_t size) {
  const uint64_t copied = std::max(c.settled, c.generation->tail.copied.end());
  handed = std::max(handed, copied);
  c.lost = std::make_unique<Loss>(Loss{.first = copied, .handed = handed, .found = {}});
  // After a crash, the store may not have the last positions that were returned. Nothing beyond the reservation
  // was ever sent.
  c.end = parts_.run.last.stopped_cleanly ? handed : std::max(handed, std::min(size, c.reservation.durable));
  c.read = c.settled;
  if (copied == c.settled && (c.receivers.empty() || c.settled == *c.end)) {  // there is nothing to ask for
    c.settled = c.read = *c.end;
    c.source->count_lost(c);
  }
  parts_.ledger.touch(c);
}

Result<> GenerationTable::renew_all(Generation& g, uint64_t size, uint64_t intact) {
  std::vector<uint64_t> again;
  for (const auto& c : g.cursors) {
    const uint64_t from = std::min(c->settled, intact);
    const uint64_t until = std::min(std::max(c->settled, c->receivers.empty() ? 0 : c->reservation.durable), size);
    PH_ASSIGN(uint64_t lines, parts_.reader.lines(g, from, std::max(from, until)));
    again.push_back(lines);
  }
  g.boot = parts_.run.boot;
  g.size = g.proven = size;
  g.arrivals.times.truncate(intact);
  for (size_t i = 0; i < g.cursors.size(); ++i) {
    Cursor& c = *g.cursors[i];
    c.settled = c.read = std::min(c.settled, intact);
    c.source->count({.maybe_duplicate = again[i]}, nullptr);
    c.source->renew_cursor(c);
    parts_.ledger.ids().shorten(g, c.settled);
  }
  if (std::erase_if(g.sync.marks, [intact](const auto& mark) { return mark.end > intact; }) > 0)
    store_marks(parts_.ledger, g);
  parts_.ledger.touch(g);
  return {};
}

bool GenerationTable::admits(uint32_t owner) const {
  const size_t max = parts_.options.files_max;
  const size_t free = max - std::min(max, generations_.size());
  const auto own = files_of_.find(owner);
  return free > 0 && (own == files_of_.end() || own->second < kOwnerTimesFree * free);
}

void GenerationTable::set_owner(Generation& g, uint32_t owner) {
  if (g.seen.owner == owner) return;
  if (g.seen.owner && --files_of_[*g.seen.owner] == 0) files_of_.erase(*g.seen.owner);
  g.seen.owner = owner;
  ++files_of_[owner];
}

void GenerationTable::erase(StreamId id) {
  auto it = generations_.find(id);
  if (it == generations_.end()) return;
  Generation& g = *it->second;
  if (g.seen.owner && --files_of_[*g.seen.owner] == 0) files_of_.erase(*g.seen.owner);
  detach_from(by_inode_, g);
  parts_.reader.close(g);
  parts_.retirement.forget(g);
  parts_.copy_files.release(g.id, g.tail.copied, UINT64_MAX);
  parts_.ledger.drop(g);
  for (auto& c : g.cursors) c->source->remove_stream(*c);
  auto group = groups_.find(g.group);
  group->second.erase({g.order, g.id.value});
  if (group->second.empty()) {
    group_names_.erase(name_and_group(group->first));
    groups_.erase(group);
  }
  woken_.erase(id);
  generations_.erase(it);
}

Generation* GenerationTable::find(StreamId id) {
  auto it = generations_.find(id);
  return it == generations_.end() ? nullptr : it->second.get();
}

Generation* GenerationTable::by_inode(uint64_t device, uint64_t inode) {
  auto it = by_inode_.find({device, inode});
  return it == by_inode_.end() ? nullptr : it->second;
}

void GenerationTable::attach(Generation& g) {
  by_inode_[{g.identity.device, g.identity.inode}] = &g;
  devices_.insert(g.identity.device);
}

void GenerationTable::grown(Generation& g, uint64_t size) {
  if (size <= g.size) return;
  g.size = size;
  if (g.prefix.length() == 0) g.proven = size;  // the whole content belongs to the new generation
  wake(g);
  parts_.retirement.consider(g);
}

void GenerationTable::wake(Generation& g) {
  woken_.insert(g.id);
  if (g.seen.verified && !g.seen.unreadable) parts_.ledger.arrivals().note(g);
  for (auto& c : g.cursors)
    if (has_data(*c)) c->source->ready(*c);
}

}  // namespace ph::agent
