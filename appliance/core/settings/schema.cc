// The schema of all sections, in the order of config/posthouse.toml, and the key tables of most. Those of [broker],
// [[upstream]], [cluster] and [system] are in broker.cc, access.cc, upstream.cc, cluster.cc and system.cc. A new key
// needs a row in the table of its section and a member in the struct.
#include "core/settings/schema.h"

#include <algorithm>
#include <limits>

#include "core/settings/broker.h"
#include "core/settings/filters.h"
#include "core/settings/fleet.h"
#include "core/settings/key.h"
#include "core/settings/line_input_keys.h"
#include "core/settings/listener.h"
#include "core/settings/rows.h"
#include "core/settings/trees.h"

namespace ph::settings {
namespace {

const Table<Node>& node_table() {
  static const Table<Node> table(
      "node", false, "Identity and data directory of this node.",
      {
          text("name", &Node::name,
               "Unique name of the node in the whole installation. With TLS, it must equal the CN of the "
               "node's certificate. Default: the hostname.")
              .like("\"gw-17\"")
              .needs_restart(&Node::name),
          text("site", &Node::site,
               "Place of the node, such as a shop or a datacenter, as a label for the origin of its events. "
               "Default: the node's name.")
              .like("\"ams\"")
              .needs_restart(&Node::site),
          text("data_dir", &Node::data_dir,
               "Directory for queues, sessions and all other state that must survive a restart.")
              .needs_restart(&Node::data_dir),
          size("disk_reserve", &Node::disk_reserve, 1_MiB, kTiB,
               "Free space to keep on the disks of data_dir and receiver.dir, at most a quarter of a "
               "disk. The node needs it to store cursors and to start on a full disk. Intake stops when "
               "free space falls to this value and continues when there is more."),
          duration("sync_interval", &Node::sync_interval, 0s, 1s,
                   "If the disk is synced more often than once in this time, an acknowledgement waits up to this "
                   "long for a sync that others share, unless that would hold up its sender. This saves flash wear "
                   "and CPU time. 0s: sync at once."),
      });
  return table;
}

const Table<Agent>& agent_table() {
  static const Table<Agent> table(
      "agent", false,
      "Reads files that programs append to: <dir>/<category>/<anything> and "
      "<dir>/<category>[.log].",
      {
          text("dir", &Agent::dir,
               "Absolute path of the source directory. The agent owns the files in it: it rotates them, "
               "and deletes them after delivery. Required without [[agent.directory]].")
              .like("\"/var/spool/posthouse\""),
          size("line_max", &Agent::line_max, 1_KiB, 4_MiB,
               "Maximum length of a line. on_oversize applies to longer lines."),
          choice<Agent, Oversize, Oversize>(
              "on_oversize", &Agent::on_oversize,
              {{"split", Oversize::split}, {"truncate", Oversize::truncate}, {"dead_letter", Oversize::dead_letter}},
              "Handling of lines longer than line_max. split: deliver in pieces. truncate: deliver the "
              "beginning. dead_letter: store as dead letter.")
              .formerly("line_oversize"),
          size("rotate_size", &Agent::rotate_size, 64_KiB, kTiB, "Rotate a file when it is larger than this."),
          duration("rotate_age", &Agent::rotate_age, 1s, 30 * kDay, "Rotate a file when it is older than this."),
          duration("rescan_interval", &Agent::rescan_interval, 1s, kDay,
                   "Interval of full directory scans, which find changes that the kernel did not report."),
          integer("owner_categories_max", &Agent::owner_categories_max, 1, 1'000'000,
                  "Maximum number of new categories that one local user can create within a day. Files of "
                  "further categories are not read, and an alarm is raised."),
          duration("delete_grace", &Agent::delete_grace, 1s, kDay,
                   "Time between rotation and the first attempt to delete."),
          duration("sync", &Agent::sync, 0s, kDay,
                   "Interval at which source files that have grown are synced, so that their lines survive a power "
                   "cut. 0s: never."),
          choice<Agent, AgentMode, AgentMode>(
              "mode", &Agent::mode, {{"spool", AgentMode::spool}, {"tail", AgentMode::tail}},
              "spool: the agent rotates and deletes the files. tail: another program rotates them, by "
              "renaming or by copying and truncating; the agent only reads. tail is required if dir "
              "belongs to the operating system, like /var/log."),
          texts("include", &Agent::include,
                "Patterns for files to read, by name or by path below dir; * matches any characters, "
                "including slashes. Default: all files.")
              .like("[\"*.log\"]"),
          texts("exclude", &Agent::exclude,
                "Patterns for files that the agent does not start to read. Takes precedence over include.")
              .like("[\"debug/*\"]"),
          start_at_key(&Agent::start_at,
                       "Start position in the files that a directory has when it is tailed for the first time. Later "
                       "files are read from the beginning."),
          ignore_older_key(&Agent::ignore_older,
                           "Skip the present lines of a newly found tailed file if its last change is older than this, "
                           "and than the first scan of its directory."),
          texts("trusted_owners", &Agent::trusted_owners,
                "Users, by name or number, whose private files are read also where another user could have moved them. "
                "The rules for links still apply.")
              .like("[\"root\", \"1000\"]"),
          flag("journal", &Agent::journal,
               "Read the systemd journal as events of the category `journal`, one JSON object for each "
               "entry. The service posthouse-journal does this. Default: true in the appliance image "
               "unless `mode` is tail, otherwise false.")
              .like("true"),
      },
      {"category", "directory"});
  return table;
}

const Table<AgentCategory>& agent_category_table() {
  static const Table<AgentCategory> table(
      "agent.category", true, "How the files of a category are read. The first table with a matching pattern applies.",
      {
          texts("match", &AgentCategory::match, "Patterns for categories; * matches any characters.")
              .needed()
              .like("[\"app_*\"]"),
          choice<AgentCategory, std::optional<AgentMode>, AgentMode>(
              "mode", &AgentCategory::mode, {{"spool", AgentMode::spool}, {"tail", AgentMode::tail}},
              "Overrides agent.mode.")
              .like("\"tail\""),
          text("multiline_start", &AgentCategory::multiline_start,
               "Regular expression (RE2, on bytes) that matches the beginning of the first line of an "
               "event. Lines that do not match belong to the previous event. The event becomes one line, "
               "with newlines as \\n and backslashes as \\\\. Default: every line is an event.")
              .like("'\\d{4}-\\d\\d-\\d\\d '"),
          integer("multiline_lines", &AgentCategory::multiline_lines, 1, 100'000,
                  "Maximum number of lines in an event."),
          size("multiline_bytes", &AgentCategory::multiline_bytes, 1_KiB, 256_KiB, "Maximum size of an event."),
          duration("multiline_timeout", &AgentCategory::multiline_timeout, 100ms, std::chrono::hours(1),
                   "An event at the end of a file is complete if the file does not grow for this time."),
          encoding_key(&AgentCategory::encoding,
                       "raw: lines are delivered as they are. The other values convert them to UTF-8, and remove a "
                       "byte order mark and the carriage return of a line end. A byte order mark at the beginning of "
                       "the file takes precedence. utf-16 without a mark is little-endian."),
          log_format_key(&AgentCategory::format,
                         "cri, docker: the files are logs of containers. An event is the line that the container "
                         "wrote, joined from its parts, without time and stream."),
      });
  return table;
}

const Table<Category>& category_table() {
  static const Table<Category> table(
      "receiver.category", true, "How categories are written. The first table with a matching pattern applies.",
      {
          texts("match", &Category::match, "Patterns for categories; * matches any characters.")
              .needed()
              .like("[\"error_log\"]"),
          choice<Category, FileMode, FileMode>("mode", &Category::mode,
                                               {{"chunks", FileMode::chunks}, {"plain", FileMode::plain}},
                                               "chunks: files <dir>/<category>/<category>-YYYY-MM-DD_NNNNNN and a link "
                                               "<category>_current to the open one. plain: one file <dir>/<category>."),
          size("chunk_max", &Category::chunk_max, 4_KiB, kTiB,
               "Close a chunk when it holds this much, measured before compression."),
          duration("chunk_interval", &Category::chunk_interval, 100ms, kDay,
                   "Close a chunk when it is older than this."),
          choice<Category, Compress, Compress>(
              "compress", &Category::compress,
              {{"none", Compress::none}, {"gzip", Compress::gzip}, {"zstd", Compress::zstd}},
              "Compression of the files, which then end in .gz or .zst. Each commit is a separate gzip "
              "member or zstd frame."),
          choice<Category, MessageFormat, MessageFormat>(
              "format", &Category::format, {{"raw", MessageFormat::raw}, {"json", MessageFormat::json}},
              "How MQTT messages become lines. raw: the payload, with newlines and backslashes escaped. "
              "json: one JSON object."),
          flag("envelope", &Category::envelope,
               "Write each event as a JSON object with its time, origin and identity. Takes precedence over `format`."),
          duration("retain_age", &Category::retain_age, 1s, 3650 * kDay,
                   "Delete closed chunks that are older than this. Default: receiver.retain_age.")
              .like("\"7d\"")
              .formerly("keep"),
          size("retain_size", &Category::retain_size, 4_KiB, kTiB,
               "Maximum size of the category. Beyond it, or if the disk is nearly full, its oldest closed chunks are "
               "deleted.")
              .like("\"1GiB\"")
              .formerly("max"),
          size("quota", &Category::quota, 4_KiB, kTiB,
               "Size of the category at which receiver.on_quota applies to its events.")
              .like("\"2GiB\""),
      });
  return table;
}

const Table<Receiver>& receiver_table() {
  static const Table<Receiver> table(
      "receiver", false, "Accepts events from other nodes and writes events to files.",
      {
          text("link", &Receiver::link, "Address to listen on for other nodes: \"host:port\" or \"[::]:port\".")
              .like("\"[::]:3706\""),
          text("lsd", &Receiver::lsd,
               "Address to listen on for clients of the LSD protocol, which has neither TLS nor "
               "authentication.")
              .like("\"127.0.0.1:3701\""),
          text<Receiver>("dir", &Receiver::dir,
                         "Output directory. Without it, the node only relays events, and the route target \"files\" "
                         "is not available.")
              .like("\"/var/lib/posthouse/events\""),
          flag("tls", &Receiver::tls, "Use TLS for `link`. Default: true if there is a [tls] table.").like("true"),
          flag("insecure_plain", &Receiver::insecure_plain,
               "Allow listening without TLS on addresses other than loopback."),
          integer("connections_max", &Receiver::connections_max, 1, 100'000,
                  "Maximum number of connections. Further ones are refused."),
          integer<Receiver, uint32_t>("categories_max", &Receiver::categories_max, 1, 1'000'000,
                                      "Maximum number of categories. Events of further categories are refused."),
          integer("peer_categories_max", &Receiver::peer_categories_max, 1, 1'000'000,
                  "Maximum number of categories that one node, or one token of an input, may create. Events of "
                  "further ones go to the node's dead letters, or are refused. Default: half of categories_max.")
              .like("5000"),
          size("memory_max", &Receiver::memory_max, 1_MiB, 64_GiB,
               "Memory for received events that are not yet on disk, over all connections; frames that are still "
               "arriving use as much again. When it is used up, senders are throttled.")
              .formerly("memory"),
          size("staging_max", &Receiver::staging_max, 1_MiB, 1024_GiB,
               "Disk space for batches that senders with dedup = \"strict\" have not yet published. When "
               "it is used up, these senders wait."),
          duration("stream_ttl", &Receiver::stream_ttl, std::chrono::hours(1), 365 * kDay,
                   "Time without events after which the deduplication state of a stream is deleted."),
          duration<Receiver, std::optional<Duration>>(
              "retain_age", &Receiver::retain_age, 1s, 3650 * kDay,
              "Delete closed chunks that are older than this, unless a named consumer needs them.")
              .like("\"7d\"")
              .formerly("keep"),
          size<Receiver, std::optional<Bytes>>(
              "retain_size", &Receiver::retain_size, 1_MiB, {kTiB.value * 1024},
              "Maximum size of all categories. Beyond it, or if the disk is nearly full, the oldest closed chunks "
              "are deleted.")
              .like("\"50GiB\"")
              .formerly("max"),
          size<Receiver, std::optional<Bytes>>(
              "consumer_lag_max", &Receiver::consumer_lag_max, 1_MiB, {kTiB.value * 1024},
              "Size of the newest chunks of each category that stay in spite of retain_age and retain_size, for as "
              "long as a named consumer has not confirmed them, even on a full disk. Half of it raises an alarm. "
              "Default: all unconfirmed chunks stay until the disk is nearly full.")
              .like("\"10GiB\""),
          size<Receiver, std::optional<Bytes>>(
              "quota", &Receiver::quota, 1_MiB, {kTiB.value * 1024},
              "Size of all categories together at which on_quota applies to all events.")
              .like("\"80GiB\""),
          choice<Receiver, OnQuota, OnQuota>(
              "on_quota", &Receiver::on_quota, {{"block", OnQuota::block}, {"dead_letter", OnQuota::dead_letter}},
              "Handling of events beyond receiver.quota or the quota of their category. block: they "
              "wait at their senders until there is space. dead_letter: they go to the dead letters of "
              "their senders.")
              .formerly("over_quota"),
          choice<Receiver, Timezone, Timezone>("timezone", &Receiver::timezone,
                                               {{"local", Timezone::local}, {"utc", Timezone::utc}},
                                               "Time zone of the dates in the names of chunks."),
      },
      {"category", "peer"});
  return table;
}

const Table<Peer>& peer_table() {
  static const Table<Peer> table(
      "receiver.peer", true,
      "Rights of the nodes that send events over TLS; the first table with a matching name applies. Without a table, "
      "a node may send every category, and relay the nodes that have signed for it. A reload applies changes.",
      {
          text("name", &Peer::name,
               "Pattern for certificate names (CN); * matches any characters. A certificate without a role "
               "(subject O=posthouse, OU=node) is refused unless a table names it; \"*\" alone does not "
               "name it.")
              .needed()
              .like("\"relay-1\""),
          texts("categories", &Peer::categories,
                "Patterns for categories that the peer may send; events of other categories wait there. "
                "Default: all.")
              .like("[\"clicks\", \"app_*\"]"),
          texts("topics", &Peer::topics,
                "Topic filters for the MQTT messages that the peer may send, also through a relay; others wait "
                "at their sender. {node} stands for the name in its certificate. Default: all.")
              .like("[\"shops/{node}/#\"]"),
          texts("relays", &Peer::relays,
                "Origins for which the peer is trusted without their signed statement, and whose `send_commands` it "
                "may use: \"*\" for all, patterns for certificate names that have connected to this node, or node "
                "ids. Default: it relays only the nodes that have signed for it.")
              .like("[\"*\"]"),
          texts("commands", &Peer::commands,
                "Topic filters of this node's broker that the peer may get over its link, also through a relay. {node} "
                "stands for the name in its certificate. Default: none.")
              .like("[\"shops/{node}/#\"]"),
          duration(
              "command_expiry", &Peer::command_expiry, 1s, 30 * kDay,
              "Time for which a command without an expiry of its own waits for the peer. Required with `commands`: "
              "\"1h\" suits commands that must not run late, and \"30d\" mirrored topics."),
          texts("relay_commands", &Peer::relay_commands,
                "Patterns for the names of gateways whose commands the peer may carry, and so read. Default: none.")
              .like("[\"shop-*\"]"),
          texts("send_commands", &Peer::send_commands,
                "Topic filters of this node's broker in which the peer's own messages may become commands for other "
                "gateways. Its other messages reach only MQTT clients. {node} stands for the name in its certificate. "
                "Default: none.")
              .like("[\"shops/+/prices\"]"),
          text("node_id", &Peer::node_id,
               "Node id that belongs to this certificate. By default, a node id belongs to the first certificate "
               "name that used it. Set this after a node was renamed.")
              .like("\"0123456789abcdef0123456789abcdef\""),
      });
  return table;
}

/// Reads { mqtt = "template" } or { upstream = "name", topic = "template", strip = "prefix" }.
void read_target_table(const Value& value, const Field& field, Target& target) {
  const Entry* mqtt = value.find("mqtt");
  const Entry* upstream = value.find("upstream");
  const Entry* topic = value.find("topic");
  const Entry* strip = value.find("strip");
  const Entry* qos_max = value.find("qos_max");
  const Entry* envelope = value.find("envelope");
  if (envelope && !mqtt) {
    field.error(envelope->place, "`envelope` in a target is for { mqtt = ... }",
                "write it in [[upstream]], or in [[receiver.category]] for files");
    target.kind = Target::Kind::mqtt;
    return;
  }
  if ((!mqtt && !upstream) ||
      value.entries.size() !=
          (mqtt ? 1U + (envelope ? 1 : 0) : 1U + (topic ? 1 : 0) + (strip ? 1 : 0) + (qos_max ? 1 : 0))) {
    field.error(
        value.place,
        "a target is an upstream's name, \"files\", { mqtt = \"topic template\" } or { upstream = \"name\", topic "
        "= \"topic template\" }");
    target.kind = Target::Kind::mqtt;
    return;
  }
  const Field to{field.table, "to", field.out};
  target.kind = mqtt ? Target::Kind::mqtt : Target::Kind::upstream;
  const Value& named = mqtt ? mqtt->value : upstream->value;
  if (to.expect(named, Value::Kind::string, mqtt ? "a topic template" : "an upstream's name")) target.text = named.text;
  if (topic && to.expect(topic->value, Value::Kind::string, "a topic template")) target.topic = topic->value.text;
  if (strip && to.expect(strip->value, Value::Kind::string, "a text")) target.strip = strip->value.text;
  if (envelope && to.expect(envelope->value, Value::Kind::boolean, "true or false"))
    target.envelope = envelope->value.boolean;
  if (qos_max) target.qos_max = read_integer(qos_max->value, {field.table, "to.qos_max", field.out}, 1, 2);
}

void read_target(const Value& value, const Field& field, Route& row) {
  Target& target = row.to.emplace_back();
  if (value.is(Value::Kind::table)) return read_target_table(value, field, target);
  if (field.expect(value, Value::Kind::string, "an array of upstream names, \"files\" or { mqtt = ... }"))
    target.text = value.text;
  if (target.text == "files") target.kind = Target::Kind::files;
}

std::string write_target(const Target& target) {
  if (target.kind == Target::Kind::mqtt)
    return "{ mqtt = " + in_quotes(target.text) + (target.envelope ? ", envelope = true }" : " }");
  if (target.topic.empty() && target.strip.empty() && !target.qos_max) return in_quotes(target.name());
  return "{ upstream = " + in_quotes(target.text) +
         (target.topic.empty() ? "" : ", topic = " + in_quotes(target.topic)) +
         (target.strip.empty() ? "" : ", strip = " + in_quotes(target.strip)) +
         (target.qos_max ? ", qos_max = " + std::to_string(*target.qos_max) : "") + " }";
}

Key<Route> to_key() {
  return Key<Route>{
      "to",
      "array",
      "",
      "Targets: names of upstreams, \"files\", or { mqtt = \"topic template\" } with {topic}, "
      "{category}, {sender} (certified name of the node where the event entered), {origin} (its site), {site} and "
      "{node} (of this node). An upstream with protocol = \"mqtt\" may have a template without {sender}: "
      "{ upstream = \"hq\", topic = \"site1/{topic}\", strip = "
      "\"sensors/\" }, where strip is removed from the beginning of the topic. qos_max = 1 there lowers QoS 2. { mqtt "
      "= \"...\", envelope = true } publishes each event as a JSON object with its origin. "
      "Each target has its own position in the queue and does not delay the others.",
      [](Route& row, const Value& v, const Field& f) {
        if (!f.expect(v, Value::Kind::array, "an array of targets")) return;
        for (const Value& item : v.items) read_target(item, f, row);
      },
      [](const Route& row) {
        std::string out;
        for (const Target& t : row.to) out += (out.empty() ? "" : ", ") + write_target(t);
        return out.empty() ? out : "[" + out + "]";
      },
      "[\"fra\", \"files\"]",
      true};
}

const Table<Route>& route_table() {
  static const Table<Route> table(
      "route", true,
      "Sends events of categories and topics to targets. A route without categories and topics "
      "takes all events that match no other route; it is required if [agent], [receiver] or [[input]] "
      "exists.",
      {
          text("name", &Route::name, "Name of the route in metrics, status and on disk.").needed().like("\"payments\""),
          texts("categories", &Route::categories,
                "Patterns for categories; * matches any characters. If several match, a pattern without * has "
                "precedence, then the one with the longest text before its first *. Two equal patterns are "
                "an error.")
              .like("[\"payments_*\"]"),
          texts("topics", &Route::topics,
                "MQTT topic filters, which can have {node} and {site}. A message goes to every route with a matching "
                "filter.")
              .like("[\"pos/+/payment\"]"),
          to_key(),
          choice<Route, Ack, Ack>(
              "ack", &Route::ack, {{"local", Ack::local}, {"far", Ack::far}},
              "When a source file or PUBLISH is released. local: when the next node (for MQTT: this "
              "node) has the events on disk. far: when the last node on the path to every target has "
              "them on disk. With local, a spare copy stays until then as long as there is space."),
          integer("priority", &Route::priority, 0, 9,
                  "On a link to another node, routes with a higher priority are sent first. The others keep a share. "
                  "Above 0, events never wait for a batch of `upstream.metered`."),
          choice<Route, Forward, Forward>(
              "forward", &Route::forward, {{"all", Forward::all}, {"subscribed", Forward::subscribed}},
              "For a route with topics and one upstream. all: send all messages. subscribed: store "
              "and send only messages with a subscriber at the remote node. Offline sessions count as "
              "subscribers. During an outage, the last known subscriptions apply. Other messages are "
              "acknowledged as if the route did not exist.")
              .formerly("when", {{"always", "all"}}),
          text("category", &Route::category, "Category of events made from MQTT messages. Default: the route's name.")
              .like("\"payments\""),
          choice<Route, std::optional<MessageFormat>, MessageFormat>(
              "format", &Route::format, {{"raw", MessageFormat::raw}, {"json", MessageFormat::json}},
              "How MQTT messages of this route become lines. Default: the format of "
              "[[receiver.category]].")
              .like("\"json\""),
          text("time_key", &Route::time_key,
               "Member of JSON lines that has their own time: RFC 3339, or seconds, milliseconds, microseconds or "
               "nanoseconds since 1970. It applies where the lines enter, from files or from an [[input]].")
              .like(R"("timestamp")"),
          drop_scope_key(),
      },
      {"spool", "filter"});
  return table;
}

const Table<Spool>& spool_table() {
  static const Table<Spool> table(
      "route.spool", false, "Limits of the queue of a route; may be written spool = { size_max = \"20GiB\" }.",
      {
          size("size_max", &Spool::size_max, 1_MiB, {kTiB.value * 1024},
               "Maximum number of bytes that wait for one target, without bytes in flight. Default: "
               "limited only by the disk.")
              .like("\"20GiB\"")
              .formerly("max"),
          duration("expire_after", &Spool::expire_after, 1s, 3650 * kDay,
                   "Maximum time that events wait for an upstream, counted while the node runs and accurate "
                   "to 1/32. Older events are dropped and counted.")
              .like("\"7d\"")
              .formerly("keep"),
          choice<Spool, OnFull, OnFull>(
              "on_full", &Spool::on_full,
              {{"block", OnFull::block}, {"drop_oldest", OnFull::drop_oldest}, {"drop_newest", OnFull::drop_newest}},
              "Handling of new events at size_max. block: the route accepts no events for any target; source "
              "files wait where they are. drop_oldest, drop_newest: events for an upstream are dropped "
              "and counted, and its receiver gets a gap marker; targets on this node still block.")
              .formerly("full"),
          integer(
              "copies", &Spool::copies, 1, 2,
              "Number of nodes that store an event from the network before it is acknowledged. With 2, another core "
              "of the cluster has a copy, and delivers it if this node fails. Source files are not copied. "
              "Default: 2 in a cluster whose sessions have replicas, otherwise 1.")
              .like("2"),
      });
  return table;
}

const Table<Tls>& tls_table() {
  static const Table<Tls> table(
      "tls", false, "Certificate of this node. Other nodes must have a certificate of the same authority.",
      {
          text("ca", &Tls::ca, "File with the certificates of the authorities (PEM).")
              .needed()
              .like("\"/etc/posthouse/tls/ca.crt\""),
          text("cert", &Tls::cert,
               "File with this node's certificate and any intermediate certificates (PEM). Required, unless the node "
               "enrols in a fleet.")
              .like("\"/etc/posthouse/tls/node.crt\""),
          text("key", &Tls::key, "File with the private key (PEM). Required with `cert`.")
              .like("\"/etc/posthouse/tls/node.key\""),
          text("crl", &Tls::crl,
               "File with the revocation lists of the authorities (PEM). If a list has expired, all "
               "certificates of its authority are refused; an alarm precedes that. SIGHUP reads this file and the "
               "three above "
               "again, and closes only the connections that they would refuse.")
              .like("\"/etc/posthouse/tls/ca.crl\""),
          choice<Tls, TlsClock, TlsClock>(
              "clock", &Tls::clock, {{"strict", TlsClock::strict}, {"floor", TlsClock::floor}},
              "Time for checking the certificates of peers. strict: the clock. floor: while the clock is before the "
              "start date of `cert`, as after a start in 1970, end dates are compared with that date, and start dates "
              "are not checked. In a fleet, floor also accepts a certificate that is valid at the signed time of the "
              "manager."),
      });
  return table;
}

const Table<Api>& api_table() {
  static const Table<Api> table(
      "api", false, "HTTP API.",
      {
          text("socket", &Api::socket,
               "Unix socket for the command line. Default under systemd: "
               "\"/run/posthouse/api.sock\"; else `api.sock` in node.data_dir.")
              .like("\"/run/posthouse/api.sock\""),
          text("bind", &Api::bind,
               "Address of the dashboard and the API. Programs need an API key: "
               "`posthouse api-keys add`.")
              .like("\"127.0.0.1:18083\""),
          flag("tls", &Api::tls, "Use TLS for `bind`. Default: true if there is a [tls] table.").like("true"),
          flag("insecure_plain", &Api::insecure_plain, "Allow listening without TLS on addresses other than loopback."),
          texts("hosts", &Api::hosts,
                "Further names that the Host header of a request may have; * matches any text. IP addresses, "
                "localhost, and the names of node, machine and certificate are always accepted.")
              .like("[\"mqtt.example\"]"),
      });
  return table;
}

const Table<Log>& log_table() {
  static const Table<Log> table("log", false, "Logging.",
                                {
                                    choice<Log, LogLevel, LogLevel>("level", &Log::level,
                                                                    {{"trace", LogLevel::trace},
                                                                     {"debug", LogLevel::debug},
                                                                     {"info", LogLevel::info},
                                                                     {"warn", LogLevel::warn},
                                                                     {"error", LogLevel::error},
                                                                     {"off", LogLevel::off}},
                                                                    "Minimum log level."),
                                });
  return table;
}

void read_routes(const Value& root, Settings& into, Diagnostics& out) {
  read_rows(root, "route", route_table(), into.routes, out);
  const Entry* routes = root.find("route");
  for (size_t i = 0; i < into.routes.size(); ++i) {
    if (const Value* spool = table_at(routes->value.items[i], "spool", "route.spool", out))
      spool_table().read(*spool, into.routes[i].spool, out);
    read_rows(routes->value.items[i], "filter", filter_table(), into.routes[i].filters, out);
  }
}

}  // namespace

void keep_fixed(const Settings& running, Settings& fresh) {
  node_table().keep(fresh.node, running.node);
  keep_fixed_broker(running.broker, fresh.broker);
  cluster_table().keep(fresh.cluster, running.cluster);
  cluster_store_table().keep(fresh.cluster.store, running.cluster.store);
}

std::string write_settings(const Settings& from) {
  std::string out;
  node_table().write(from.node, out);
  agent_table().write(from.agent, out);
  if (from.agent) agent_category_table().write(from.agent->categories, out);
  if (from.agent) tree_table().write(from.agent->directories, out);
  receiver_table().write(from.receiver, out);
  if (from.receiver) category_table().write(from.receiver->categories, out);
  if (from.receiver) peer_table().write(from.receiver->peers, out);
  write_inputs(from.inputs, out);
  write_upstreams(from.upstreams, out);
  for (const Route& route : from.routes) {
    route_table().write(route, out);
    spool_table().write(route.spool, out);
    filter_table().write(route.filters, out);
  }
  listener_table().write(from.listeners, out);
  tls_table().write(from.tls, out);
  api_table().write(from.api, out);
  log_table().write(from.log, out);
  write_broker(from.broker, out);
  write_access(from.broker.access, out);
  cluster_table().write(from.cluster, out);
  cluster_store_table().write(from.cluster.store, out);
  write_fleet(from.fleet, out);
  if (from.system) write_system(*from.system, out);
  return out;
}

const std::vector<TableInfo>& schema() {
  static const std::vector<TableInfo> tables = [] {
    std::vector<TableInfo> out = {node_table().info(), agent_table().info(),    agent_category_table().info(),
                                  tree_table().info(), receiver_table().info(), category_table().info(),
                                  peer_table().info()};
    for (TableInfo& t : input_tables()) out.push_back(std::move(t));
    for (TableInfo& t : upstream_tables()) out.push_back(std::move(t));
    for (TableInfo t : {route_table().info(), spool_table().info(), filter_table().info(), listener_table().info(),
                        tls_table().info(), api_table().info(), log_table().info()})
      out.push_back(std::move(t));
    for (TableInfo& t : broker_tables()) out.push_back(std::move(t));
    for (TableInfo& t : access_tables()) out.push_back(std::move(t));
    out.push_back(cluster_table().info());
    out.push_back(cluster_store_table().info());
    for (TableInfo& t : fleet_tables()) out.push_back(std::move(t));
    for (TableInfo& t : system_tables()) out.push_back(std::move(t));
    return out;
  }();
  return tables;
}

void read_settings(const Value& root, Settings& into, Diagnostics& out) {
  for (const Entry& e : root.entries) {
    bool known = false;
    for (const TableInfo& t : schema()) known |= t.path == e.key;
    if (!known) report_unknown("", e, out);
  }
  if (const Value* t = table_at(root, "node", "node", out)) node_table().read(*t, into.node, out);
  if (const Value* t = table_at(root, "agent", "agent", out)) {
    agent_table().read(*t, into.agent.emplace(), out);
    read_rows(*t, "category", agent_category_table(), into.agent->categories, out);
    read_rows(*t, "directory", tree_table(), into.agent->directories, out);
  }
  if (const Value* t = table_at(root, "receiver", "receiver", out)) {
    receiver_table().read(*t, into.receiver.emplace(), out);
    read_rows(*t, "category", category_table(), into.receiver->categories, out);
    read_rows(*t, "peer", peer_table(), into.receiver->peers, out);
  }
  read_inputs(root, into.inputs, out);
  read_upstreams(root, into.upstreams, out);
  read_routes(root, into, out);
  read_rows(root, "listener", listener_table(), into.listeners, out);
  if (const Value* t = table_at(root, "tls", "tls", out)) tls_table().read(*t, into.tls.emplace(), out);
  if (const Value* t = table_at(root, "api", "api", out)) api_table().read(*t, into.api, out);
  if (const Value* t = table_at(root, "log", "log", out)) log_table().read(*t, into.log, out);
  if (const Value* t = table_at(root, "broker", "broker", out)) {
    read_broker(*t, into.broker, out);
    read_access(*t, into.broker.access, out);
  }
  if (const Value* t = table_at(root, "cluster", "cluster", out)) {
    cluster_table().read(*t, into.cluster, out);
    if (const Value* store = table_at(*t, "store", "cluster.store", out))
      cluster_store_table().read(*store, into.cluster.store, out);
  }
  if (const Value* t = table_at(root, "fleet", "fleet", out)) read_fleet(*t, into.fleet, out);
  if (const Value* t = table_at(root, "system", "system", out)) read_system(*t, into.system.emplace(), out);
}

}  // namespace ph::settings
