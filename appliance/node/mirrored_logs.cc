#include "node/mirrored_logs.h"

#include <algorithm>
#include <span>

#include "core/settings/spool_copies.h"
#include "service/bridge/options.h"

namespace ph::node {
namespace {

constexpr uint64_t kCopySegmentBytes = uint64_t{8} << 20;  // a holder deletes whole segments

void add_parked(const spool::ParkingSource& source, std::vector<mirror::MirroredLog>& to) {
  for (const auto& queue : source.queues().all())
    if (queue.source)
      to.push_back(
          {.route = source.route(),
           .log = queue.log.get(),
           .retention = queue.retention.get(),
           .acknowledges = false,
           .owner = std::make_shared<decltype(std::pair(queue.log, queue.retention))>(queue.log, queue.retention)});
}

std::vector<mirror::MirroredLog> parked_of(std::span<const std::unique_ptr<spool::ParkingSource>> sources) {
  std::vector<mirror::MirroredLog> out;
  for (const auto& source : sources) add_parked(*source, out);
  return out;
}

std::vector<mirror::MirroredLog> mirrored_logs(const settings::Settings& settings, const RouteQueues& queues) {
  std::vector<mirror::MirroredLog> out;
  bool taps = false, taps_with_key = false;
  for (size_t i = 0; i < settings.routes.size(); ++i) {
    const settings::Route& route = settings.routes[i];
    const RouteQueue& queue = queues.routes()[i];
    if (!settings::may_copy_spool(settings, route) || !queue.log) continue;
    taps = taps || !route.topics.empty();
    taps_with_key = taps_with_key || (!route.topics.empty() && route.spool.copies);
    const size_t first = out.size();
    out.push_back(
        {route.name, queue.log.get(), queue.retention.get(), true, [&queue] { return parked_of(queue.sources); }});
    for (const RetryQueue& retry : queues.retries())
      if (retry.route == route.name)
        out.push_back({route.name, retry.log.get(), retry.retention.get(), false,
                       [&retry] { return parked_of({&retry.source, 1}); }});
    for (mirror::MirroredLog& log : std::span(out).subspan(first)) log.by_default = !route.spool.copies;
  }
  // A message of a foreign broker is acknowledged before it reaches a route.
  for (const settings::Upstream& upstream : settings.upstreams)
    for (const RetryQueue& queue : queues.received())
      if (taps && !upstream.mqtt.subscriptions.empty() && queue.route == relay::received_name(upstream.name))
        out.push_back({.route = queue.route,
                       .log = queue.log.get(),
                       .retention = queue.retention.get(),
                       .by_default = !taps_with_key});
  return out;
}

/// Returns true if a target may store an event twice when two nodes deliver it.
bool keeps_duplicates(const settings::Settings& settings, const std::string& target) {
  if (target == "files") return true;  // each node has its own
  const auto upstream = std::ranges::find(settings.upstreams, target, &settings::Upstream::name);
  return upstream != settings.upstreams.end() &&
         (upstream->protocol != settings::Protocol::link || upstream->addresses.size() > 1);
}

}  // namespace

Result<std::unique_ptr<mirror::SpoolCopies>> open_spool_copies(const settings::Settings& settings, const Ports& ports,
                                                               Storage& storage, const RouteQueues& queues,
                                                               mirror::Cluster cluster) {
  const auto inbox = [&settings, &queues](const std::string& route, const std::string& target) {
    std::optional<mirror::Inbox> out;
    if (const RetryQueue* const queue = queues.retry_queue(route, target))
      out = {queue->log.get(), keeps_duplicates(settings, target) ? queue->source.get() : nullptr};
    return out;
  };
  return mirror::SpoolCopies::open(
      {std::move(cluster), ports.loop, ports.disk, ports.files, ports.store, storage.committer(),
       storage.data_reserve(), settings.node.data_dir + "/copies",
       std::min(kCopySegmentBytes, ports.machine.segment_bytes), inbox, storage.mirror_totals()},
      mirrored_logs(settings, queues));
}

}  // namespace ph::node
