#include "service/tally/path_audit.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/utf8.h"

namespace ph::tally {
namespace {

/// Returns the limit of the events of a flow so far. A predecessor of this node may have had some of them.
Bounds events_so_far(const Entry* arrived, const FlowRecord& record) {
  Bounds out;
  if (arrived) out = {.elsewhere = (*arrived)[Count::taken], .newest_ms = arrived->newest_ms};
  for (const Received& received : record.tallies) {
    out.elsewhere = std::max(out.elsewhere, received.tally.hops.front().sent);
    out.newest_ms = std::max(out.newest_ms, received.tally.active_ms);
  }
  return out;
}

}  // namespace

PathAudit::PathAudit(Parts parts)
    : parts_(std::move(parts)),
      arrivals_(parts_.books.book(Book::Kind::arrivals)),
      records_(parts_.loop, parts_.committer),
      auditor_(parts_.books, records_, parts_.loop, parts_.node_name, parts_.targets_of, parts_.sign_of),
      timer_(parts_.loop.make_timer()) {}

Result<std::unique_ptr<PathAudit>> PathAudit::open(Parts parts) {
  parts.node_name.resize(beginning(parts.node_name, kNameMax).size());
  std::unique_ptr<PathAudit> out(new PathAudit(std::move(parts)));
  PH_TRY(out->records_.load(out->parts_.store, out->parts_.books));
  out->open_outboxes();
  out->note_dead_letters();
  for (const auto& [flow, entries] : out->parts_.books.flows()) {
    out->set_exits(flow);
    out->distribute(flow);
  }
  out->distribute_changes();
  out->auditor_.update();
  return out;
}

void PathAudit::open_outboxes() {
  std::map<std::string, std::vector<port::EventSource*>> sources;
  for (port::EventSource* source : parts_.sources) sources[source->target()].push_back(source);
  for (ConfiguredUpstream& link : parts_.links) {
    for (port::EventSource* source : sources[link.name])
      for (const port::OpenStream& stream : source->open_streams()) link.used = link.used || !stream.receivers.empty();
    for (const Book* book : books_of(parts_.books, std::span(&link.name, 1)))
      link.used = link.used || book->total(Count::sent) > 0;
  }
  std::vector<UpstreamHistory>& histories = records_.upstreams();
  const std::vector<UpstreamHistory> before = histories;
  configure(histories, parts_.links, parts_.node_name);
  for (UpstreamHistory& history : histories) {
    if (history.runs.size() >= kRunsKept) history.runs.erase(history.runs.begin());
    history.runs.push_back(parts_.run);
    if (!before.empty() && history.number > before.back().number) history.added_ms = parts_.books.now_ms();
    if (std::ranges::count(before, history) == 0)
      history.changed_ms = std::max(history.changed_ms + 1, parts_.books.now_ms());
    if (history.configured)
      outboxes_.emplace_back(
          Outbox::Parts{parts_.books, records_, history, parts_.node_name, sources[history.names.back()]});
  }
  onward_ = list_onward(histories);
  if (histories != before) records_.write_upstreams();
}

/// Compares the route of a flow with the stored one. A new target must not miss the events from before its time.
void PathAudit::set_exits(const Flow& flow) {
  const bool own = origin_of(flow) == parts_.books.self();
  const auto has_untraced = [](const Outbox& outbox) { return outbox.history().untraced_periods > 0; };
  if (own && !records_.find(flow) && std::ranges::none_of(outboxes_, has_untraced)) return;  // nothing to record
  const RouteTargets& targets = parts_.targets_of(category_of(flow));
  std::set<uint64_t> routed;
  if (!own && !targets.here.empty()) routed.insert(Exit::kHere);
  for (const Outbox& outbox : outboxes_)
    if (own || std::ranges::count(targets.links, outbox.history().names.back()) > 0)
      routed.insert(outbox.history().number);
  const FlowRecord* const known = records_.find(flow);
  const auto is_unchanged = [&](const Exit& exit) { return exit.routed == routed.contains(exit.upstream); };
  if (known && std::ranges::all_of(known->exits, is_unchanged) &&
      std::ranges::all_of(routed, [&](uint64_t upstream) { return known->exit(upstream) != nullptr; }))
    return;
  FlowRecord& record = records_.change(flow);
  for (const uint64_t upstream : routed)
    if (!record.exit(upstream))
      record.exits.push_back({.upstream = upstream, .routed = !known, .untraced_periods = periods_[upstream]});
  for (Exit& exit : record.exits) {
    if (std::exchange(exit.routed, routed.contains(exit.upstream)) || !exit.routed) continue;
    exit.bounds.elsewhere = 0;
    exit.bounds.add(events_so_far(arrivals_.find(flow), record));
  }
}

void PathAudit::note_dead_letters() {
  std::map<std::string, uint64_t> letters = parts_.dead_letters();
  for (const auto& [prefix, known] : parts_.books.all()) {
    const std::string route = known.queue().substr(0, known.queue().find('/'));  // without the suffix of an agent
    if (known.has_letters == (letters[route] > 0)) continue;
    Book& book = parts_.books.book(known.kind(), known.queue(), known.target());
    book.has_letters = !book.has_letters;
    for (const auto& [flow, entry] : book.entries()) book.touch(entry);
  }
}

void PathAudit::distribute(const Flow& flow) {
  if (!records_.find(flow)) set_exits(flow);
  for (Outbox& outbox : outboxes_) outbox.changed(flow);
  auditor_.changed(flow);
}

void PathAudit::distribute_changes() {
  for (const Flow& flow : parts_.books.take_changed()) distribute(flow);
  for (Outbox& outbox : outboxes_) {
    const UpstreamHistory& history = outbox.history();
    if (periods_[history.number] == history.untraced_periods) continue;
    for (const auto& [flow, entries] : parts_.books.flows())
      if (!records_.find(flow)) set_exits(flow);
    periods_[history.number] = history.untraced_periods;
    outbox.bound_untraced();
  }
}

/// `sender` is a name for a limit, so that it outlasts the disk of its relay, and an id for the note of an adoption.
std::optional<Bounds>& PathAudit::adopted_of(const Flow& flow, ByteView sender) {
  if (adopted_limits_.size() >= Books::kFlowsMax) adopted_limits_.clear();  // they can only rise by that
  return adopted_limits_[flow + '\n' + std::string(sender)];
}

void PathAudit::adopting(const NodeId& sender, const event::Block& block) {
  const Flow flow = Flow(block.id.origin.bytes()) + block.category;
  const std::string prefix = flow + '\n';
  const auto first = adopted_limits_.lower_bound(prefix);
  for (auto it = first; it != adopted_limits_.end() && it->first.starts_with(prefix);)
    it = it->second ? adopted_limits_.erase(it) : std::next(it);
  adopted_of(flow, sender.bytes());
}

/// Adds the events that the last relay of a tally has brought under its own id, or an earlier one. Those that it brings
/// later for a gateway without a statement would excuse each loss of this origin. So the limit stays, until events
/// that name this origin are adopted again.
void PathAudit::add_adopted(Tally& tally, const IsSender& is_sender) {
  if (tally.hops.size() == 1) return;
  std::optional<Bounds>& limit = adopted_of(tally.flow(), tally.hops.back().name);
  if (limit) return tally.hops.back().bounds.add(*limit);
  limit.emplace();
  if (std::exchange(adopted_, arrivals_.total(Count::adopted)) != arrivals_.total(Count::adopted)) {
    adopters_.clear();
    for (const auto& [flow, entry] : arrivals_.entries())
      if (entry[Count::adopted] > 0) adopters_.push_back(&entry);
  }
  for (const Entry* entry : adopters_) {
    const Flow& flow = entry->flow->flow;
    if (category_of(flow) != tally.category || !is_sender(*NodeId::from_bytes(origin_of(flow)))) continue;
    limit->add({.adopted = (*entry)[Count::adopted], .newest_ms = entry->newest_ms});
    auditor_.changed(flow);
  }
  tally.hops.back().bounds.add(*limit);
}

/// A relay repeats the last tally of a retired gateway on each connection, which must not keep the audit open for ever.
void PathAudit::note_unproven(const Tally& tally, const std::string& sender) {
  constexpr uint64_t kRetiredAfterMs = std::chrono::milliseconds(std::chrono::days(7)).count();
  const bool sends = adopted_limits_.contains(tally.flow() + '\n' + tally.hops.back().node);  // its clock may be wrong
  if (sends || tally.made_ms + kRetiredAfterMs > parts_.books.now_ms()) auditor_.set_unproven(tally, sender);
}

/// The first tally of a flow counts 100 events that this relay never had, so a predecessor has got them. A datacenter
/// that this relay has added since then must not miss them. If the relay began with several, one of them may be as new,
/// unless the sender remembers that the predecessor had it.
void PathAudit::note_predecessor(const Tally& first, uint64_t taken) {
  const Hop& sender = first.hops.back();
  const uint64_t earlier = excess(first.hops.front().sent, taken);
  if (earlier == 0 || std::ranges::count(sender.receivers, Receiver::State::current, &Receiver::state) > 1) return;
  FlowRecord& record = records_.change(first.flow());
  size_t from_the_start = 0;
  for (const Outbox& outbox : outboxes_) {
    const auto exit = std::ranges::find(record.exits, outbox.history().number, &Exit::upstream);
    if (exit == record.exits.end() || !exit->routed) continue;
    exit->continued = outbox.history().is_listed(sender.former_onward);
    if (outbox.history().added_ms > first.since_ms)
      exit->bounds.add({.elsewhere = earlier, .newest_ms = first.active_ms});
    else
      ++from_the_start;
  }
  if (from_the_start > 1) record.inherited = earlier;
}

bool PathAudit::take(const NodeId& sender, const std::string& name, ByteView bytes, const Permits& permits,
                     const IsSender& is_sender) {
  std::optional<Tally> tally = decode(bytes);
  if (!tally || tally->hops.back().node != sender.bytes() || tally->passes(parts_.books.self())) return false;
  const Flow flow = tally->flow();
  const Permit permit = permits(*NodeId::from_bytes(origin_of(flow)), tally->hops.front().name, tally->category);
  if (permit == Permit::unproven) note_unproven(*tally, name);
  if (permit != Permit::granted) return false;
  auditor_.end_unproven(flow, name);
  const bool is_new = !arrivals_.find(flow);
  Entry* const entry = arrivals_.entry(origin_of(flow), tally->category);
  if (!entry) return false;
  if (is_new) parts_.books.add_to_group(*entry, Count::taken, 0);  // a record without counts is deleted at the start
  Hop& last = tally->hops.back();
  last.name = beginning(name, kNameMax);  // with TLS, that of the certificate
  add_adopted(*tally, is_sender);
  if (!is_valid(*tally)) return false;
  if (!records_.find(flow)) set_exits(flow);
  if (records_.find(flow)->first_ms == 0) note_predecessor(*tally, (*entry)[Count::taken] + (*entry)[Count::duplicate]);
  if (parts_.books.has_forgotten() && records_.find(flow)->first_ms == 0)
    for (Exit& exit : records_.change(flow).exits)
      exit.bounds.add({.uncounted = tally->hops.front().sent, .newest_ms = tally->active_ms});
  arrivals_.touch(*entry);
  return records_.put(std::move(*tally), parts_.books.now_ms());
}

void PathAudit::start(std::function<void()> send) {
  send_ = std::move(send);
  timer_->start(kTick, [this] { tick(); });
}

void PathAudit::tick() {
  if (!send_) return;
  for (const auto& [prefix, book] : parts_.books.all())
    if (book.source.refresh) book.source.refresh();
  note_dead_letters();
  distribute_changes();
  for (Outbox& outbox : outboxes_) outbox.update(parts_.loop.now());
  send_();
  auditor_.update();
  records_.write_if_due();
  timer_->start(kTick, [this] { tick(); });
}

void PathAudit::stop(port::Task done) {
  send_ = nullptr;
  timer_->cancel();
  distribute_changes();
  write(std::move(done));
}

port::TallySource& PathAudit::outbox(const std::string& upstream) {
  const auto found = std::ranges::find(outboxes_, upstream, [](const Outbox& o) { return o.history().names.back(); });
  PH_ASSERT(found != outboxes_.end(), "each link has an outbox");
  return *found;
}

Auditor& PathAudit::auditor() {
  distribute_changes();
  return auditor_;
}

}  // namespace ph::tally
