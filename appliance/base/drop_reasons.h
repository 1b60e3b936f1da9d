// The table of all reasons for which a node drops data that it has accepted. The released metrics, each admin::Alarm
// for a loss, the lines of `posthouse audit` and docs/reference/drops.md derive from it. Other programs read the
// names, so a change of one needs an upgrade step. base/docs/drops.md has the design.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace ph {

enum class DropReason : uint8_t {
  // Sessions
  session_ended,
  session_removed,
  session_expired,
  session_expired_by_setting,
  session_evicted,
  session_queue_limit,
  session_queue_full,
  session_disk_full,
  session_unreadable,
  session_move_damaged,
  session_records_damaged,
  message_expired,
  message_too_large,
  receive_denied,
  publish_denied,
  group_without_member,
  group_evicted,
  unrouted_expired,
  route_refused,
  // Retained messages
  retained_expired,
  retained_full,
  retained_user_full,
  // Queues between the nodes of a cluster
  peer_unreachable,
  peer_queue_full,
  peer_spool_unreadable,
  peer_subscription_unknown,
  peer_kept_full,
  peer_session_ended,
  peer_subscribers_gone,
  peer_group_evicted,
  // Commands, in the datacenter
  command_expired,
  command_expired_by_setting,
  command_session_expired,
  command_unread_by_default,
  command_not_granted,
  command_too_large,
  command_stale,
  command_unconfirmed,
  // Commands, at the gateway
  command_late,
  command_late_by_default,
  command_invalid,
  command_damaged,
  command_of_former_name,
  // Routes
  route_expired,
  route_full,
  route_too_old,
  route_filter,
  route_damaged,
  spool_copy_damaged,
  dead_letters_removed,
  upstream_discards,
  // Inputs
  source_vanished,
  source_orphan_vanished,
  source_records_damaged,
  sender_damaged,
  bridge_unreadable,
  syslog_kernel,
  syslog_full,
  syslog_stopped,
  input_refused,
  // Received files
  chunks_too_old,
  chunks_over_size,
  chunks_deleted_for_space,
  chunks_shortened,
  chunks_damaged,
  files_records_damaged,
  consumer_missed,
  count_,
};
inline constexpr size_t kDropReasons = static_cast<size_t>(DropReason::count_);

/// Who has asked for a drop. It decides about the alarm.
enum class ChosenBy : uint8_t {
  operators,  // by a setting or a command: no alarm
  client,     // by an expiry, a limit or a clean session: no alarm
  defaults,   // an expiry that the message has not brought, and its sender may not expect: a lasting warning
  nobody,     // a lasting alarm
};

/// The event that sets a count back to 0.
enum class CountedSince : uint8_t {
  reload,  // and each start
  start,
  ever,  // none: the count is on disk
};

/// How the count of a reason reaches the reports of the node.
struct DropSource {
  enum class Way : uint8_t {
    ledger,    // DropBook::drop() records it, and increases the metric
    counted,   // the component counts it with the data that it describes; node/drops.cc finds it by its metric
    reported,  // no table of metrics has the count, or the alarm has details that only the component knows
  };
  Way way = Way::ledger;
  CountedSince since = CountedSince::start;
  std::string_view subject = {};  // in the ledger: the noun before the name of a subject
};

struct DropKind {
  std::string_view alarm;  // its code; empty for a choice of the operator or the client
  std::string_view name;
  ChosenBy chosen_by = ChosenBy::nobody;
  DropSource source;
  std::string_view unit;
  std::string_view text;              // continues "3 messages"
  std::string_view metric = {};       // MetricFamily::name; empty: it has none
  std::string_view label_value = {};  // in this family
};

