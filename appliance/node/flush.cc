#include "node/flush.h"

#include <algorithm>
#include <set>

#include "base/counted.h"
#include "node/route_watch.h"
#include "service/link/upstream.h"
#include "service/tally/path_audit.h"

namespace ph::node {
namespace {

constexpr Duration kFlushCheck = 20ms;
/// Marked events can enter a new batch, for example in a parked queue. Each such request may have a price, so the
/// targets are not hurried at each check.
constexpr Duration kHurryEvery = 1s;

/// Returns true if the target publishes to the broker of this node, where other routes may take the events.
bool feeds_routes(const port::EventSource* source) {
  return source->target().starts_with(settings::Target{.kind = settings::Target::Kind::mqtt}.name());
}

/// Events of a removed route or target belong to no source, so no mark waits for them. If the flush succeeded all the
/// same, the operator would go on and remove the data directory with these events. Returns an empty text if there are
/// none.
std::string cause_of_stranded_events(EventPlane& events) {
  std::string alarms;
  const auto add = [&](std::string_view code) { alarms.append(alarms.empty() ? "" : ", ").append(code); };
  if (!events.queues().orphans().empty()) add("spool_orphaned");
  if (agent::Agent* const agent = events.agent();
      agent && std::ranges::any_of(agent->alarms(), [](const auto& alarm) { return alarm.code == "source_orphaned"; }))
    add("source_orphaned");
  if (!events.copies().stranded.empty()) add("spool_copy_stranded");
  if (alarms.empty()) return {};
  return "events wait for a route or target that is not configured; see " + alarms + " in `posthouse alarms`";
}

}  // namespace

Flush::Flush(const Parts& parts, admin::FlushRequest request, Done done)
    : loop_(parts.loop),
      events_(parts.events),
      committer_(parts.committer),
      stopping_(parts.stopping),
      save_alarms_(parts.save_alarms),
      upkeep_only_(request.upkeep_only),
      deadline_(loop_.now() + request.timeout),
      done_(std::move(done)) {
  first_rows_ = present_rows();
  watch_ = events_.watch([this](bool open) {
    if (open || ended()) return;
    step_ = Step::scan;
    marked_.clear();
    last_lines_ = nullptr;
    rounds_ = 0;
    writes_ = std::make_shared<size_t>(0);
  });
  timer_->start({}, [this] { proceed(); });
}

void Flush::proceed() {
  if (stopping_()) return end("the node is stopping");
  while (!events_.changing() && *writes_ == 0 && step()) {
  }
  if (ended()) return;
  if (loop_.now() >= deadline_) return end(cause_of_timeout());
  timer_->start(kFlushCheck, [this] { proceed(); });
}

/// Goes on with the flush. Returns false if it has to wait, or has ended.
bool Flush::step() {
  switch (step_) {
    case Step::scan:
      return scan();
    case Step::mark:
      mark();
      return true;
    case Step::deliver:
      if (!delivered()) return false;
      marks_again_ ? mark() : store();
      return true;
    case Step::upkeep:
      return upkeep();
    case Step::store:
      // The files move their cursor before their commit, so its failure shows only now.
      step_ = Step::deliver;
      if (delivered()) end(upkeep_only_ ? "" : cause_of_rest());
      return false;
    case Step::ended:
      break;
  }
  return false;
}

bool Flush::scan() {
  if (agent::Agent* const agent = upkeep_only_ ? nullptr : events_.agent()) {
    if (!agent->running()) return false;
    agent->scan(awaited_write());
  }
  if (upkeep_only_ && events_.files()) events_.files()->hurry_retention();
  if (upkeep_only_) events_.targets().after_share_commits(awaited_write());
  first_rows_.merge(present_rows());
  // If this commit fails, its events are not acknowledged and not stored, so there is nothing to wait for.
  committer_.request({}, {}, [written = awaited_write()](const Result<>&) mutable { written(); });
  step_ = upkeep_only_ ? Step::upkeep : Step::mark;
  return true;
}

bool Flush::upkeep() {
  // The files join one group after the other, until their links have moved and the round of retention has ended.
  if (events_.files() && events_.files()->committing()) return false;
  if (tally::PathAudit* const audit = events_.audit()) {
    audit->tick();
    for (relay::Upstream* link : events_.targets().links()) link->flush_reports();
    audit->write(awaited_write());
  }
  save_alarms_();
  store();
  return true;
}

/// An event that waits for an MQTT target can enter another route behind the mark of that route. So all sources are
/// marked again when it has arrived. An event passes each such target at most once, which limits the rounds.
void Flush::mark() {
  const std::vector<port::EventSource*> sources = events_.sources();
  marked_.clear();
  bool feeds = false;
  for (port::EventSource* source : sources) {
    Marked& marked = marked_.emplace_back(Marked{source, source->mark()});
    if (marked.mark()) marked.mark = nullptr;
    feeds = feeds || (marked.mark && feeds_routes(source));
  }
  if (const agent::Agent* const agent = events_.agent()) last_lines_ = agent->mark_last_lines();
  marks_again_ = feeds && std::cmp_less(rounds_++, std::ranges::count_if(sources, feeds_routes));
  hurry_at_ = loop_.now();
  step_ = Step::deliver;
}

bool Flush::delivered() {
  const bool hurries = loop_.now() >= hurry_at_;
  if (hurries) hurry_at_ = loop_.now() + kHurryEvery;
  for (Marked& marked : marked_) {
    if (marked.mark && marked.mark()) marked.mark = nullptr;
    if (marked.mark && hurries) events_.targets().hurry(*marked.source);
  }
  return std::ranges::none_of(marked_, [this](const Marked& marked) { return waits(marked); });
}

bool Flush::waits(const Marked& marked) const {
  return marked.mark || events_.targets().repeats_write(*marked.source);
}

void Flush::store() {
  step_ = Step::store;
  events_.targets().after_share_commits([this, written = awaited_write(), run = std::weak_ptr(writes_)]() mutable {
    if (run.expired()) return;
    store_cursors();
    written();
  });
}

void Flush::store_cursors() {
  // Commits end in order, so the files then have their events. They commit their cursors themselves, and the agent
  // deletes a tail copy only behind stored cursors.
  committer_.request({}, {}, [this, written = awaited_write(), run = std::weak_ptr(writes_)](const Result<>&) mutable {
    if (run.expired()) return;
    if (!events_.changing() && !stopping_()) {
      for (spool::ParkingSource* source : events_.queues().used_sources()) source->store_cursors(awaited_write());
      if (agent::Agent* const agent = events_.agent()) agent->store_cursors(awaited_write());
    }
    written();
  });
}

/// Returns the callback of a write for which the present step waits.
port::Task Flush::awaited_write() {
  ++*writes_;
  return [this, run = std::weak_ptr(writes_)] {
    const auto writes = run.lock();
    if (writes && --*writes == 0 && !ended()) timer_->start({}, [this] { proceed(); });
  };
}

/// A route can have several sources for one target: files, its spool, and retried dead letters.
Flush::Rows Flush::present_rows() const {
  Rows rows;
  for (const port::EventSource* source : events_.sources()) {
    admin::FlushRow& row = rows[{source->route(), source->target()}];
    const port::TargetCounters counters = events_.targets().counters_of(*source);
    row.route = source->route();
    row.target = source->target();
    row.queued += counters.queued;
    row.unread_bytes += counters.unread_bytes;
    row.dropped += counters.dropped;
    row.dead_lettered += counters.dead_lettered;
  }
  return rows;
}

/// Returns why the node still has events although all marks are settled; an empty text if it has none.
std::string Flush::cause_of_rest() {
  if (last_lines_) unfinished_ = last_lines_();
  if (std::string stranded = cause_of_stranded_events(events_); !stranded.empty()) return stranded;
  std::set<std::string_view> paths;
  for (const agent::UnfinishedLine& line : unfinished_) paths.insert(line.path);
  if (paths.empty()) return {};
  return "the last line of " + std::string(*paths.begin()) +
         (paths.size() > 1 ? " and of " + counted(paths.size() - 1, "further file") : "") +
         " has no newline; it may still be written, so it is not sent";
}

std::string Flush::cause_of_timeout() const {
  if (events_.changing()) return "a change of the settings has not ended within the timeout";
  if (step_ == Step::deliver) return "events still wait at the timeout";
  const auto& trouble = committer_.trouble();
  return "a write to the disk has not ended within the timeout" + (trouble ? ": " + trouble->to_string() : "");
}

void Flush::end(std::string cause) {
  Rows rows = upkeep_only_ ? Rows{} : present_rows();
  for (const Marked& marked : marked_)
    if (waits(marked)) rows[{marked.source->route(), marked.source->target()}].ok = false;
  for (const agent::UnfinishedLine& line : unfinished_) {
    admin::FlushRow& row = rows[{line.source->route(), line.source->target()}];
    row.ok = false;
    row.cause = "no newline at the end of " + line.path;
  }
  admin::FlushReport report{.cause = std::move(cause)};
  for (auto& [key, row] : rows) {
    // Before the marks, nothing is known about any target.
    if (step_ == Step::scan || step_ == Step::mark) row.ok = false;
    if (!row.ok && row.cause.empty()) row.cause = cause_of_stall(events_, row.target);
    const admin::FlushRow& first = first_rows_.try_emplace(key, row).first->second;
    row.dropped -= std::min(row.dropped, first.dropped);
    row.dead_lettered -= std::min(row.dead_lettered, first.dead_lettered);
    report.rows.push_back(std::move(row));
  }
  step_ = Step::ended;
  marked_.clear();
  done_(report);
}

}  // namespace ph::node
