#include "node/route_watch.h"

#include <algorithm>
#include <utility>

#include "base/join.h"
#include "service/consumers/replay_api.h"

namespace ph::node {
namespace {

void add_counters(port::TargetCounters& to, const port::TargetCounters& more) {
  add_metrics(to, more);
  if (more.oldest_unacked && (!to.oldest_unacked || *more.oldest_unacked < *to.oldest_unacked))
    to.oldest_unacked = more.oldest_unacked;
}

}  // namespace

void RouteWatch::sample() {
  const std::vector<admin::RouteRow> present = rows();
  auto earlier = std::exchange(watches_, {});  // the watches of removed routes and targets end here
  for (const admin::RouteRow& row : present) {
    watches_.insert(earlier.extract({row.route, row.target}));
    const port::TargetCounters& c = row.counters;
    Watch& watch = watches_[{row.route, row.target}];
    watch.drain.note(c.queued_bytes + c.unread_bytes, ports_.loop.now());
    watch.stall.note(c.oldest_unacked.has_value(), c.delivered + c.dropped - c.dropped_filter + c.dead_lettered,
                     ports_.loop.now());
  }
}

std::vector<admin::RouteRow> RouteWatch::rows() const {
  std::vector<admin::RouteRow> out;
  std::map<std::pair<std::string, std::string>, port::TargetCounters> sums;
  for (const port::EventSource* source : assembly_.events().sources())
    add_counters(sums[{source->route(), source->target()}], assembly_.events().targets().counters_of(*source));
  if (const Receiver* receiver = assembly_.events().receiver())
    for (const auto& input : receiver->inputs())
      for (const auto& [route, c] : input->direct_counters()) {
        port::TargetCounters more;
        more.in = more.delivered = c.events;
        add_counters(sums[{route, "files"}], more);
      }
  const std::vector<settings::Route>& routes = assembly_.events().settings().routes;
  const relay::EntryFilters* const filters = assembly_.events().filters();
  for (size_t i = 0; filters && i < routes.size(); ++i) {
    port::TargetCounters more;
    more.in = more.dropped = more.dropped_filter = filters->dropped(i);
    if (more.in == 0) continue;
    for (const settings::Target& t : routes[i].to) add_counters(sums[{routes[i].name, t.name()}], more);
  }
  std::map<std::pair<std::string, std::string>, uint64_t> retried, replayed;
  for (const RetryQueue& q : assembly_.events().queues().retries()) {
    const uint64_t in = q.source->counters().in;
    if (in == 0) continue;
    const uint64_t again = std::min(in, consumers::events_replayed(ports_.store, *q.log).value_or(0));
    const uint64_t taken = mirror::events_taken(ports_.store, q.route, q.target).value_or(0);
    replayed[{q.route, q.target}] = again;
    retried[{q.route, q.target}] = in - std::min(in, again + taken);
  }
  for (const settings::Route& r : routes)
    for (const auto& t : r.to)
      if (auto it = sums.find({r.name, t.name()}); it != sums.end()) {
        auto watch = watches_.find(it->first);
        out.push_back({r.name, t.name(), it->second,
                       watch == watches_.end() ? std::nullopt : watch->second.drain.seconds(), retried[it->first]});
        out.back().replayed = replayed[it->first];
      }
  for (const RetryQueue& q : assembly_.events().queues().received())
    out.push_back({q.route, q.target, assembly_.events().targets().counters_of(*q.source), std::nullopt});
  return out;
}

std::vector<RouteWatch::Stalled> RouteWatch::stalled(Duration least) const {
  std::vector<Stalled> out;
  for (const auto& [row, watch] : watches_)
    if (watch.stall.lasting() >= least) out.push_back({row.first, row.second, watch.stall.lasting()});
  if (out.empty()) return out;
  // A reload may have removed a row since the last sample.
  const std::vector<admin::RouteRow> present = rows();
  std::erase_if(out, [&present](const Stalled& one) {
    return std::ranges::none_of(
        present, [&one](const admin::RouteRow& row) { return row.route == one.route && row.target == one.target; });
  });
  return out;
}

std::string reasons_of(const relay::UpstreamStatus& upstream) {
  std::vector<std::string> parts;
  for (size_t i = 0; i < upstream.receivers.size(); ++i) {
    const link::ReceiverStatus& r = upstream.receivers[i];
    const bool ready = r.state == link::ReceiverState::ready;
    if (ready && r.pause_reason.empty()) continue;
    std::string part = ready ? admin::pause_text(r.pause_reason, upstream.peers[i])
                             : r.address + ": " + (r.last_error.empty() ? "not connected" : r.last_error);
    // Several connections to an address have one cause.
    if (std::ranges::find(parts, part) == parts.end()) parts.push_back(std::move(part));
  }
  return join_texts(parts, "; ");
}

std::string cause_of_stall(const EventPlane& events, const std::string& target) {
  for (const relay::UpstreamOutput* u : events.targets().upstreams())
    if (const relay::UpstreamStatus s = u->status(); s.name == target) {
      const std::string reasons = reasons_of(s);
      return reasons.empty() ? reasons : reasons + events.targets().failure_note(target);
    }
  chunk::FilesSink* files = events.files();
  if (!files || target != "files") return {};
  if (std::string alarm = files->stats().alarm; !alarm.empty()) return alarm;
  const auto blocked = files->blocked_categories();
  return blocked.empty() ? std::string() : blocked.front().path + ": " + blocked.front().text;
}

}  // namespace ph::node
