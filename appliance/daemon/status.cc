// The status document: collects the state and statistics of the services.
#include <unistd.h>

#include <algorithm>
#include <map>

#include "core/session/session.h"
#include "daemon/daemon.h"
#include "io/clock.h"

namespace ph {
namespace {

constexpr Duration kRouteInterval = 2s;

void add(port::TargetCounters& to, const port::TargetCounters& more) {
  add_metrics(to, more);
  if (more.oldest_unacked && (!to.oldest_unacked || *more.oldest_unacked < *to.oldest_unacked))
    to.oldest_unacked = more.oldest_unacked;
}

admin::SpoolRow spool_row(const spool::SegmentLog& log) {
  admin::SpoolRow row{log.name(), {}};
  admin::append(row.numbers, log.stats());
  return row;
}

std::optional<admin::TablesRow> tables_row(const node::Assembly& assembly) {
  const table::TableStore& store = assembly.storage().tables();
  if (!store.shared()) return std::nullopt;
  admin::TablesRow row{store.engine() ? store.engine()->source() : "", store.digest(), {}};
  admin::append(row.numbers, store.counters());
  if (assembly.broker() && assembly.broker()->exclusive())
    admin::append(row.numbers, assembly.broker()->exclusive()->counters());
  return row;
}

std::string_view state_name(const link::ReceiverStatus& receiver) {
  switch (receiver.state) {
    case link::ReceiverState::idle:
      return receiver.last_error.empty() ? "idle" : "unreachable";
    case link::ReceiverState::connecting:
      return receiver.last_error.empty() ? "connecting" : "unreachable";
    case link::ReceiverState::resuming:
      return "resuming";
    case link::ReceiverState::ready:
      return "ready";
  }
  return "?";
}

}  // namespace

admin::Status Daemon::status() {
  admin::Status s;
  s.node = settings_->node.name;
  s.site = settings_->node.site;
  s.node_id = assembly_->storage().id().hex();
  s.version = PH_VERSION;
  s.pid = static_cast<uint64_t>(::getpid());
  s.now = loop_.wall_now();
  s.uptime_seconds =
      static_cast<uint64_t>(std::chrono::duration_cast<std::chrono::seconds>(loop_.now() - started_).count());
  s.reloads = reloads_;
  update_alarms();
  s.alarms = alarms_.list();
  s.cluster = assembly_->cluster();
  fill_routes(s);
  fill_upstreams(s);
  fill_spools(s);
  s.tables = tables_row(*assembly_);
  fill_services(s);
  fill_machine(s);
  return s;
}

void Daemon::fill_routes(admin::Status& s) const {
  // One row for each (route, target), independent of the origin of the events.
  std::map<std::pair<std::string, std::string>, port::TargetCounters> rows;
  for (const port::EventSource* source : assembly_->events().sources())
    add(rows[{source->route(), source->target()}], source->counters());
  if (const node::Receiver* receiver = assembly_->events().receiver())
    for (const auto& input : receiver->inputs())
      for (const auto& [route, c] : input->direct_counters()) {
        port::TargetCounters more;
        more.in = more.delivered = c.events;
        add(rows[{route, "files"}], more);
      }
  std::map<std::pair<std::string, std::string>, uint64_t> retried;
  for (const node::RetryQueue& q : assembly_->events().queues().retries())
    if (const uint64_t in = q.source->counters().in; in > 0)
      retried[{q.route, q.target}] =
          in - std::min(in, mirror::events_taken(ports_->store, q.route, q.target).value_or(0));
  for (const settings::Route& r : assembly_->events().settings().routes)
    for (const auto& t : r.to)
      if (auto it = rows.find({r.name, t.name()}); it != rows.end()) {
        auto watch = watches_.find(it->first);
        s.routes.push_back({r.name, t.name(), it->second,
                            watch == watches_.end() ? std::nullopt : watch->second.drain.seconds(),
                            retried[it->first]});
      }
  for (const node::RetryQueue& q : assembly_->events().queues().received())
    s.routes.push_back({q.route, q.target, q.source->counters(), std::nullopt});
}

std::vector<admin::RouteRow> Daemon::routes() const {
  admin::Status s;
  fill_routes(s);
  return std::move(s.routes);
}

/// Samples the queues, because estimates and stalls need earlier values.
void Daemon::watch_routes() {
  worker_lag_.measure(worker_loops_, loop_.now());
  for (const auto& [route, target, c, drain, retried, looped] : routes()) {
    RouteWatch& watch = watches_[{route, target}];
    watch.drain.note(c.queued_bytes + c.unread_bytes, loop_.now());
    watch.stall.note(c.oldest_unacked.has_value(), c.delivered + c.dropped + c.dead_lettered, loop_.now());
  }
  route_timer_->start(kRouteInterval, [this] { watch_routes(); });
}

void Daemon::fill_upstreams(admin::Status& s) const {
  const auto add_row = [&](const relay::UpstreamStatus& from) -> admin::UpstreamRow& {
    admin::UpstreamRow& row = s.upstreams.emplace_back(from.name);
    row.wanted_filters = assembly_->events().interest().remote().filters_of(from.name);
    admin::append(row.numbers, from);
    for (admin::RouteRow& route : s.routes)
      for (const auto& [name, events] : from.looped_by_route)
        if (route.target == from.name && route.route == name) route.looped += events;
    for (size_t i = 0; i < from.receivers.size(); ++i) {
      const link::ReceiverStatus& r = from.receivers[i];
      row.receivers.push_back({r.address, from.peers[i], std::string(state_name(r)), r.last_error, r.pause_reason, {}});
      admin::append(row.receivers.back().numbers, r);
      if (i < from.sites.size()) row.receivers.back().site = from.sites[i];
    }
    for (const link::AwayOwner& owner : from.away_owners) {
      row.waits_for.push_back({owner.address, owner.configured, owner.batches, {}});
      for (const StreamId id : owner.streams) row.waits_for.back().streams.push_back(id.value);
    }
    return row;
  };
  for (const relay::UpstreamOutput* u : assembly_->events().targets().upstreams())
    admin::append(add_row(u->status()).numbers, u->metrics());
}

/// Stored events, dropped ones, and those that peers dropped.
void Daemon::fill_spools(admin::Status& s) const {
  const node::RouteQueues& queues = assembly_->events().queues();
  for (const node::RouteQueue& queue : queues.routes()) {
    if (queue.log) s.spool.push_back(spool_row(*queue.log));
  }
  const auto add_log = [&s](const spool::SegmentLog& log) {
    if (log.stats().segments > 0) s.spool.push_back(spool_row(log));
  };
  for (const auto* logs : {&queues.retries(), &queues.received()})
    for (const node::RetryQueue& q : *logs) add_log(*q.log);
  for (const node::RouteQueue& moved : queues.moved()) add_log(*moved.log);
  s.dead_letters_deleted = assembly_->storage().dead_letters().deleted();
  std::map<std::string, uint64_t> refused;  // events by route, including those that were refused again
  for (const admin::RouteRow& row : s.routes)
    if (row.counters.dead_lettered > 0) refused[row.route] += row.counters.dead_lettered;
  auto done = assembly_->events().dead_letters().counters();
  for (const auto& [route, events] : refused) done.try_emplace(route);
  auto letters = assembly_->storage().dead_letters().letters();
  for (const auto& [route, count] : letters) done.try_emplace(route);
  for (const auto& [route, c] : done) {
    const uint64_t waiting = refused[route] - std::min(refused[route], c.retried_events + c.dropped_events);
    s.dead_letters.push_back({route, waiting, {}, letters[route]});
    admin::append(s.dead_letters.back().numbers, c);
  }
  if (assembly_->events().receiver() && assembly_->events().receiver()->link_input())
    for (const relay::GapSeen& g : assembly_->events().receiver()->link_input()->intake().gaps())
      s.gaps.push_back({g.sender.hex(), g.stream.value, g.range.first, g.range.last, g.events, g.reason, g.at});
}

void Daemon::fill_machine(admin::Status& s) const {
  static constexpr MetricFamily kCommits{"commit_duration_seconds", "Time until a group of events was on disk."};
  static constexpr MetricFamily kRequests{"http_request_duration_seconds", "Time until the response to a request."};
  s.clock_synchronized = io::clock_synchronized();
  s.worker_lag_seconds = worker_lag_.seconds(loop_.now());
  s.histograms.push_back({kCommits, {{"store", "events"}}, assembly_->storage().committer().durations()});
  std::map<const http::Route*, DurationHistogram> requests;
  for (const http::Server* server : {api_.get(), network_api_.get()})
    if (server)
      for (const auto& [route, durations] : server->durations()) requests[route].add(durations);
  for (const auto& [route, durations] : requests)
    s.histograms.push_back({kRequests, {{"method", route->method}, {"path", route->path}}, durations});
  for (const auto& [device, reserve] : assembly_->storage().reserves())
    if (const auto space = ports_->files.space(reserve->directory()))
      s.disk_free_bytes[reserve->directory()] = space->available;
  for (const auto& [use, context] : tls_)
    if (const auto expires = context ? context->expires() : std::nullopt)
      s.certificates_expire[context->options().certificate_file] = *expires;
}

void Daemon::fill_services(admin::Status& s) const {
  admin::append(s.network, loop_.counters(), {{"plane", "events"}});
  http::ServerCounters api;
  for (const http::Server* server : {api_.get(), network_api_.get()})
    if (server) add_metrics(api, server->counters());
  admin::append(s.network, api);
  if (const agent::Agent* agent = assembly_->events().agent()) {
    const agent::AgentStats stats = agent->stats();
    admin::append(s.agent.emplace(), stats);
    for (const auto& f : stats.staying) s.kept_files.push_back({f.path, f.reason});
  }
  if (const node::Receiver* receiver = assembly_->events().receiver(); receiver && !receiver->inputs().empty())
    fill_receiver(*receiver, s.receiver.emplace());
  if (const chunk::FilesSink* files = assembly_->events().files()) admin::append(s.files.emplace(), files->stats());
  if (const node::BrokerPlane* plane = assembly_->broker()) {
    admin::append(s.mqtt.emplace(), plane->broker().stats());
    io::LoopCounters loops;
    for (size_t i = 0; i < ports_->broker.workers.size(); ++i) add_metrics(loops, worker_loops_[i]->counters());
    if (plane->hub()) {
      std::vector<MetricValue> of_hub = values_of(worker_loops_.back()->counters());
      for (MetricValue& value : of_hub) value.key = {};  // only metrics: the event plane's loop has these keys
      admin::append(s.network, of_hub, {{"plane", "cluster"}});
    }
    admin::append(*s.mqtt, loops, {{"plane", "mqtt"}});
    admin::append(*s.mqtt, plane->journal().stats());
    if (const relay::LocalInterest* local = assembly_->events().interest().local())
      s.mqtt->push_back({"interest_overflows",
                         {"interest_overflows_total", "Times that clients had more filters than a peer is sent."},
                         {},
                         local->overflows()});
    admin::append(*s.mqtt, assembly_->events().tap()->counters());
  }
}

void Daemon::fill_receiver(const node::Receiver& receiver, admin::Numbers& to) const {
  for (const auto& input : receiver.inputs()) admin::append(to, input->metrics());
  // `network` has all counters of this loop. Upstreams use it as well, so only some belong to the receiver.
  using Counters = io::LoopCounters;
  static constexpr Counter Counters::* kOfReceiver[] = {&Counters::answer_pauses, &Counters::outputs_stalled,
                                                        &Counters::refused_peer,  &Counters::silent_closed,
                                                        &Counters::refused_input, &Counters::refused_handshakes};
  for (const auto& metric : Counters::kMetrics)
    if (std::ranges::find(kOfReceiver, metric.member) != std::end(kOfReceiver))
      to.push_back({metric.key, kStatusOnly, {}, loop_.counters().*metric.member});
  to.push_back({"tls_failures", kStatusOnly, {}, loop_.counters().clients_refused_by_tls});
}

}  // namespace ph
