#include "host/revisions/features.h"

#include <algorithm>
#include <cstring>

#include "core/settings/document.h"
#include "core/settings/parse.h"

namespace ph::host {
namespace {

constexpr std::string_view kFirstRelease = "0.1.0";

// tools/lint/formats.py reads the rows, so each member is a literal.
constexpr Feature kFeatures[] = {
    {.name = "adjustable failure detection",
     .since = "0.2.0",
     .key = "cluster.peer_timeout",
     .restricts_access = false},
    {.name = "copies of spools",
     .since = "0.2.0",
     .key = "route.spool.copies",
     .format = "mirror",
     .restricts_access = false},
    {.name = "named consumers", .since = "0.2.0", .format = "chunk_consumer", .restricts_access = false},
    {.name = "named consumers", .since = "0.2.0", .key = "receiver.consumer_lag_max", .restricts_access = false},
    {.name = "records of chunks", .since = "0.3.0", .format = "chunk_record", .restricts_access = false},
    {.name = "consumers in backups", .since = "0.3.0", .format = "consumer_backup", .restricts_access = false},
    {.name = "leases of consumers", .since = "0.3.0", .format = "consumer_lease", .restricts_access = false},
    {.name = "list of gateways", .since = "0.2.0", .format = "fleet_gateway", .restricts_access = false},
    {.name = "fleet", .since = "0.2.0", .key = "fleet", .format = "fleet_row", .restricts_access = false},
    {.name = "fleet", .since = "0.2.0", .format = "fleet_revoked", .restricts_access = false},
    {.name = "remote diagnostics",
     .since = "0.3.0",
     .key = "fleet.allow",
     .value = "diagnose",
     .restricts_access = false},
    {.name = "signed actions", .since = "0.3.0", .key = "fleet.allow", .value = "actions", .restricts_access = false},
    {.name = "SSH keys of consumers", .since = "0.2.0", .key = "system.consumer", .restricts_access = false},
    {.name = "network inputs", .since = "0.2.0", .key = "input", .format = "request_key", .restricts_access = false},
    {.name = "filters", .since = "0.2.0", .key = "route.filter", .format = "filter_count", .restricts_access = true},
    {.name = "conversion of source files", .since = "0.2.0", .format = "agent_conversion", .restricts_access = false},
    {.name = "conversion of source files",
     .since = "0.2.0",
     .key = "agent.category.encoding",
     .restricts_access = false},
    {.name = "conversion of source files", .since = "0.2.0", .key = "agent.category.format", .restricts_access = false},
    {.name = "trees of log files", .since = "0.2.0", .key = "agent.directory", .restricts_access = false},
    {.name = "origin of events",
     .since = "0.2.0",
     .key = "route.origin",
     .format = "event_origin",
     .restricts_access = false},
    {.name = "envelopes", .since = "0.2.0", .key = "receiver.category.envelope", .restricts_access = false},
    {.name = "envelopes", .since = "0.2.0", .key = "upstream.envelope", .restricts_access = false},
    {.name = "envelopes", .since = "0.2.0", .key = "route.to.envelope", .restricts_access = false},
    {.name = "OTLP output", .since = "0.2.0", .key = "upstream.format", .value = "otlp", .restricts_access = false},
    {.name = "fields at HTTP upstreams", .since = "0.3.0", .key = "upstream.fields", .restricts_access = false},
    {.name = "Kafka",
     .since = "0.2.0",
     .key = "upstream.protocol",
     .value = "kafka",
     .format = "kafka_marks",
     .restricts_access = false},
    {.name = "Kafka", .since = "0.2.0", .key = "upstream.topic", .restricts_access = false},
    {.name = "Kafka", .since = "0.2.0", .key = "upstream.partition_key", .restricts_access = false},
    {.name = "Kafka", .since = "0.2.0", .key = "upstream.sasl", .restricts_access = false},
    {.name = "Kafka", .since = "0.2.0", .key = "upstream.message_max", .restricts_access = false},
    {.name = "automatic rebalance", .since = "0.2.0", .key = "cluster.rebalance", .restricts_access = false},
    {.name = "alarm of imbalance", .since = "0.2.0", .key = "cluster.imbalance_after", .restricts_access = false},
    {.name = "alarm of imbalance",
     .since = "0.2.0",
     .key = "cluster.imbalance_connections_min",
     .restricts_access = false},
    {.name = "proxy of an upstream", .since = "0.2.0", .key = "upstream.proxy", .restricts_access = false},
    {.name = "options of MQTT bridges", .since = "0.2.0", .key = "upstream.inflight_max", .restricts_access = false},
    {.name = "options of MQTT bridges", .since = "0.2.0", .key = "upstream.packet_max", .restricts_access = false},
    {.name = "options of MQTT bridges", .since = "0.2.0", .key = "upstream.clean_session", .restricts_access = false},
    {.name = "options of MQTT bridges", .since = "0.2.0", .key = "upstream.retain", .restricts_access = false},
    {.name = "options of MQTT bridges", .since = "0.2.0", .key = "upstream.alpn", .restricts_access = false},
    {.name = "options of MQTT bridges", .since = "0.2.0", .key = "upstream.state_topic", .restricts_access = false},
    {.name = "options of MQTT bridges", .since = "0.2.0", .key = "upstream.state_remote", .restricts_access = false},
    {.name = "options of MQTT bridges", .since = "0.2.0", .key = "route.to.qos_max", .restricts_access = false},
    {.name = "TLS of a listener", .since = "0.2.0", .key = "listener.tls_profile", .restricts_access = true},
    {.name = "TLS of a listener", .since = "0.2.0", .key = "listener.tls_version_min", .restricts_access = true},
    {.name = "TLS of a listener", .since = "0.2.0", .key = "listener.ca", .restricts_access = true},
    {.name = "TLS of a listener", .since = "0.2.0", .key = "listener.cert", .restricts_access = true},
    {.name = "TLS of a listener", .since = "0.2.0", .key = "listener.key", .restricts_access = true},
    {.name = "TLS of a listener", .since = "0.2.0", .key = "listener.crl", .restricts_access = true},
    {.name = "client ids of a listener", .since = "0.2.0", .key = "listener.clientid_prefix", .restricts_access = true},
    {.name = "client ids of a listener",
     .since = "0.2.0",
     .key = "listener.allow_empty_clientid",
     .restricts_access = true},
    {.name = "client ids of a listener",
     .since = "0.2.0",
     .key = "listener.username_as_clientid",
     .restricts_access = true},
    {.name = "realms", .since = "0.2.0", .key = "listener.realm", .restricts_access = true},
    {.name = "realms", .since = "0.2.0", .key = "broker.realm", .restricts_access = true},
    {.name = "realms", .since = "0.2.0", .key = "broker.user.realm", .restricts_access = true},
    {.name = "realms", .since = "0.2.0", .key = "broker.psk_identity.realm", .restricts_access = true},
    {.name = "realms", .since = "0.2.0", .key = "broker.acl.realm", .restricts_access = true},
    {.name = "unverified user names",
     .since = "0.2.0",
     .key = "listener.authn",
     .value = "unverified",
     .restricts_access = true},
    {.name = "unverified user names",
     .since = "0.2.0",
     .key = "broker.authn.order",
     .value = "unverified",
     .restricts_access = true},
    {.name = "rules as in Mosquitto", .since = "0.2.0", .key = "broker.authz.reads", .restricts_access = true},
    {.name = "rules as in Mosquitto",
     .since = "0.2.0",
     .key = "broker.authz.rules_see_mountpoint",
     .restricts_access = true},
    {.name = "rules as in Mosquitto", .since = "0.2.0", .key = "broker.acl.name_has", .restricts_access = true},
    {.name = "rules as in Mosquitto", .since = "0.2.0", .key = "broker.acl.literal", .restricts_access = true},
    {.name = "rules as in Mosquitto",
     .since = "0.2.0",
     .key = "broker.acl.action",
     .value = "receive",
     .restricts_access = true},
    {.name = "restricted users", .since = "0.2.0", .key = "broker.user.disabled", .restricts_access = true},
    {.name = "restricted users", .since = "0.2.0", .key = "broker.user.clientid", .restricts_access = true},
    {.name = "audience and issuer of tokens", .since = "0.2.0", .key = "broker.jwt.audience", .restricts_access = true},
    {.name = "audience and issuer of tokens", .since = "0.2.0", .key = "broker.jwt.issuer", .restricts_access = true},
    {.name = "keys of tokens from a URL", .since = "0.2.0", .key = "broker.jwt.jwks_url", .restricts_access = false},
    {.name = "keys of tokens from a URL", .since = "0.2.0", .key = "broker.jwt.jwks_ca", .restricts_access = false},
    {.name = "keys of tokens from a URL",
     .since = "0.2.0",
     .key = "broker.jwt.jwks_refresh",
     .restricts_access = false},
    {.name = "history of the charts", .since = "0.3.0", .format = "dashboard_history", .restricts_access = false},
    {.name = "lasting alarms for losses", .since = "0.3.0", .format = "incident", .restricts_access = false},
    {.name = "far acknowledgements after an upgrade",
     .since = "0.3.0",
     .format = "inherited_positions",
     .restricts_access = false},
    {.name = "object storage",
     .since = "0.3.0",
     .key = "upstream.protocol",
     .value = "s3",
     .format = "s3_upload",
     .restricts_access = false},
    {.name = "object storage",
     .since = "0.3.0",
     .key = "upstream.bucket",
     .format = "bucket_position",
     .restricts_access = false},
    {.name = "object storage", .since = "0.3.0", .key = "upstream.prefix", .restricts_access = false},
    {.name = "object storage", .since = "0.3.0", .key = "upstream.region", .restricts_access = false},
    {.name = "object storage", .since = "0.3.0", .key = "upstream.path_style", .restricts_access = false},
    {.name = "object storage", .since = "0.3.0", .key = "upstream.credentials_file", .restricts_access = false},
    {.name = "syslog output",
     .since = "0.3.0",
     .key = "upstream.protocol",
     .value = "syslog",
     .restricts_access = false},
    {.name = "rate of all outputs", .since = "0.3.0", .key = "upstream.rate", .restricts_access = false},
    {.name = "PROXY headers at inputs", .since = "0.3.0", .key = "input.proxy_protocol", .restricts_access = true},
    {.name = "dead letters of inputs", .since = "0.3.0", .key = "input.on_bad_record", .restricts_access = false},
    {.name = "commands over links",
     .since = "0.3.0",
     .key = "upstream.subscribe",
     .format = "commands",
     .restricts_access = false},
    {.name = "commands over links", .since = "0.3.0", .key = "receiver.peer.commands", .restricts_access = false},
    {.name = "commands over links", .since = "0.3.0", .key = "receiver.peer.command_expiry", .restricts_access = false},
    {.name = "commands over links", .since = "0.3.0", .key = "receiver.peer.relay_commands", .restricts_access = false},
    {.name = "receipts of revocations", .since = "0.3.0", .format = "fleet_receipts", .restricts_access = false},
    {.name = "metered links", .since = "0.3.0", .key = "upstream.metered", .restricts_access = false},
    {.name = "priorities of routes", .since = "0.3.0", .key = "route.priority", .restricts_access = false},
    {.name = "static routes", .since = "0.3.0", .key = "system.interface.route", .restricts_access = false},
    {.name = "on-link gateways", .since = "0.3.0", .key = "system.interface.on_link", .restricts_access = false},
    {.name = "uplink failover", .since = "0.3.0", .key = "system.interface.metric", .restricts_access = false},
    {.name = "uplink failover", .since = "0.3.0", .key = "system.uplink_check", .restricts_access = false},
    {.name = "path audit", .since = "0.3.0", .format = "tally_counts", .restricts_access = false},
    {.name = "path audit", .since = "0.3.0", .format = "tally_record", .restricts_access = false},
    {.name = "relays keep the node name and file path of events without a setting",
     .since = "0.3.0",
     .restricts_access = false,
     .needs_level = true},
    {.name = "relays record the nodes that an event passes within its first site",
     .since = "0.3.0",
     .restricts_access = false,
     .needs_level = true},
    {.name = "small commits need one sync, and events without an acknowledgement one a second",
     .since = "0.3.0",
     .format = "write_copy",
     .restricts_access = false,
     .needs_level = true},
    {.name = "start position of tailed files", .since = "0.3.0", .key = "agent.start_at", .restricts_access = false},
    {.name = "start position of tailed files",
     .since = "0.3.0",
     .key = "agent.ignore_older",
     .restricts_access = false},
    {.name = "start position of tailed files",
     .since = "0.3.0",
     .key = "agent.directory.start_at",
     .restricts_access = false},
    {.name = "start position of tailed files",
     .since = "0.3.0",
     .key = "agent.directory.ignore_older",
     .restricts_access = false},
    {.name = "trusted owners of source files",
     .since = "0.3.0",
     .key = "agent.trusted_owners",
     .restricts_access = false},
    {.name = "trusted owners of source files",
     .since = "0.3.0",
     .key = "agent.directory.trusted_owners",
     .restricts_access = false},
    {.name = "the agent syncs delivered lines less often",
     .since = "0.3.0",
     .format = "agent_marks",
     .restricts_access = false,
     .needs_level = true},
    {.name = "new event ids after a rollback of the machine",
     .since = "0.3.0",
     .format = "renewed_ids",
     .restricts_access = false},
    {.name = "chunks of slow categories are compressed as a whole",
     .since = "0.3.0",
     .format = "chunk_section",
     .restricts_access = false,
     .needs_level = true},
    {.name = "positions of consumers name the history of the store",
     .since = "0.3.0",
     .restricts_access = false,
     .needs_level = true},
    {.name = "MQTT queues in a cluster are not limited by memory",
     .since = "0.3.0",
     .format = "moved_queue",
     .restricts_access = false,
     .needs_level = true},
    {.name = "relays that share a stream write less",
     .since = "0.3.0",
     .format = "seen_parts",
     .restricts_access = false,
     .needs_level = true},
    {.name = "a refused destination delays no other events of its spool",
     .since = "0.3.0",
     .format = "spool_parked",
     .restricts_access = false,
     .needs_level = true},
    {.name = "a cluster keeps messages for subscriptions that are made during a partition",
     .since = "0.3.0",
     .format = "cluster_kept",
     .restricts_access = false,
     .needs_level = true},
    {.name = "time of JSON lines", .since = "0.3.0", .key = "route.time_key", .restricts_access = false},
    {.name = "events keep their own time and fields",
     .since = "0.3.0",
     .format = "event_line_table",
     .restricts_access = false,
     .needs_level = true},
    {.name = "records in the copies of tailed files",
     .since = "0.3.0",
     .format = "event_records",
     .restricts_access = false},
    {.name = "tail mode copies waiting lines to the node's disk",
     .since = "0.3.0",
     .format = "tail_copy",
     .restricts_access = false,
     .needs_level = true},
};

/// Returns true if the key at `path` below `at` exists, and has `value` unless that is empty. Searches each element of
/// an array.
bool has_key(const settings::Value& at, std::string_view path, std::string_view value) {
  if (path.empty() && (value.empty() || at.text == value)) return true;
  if (at.is(settings::Value::Kind::array))
    return std::ranges::any_of(at.items, [&](const settings::Value& item) { return has_key(item, path, value); });
  const std::string_view name = path.substr(0, path.find('.'));
  const settings::Entry* inner = path.empty() ? nullptr : at.find(name);
  return inner && has_key(inner->value, path.substr(std::min(path.size(), name.size() + 1)), value);
}

/// Returns true if other values enable the key, although it is not written: a gateway outside of a /32.
bool implies_key(std::string_view configuration, std::string_view path) {
  if (path != "system.interface.on_link") return false;
  const auto system = settings::parse_system(configuration);
  return system && std::ranges::any_of(system->interfaces, [](const auto& own) { return own.on_link.has_value(); });
}

/// Returns true if older versions accept the key where it is written: the rate of a link or an MQTT bridge, and the
/// subscriptions of a bridge.
bool has_only_old_uses(const settings::Value& root, std::string_view path) {
  const bool rate = path == "upstream.rate";
  const settings::Entry* upstreams = rate || path == "upstream.subscribe" ? root.find("upstream") : nullptr;
  return upstreams && std::ranges::all_of(upstreams->value.items, [rate](const settings::Value& row) {
           const settings::Entry* protocol = row.find("protocol");
           if (!rate) return !row.find("subscribe") || (protocol && protocol->value.text == "mqtt");
           return !row.find("rate") || !protocol || protocol->value.text == "link" || protocol->value.text == "mqtt";
         });
}

}  // namespace

Features features() {
  return kFeatures;
}

bool is_release(std::string_view version) {
  return version == kFirstRelease || std::ranges::count(kFeatures, version, &Feature::since) > 0;
}

bool is_older(std::string_view version, std::string_view other) {
  return ::strverscmp(std::string(version).c_str(), std::string(other).c_str()) < 0;
}

std::vector<Feature> unreadable_features(std::string_view configuration, std::string_view version, Features table) {
  settings::Diagnostics ignored;
  const settings::Value root = settings::read_document(configuration, ignored);  // with the names as they are written
  std::vector<Feature> out;
  for (const Feature& feature : table)
    if (is_older(version, feature.since) && !feature.key.empty() && !has_only_old_uses(root, feature.key) &&
        (has_key(root, feature.key, feature.value) || implies_key(configuration, feature.key)))
      out.push_back(feature);
  return out;
}

std::vector<std::string> features_above(std::string_view level, Features table) {
  std::vector<std::string> out;
  for (const Feature& feature : table)
    if (feature.needs_level && is_older(level, feature.since) && std::ranges::count(out, feature.name) == 0)
      out.emplace_back(feature.name);
  return out;
}

std::string readable_from(std::string_view configuration, std::string_view writer, Features table) {
  if (!settings::parse(configuration, "posthouse").settings) return std::string(writer);
  std::string_view oldest = kFirstRelease;
  for (const Feature& feature : unreadable_features(configuration, kFirstRelease, table))
    if (is_older(oldest, feature.since)) oldest = feature.since;
  return std::string(is_older(writer, oldest) ? writer : oldest);
}

}  // namespace ph::host
