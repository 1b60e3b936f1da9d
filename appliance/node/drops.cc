#include "node/drops.h"

#include "base/drop_reasons.h"
#include "core/bridge/client.h"
#include "service/events/input_counters.h"

namespace ph::node {
namespace {

/// Returns true if one of the structs has the metric of each reason that is found by it. Without this check, a renamed
/// metric would silently lose its alarm.
template <class... Structs>
consteval bool have_all_counted_reasons() {
  for (size_t i = 0; i < kDropReasons; ++i) {
    const auto reason = static_cast<DropReason>(i);
    const bool declared = ((metric_index<Structs>(reason) < std::size(Structs::kMetrics)) || ...);
    if (kind_of(reason).source.way == DropSource::Way::counted && !declared) return false;
  }
  return true;
}
static_assert(
    have_all_counted_reasons<port::TargetCounters, relay::IntakeCounters, relay::InputCounters, chunk::FilesSinkStats,
                             chunk::ConsumerCounters, bridge::ClientStats, mirror::Counters, broker::JournalStats>());

/// Appends the metrics of one component that the table of reasons names.
void add_counted(const std::vector<MetricValue>& metrics, const std::string& subject, std::vector<DropCount>& to) {
  for (size_t i = 0; i < kDropReasons; ++i) {
    const auto reason = static_cast<DropReason>(i);
    const DropKind kind = kind_of(reason);
    if (kind.source.way != DropSource::Way::counted) continue;
    for (const MetricValue& metric : metrics)
      if (metric.family.name == kind.metric && metric.label_value == kind.label_value)
        to.push_back({reason, subject, metric.value});
  }
}

void add_input_drops(const Receiver& receiver, bool stopped, std::vector<DropCount>& to) {
  if (receiver.link_input()) add_counted(values_of(receiver.link_input()->intake().counters()), "receiver", to);
  for (const auto& input : receiver.inputs()) {
    const settings::LineInput* const table = input->table();
    // The senders of other protocols get an answer, and repeat their request.
    if (table && table->protocol == settings::InputProtocol::syslog) add_counted(input->metrics(), table->name, to);
  }
  if (!stopped) std::erase_if(to, [](const DropCount& drop) { return drop.reason == DropReason::syslog_stopped; });
}

void add_file_drops(const Assembly& assembly, std::vector<DropCount>& to) {
  if (const chunk::FilesSink* files = assembly.events().files())
    add_counted(values_of(files->stats()), "receiver.dir", to);
  chunk::Consumers& consumers = assembly.storage().consumers();
  add_counted(values_of(consumers.counters()), "receiver.dir", to);
  for (const auto& [category, named] : consumers.all())
    for (const auto& [name, consumer] : named)
      to.push_back(
          {DropReason::consumer_missed, ("consumer " + name).append(" of ").append(category), consumer.missed_bytes});
}

}  // namespace

DropTotals drops_of(const Assembly& assembly, const std::vector<admin::RouteRow>& routes, bool stopped) {
  DropTotals totals = assembly.storage().drops().totals();
  std::vector<DropCount>& to = totals.drops;
  EventPlane& events = assembly.events();
  for (const admin::RouteRow& row : routes)
    add_counted(values_of(row.counters), ("route " + row.route).append(" to ").append(row.target), to);
  if (const Receiver* receiver = events.receiver()) add_input_drops(*receiver, stopped, to);
  add_file_drops(assembly, to);
  for (const relay::UpstreamOutput* upstream : events.targets().upstreams())
    add_counted(upstream->metrics(), "upstream " + upstream->status().name, to);
  add_counted(values_of(events.copies().counters), "cluster", to);
  if (const BrokerPlane* broker = assembly.broker()) add_counted(values_of(broker->journal().stats()), "broker", to);
  return totals;
}

}  // namespace ph::node
