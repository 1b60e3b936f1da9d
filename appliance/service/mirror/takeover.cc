#include "service/mirror/takeover.h"

#include "base/guarded.h"
#include "base/limits.h"
#include "base/log.h"

namespace ph::mirror {
namespace {

constexpr size_t kStepBytes = size_t{1} << 20;
constexpr Duration kStepRetry = 1s;

std::string taken_key(const std::string& route, const std::string& target) {
  return keys::kTaken + route + "/" + target;
}

/// Appends the entries that the target needs to `inbox`, and counts them as settled. Returns their events.
uint64_t append_needed(ByteView entries, Target& target, spool::SegmentLog& inbox) {
  link::RangeSet settled = settled_by_all({&target, 1});
  uint64_t events = 0;
  uint64_t end = 0;
  for (Reader in(entries); !in.at_end();) {
    const Entry entry = Entry::read(in);
    end = entry.position + 1;
    if (settled.contains(entry.position, end)) continue;
    inbox.append(Slice(std::string(entry.block)), entry.events, from_unix_ms(static_cast<int64_t>(entry.accepted_ms)));
    events += entry.events;
  }
  settled.add(0, end);
  target.settled.clear();
  for (const link::Range& range : settled.list()) target.settled.push_back({range.first, range.last});
  return events;
}

bool well_formed(ByteView entries) {
  Reader in(entries);
  while (in.ok() && !in.at_end())
    if (Entry::read(in).block.size() > limits::kRecordMax) return false;
  return in.ok();
}

}  // namespace

Result<uint64_t> events_taken(port::KeyedStore& store, const std::string& route, const std::string& target) {
  PH_ASSIGN(const auto value, store.get(taken_key(route, target)));
  return value ? Reader(*value).varint() : 0;
}

void Takeover::step() {
  if (ended_ || copy_.writing() || context_.loop.now() < retry_at_) return;
  if (const Result<> moved = move_next(); !moved) failed(moved.error());
}

void Takeover::failed(const Error& why) {
  fault_ = why.to_string();
  retry_at_ = context_.loop.now() + kStepRetry;
  cursor_.reset();
}

Result<Takeover::Read> Takeover::read() {
  if (!cursor_) cursor_ = copy_.log().read_from(copy_.log().first_sequence());
  Read out;
  std::string parts;
  while (out.entries.size() < kStepBytes) {
    PH_ASSIGN(const auto record, cursor_->next());
    out.last = !record;
    if (out.last) break;
    if (!record->damaged) parts += record->block.view();
    if (record->events == 0 && !record->damaged) continue;
    if (!record->damaged && well_formed(parts))
      out.entries += parts;
    else if (!copy_.log().released(record->first, record->sequence + 1))
      out.damaged += record->events;
    parts.clear();
  }
  return out;
}

Result<> Takeover::move_next() {
  CopyRecord fresh = copy_.record();
  // The copy may have filled the disk. With one target, a step frees as much as it writes.
  if (!context_.reserve.room() && (fresh.targets.size() > 1 || context_.reserve.exhausted()))
    return fail(port::file_errors::no_space, context_.reserve.directory());
  fresh.sealed = true;
  std::map<std::string, std::pair<Inbox, uint64_t>> inboxes;  // by target, with its events of earlier steps
  for (const Target& target : fresh.targets)
    if (const std::optional<Inbox> inbox = context_.inbox(fresh.route, target.name)) {
      PH_ASSIGN(const uint64_t before, events_taken(context_.store, fresh.route, target.name));
      inboxes[target.name] = {*inbox, before};
    }
  Read next{.last = true};
  if (!inboxes.empty()) {
    PH_ASSIGN(next, read());
  }

  std::vector<commit::Participant*> needs;
  port::WriteBatch totals;
  uint64_t taken = 0;
  for (Target& target : fresh.targets) {
    if (!inboxes.contains(target.name)) continue;
    const auto& [inbox, before] = inboxes.at(target.name);
    const uint64_t events = append_needed(next.entries, target, *inbox.log);
    needs.push_back(inbox.log);
    if (events == 0) continue;
    taken += events;
    std::string total;
    put_varint(total, before + events);
    totals.put(taken_key(fresh.route, target.name), std::move(total));
    if (inbox.counts_duplicates != nullptr) inbox.counts_duplicates->rerouted_unasked(events, [] {});
  }
  const uint64_t passed = cursor_ && inboxes.size() == fresh.targets.size() ? cursor_->position() : 0;
  if (next.last) std::erase_if(fresh.targets, [&](const Target& target) { return inboxes.contains(target.name); });
  const auto on_stored = [this, taken, passed, damaged = next.damaged, last = next.last](const Result<>& outcome) {
    if (!outcome) return failed(outcome.error());
    fault_.clear();
    context_.totals.spool_copy_events_taken += taken;
    context_.totals.spool_copy_events_damaged += damaged;
    if (damaged > 0) log_error("spool_copy_damaged", {{"owner", copy_.record().owner}, {"events", damaged}});
    copy_.log().release_below(passed);
    ended_ = last;
    step();
  };
  copy_.store(std::move(fresh), std::move(needs), std::move(totals), guarded(alive_, on_stored));
  return {};
}

}  // namespace ph::mirror
