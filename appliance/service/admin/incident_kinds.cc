#include "service/admin/incident_kinds.h"

#include <algorithm>

namespace ph::admin {
namespace {

constexpr bool kDataLost = true, kNoDataLost = false;

constexpr IncidentKind kIncidentKinds[] = {
    {"agent_records_damaged", CountedSince::reload, "record", kDataLost},
    {"bridge_messages_dropped", CountedSince::reload, "message", kDataLost},
    {"chunks_damaged", CountedSince::start, "read", kDataLost},
    {"chunks_shortened", CountedSince::reload, "chunk", kDataLost},
    {"consumer_missed_events", CountedSince::ever, "byte", kDataLost},
    {"dead_letters_deleted", CountedSince::start, "dead letter", kDataLost},
    {"disk_restored", CountedSince::start, "", kDataLost},
    {"events_damaged", CountedSince::ever, "event", kDataLost},
    {"files_records_damaged", CountedSince::reload, "record", kDataLost},
    {"gap_received", CountedSince::ever, "event", kDataLost},
    {"input_drops", CountedSince::start, "datagram", kDataLost},
    {"input_lines_lost", CountedSince::start, "line", kDataLost},
    {"member_given_up", CountedSince::ever, "", kNoDataLost},  // an operator has decided; the audit lists it anyway
    {"mqtt_queue_full", CountedSince::start, "message", kDataLost},
    {"mqtt_records_damaged", CountedSince::start, "record", kDataLost},
    {"orphaned_bytes_lost", CountedSince::reload, "byte", kDataLost},
    {"source_bytes_lost", CountedSince::ever, "byte", kDataLost, true},
    {"spool_copy_damaged", CountedSince::start, "event", kDataLost},
    {"store_damaged", CountedSince::start, "", kDataLost},
    {"store_journal_damaged", CountedSince::start, "", kNoDataLost},
    {"store_keys_restored", CountedSince::start, "", kNoDataLost},
    {"store_log_damaged", CountedSince::start, "", kNoDataLost},
    {"stream_renewed", CountedSince::reload, "", kDataLost},
    {"upstream_discards", CountedSince::reload, "event", kDataLost},
};

}  // namespace

const IncidentKind* find_incident_kind(std::string_view code) {
  const auto* const found = std::ranges::find(kIncidentKinds, code, &IncidentKind::code);
  return found == std::end(kIncidentKinds) ? nullptr : found;
}

}  // namespace ph::admin
