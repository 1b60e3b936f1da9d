// The table of stored records: each kind that a node keeps in its store, in the regular tables or in a file of its own
// format (store/docs/disk_formats.md). The owner of a kind takes its key prefix and its version from here, and its own
// header has the layout of the bytes. disk_formats.toml is generated from this table.
//
// Kinds are looked up by name at compile time, so a wrong name does not compile. Neither do overlapping prefixes
// (stored_records.cc). Only .cc files include this header, so that a new row does not rebuild every test.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/release_features.h"
#include "base/result.h"

namespace ph::stored {

/// The policy of an owner for a record that it cannot read.
enum class Unreadable : uint8_t {
  fail,    // returns an error, and leaves the record alone: the start, or the request that needs it, fails
  skip,    // logs it, and continues as if the record were missing or had its safest value
  remove,  // logs it, and deletes the record
  count,   // continues behind it, and counts the damage in its own metrics, because events or messages may be affected
  accept,  // nothing: the value is a marker, opaque, or numbers that read as 0 where they are missing
};

enum class Place : uint8_t {
  store,   // keys of the node's store
  tables,  // rows of the regular tables, which a cluster shares
  file,    // a file, or an object in a bucket
  inside,  // an encoding within the records of other kinds
};

struct Where {
  Place place;
  const char* prefix = "";  // of all its keys, or its only key
};

struct Version {
  uint8_t number = 0;     // that is written; 0: it has none of its own
  std::string_view of{};  // the kind whose version covers this one
};

struct Kind {
  std::string_view name;  // with a version number, it is a format of disk_formats.toml, and never changes
  Where where;
  Version version;
  std::string_view since;  // the first release that reads it
  Unreadable damaged;
  Unreadable newer;                       // if a later release has written a greater version
  std::optional<ReleaseFeature> needs{};  // written only at the data level of this feature; nullopt: at each level
};

namespace declared {

using enum Unreadable;
using enum ReleaseFeature;

constexpr Where keys(const char* prefix) {
  return {Place::store, prefix};
}
constexpr Where rows(const char* prefix) {
  return {Place::tables, prefix};
}
constexpr Version version(uint8_t number) {
  return {.number = number};
}
constexpr Version as(std::string_view kind) {
  return {.of = kind};
}
inline constexpr Where kFile{Place::file};
inline constexpr Where kInside{Place::inside};
inline constexpr Version kNoVersion{};

// tools/lint/stored_records.py reads the rows, so each is one line of literals.
inline constexpr Kind kKinds[] = {
    // name, where, version, since, if damaged, if newer, feature that it needs

    // The node
    {"node_id", keys("n/id"), kNoVersion, "0.1.0", skip, skip},
    {"node_probe", keys("n/self-test"), kNoVersion, "0.2.0", accept, accept},
    {"login_secret", keys("n/login-secret"), kNoVersion, "0.1.0", accept, accept},
    {"queue_decisions", keys("n/queues"), kNoVersion, "0.1.0", accept, accept},
    {"level_fixed", keys("n/level_fixed"), kNoVersion, "0.3.0", accept, accept},
    {"alarm_history", keys("n/alarms"), kNoVersion, "0.1.0", skip, skip},
    {"incident", keys("n/incident/"), version(1), "0.3.0", skip, skip},
    {"evacuation", keys("n/evacuation"), version(1), "0.1.0", skip, skip},
    {"dashboard_history", keys("n/history/"), version(1), "0.3.0", skip, skip},
    {"elapsed_clock", keys("n/clock"), version(1), "0.4.0", skip, skip},
    {"session_space", keys("n/session-space"), version(1), "0.5.0", skip, skip},
    {"key_set", keys("j/jwks"), kNoVersion, "0.2.0", skip, skip},
    {"write_copy", keys("w/"), version(1), "0.3.0", fail, fail},
    {"write_copy_zstd", kInside, version(2), "0.6.0", fail, fail, compressed_write_copies},
    {"store_journal", kFile, version(1), "0.1.0", count, fail},

    // Events, wherever they are stored
    {"event_block", kInside, version(1), "0.1.0", count, count},
    {"event_origin", kInside, version(2), "0.2.0", count, count},
    {"event_line_table", kInside, version(3), "0.3.0", count, count},
    {"event_message_details", kInside, version(4), "0.4.0", count, count},
    {"event_records", kInside, version(1), "0.3.0", count, count},
    {"dead_letter", kFile, version(1), "0.1.0", count, count},
    {"dead_letter_mark", keys("l/"), kNoVersion, "0.1.0", accept, accept},
    {"dead_letter_counters", keys("c/dead/"), kNoVersion, "0.1.0", accept, accept},

    // The agent
    {"agent_generation", keys("a/g/"), version(2), "0.1.0", count, fail},
    {"agent_cursor", keys("a/c/"), version(2), "0.1.0", count, fail},
    {"agent_record", keys("c/a/"), version(1), "0.1.0", count, fail},
    {"agent_losses", keys("c/v/"), as("agent_record"), "0.3.0", count, fail},
    {"agent_conversion", keys("a/d/"), version(1), "0.2.0", count, fail},
    {"agent_reading", keys("a/r/"), as("agent_conversion"), "0.2.0", count, fail},
    {"agent_marks", keys("a/m/"), version(1), "0.3.0", skip, skip},
    {"agent_arrivals", keys("a/t/"), version(1), "0.4.0", remove, remove},
    {"agent_ids", keys("a/e/"), version(1), "0.4.0", skip, skip},
    {"agent_id_slots", kFile, as("agent_ids"), "0.4.0", skip, skip},
    {"agent_since", keys("a/since/"), kNoVersion, "0.3.0", skip, skip},
    {"agent_tailed", keys("a/tailed"), kNoVersion, "0.3.0", accept, accept},
    {"agent_targets", keys("a/targets"), kNoVersion, "0.1.0", accept, accept},
    {"agent_clean", keys("a/clean"), kNoVersion, "0.1.0", accept, accept},
    {"tail_copy", kFile, version(1), "0.3.0", count, fail},

    // Inputs and the receiver. The keys r/far/... are a part of receiver_stream: one scan reads both.
    {"request_key", keys("k/"), version(1), "0.2.0", fail, fail},
    {"intake_counters", keys("c/receiver"), version(1), "0.1.0", accept, accept},
    {"input_counters", keys("c/input"), as("intake_counters"), "0.2.0", accept, accept},
    {"lsd_counters", keys("c/lsd"), as("intake_counters"), "0.1.0", accept, accept},
    {"filter_count", keys("c/filter/"), version(1), "0.2.0", skip, skip},
    {"receiver_stream", keys("r/"), version(1), "0.1.0", skip, fail},
    {"peer", keys("p/"), version(1), "0.1.0", skip, fail},
    {"statement", keys("u/statement/"), version(1), "0.5.0", skip, skip},
    {"category_share", keys("q/"), kNoVersion, "0.1.0", accept, accept},
    {"staged_batch", keys("g/"), version(1), "0.1.0", fail, fail},
    {"seen_events", keys("d/state"), version(1), "0.1.0", skip, fail},
    {"seen_page", keys("d/p/"), as("seen_events"), "0.1.0", skip, skip},
    {"seen_parts", kInside, version(2), "0.3.0", skip, skip},

    // Spools: their entries are below s/<log>/
    {"spool", keys("s/"), kNoVersion, "0.1.0", accept, accept},
    {"spool_segment", kFile, version(2), "0.1.0", count, fail},
    {"spool_end", kInside, version(2), "0.1.0", skip, fail},
    {"spool_damage", kInside, version(1), "0.1.0", skip, skip},
    {"spool_cursor", kInside, version(4), "0.1.0", fail, fail},
    {"spool_chained_cursor", kInside, version(5), "0.5.0", fail, fail},
    {"spool_stream", kInside, version(1), "0.1.0", skip, skip},
    {"spool_parked", kInside, version(1), "0.3.0", fail, fail},
    {"waiting_ages", kInside, version(1), "0.1.0", skip, skip},
    {"replayed_count", keys("c/replayed/"), kNoVersion, "0.2.0", accept, accept},
    {"mirror", keys("k/c/"), version(1), "0.2.0", remove, fail},
    {"mirror_runs", keys("k/r/"), as("mirror"), "0.2.0", skip, skip},
    {"mirror_taken", keys("k/t/"), kNoVersion, "0.2.0", accept, accept},

    // Upstreams
    {"publisher", keys("o/"), version(1), "0.1.0", fail, fail},
    {"interest", keys("i/"), version(1), "0.1.0", skip, skip},
    {"link_frame", kInside, version(1), "0.1.0", skip, skip},
    {"inherited_positions", keys("u/far/"), version(1), "0.3.0", skip, skip},
    {"away_times", keys("u/away/"), version(1), "0.5.0", skip, skip},
    {"moved_keys", keys("u/moved/"), version(1), "0.5.0", skip, skip},
    {"letter_debt", keys("u/debt/"), version(1), "0.5.0", skip, skip},
    {"letter_copy", keys("u/letter/"), version(1), "0.5.0", skip, skip},
    {"unconfirmed_copy", keys("u/doubt/"), version(1), "0.5.0", skip, skip},
    {"far_losses", keys("u/lost/"), kNoVersion, "0.3.0", accept, accept},
    {"renewed_ids", keys("u/renewed"), version(1), "0.3.0", skip, skip},
    {"commands", keys("u/commands/"), version(1), "0.3.0", count, fail},
    {"bridge", keys("u/mqtt/"), version(1), "0.1.0", skip, skip},
    {"bridge_copies", keys("u/copies/"), kNoVersion, "0.5.0", accept, accept},
    {"published_mark", keys("u/published/"), version(1), "0.5.0", skip, skip},
    {"announced_wills", keys("u/wills/"), kNoVersion, "0.5.0", accept, accept},
    {"remote_will", keys("u/will/"), version(1), "0.5.0", remove, skip},
    {"lsd_mark", keys("u/lsd/"), version(1), "0.1.0", accept, accept},
    {"post_batch", keys("u/post/"), version(1), "0.1.0", remove, remove},
    {"post_batch_times", kInside, version(2), "0.4.0", remove, remove},
    {"category_name", keys("u/name/"), kNoVersion, "0.2.0", accept, accept},
    {"kafka_marks", keys("u/kafka/"), version(1), "0.2.0", remove, remove},
    {"s3_upload", keys("u/s3/"), version(1), "0.3.0", remove, remove},
    {"bucket_position", kFile, version(1), "0.3.0", fail, fail},

    // Chunks, plain logs and their consumers
    {"chunk_category", keys("f/c/"), version(2), "0.1.0", count, fail},
    {"chunk_record", keys("f/h/"), version(1), "0.3.0", skip, skip},
    {"chunk_marks", kInside, version(2), "0.4.0", skip, skip},
    {"chunk_totals", keys("f/totals"), version(2), "0.1.0", count, count},
    {"member_disk", keys("f/member/"), version(1), "0.4.0", skip, skip},
    {"chunk_directory", keys("f/dir"), version(1), "0.4.0", skip, skip},
    {"chunk_former_nodes", keys("f/nodes"), kNoVersion, "0.3.0", accept, accept},
    {"chunk_probe", keys("f/probe"), kNoVersion, "0.1.0", accept, accept},
    {"chunk_section", kFile, version(1), "0.3.0", fail, fail},
    {"chunk_context", kFile, version(1), "0.5.0", skip, skip},
    {"chunk_journal", kFile, version(2), "0.1.0", count, fail},
    {"chunk_journal_mark", keys("f/journal"), version(1), "0.1.0", skip, fail},
    {"chunk_consumer", keys("e/"), version(1), "0.2.0", skip, fail},
    {"consumer_lease", keys("f/l/"), version(1), "0.3.0", skip, skip},
    {"consumer_backup", kFile, version(1), "0.3.0", fail, fail},

    // The path audit
    {"tally_counts", keys("v/c/"), version(1), "0.3.0", skip, skip},
    {"tally_full", keys("v/full"), kNoVersion, "0.3.0", accept, accept},
    {"tally_record", keys("v/f/"), version(1), "0.3.0", skip, skip},
    {"tally_upstreams", keys("v/u"), as("tally_record"), "0.3.0", skip, skip},

    // The broker's journal
    {"session_store", keys("m/v"), version(1), "0.1.0", fail, fail},
    {"session_numbers", keys("m/n"), as("session_store"), "0.1.0", fail, fail},
    {"session", keys("m/s/"), version(3), "0.1.0", count, count},
    {"session_uptime", kInside, version(4), "0.4.0", count, count},
    {"session_ending", keys("m/e/"), as("session"), "0.1.0", count, count},
    {"past_filter", keys("m/j/s/"), version(1), "0.4.0", count, count},
    {"awaited_filter", keys("m/j/a/"), as("past_filter"), "0.4.0", count, count},
    {"start_backlog", keys("m/j/m/"), as("past_filter"), "0.4.0", count, count},
    {"session_erasing", keys("m/x/"), kNoVersion, "0.1.0", accept, accept},
    {"subscription", keys("m/u/"), as("session_store"), "0.1.0", count, fail},
    {"queue_entry", keys("m/q/"), as("session_store"), "0.1.0", count, fail},
    {"inbound_message", keys("m/i/"), as("session_store"), "0.1.0", count, fail},
    {"inbound_far", keys("m/f/"), as("session_store"), "0.1.0", count, fail},
    {"will", keys("m/w/"), as("session_store"), "0.1.0", count, fail},
    {"message", keys("m/m/"), as("session_store"), "0.1.0", count, fail},
    {"message_count", keys("m/c/"), as("session_store"), "0.1.0", count, fail},
    {"message_received", keys("m/h/"), kNoVersion, "0.1.0", accept, accept},
    {"event_received", keys("m/k/"), kNoVersion, "0.1.0", accept, accept},
    {"delayed_message", keys("m/d/"), as("session_store"), "0.1.0", count, fail},
    {"retained_message", keys("m/r/"), as("session_store"), "0.1.0", count, fail},
    {"retained_stamp", kInside, version(1), "0.4.0", count, count},
    {"deletion_horizon", keys("m/t/"), as("retained_stamp"), "0.4.0", count, count},

    // A cluster
    {"cluster", keys("m/z/v"), version(1), "0.1.0", count, fail},
    {"cluster_delivery", keys("m/p/"), as("cluster"), "0.1.0", count, fail},
    {"cluster_peer", keys("m/z/n/"), as("cluster"), "0.1.0", count, fail},
    {"cluster_route", keys("m/z/t/"), as("cluster"), "0.1.0", count, fail},
    {"cluster_spool", keys("m/z/q/"), as("cluster"), "0.1.0", count, fail},
    {"cluster_arrived", keys("m/z/s/"), as("cluster"), "0.1.0", count, fail},
    {"cluster_tombstone", keys("m/z/r/"), as("cluster"), "0.1.0", count, fail},
    {"cluster_late", keys("m/z/l/"), as("cluster"), "0.3.0", count, fail},
    {"cluster_backlog", keys("m/z/b/"), as("cluster"), "0.4.0", count, fail},
    {"cluster_kept", keys("m/z/k/"), version(1), "0.3.0", count, fail},
    {"cluster_kept_locally", keys("j/k/"), as("cluster_kept"), "0.3.0", count, fail},
    {"moved_queue", kInside, version(1), "0.3.0", count, count},
    {"replica", keys("j/o"), version(1), "0.1.0", fail, fail},
    {"replica_copy", keys("j/h/"), as("replica"), "0.1.0", remove, remove},
    {"replica_entry", keys("j/c/"), kNoVersion, "0.1.0", accept, accept},
    {"replica_progress", keys("j/w/"), as("replica"), "0.2.0", skip, skip},
    {"replica_mark", keys("m/z/j"), as("replica"), "0.2.0", skip, skip},
    {"shard_row", rows("shards/"), as("replica"), "0.1.0", skip, skip},
    {"membership", kFile, version(1), "0.1.0", fail, fail},
    {"roster", rows("members"), as("membership"), "0.1.0", skip, skip},

    // The regular tables, and their copy in the store
    {"table_copy", keys("t/s"), version(1), "0.1.0", skip, skip},
    {"table_value", keys("t/v/"), kNoVersion, "0.1.0", accept, accept},
    {"table_revision", keys("t/r/"), kNoVersion, "0.1.0", accept, accept},
    {"table_request", rows("!request/"), kNoVersion, "0.1.0", accept, accept},
    {"config_log", rows("config/log"), version(1), "0.1.0", fail, fail},
    {"config_overlay", rows("config/overlay/"), as("config_log"), "0.1.0", fail, fail},
    {"exclusive_claim", rows("exclusive/"), version(1), "0.1.0", skip, skip},
    {"credential_history", rows("checked/"), kNoVersion, "0.5.0", accept, accept},
    {"access_record", kInside, version(1), "0.1.0", skip, skip},
    {"access_user", rows("x/u/"), as("access_record"), "0.1.0", skip, skip},
    {"access_rule", rows("x/a/"), as("access_record"), "0.1.0", skip, skip},
    {"access_ban", rows("x/b/"), as("access_record"), "0.1.0", skip, skip},
    {"access_api_key", rows("x/k/"), as("access_record"), "0.1.0", skip, skip},
    {"dashboard_account", rows("x/d/a/"), version(1), "0.1.0", skip, skip},
    {"dashboard_changed", rows("x/d/changed"), kNoVersion, "0.1.0", accept, accept},
    {"dashboard_session", rows("dashboard/"), version(1), "0.1.0", skip, skip},

    // A fleet
    {"fleet_gateway", keys("y/"), version(1), "0.2.0", skip, skip},
    {"fleet_receipts", kFile, version(1), "0.3.0", skip, skip},
    {"fleet_revoked", kFile, version(1), "0.2.0", fail, fail},
    {"fleet_row", kInside, version(1), "0.2.0", skip, skip},
    {"fleet_invitation", rows("x/f/i/"), as("fleet_row"), "0.2.0", skip, skip},
    {"fleet_enrolment", rows("x/f/e/"), as("fleet_row"), "0.2.0", skip, skip},
    {"fleet_revocation", rows("x/f/r/"), kNoVersion, "0.2.0", accept, accept},
    {"fleet_unknown_keys", rows("x/f/u/"), as("fleet_row"), "0.3.0", skip, skip},
    {"fleet_clock", rows("x/f/k/"), as("fleet_row"), "0.3.0", skip, skip},
    {"fleet_rollout", rows("x/f/g/"), as("fleet_row"), "0.2.0", skip, skip},
    {"fleet_documents", rows("x/f/d/"), as("fleet_row"), "0.2.0", skip, skip},
    {"fleet_plan", rows("x/f/p/"), as("fleet_row"), "0.2.0", skip, skip},
    {"fleet_place", rows("x/f/o/"), as("fleet_row"), "0.2.0", skip, skip},
    {"fleet_desired", rows("x/f/w/"), as("fleet_row"), "0.3.0", skip, skip},
    {"fleet_reported", rows("x/f/s/"), as("fleet_row"), "0.3.0", skip, skip},
    {"fleet_kept_document", rows("x/f/t/"), as("fleet_row"), "0.3.0", skip, skip},
    {"fleet_device_change", rows("x/f/v/"), as("fleet_row"), "0.5.0", skip, skip},
    {"fleet_seen_device", rows("fleet-devices/"), as("fleet_row"), "0.5.0", skip, skip},
    {"fleet_own_device", rows("x/v/"), as("fleet_row"), "0.5.0", skip, skip},
    {"fleet_manager", rows("x/f/managers/"), as("fleet_row"), "0.5.0", skip, skip},
    {"fleet_takeover", rows("x/m/takeover"), as("fleet_row"), "0.5.0", skip, skip},
    {"fleet_copy_mark", rows("x/m/copy"), as("fleet_row"), "0.5.0", skip, skip},
    {"fleet_action", rows("fleet-actions/"), as("fleet_row"), "0.3.0", skip, skip},
    {"fleet_result", rows("fleet-results/"), as("fleet_row"), "0.3.0", skip, skip},
};

}  // namespace declared

/// The one exception from the rule that prefixes do not overlap. Release 0.2.0 gave k/<input>/ to idempotency keys, and
/// k/c/, k/r/ and k/t/ to the copies of spools, so the inputs named c, r and t share their prefix with another owner.
/// Released keys cannot move. Each reader recognizes its own records, and leaves all others alone
/// (service/http_input/request_keys.h, service/mirror/records.h).
inline constexpr std::string_view kSharingKind = "request_key";
inline constexpr std::string_view kKindsInSharedPrefix[] = {"mirror", "mirror_runs", "mirror_taken"};

// Ranges of keys that contain several kinds.
inline constexpr std::string_view kJournalKeys = "m/";    // the broker's journal, which replicas copy
inline constexpr std::string_view kClusterKeys = "m/z/";  // its part that a single node does not read
inline constexpr std::string_view kLastingRows = "x/";    // rows that have the same key in the store, and a backup

consteval const Kind& kind(std::string_view name) {
  for (const Kind& each : declared::kKinds)
    if (each.name == name) return each;
  assert_failed("kind(name)", "the table has no kind with this name", __FILE__, __LINE__);
}

consteval const char* prefix(std::string_view name) {
  PH_ASSERT(*kind(name).where.prefix != 0, "this kind has no keys");
  return kind(name).where.prefix;
}

consteval uint8_t version(std::string_view name) {
  PH_ASSERT(kind(name).version.number != 0, "this kind has no version of its own");
  return kind(name).version.number;
}

// --- unreadable records. An owner calls the function of its policy, which compiles only if the table has that policy.

/// The name of a kind that has `policy` in `column`.
template <Unreadable policy, Unreadable Kind::* column = &Kind::damaged>
struct KindWith {
  consteval KindWith(const char* literal) : name(literal) {  // NOLINT(google-explicit-constructor): takes literals
    PH_ASSERT(kind(name).*column == policy, "the table has another policy for this kind");
  }
  std::string_view name;
};

/// Log `stored_record_unreadable`. `key` is empty if the caller does not have it, or if it is a secret.
void skipping(KindWith<Unreadable::skip> of, std::string_view key = {});
void removing(KindWith<Unreadable::remove> of, std::string_view key);

/// Return the error for a damaged record, and for one of a later release.
inline std::unexpected<Error> refuse(KindWith<Unreadable::fail> /*of*/, ErrorCode code, std::string detail = {}) {
  return fail(code, std::move(detail));
}
inline std::unexpected<Error> refuse_newer(KindWith<Unreadable::fail, &Kind::newer> /*of*/, ErrorCode code,
                                           std::string detail = {}) {
  return fail(code, std::move(detail));
}

}  // namespace ph::stored
