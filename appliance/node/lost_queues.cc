#include "node/lost_queues.h"

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"
#include "codec/event/summary.h"
#include "core/link/packed.h"

namespace ph::node {
namespace {

constexpr size_t kDropBytes = 64UL * 1024;
constexpr int kDropsOfTurn = 32;  // of one source

uint64_t backlog_of(const port::EventSource& source) {
  const port::TargetCounters counters = source.counters();
  return counters.queued_bytes + counters.unread_bytes;
}

/// Returns false if the source has no events now.
bool drop_oldest_batch(port::EventSource& source) {
  const std::optional<port::Batch> batch = port::batch_of(source.next(kDropBytes));
  if (!batch) return false;
  source.advanced(batch->stream, batch->last, batch->events, 0);
  link::for_each_block(batch->packed, batch->first, batch->last, [&](uint64_t, uint64_t, const Slice& block) {
    const event::Summary summary = event::summarize(block.view());
    if (const auto origin = NodeId::from_bytes(summary.origin); origin && summary.events > 0)
      source.discarded(*origin, std::string(summary.category), summary.events);
  });
  if (source.wants_far()) source.far_advanced(batch->stream, batch->last);
  return true;
}

}  // namespace

LostQueues::LostQueues(EventPlane& events, Storage& storage, const Ports& ports)
    : events_(events),
      storage_(storage),
      ports_(ports),
      timer_(ports.loop.make_timer()),
      watch_(events.watch([this](bool open) { take_sources(open); })) {}

std::vector<port::EventSource*> LostQueues::sources_of(const std::vector<std::string>& upstreams) const {
  std::vector<port::EventSource*> out = events_.sources();
  std::erase_if(out, [&](const port::EventSource* one) { return std::ranges::count(upstreams, one->target()) == 0; });
  return out;
}

void LostQueues::take_sources(bool open) {
  taken_.clear();
  if (!open) return;
  taken_ = sources_of({storage_.abandoned_links().begin(), storage_.abandoned_links().end()});
  for (port::EventSource* source : taken_) {
    for (const port::OpenStream& stream : source->open_streams())
      if (source->wants_far()) source->far_advanced(stream.stream, stream.settled);
    source->on_closed([](StreamId) {});
    source->on_ready(guarded(watch_, [this] { drop_soon(); }));
  }
}

void LostQueues::tick(Policy policy) {
  policy_ = std::move(policy);
  std::set<std::string>& abandoned = storage_.abandoned_links();
  if (stopped_ || events_.changing() || (policy_.upstreams.empty() && abandoned.empty())) return;
  const Instant now = ports_.loop.now();
  std::erase_if(connected_at_, [&](const auto& old) { return std::ranges::count(policy_.upstreams, old.first) == 0; });
  std::set<std::string> fresh;
  for (const relay::Upstream* link : events_.targets().links()) {
    const std::string& name = link->name();
    if (std::ranges::count(policy_.upstreams, name) == 0) continue;
    Instant& connected_at = connected_at_.try_emplace(name, now).first->second;
    if (link->connected()) connected_at = now;
    if (now - connected_at < kLostAfter) continue;
    const std::vector<port::EventSource*> lost = sources_of({name});
    const uint64_t most = bytes_max(lost);
    if (abandoned.contains(name) || std::ranges::any_of(lost, [&](const auto* one) { return must_drop(*one, most); }))
      fresh.insert(name);
  }
  if (fresh == abandoned) return drop();
  for (const std::string& name : fresh)
    if (!abandoned.contains(name)) log_warn("former_manager_queue_dropped", {{"upstream", name}});
  abandoned = std::move(fresh);
  events_.reopen();
}

/// Returns the backlog that each of these queues may have. Together they get as much of the disk as remains free beyond
/// twice its reserve, and the largest ones lose first.
uint64_t LostQueues::bytes_max(const std::vector<port::EventSource*>& lost) const {
  uint64_t room = storage_.data_reserve().spare().value_or(UINT64_MAX);
  if (const auto& agent = events_.settings().agent; agent && !agent->dir.empty()) {
    const commit::DiskReserve disk(ports_.loop, ports_.any_files(), agent->dir,
                                   events_.settings().node.disk_reserve.value);
    room = std::min(room, disk.spare().value_or(UINT64_MAX));
  }
  std::vector<uint64_t> backlogs(lost.size());
  std::ranges::transform(lost, backlogs.begin(), [](const port::EventSource* one) { return backlog_of(*one); });
  std::ranges::sort(backlogs);
  for (size_t i = 0; i < backlogs.size(); room -= backlogs[i++])
    if (const uint64_t share = room / (backlogs.size() - i); backlogs[i] > share) return share;
  return UINT64_MAX;
}

bool LostQueues::must_drop(const port::EventSource& source, uint64_t bytes_max) const {
  const uint64_t backlog = backlog_of(source);
  if (backlog == 0) return false;
  const auto& routes = events_.settings().routes;
  const auto route = std::ranges::find(routes, source.route(), &settings::Route::name);
  const auto is_successor = [this](const settings::Target& to) { return to.name() == policy_.successor; };
  // Nobody else gets the events of such a route, so they go only to save the disk for the other routes.
  if (route == routes.end() || std::ranges::none_of(route->to, is_successor)) return backlog > bytes_max;
  if (!policy_.keeps) return true;
  // A spool has each event once. While the successor lacks an event too, its drop would free nothing.
  uint64_t of_successor = 0;
  for (const port::EventSource* other : sources_of({policy_.successor}))
    if (other->route() == source.route()) of_successor = std::max(of_successor, backlog_of(*other));
  if (backlog <= of_successor) return false;
  if (agent::Agent* const agent = events_.agent(); agent && std::ranges::count(agent->sources(), &source) > 0)
    return backlog > bytes_max || agent->tracked_files() > 2 * agent->spare_files_max();
  if (route->spool.size_max && route->spool.on_full == settings::OnFull::block)
    bytes_max = std::min(bytes_max, route->spool.size_max->value / 2);
  return backlog > bytes_max || source.publisher_waits();
}

void LostQueues::drop_soon() {
  if (!timer_->pending()) timer_->start({}, [this] { drop(); });
}

void LostQueues::drop() {
  if (stopped_ || events_.changing() || taken_.empty()) return;
  const uint64_t most = bytes_max(taken_);
  for (port::EventSource* source : taken_) {
    // The link gets its sources back only with the next tick.
    const auto has_returned = [&](const relay::Upstream* link) {
      return link->name() == source->target() && link->connected();
    };
    if (std::ranges::any_of(events_.targets().links(), has_returned)) continue;
    int drops = 0;
    while (drops < kDropsOfTurn && must_drop(*source, most) && drop_oldest_batch(*source)) ++drops;
    if (drops == kDropsOfTurn) drop_soon();
  }
}

}  // namespace ph::node
