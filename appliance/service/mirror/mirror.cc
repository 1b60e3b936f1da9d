#include "service/mirror/mirror.h"

#include <utility>

#include "base/guarded.h"
#include "base/log.h"

namespace ph::mirror {
namespace {

constexpr size_t kRequestBytes = 256 * 1024;  // one record may exceed it
constexpr size_t kWindowRequests = 4;
constexpr Duration kHeartbeatInterval = 1s;
constexpr Duration kCallTimeout = 30s;
constexpr Duration kCallRetry = 50ms;
constexpr Duration kHolderPatience = 1s;  // a holder that changes its settings is back by then, and keeps its copy

bool may_hold(const port::Peers::Node& node) {
  return node.core && !node.down;
}

}  // namespace

Result<std::unique_ptr<Mirror>> Mirror::open(Context& context, MirroredLog from) {
  const spool::SegmentLog& log = *from.log;
  PH_ASSIGN(Runs runs, Runs::load(context.store, log.name()));
  PH_TRY(context.store.write(runs.begin(log.name(), log.epoch(), {context.loop.random().next(), log.durable_end()}),
                             true));
  return std::make_unique<Mirror>(context, std::move(from), std::move(runs));
}

Mirror::Mirror(Context& context, MirroredLog from, Runs runs)
    : context_(context),
      from_(std::move(from)),
      runs_(std::move(runs)),
      watch_(from_.log->watch([this] { pump(); })),
      sent_max_(durable_end()),
      copied_(settled_by_all(targets()).contiguous_from(0)),
      goal_(durable_end()),
      goal_since_(context.loop.now()) {}

bool Mirror::covers(uint64_t end) const {
  return end <= copied_ || !wanted() || ((lags_ || !has_candidate()) && !context_.cluster.copy_required());
}

bool Mirror::has_candidate() const {
  return context_.cluster.peers != nullptr && std::ranges::any_of(context_.cluster.peers->nodes(), may_hold);
}

std::string Mirror::trouble() const {
  if (!wanted()) return {};
  if (!has_candidate()) return from_.acknowledges || copied_ < durable_end() ? "no other core is up" : "";
  return lags_ ? holder_ + (fault_.empty() ? " is catching up" : ": " + fault_) : "";
}

void Mirror::announce_stop() {
  stops_ = true;
  heartbeat_at_ = {};
  pump();
}

const char* Mirror::verdict(const Tip& tip) const {
  if (!runs_.include(tip, sent_max_)) return kLost;
  if (tip.copy == sent_.copy && state_ == State::open) return kNeeded;
  // While the mirror is not open, `copied_` may be based on this very copy.
  const uint64_t elsewhere = state_ == State::open ? copied_ : 0;
  return tip.end <= settled_by_all(targets()).contiguous_from(elsewhere) ? kObsolete : kNeeded;
}

void Mirror::step() {
  if (!wanted() || !has_candidate()) {
    if (!holder_.empty()) close("no answer");
    holder_.clear();
    copied_ = settled_by_all(targets()).contiguous_from(0);
    goal_ = durable_end();
    goal_since_ = context_.loop.now();
    // Acknowledgements do not stop for the backlog when a core returns.
    lags_ = copied_ < goal_;
    return;
  }
  choose_holder();
  watch_progress();
  pump();
}

/// Takes the next core by name if the holder has failed, so that each core holds the copies of one other core.
void Mirror::choose_holder() {
  const port::Peers& peers = *context_.cluster.peers;
  const port::Peers::Node* const holder = peers.find(holder_);
  const bool failed = failing_since_ && context_.loop.now() - *failing_since_ >= kHolderPatience;
  if (holder != nullptr && may_hold(*holder) && !failed) {
    if (!holder->up && state_ != State::closed) close("no answer");
    return;
  }
  std::vector<std::string> cores;
  for (const port::Peers::Node& node : peers.nodes())
    if (may_hold(node)) cores.push_back(node.name);
  std::ranges::sort(cores);
  const auto next = std::ranges::upper_bound(cores, holder_.empty() ? peers.name() : holder_);
  const std::string& fresh = next == cores.end() ? cores.front() : *next;
  if (fresh != holder_) {
    close({});
    holder_ = fresh;
    copied_ = settled_by_all(targets()).contiguous_from(0);
  }
  failing_since_.reset();
}

void Mirror::watch_progress() {
  const Instant now = context_.loop.now();
  if (copied_ >= goal_) {
    goal_ = durable_end();
    goal_since_ = now;
  } else if (now - goal_since_ >= context_.cluster.peers->peer_timeout() && !std::exchange(lags_, true)) {
    log_warn("spool_copy_lags", {{"spool", from_.log->name()}, {"holder", holder_}, {"reason", fault_}});
  }
}

/// The cursor passes an event when it is parked. If the holder learned that at once, it would delete its copy before
/// it has the one of the parked log. So it learns of a position only when those logs are copied up to that moment.
void Mirror::follow_parked(const std::vector<const Mirror*>& parked) {
  const auto is_copied = [this](const Mirror* mirror) {
    const auto end = parked_.next_ends.find(mirror->from_.log->name());
    return end == parked_.next_ends.end() || mirror->covers(end->second);
  };
  if (!std::ranges::all_of(parked, is_copied)) return;
  if (!parked_.next.empty()) parked_.released = std::move(parked_.next);
  parked_.next = passed();
  parked_.next_ends.clear();
  for (const Mirror* mirror : parked) parked_.next_ends[mirror->from_.log->name()] = mirror->durable_end();
}

std::vector<Target> Mirror::targets() const {
  return from_.parked().empty() ? passed() : parked_.released;
}

std::vector<Target> Mirror::passed() const {
  std::vector<Target> out;
  for (const auto& [name, ranges] : from_.retention->unneeded()) {
    Target& target = out.emplace_back(name);
    for (const auto& [first, last] : ranges) target.settled.push_back({first, last});
  }
  return out;
}

void Mirror::pump() {
  const Instant now = context_.loop.now();
  if (holder_.empty() || now < retry_at_ || state_ == State::opening) return;
  if (state_ == State::closed) {
    if (copied_ >= durable_end() && !lags_ && sent_.copy == 0) return;
    state_ = State::opening;
    return context_.cluster.peers->call(holder_, kOpenService, from_.log->name(), kCallTimeout,
                                        guarded(calls_, std::bind_front(&Mirror::on_opened, this)));
  }
  const std::vector<Target> present = targets();
  const link::RangeSet settled = settled_by_all(passed());
  while (unanswered_ < kWindowRequests &&
         (sent_.end < durable_end() || present != sent_targets_ || (unanswered_ == 0 && now >= heartbeat_at_))) {
    Append request{sent_, sent_.end, begins_, stops_, from_.route, present};
    if (!read_entries(settled, request)) return;
    send(std::move(request));
  }
}

void Mirror::on_opened(const Result<std::string>& answer) {
  if (!answer) return close(answer.error().to_string());
  const std::optional<Tip> tip = peer::unpack<Tip>(*answer);
  begins_ = !tip || !runs_.include(*tip, sent_max_);
  if (tip && begins_ && tip->run == runs_.list.back().number) {
    // The memory of this process is from a snapshot, too. The run must end here, or it would reach that tip later.
    const Runs::Run fresh{context_.loop.random().next(), sent_max_};
    context_.committer.request_alone(runs_.begin(from_.log->name(), from_.log->epoch(), fresh), [] {});
  }
  sent_ = begins_ ? Tip{from_.log->name(), context_.loop.random().next() | 1} : *tip;
  sent_.run = runs_.list.back().number;
  copied_ = settled_by_all(targets()).contiguous_from(sent_.end);
  sent_targets_.clear();
  state_ = State::open;
  pump();
  context_.committer.copies().release();
}

/// Adds the records behind `request.tip.end`, and moves this end. Returns false if the disk fails.
bool Mirror::read_entries(const link::RangeSet& settled, Append& request) {
  uint64_t& end = request.tip.end;
  while (request.entries.size() < kRequestBytes) {
    end = std::min(settled.contiguous_from(end), durable_end());
    if (end == durable_end()) break;
    if (!cursor_ || cursor_->position() != end) cursor_ = from_.log->read_from(end);
    const auto record = cursor_->next();
    if (!record) {
      fault_ = "this node cannot read its spool: " + record.error().to_string();
      retry_at_ = context_.loop.now() + kHeartbeatInterval;
      return false;
    }
    const spool::Record& read = record->value();
    end = read.sequence + 1;
    if (read.damaged) continue;
    request.events += read.events;
    Entry{read.sequence, read.events, static_cast<uint64_t>(to_unix_ms(read.accepted_at)), read.block.view()}.put(
        request.entries);
  }
  return true;
}

void Mirror::send(Append request) {
  sent_ = request.tip;
  sent_max_ = std::max(sent_max_, sent_.end);
  sent_targets_ = request.targets;
  begins_ = false;
  heartbeat_at_ = context_.loop.now() + kHeartbeatInterval;
  ++unanswered_;
  const auto on_answer = [this, end = sent_.end, bytes = request.entries.size()](const Result<std::string>& answer) {
    if (answer && *answer == kStored) return on_stored(end, bytes);
    close(answer ? *answer : answer.error().to_string());
  };
  context_.cluster.peers->call(holder_, kAppendService, peer::pack(request), kCallTimeout, guarded(calls_, on_answer));
}

void Mirror::on_stored(uint64_t end, size_t bytes) {
  --unanswered_;
  context_.totals.spool_copy_sent_bytes += bytes;
  failing_since_.reset();
  fault_.clear();
  copied_ = std::max(copied_, end);
  // A backlog counts as copied when the rest of it is on its way.
  if (lags_ && copied_ >= goal_ && sent_.end == durable_end()) lags_ = false;
  watch_progress();
  pump();
  context_.committer.copies().release();
}

/// Cancels all calls. The next pump() asks the holder where its copy ends. `reason` is empty if nothing has failed.
void Mirror::close(std::string reason) {
  calls_ = std::make_shared<bool>();
  state_ = State::closed;
  unanswered_ = 0;
  if (reason.empty()) return;
  fault_ = std::move(reason);
  retry_at_ = context_.loop.now() + kCallRetry;
  if (!failing_since_) failing_since_ = context_.loop.now();
}

}  // namespace ph::mirror