/// Long function: it is the table. As a switch, it does not compile if a reason has no row. tools/reference reads it.
constexpr DropKind kind_of(DropReason reason) {
  using enum DropReason;
  using enum ChosenBy;
  using Way = DropSource::Way;
  constexpr DropSource kOfSession{.subject = "session"}, kOfTopic{.subject = "topic"}, kOfNode{.subject = "node"},
      kOfGateway{.subject = "gateway"}, kOfUpstream{.subject = "upstream"};
  constexpr DropSource kCountedSinceReload{Way::counted, CountedSince::reload},
      kCountedSinceStart{Way::counted, CountedSince::start}, kCountedOnDisk{Way::counted, CountedSince::ever};
  constexpr DropSource kReportedSinceReload{Way::reported, CountedSince::reload},
      kReportedSinceStart{Way::reported, CountedSince::start}, kReportedOnDisk{Way::reported, CountedSince::ever};
  // clang-format off
  switch (reason) {
    case session_ended:
      return {"", "session_ended", client, kOfSession, "message",
              "dropped with a session that ended with its connection or by a clean start",
              "mqtt_messages_dropped_total", "session_ended"};
    case session_removed:
      return {"", "session_removed", operators, kOfSession, "message",
              "dropped with a session that an operator removed", "mqtt_messages_dropped_total", "session_ended"};
    case session_expired:
      return {"", "session_expired", client, kOfSession, "message",
              "dropped with a session that expired as its client requested",
              "mqtt_messages_dropped_total", "session_ended"};
    case session_expired_by_setting:
      return {"", "session_expired_by_setting", operators, kOfSession, "message",
              "dropped with a session that expired at broker.session_expiry",
              "mqtt_messages_dropped_total", "session_ended"};
    case session_evicted:
      return {"mqtt_session_evicted", "session_evicted", nobody, kOfSession, "message",
              "dropped with an offline session that made room for a new one at a limit of sessions",
              "mqtt_messages_dropped_total", "session_ended"};
    case session_queue_limit:
      return {"", "session_queue_limit", operators, kOfSession, "message",
              "dropped at broker.mqueue_messages_max or broker.mqueue_bytes_max",
              "mqtt_messages_dropped_total", "queue_full"};
    case session_queue_full:
      return {"mqtt_queue_full", "session_queue_full", nobody, kOfSession, "message",
              "dropped at a default limit of a queue in memory", "mqtt_messages_dropped_total", "queue_full"};
    case session_disk_full:
      return {"mqtt_queue_full", "session_disk_full", nobody, kOfSession, "message",
              "dropped with a session that was evicted for lack of disk space",
              "mqtt_messages_dropped_total", "queue_full"};
    case session_unreadable:
      return {"mqtt_messages_lost", "session_unreadable", nobody, kOfSession, "message",
              "of a stored queue could not be read"};
    case session_move_damaged:
      return {"mqtt_messages_lost", "session_move_damaged", nobody, kOfSession, "message",
              "damaged while their session moved to this node", "mqtt_messages_dropped_total", "session_ended"};
    case session_records_damaged:
      return {"mqtt_records_damaged", "session_records_damaged", nobody, kCountedSinceStart, "record",
              "of sessions could not be read", "mqtt_records_damaged_total"};
    case message_expired:
      return {"", "message_expired", client, kOfSession, "message",
              "expired in a queue as their publisher requested", "mqtt_messages_dropped_total", "expired"};
    case message_too_large:
      return {"", "message_too_large", client, kOfSession, "message",
              "exceeded the Maximum Packet Size of their subscriber", "mqtt_messages_dropped_total", "too_large"};
    case receive_denied:
      return {"", "receive_denied", operators, kOfSession, "message",
              "dropped from a queue, because an access rule now denies them",
              "mqtt_authorization_denied_total", "receive"};
    case publish_denied:
      return {"", "publish_denied", operators, kOfSession, "message",
              "denied by an access rule without a negative acknowledgement",
              "mqtt_authorization_denied_total", "publish"};
    case group_without_member:
      return {"", "group_without_member", client, kOfTopic, "message",
              "dropped, because their shared subscription had no member left",
              "mqtt_messages_dropped_total", "session_ended"};
    case group_evicted:
      return {"mqtt_session_evicted", "group_evicted", nobody, kOfTopic, "message",
              "dropped when the last member of a shared subscription was evicted",
              "mqtt_messages_dropped_total", "session_ended"};
    case unrouted_expired:
      return {"", "unrouted_expired", client, kOfTopic, "message",
              "expired while they were delayed, or on their way back to a shared subscription",
              "mqtt_messages_dropped_total", "expired"};
    case route_refused:
      return {"mqtt_messages_lost", "route_refused", nobody, kOfTopic, "message",
              "not stored by their route as a will or after a delay", "mqtt_messages_dropped_total", "tap_failed"};
    case retained_expired:
      return {"", "retained_expired", client, kOfTopic, "message",
              "no longer retained, because they expired as their publisher requested"};
    case retained_full:
      return {"mqtt_retained_full", "retained_full", nobody, kOfTopic, "message",
              "delivered but not retained, because the store of retained messages was full",
              "mqtt_messages_dropped_total", "retained_full"};
    case retained_user_full:
      return {"mqtt_retained_full", "retained_user_full", nobody, kOfTopic, "message",
              "delivered but not retained, because their user's share of that store was full",
              "mqtt_limit_reached_total", "retained_per_user"};
    case peer_unreachable:
      return {"cluster_messages_dropped", "peer_unreachable", nobody, kOfNode, "message",
              "for clean sessions dropped, because their node was unreachable or has restarted",
              "cluster_peer_dropped_total", "unreachable"};
    case peer_queue_full:
      return {"cluster_messages_dropped", "peer_queue_full", nobody, kOfNode, "message",
              "dropped, because the queue for their node was full", "cluster_peer_dropped_total", "queue_full"};
    case peer_spool_unreadable:
      return {"cluster_messages_dropped", "peer_spool_unreadable", nobody, kOfNode, "message",
              "in the spool for another node could not be read"};
    case peer_subscription_unknown:
      return {"cluster_messages_dropped", "peer_subscription_unknown", nobody, kOfNode, "message",
              "of another node were not sent here, because that node did not know of a new subscription"};
    case peer_kept_full:
      return {"cluster_messages_dropped", "peer_kept_full", nobody, kOfNode, "message",
              "not kept for new subscriptions on an unreachable node, because half of the free disk was used"};
    case peer_session_ended:
      return {"", "peer_session_ended", client, kOfSession, "message",
              "arrived in a cluster after the end of their session", "cluster_dropped_total"};
    case peer_subscribers_gone:
      return {"", "peer_subscribers_gone", client, kOfTopic, "message",
              "dropped in a cluster, because the clean sessions or the shared subscription had ended",
              "cluster_dropped_total"};
    case peer_group_evicted:
      return {"mqtt_session_evicted", "peer_group_evicted", nobody, kOfTopic, "message",
              "dropped in a cluster when the last member of a group was evicted",
              "cluster_dropped_total"};
    case command_expired:
      return {"", "command_expired", client, kOfGateway, "command",
              "expired as their publisher requested", "mqtt_messages_dropped_total", "expired"};
    case command_expired_by_setting:
      return {"commands_expired", "command_expired_by_setting", defaults, kOfGateway, "command",
              "without an expiry of their own expired at receiver.peer.command_expiry",
              "mqtt_messages_dropped_total", "expired"};
    case command_session_expired:
      return {"commands_expired", "command_session_expired", defaults, kOfSession, "command",
              "expired, because their gateway was away for 30 days", "mqtt_messages_dropped_total", "session_ended"};
    case command_unread_by_default:
      return {"commands_expired", "command_unread_by_default", defaults, kOfSession, "command",
              "without an expiry of their own expired before their device took them", "mqtt_messages_dropped_total", "expired"};
    case command_not_granted:
      return {"", "command_not_granted", operators, kOfGateway, "command",
              "dropped, because their gateway no longer has their filter",
              "mqtt_authorization_denied_total", "receive"};
    case command_too_large:
      return {"commands_dropped", "command_too_large", nobody, kOfGateway, "command",
              "too large for a link", "mqtt_messages_dropped_total", "too_large"};
    case command_stale:
      return {"commands_dropped", "command_stale", nobody, kOfGateway, "command",
              "dropped at a failover, because another datacenter has served their gateway meanwhile"};
    case command_unconfirmed:
      return {"commands_dropped", "command_unconfirmed", nobody, kOfGateway, "command",
              "with QoS 2 not repeated, because their gateway was replaced before it confirmed them"};
    case command_late:
      return {"", "command_late", client, kOfUpstream, "command",
              "expired on their way as their publisher requested", "upstream_commands_dropped_total"};
    case command_late_by_default:
      return {"commands_expired", "command_late_by_default", defaults, kOfUpstream, "command",
              "without an expiry of their own expired on their way", "upstream_commands_dropped_total"};
    case command_invalid:
      return {"commands_dropped", "command_invalid", nobody, kOfUpstream, "command",
              "matched no filter of the gateway, or had no valid topic there", "upstream_commands_dropped_total"};
    case command_damaged:
      return {"commands_dropped", "command_damaged", nobody, kOfUpstream, "command",
              "could not be read from the gateway's disk", "upstream_commands_dropped_total"};
    case command_of_former_name:
      return {"", "command_of_former_name", operators, kOfGateway, "command",
              "dropped, because the gateway has got them under another name"};
    case route_expired:
      return {"", "route_expired", client, kCountedOnDisk, "event",
              "expired as their publisher requested", "route_events_dropped_total", "expired"};
    case route_full:
      return {"", "route_full", operators, kCountedOnDisk, "event",
              "dropped by route.spool.on_full", "route_events_dropped_total", "spool_full"};
    case route_too_old:
      return {"", "route_too_old", operators, kCountedOnDisk, "event",
              "dropped by route.spool.expire_after", "route_events_dropped_total", "too_old"};
    case route_filter:
      return {"", "route_filter", operators, kCountedOnDisk, "event",
              "dropped by route.filter", "route_events_dropped_total", "filter"};
    case route_damaged:
      return {"events_damaged", "route_damaged", nobody, kCountedOnDisk, "event",
              "lost in damaged records of the queue", "route_events_dropped_total", "damaged"};
    case spool_copy_damaged:
      return {"spool_copy_damaged", "spool_copy_damaged", nobody, kCountedSinceStart, "event",
              "of a failed node lost in a damaged copy", "cluster_spool_copy_events_damaged_total"};
    case dead_letters_removed:
      return {"", "dead_letters_removed", operators, kReportedOnDisk, "event",
              "of dead letters that an operator dropped", "dead_letters_removed_events_total"};
    case upstream_discards:
      return {"upstream_discards", "upstream_discards", nobody, kReportedSinceReload, "event",
              "rejected by an OTLP server in a request that it accepted", "http_upstream_discarded_events_total"};
    case source_vanished:
      return {"source_bytes_lost", "source_vanished", nobody, kCountedOnDisk, "byte",
              "of source files vanished before delivery", "route_dropped_bytes"};
    case source_orphan_vanished:
      return {"orphaned_bytes_lost", "source_orphan_vanished", nobody, kReportedSinceReload, "byte",
              "of source files vanished while they waited for a removed target"};
    case source_records_damaged:
      return {"agent_records_damaged", "source_records_damaged", nobody, kReportedSinceReload, "record",
              "of source files or cursors could not be read", "agent_records_damaged_total"};
    case sender_damaged:
      return {"gap_received", "sender_damaged", nobody, kCountedOnDisk, "event",
              "damaged on the disks of senders", "receiver_gap_damaged_events_total"};
    case bridge_unreadable:
      return {"bridge_messages_dropped", "bridge_unreadable", nobody, kCountedSinceReload, "message",
              "of the broker dropped as too long or invalid", "bridge_unreadable_total"};
    case syslog_kernel:
      return {"input_drops", "syslog_kernel", nobody, kCountedSinceStart, "datagram",
              "dropped by the kernel", "input_lines_total", "dropped_kernel"};
    case syslog_full:
      return {"input_drops", "syslog_full", nobody, kCountedSinceStart, "datagram",
              "dropped at input.memory_max", "input_lines_total", "dropped_full"};
    case syslog_stopped:
      return {"input_lines_lost", "syslog_stopped", nobody, kCountedSinceStart, "line",
              "not stored when the node stopped", "input_waiting_lines"};
    case input_refused:
      return {"input_records_lost", "input_refused", nobody, kReportedSinceStart, "record",
              "refused by an input, which their senders do not retry"};
    case chunks_too_old:
      return {"", "chunks_too_old", operators, kCountedSinceReload, "chunk",
              "deleted by receiver.retain_age", "files_chunks_expired_total"};
    case chunks_over_size:
      return {"", "chunks_over_size", operators, kCountedSinceReload, "chunk",
              "deleted by receiver.retain_size", "files_chunks_over_size_total"};
    case chunks_deleted_for_space:
      return {"chunks_deleted_for_space", "chunks_deleted_for_space", nobody, kCountedSinceReload, "chunk",
              "deleted before retain_size was reached, because the disk was nearly out of space or inodes",
              "files_chunks_deleted_for_space_total"};
    case chunks_shortened:
      return {"chunks_shortened", "chunks_shortened", nobody, kCountedSinceReload, "chunk",
              "lost acknowledged lines", "files_chunks_shortened_total"};
    case chunks_damaged:
      return {"chunks_damaged", "chunks_damaged", nobody, kCountedSinceStart, "read",
              "skipped a damaged chunk", "consumer_damaged_chunks_total"};
    case files_records_damaged:
      return {"files_records_damaged", "files_records_damaged", nobody, kCountedSinceReload, "record",
              "of received files could not be read", "files_entries_damaged_total"};
    case consumer_missed:
      return {"consumer_missed_events", "consumer_missed", nobody, kReportedOnDisk, "byte",
              "of unconfirmed events deleted by retention", "consumer_missed_bytes_total"};
    case count_:
      break;
  }
  // clang-format on
  return {};
}

/// Returns the index of the reason's metric in Struct::kMetrics (metrics.h); the size of that table if it has none.
template <class Struct>
constexpr size_t metric_index(DropReason reason) {
  const DropKind kind = kind_of(reason);
  size_t index = 0;
  for (const auto& metric : Struct::kMetrics) {
    if (!kind.metric.empty() && metric.family.name == kind.metric && metric.label_value == kind.label_value) break;
    ++index;
  }
  return index;
}

}  // namespace ph
