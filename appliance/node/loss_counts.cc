#include "node/loss_counts.h"

#include <algorithm>

namespace ph::node {
namespace {

void add(std::vector<admin::Alarm>& to, std::string_view code, std::string about, uint64_t count, std::string text) {
  to.push_back({.code = std::string(code), .about = std::move(about), .text = std::move(text), .count = count});
}

/// Returns 0 if the protocol has no such number.
uint64_t metric_value(const std::vector<MetricValue>& metrics, std::string_view key) {
  const auto found = std::ranges::find(metrics, key, &MetricValue::key);
  return found == metrics.end() ? 0 : found->value;
}

void add_input_losses(const Receiver& receiver, bool stopped, std::vector<admin::Alarm>& to) {
  if (receiver.link_input())
    add(to, "gap_received", "receiver", receiver.link_input()->intake().counters().gap_damaged,
        "damaged on the disks of senders");
  for (const auto& input : receiver.inputs()) {
    const settings::LineInput* const table = input->table();
    // The senders of other protocols get an answer, and repeat their request.
    if (!table || table->protocol != settings::InputProtocol::syslog) continue;
    const std::vector<MetricValue> metrics = input->metrics();
    add(to, "input_drops", table->name, metric_value(metrics, "dropped_kernel") + metric_value(metrics, "dropped_full"),
        "dropped by the kernel or at input.memory_max");
    if (stopped)
      add(to, "input_lines_lost", table->name, metric_value(metrics, "waiting"), "not stored when the node stopped");
  }
}

void add_file_losses(const Assembly& assembly, std::vector<admin::Alarm>& to) {
  if (const chunk::FilesSink* files = assembly.events().files()) {
    const chunk::FilesSinkStats stats = files->stats();
    add(to, "chunks_shortened", "receiver.dir", stats.shortened_chunks, "lost acknowledged lines");
    add(to, "files_records_damaged", "receiver.dir", stats.damaged_entries, "of received files could not be read");
  }
  chunk::Consumers& consumers = assembly.storage().consumers();
  add(to, "chunks_damaged", "receiver.dir", consumers.counters().damaged_chunks, "skipped a damaged chunk");
  for (const auto& [category, named] : consumers.all())
    for (const auto& [name, consumer] : named)
      add(to, "consumer_missed_events", ("consumer " + name).append(" of ").append(category), consumer.missed_bytes,
          "of unconfirmed events deleted by retention");
}

}  // namespace

void add_loss_counts(const Assembly& assembly, const RouteWatch& routes, bool stopped, std::vector<admin::Alarm>& to) {
  for (const admin::RouteRow& row : routes.rows()) {
    const std::string about = ("route " + row.route).append(" to ").append(row.target);
    add(to, "source_bytes_lost", about, row.counters.dropped_bytes, "of source files vanished before delivery");
    add(to, "events_damaged", about, row.counters.dropped_damaged, "lost in damaged records of the queue");
  }
  if (const Receiver* receiver = assembly.events().receiver()) add_input_losses(*receiver, stopped, to);
  add_file_losses(assembly, to);
  for (const relay::UpstreamOutput* upstream : assembly.events().targets().upstreams())
    if (const uint64_t messages = metric_value(upstream->metrics(), "unreadable"))
      add(to, "bridge_messages_dropped", "upstream " + upstream->status().name, messages,
          "of the broker dropped as too long or invalid");
  add(to, "dead_letters_deleted", assembly.settings()->node.data_dir + "/dead-letters",
      assembly.storage().dead_letters().deleted(), "deleted, because a route keeps 65 files of 16 MiB");
  add(to, "spool_copy_damaged", "cluster", assembly.events().copies().counters.spool_copy_events_damaged,
      "of a failed node lost in a damaged copy");
  if (const BrokerPlane* broker = assembly.broker()) {
    add(to, "mqtt_records_damaged", "broker", broker->journal().stats().damaged_records,
        "of sessions could not be read");
    add(to, "mqtt_queue_full", "broker", broker->broker().stats().limit_queue_disk.get(),
        "dropped at the disk share of a durable session");
  }
}

}  // namespace ph::node
