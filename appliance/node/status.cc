#include "node/status.h"

#include <algorithm>
#include <map>

#include "base/drop_reasons.h"
#include "node/drops.h"
#include "service/admin/consumer_rows.h"
#include "service/broker/node_indexes.h"

namespace ph::node {
namespace {

admin::SpoolRow spool_row(const spool::SegmentLog& log, const spool::LogRetention& retention) {
  admin::SpoolRow row{log.name(), {}};
  admin::append(row.numbers, log.stats());
  admin::append(row.numbers, retention.spare());
  return row;
}

std::optional<admin::TablesRow> tables_row(const Assembly& assembly) {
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

void fill_upstreams(const Assembly& assembly, admin::Status& s) {
  const auto add_row = [&](const relay::UpstreamStatus& from) -> admin::UpstreamRow& {
    admin::UpstreamRow& row = s.upstreams.emplace_back(from.name);
    row.wanted_filters = assembly.events().interest().remote().filters_of(from.name);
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
  for (const relay::UpstreamOutput* u : assembly.events().targets().upstreams())
    admin::append(add_row(u->status()).numbers, u->metrics());
}

/// Stored events, dropped ones, and those that peers dropped.
void fill_spools(const Assembly& assembly, admin::Status& s) {
  const RouteQueues& queues = assembly.events().queues();
  for (const RouteQueue& queue : queues.routes()) {
    if (queue.log) s.spool.push_back(spool_row(*queue.log, *queue.retention));
  }
  const auto add_log = [&s](const auto& queue) {
    if (queue.log->stats().segments > 0) s.spool.push_back(spool_row(*queue.log, *queue.retention));
  };
  for (const auto* logs : {&queues.retries(), &queues.received()})
    for (const RetryQueue& q : *logs) add_log(q);
  for (const RouteQueue& moved : queues.moved()) add_log(moved);
  std::map<std::string, uint64_t> refused;  // events by route, including those that were refused again
  for (const admin::RouteRow& row : s.routes)
    if (row.counters.dead_lettered > 0) refused[row.route] += row.counters.dead_lettered;
  auto done = assembly.events().dead_letters().counters();
  for (const auto& [route, events] : refused) done.try_emplace(route);
  auto letters = assembly.storage().dead_letters().letters();
  for (const auto& [route, count] : letters) done.try_emplace(route);
  for (const auto& [route, c] : done) {
    const uint64_t waiting = refused[route] - std::min(refused[route], c.retried_events + c.dropped_events);
    s.dead_letters.push_back({route, waiting, {}, letters[route]});
    admin::append(s.dead_letters.back().numbers, c);
    s.ledger.drops.push_back({DropReason::dead_letters_removed, "route " + route, c.dropped_events});
  }
  if (assembly.events().receiver() && assembly.events().receiver()->link_input())
    for (const relay::GapSeen& g : assembly.events().receiver()->link_input()->intake().gaps())
      s.gaps.push_back({g.sender.hex(), g.stream.value, g.range.first, g.range.last, g.events, g.reason, g.at});
}

void fill_input(const relay::Input& input, admin::Status& s) {
  if (const settings::LineInput* table = input.table()) {
    s.inputs.push_back({table->name, std::string(name_of(table->protocol)), table->bind, {}});
    return admin::append(s.inputs.back().numbers, input.metrics());
  }
  if (!s.receiver) s.receiver.emplace();
  admin::append(*s.receiver, input.metrics());
}

void fill_services(const Assembly& assembly, admin::Status& s) {
  EventPlane& events = assembly.events();
  if (const relay::EntryFilters* filters = events.filters()) s.mask_overruns = filters->mask_overruns();
  if (const agent::Agent* agent = events.agent()) {
    const agent::AgentStats stats = agent->stats();
    admin::append(s.agent.emplace().numbers, stats);
    s.mask_overruns += stats.mask_overruns;
    for (const auto& f : stats.staying) s.agent->kept_files.push_back({f.path, f.reason});
    const agent::SkippedFiles skipped = agent->skipped();
    admin::append(s.agent->numbers, skipped);
    admin::append(s.agent->numbers, agent->tail_stats());
    admin::append(s.agent->numbers, agent->spare_files());
    for (const auto& f : skipped.first) s.agent->skipped_files.push_back({f.path, f.reason});
  }
  if (const Receiver* receiver = events.receiver())
    for (const auto& input : receiver->inputs()) fill_input(*input, s);
  if (const chunk::FilesSink* files = events.files()) {
    chunk::Consumers& consumers = assembly.storage().consumers();
    s.files = admin::FilesRow{{}, admin::consumer_rows(consumers, assembly.storage().id(), s.now)};
    admin::append(s.files->numbers, files->stats());
    admin::append(s.files->numbers, consumers.counters());
  }
  const BrokerPlane* const plane = assembly.broker();
  if (!plane) return;
  admin::append(s.mqtt.emplace(), plane->broker().stats());
  admin::append(*s.mqtt, plane->journal().stats());
  broker::LinkMessageStats of_links = plane->broker().indexes().backlog.stats();
  of_links.subscriptions_unrecorded = plane->broker().indexes().history.refused();
  admin::append(*s.mqtt, of_links);
  admin::append(*s.mqtt, assembly.storage().remote_wills().counters());
  if (const relay::LocalInterest* local = events.interest().local())
    s.mqtt->push_back({"interest_overflows",
                       {"interest_overflows_total", "Times that clients had more filters than a peer is sent."},
                       {},
                       local->overflows()});
  admin::append(*s.mqtt, events.tap()->counters());
}

void fill_disks(const Assembly& assembly, const Ports& ports, admin::Status& s) {
  static constexpr MetricFamily kCommits{"commit_duration_seconds", "Time until a group of events was on disk."};
  s.histograms.push_back({kCommits, {{"store", "events"}}, assembly.storage().committer().durations()});
  for (const auto& [device, reserve] : assembly.storage().reserves())
    if (const auto space = ports.any_files().space(reserve->directory()))
      s.disks[reserve->directory()] = {space->total, space->available, space->inodes, space->inodes_available};
}

}  // namespace

void fill_links(const Assembly& assembly, const RouteWatch& routes, admin::Status& s) {
  s.routes = routes.rows();
  fill_upstreams(assembly, s);
}

admin::Status status_of(const Assembly& assembly, const Ports& ports, const RouteWatch& routes) {
  admin::Status s;
  s.node = assembly.settings()->node.name;
  s.site = assembly.settings()->node.site;
  s.node_id = assembly.storage().id().hex();
  s.now = ports.loop.wall_now();
  s.cluster = assembly.cluster();
  fill_links(assembly, routes, s);
  s.ledger = drops_of(assembly, s.routes, false);
  fill_spools(assembly, s);
  s.tables = tables_row(assembly);
  fill_services(assembly, s);
  fill_disks(assembly, ports, s);
  return s;
}

}  // namespace ph::node
