#include "core/settings/broker.h"

#include "codec/mqtt/text.h"
#include "core/settings/access.h"
#include "core/settings/key.h"
#include "core/settings/rows.h"
#include "core/settings/settings.h"

namespace ph::settings {
namespace {

std::vector<std::string_view> inner() {
  std::vector<std::string_view> out = {"rewrite", "auto_subscribe"};
  out.insert(out.end(), std::begin(kAccessInner), std::end(kAccessInner));
  return out;
}

/// A key that holds a topic filter. The filter is checked after its placeholders are replaced.
template <class Row>
Key<Row> filter_text(std::string_view name, std::string Row::* member, std::string_view doc) {
  Key<Row> key = text(name, member, doc);
  key.read = [member](Row& row, const Value& v, const Field& f) {
    if (!f.expect(v, Value::Kind::string, "a topic filter")) return;
    row.*member = v.text;
    if (!mqtt::filter_valid(v.text) || v.text.starts_with("$exclusive/") || v.text.starts_with("$delayed/"))
      f.error(v.place, f.name() + " is no topic filter: \"" + v.text + "\"",
              "+ and # stand for whole levels, # for the last one");
  };
  return key;
}

const Table<Rewrite>& rewrite_table() {
  static const Table<Rewrite> table(
      "broker.rewrite", true,
      "Replaces topics of clients before any other processing. The first matching rule applies.",
      {
          choice<Rewrite, Rewrite::On, Rewrite::On>(
              "on", &Rewrite::on,
              {{"publish", Rewrite::On::publish}, {"subscribe", Rewrite::On::subscribe}, {"both", Rewrite::On::both}},
              "Apply the rule to topics that clients publish to, to filters that they subscribe to, or "
              "to both."),
          filter_text("from", &Rewrite::from, "Topic filter. It is compared level by level.")
              .needed()
              .like("\"old/+/#\""),
          text("to", &Rewrite::to,
               "New topic. {1} to {9} are the levels that the wildcards matched, %c is the client id, %u "
               "the user name.")
              .needed()
              .like("\"new/{1}/{2}\""),
      });
  return table;
}

const Table<AutoSubscribe>& auto_subscribe_table() {
  static const Table<AutoSubscribe> table(
      "broker.auto_subscribe", true, "Subscription that each client gets when it connects.",
      {
          filter_text("filter", &AutoSubscribe::filter, "Topic filter; %c is the client id, %u the user name.")
              .needed()
              .like("\"inbox/%c\""),
          integer("qos", &AutoSubscribe::qos, 0, 2, "Maximum QoS of the subscription."),
          flag("no_local", &AutoSubscribe::no_local, "Do not send a client its own messages."),
          flag("retain_as_published", &AutoSubscribe::retain_as_published, "Keep the retain flag of messages."),
          integer("retain_handling", &AutoSubscribe::retain_handling, 0, 2,
                  "Send retained messages 0: at each connection, 1: if the subscription is new, 2: never."),
      });
  return table;
}

const Table<Broker>& broker_table() {
  static const Table<Broker> table(
      "broker", false, "Limits and options of the MQTT broker.",
      {
          integer("workers", &Broker::workers, 0, 256,
                  "Number of threads. 0: one per core, at most the CPU limit of the control group.")
              .needs_restart(&Broker::workers),
          size<Broker, Bytes>("packet_max", &Broker::packet_max, 1_KiB, 256_MiB, "Maximum packet size."),
          duration<Broker, Duration>("connect_timeout", &Broker::connect_timeout, 1s, 600s,
                                     "Maximum time between the connection and the CONNECT packet."),
          duration<Broker, Duration>(
              "keep_alive_max", &Broker::keep_alive_max, 1s, 65'535s,
              "Maximum keep-alive of clients of version 5. Clients that request a longer one, or none, "
              "get this value."),
          integer<Broker, uint32_t>("inflight_max", &Broker::inflight_max, 1, 65'535,
                                    "Maximum number of unacknowledged QoS 1 and 2 messages to a client."),
          integer<Broker, std::optional<uint32_t>>(
              "mqueue_messages_max", &Broker::mqueue_messages_max, 0, 10'000'000,
              "Maximum number of messages that wait for a client. Beyond it, QoS 0 messages and then "
              "the oldest messages are dropped and counted. If the queue of a connected client is over "
              "half full, its publishers are throttled first, for at most 5 s in a row and only while "
              "the queue becomes shorter. Default: 1000 in memory; QoS 1 and 2 continue on disk, within "
              "the disk budget.")
              .like("1000"),
          size<Broker, std::optional<Bytes>>("mqueue_bytes_max", &Broker::mqueue_bytes_max, 64_KiB, {kTiB.value},
                                             "Maximum size of the messages that wait for a client. Default: 8 MiB in "
                                             "memory; QoS 1 and 2 continue on disk.")
              .like("\"8MiB\""),
          integer<Broker, uint32_t>("topic_levels_max", &Broker::topic_levels_max, 1, 65'535,
                                    "Maximum number of levels in a topic or filter."),
          integer<Broker, uint32_t>(
              "wildcard_levels_max", &Broker::wildcard_levels_max, 1, 65'535,
              "Filters with up to this number of levels may have \"+\" at any levels. Longer filters with \"+\" may "
              "use 64 "
              "different sets of such levels on each worker until the node restarts; SUBACK refuses further sets. Each "
              "additional level "
              "can double the time that a PUBLISH takes if clients subscribe to many such filters."),
          integer<Broker, uint32_t>("topic_alias_max", &Broker::topic_alias_max, 0, 65'535,
                                    "Maximum number of topic aliases of a connection."),
          integer<Broker, uint32_t>("client_id_max", &Broker::client_id_max, 23, 65'535,
                                    "Maximum length of a client id, in bytes."),
          integer<Broker, uint32_t>("awaiting_rel_max", &Broker::awaiting_rel_max, 1, 65'535,
                                    "The Receive Maximum: with more unacknowledged messages, a client is slowed down. "
                                    "An MQTT 5 client with more that await PUBREL is disconnected."),
          duration<Broker, std::optional<Duration>>(
              "session_expiry", &Broker::session_expiry, 0s, 3650 * kDay,
              "Time after which the session of a disconnected client of version 3 is deleted. Downtime of the broker "
              "does not count, and a new value also applies to clients that are offline. Default: no expiry.")
              .like("\"30d\""),
          choice<Broker, Durability, Durability>(
              "durability", &Broker::durability, {{"fsync", Durability::fsync}, {"lazy", Durability::lazy}},
              "fsync: QoS 1 and 2 messages for persistent sessions, subscriptions of these sessions, "
              "and retained messages are acknowledged when they are on disk. lazy: they are "
              "acknowledged at once and written within a second."),
          integer<Broker, uint32_t>(
              "sessions_max", &Broker::sessions_max, 1, 100'000'000,
              "Maximum number of sessions, online and offline. At this limit and at the next two, a new session "
              "replaces the one that has been offline longest, of the user with the most offline sessions. A session "
              "with messages is replaced only if you have changed this value, and raises an alarm. If none can be "
              "replaced, the new client is refused. Unless this value "
              "is raised, offline sessions are also limited to one for each 8 KiB of "
              "broker.overload_protection.memory_max."),
          integer<Broker, uint32_t>(
              "sessions_per_user_max", &Broker::sessions_per_user_max, 0, 100'000'000,
              "Maximum number of sessions of one user. All anonymous clients of a mountpoint count as one user. "
              "0: 80 % of sessions_max, but at least 1000."),
          integer<Broker, uint32_t>(
              "sessions_per_address_max", &Broker::sessions_per_address_max, 0, 100'000'000,
              "Maximum number of sessions whose clients connected last from the same IPv4 address or IPv6 /64 "
              "network. Behind a load balancer without `proxy_protocol`, all clients have one address. 0: 50 % of "
              "sessions_max, but at least 1000."),
          integer<Broker, uint32_t>("subscriptions_max", &Broker::subscriptions_max, 1, 10'000'000,
                                    "Maximum number of subscriptions of a client."),
          integer<Broker, uint32_t>("qos_max", &Broker::qos_max, 0, 2, "Maximum QoS."),
          flag<Broker, bool>("retain_available", &Broker::retain_available,
                             "Allow clients to publish retained messages."),
          flag<Broker, bool>("payload_format_check", &Broker::payload_format_check,
                             "Refuse messages that declare a UTF-8 payload but do not contain valid UTF-8."),
          text<Broker>("response_information", &Broker::response_information,
                       "Topic prefix for responses, sent to clients that request it. %c is the client id, %u the "
                       "user name.")
              .like("\"answers/%c/\""),
          choice<Broker, Overlapping, Overlapping>(
              "overlapping_subscriptions", &Broker::overlapping_subscriptions,
              {{"once", Overlapping::once}, {"each", Overlapping::each}},
              "If a message matches several subscriptions of a client, send it once or once for each "
              "subscription.")
              .formerly("overlapping"),
          integer<Broker, uint32_t>(
              "delayed_max", &Broker::delayed_max, 0, 10'000'000,
              "Maximum number of delayed messages, which clients publish to $delayed/<seconds>/<topic>."),
          duration<Broker, Duration>("sys_interval", &Broker::sys_interval, 0s, kDay,
                                     "Interval of the statistics below $SYS. 0s: off."),
          integer<Broker, uint32_t>(
              "retained_max", &Broker::retained_max, 0, 100'000'000,
              "Maximum number of retained messages. A client of MQTT 3 whose message with QoS 1 or 2 has no room is "
              "disconnected. If you change this value, its message is delivered instead, but not kept."),
          integer<Broker, uint32_t>(
              "retained_per_user_max", &Broker::retained_per_user_max, 0, 100'000'000,
              "Maximum number of retained messages that one user has published; all anonymous clients of a "
              "mountpoint count as one user. At this limit, topics that have a retained message can still be "
              "updated and cleared. A retained message to another topic is treated as at retained_max. "
              "0: 80 % of retained_max, but at least 1000."),
          choice<Broker, SharedStrategy, SharedStrategy>(
              "shared_strategy", &Broker::shared_strategy,
              {{"round_robin", SharedStrategy::round_robin},
               {"random", SharedStrategy::random},
               {"sticky", SharedStrategy::sticky},
               {"hash_clientid", SharedStrategy::hash_clientid},
               {"hash_topic", SharedStrategy::hash_topic},
               {"local", SharedStrategy::local}},
              "How a shared subscription selects the member that gets a message. Connected members come "
              "first. local: prefer members on the publisher's thread."),
      },
      inner());
  return table;
}

}  // namespace

namespace {

/// Returns true if a template with placeholders is a valid topic; "x" replaces each placeholder.
bool template_valid(std::string_view text) {
  return mqtt::utf8_valid(text) && mqtt::topic_valid(text) && text.size() <= UINT16_MAX;
}

void check_rewrite(const Rewrite& row, const Value& table, Diagnostics& out) {
  const Entry* to = table.find("to");
  if (!to || !to->value.is(Value::Kind::string) || row.from.empty()) return;
  if (!template_valid(row.to))
    return out.error(to->value.place, "`to` is " + in_quotes(row.to.substr(0, 80)) + ", which is no topic",
                     "at least one character, and no + and #: wildcards come in by {1} to {9}");
  size_t wildcards = 0;
  for (size_t i = 0; i < row.from.size(); ++i) wildcards += row.from[i] == '+' || row.from[i] == '#';
  for (size_t i = row.to.find('{'); i != row.to.npos; i = row.to.find('{', i + 1)) {
    const std::string_view word = std::string_view(row.to).substr(i, 3);
    if (word.size() < 3 || word[2] != '}' || word[1] < '0' || word[1] > '9') continue;
    if (static_cast<size_t>(word[1] - '0') > wildcards || word[1] == '0')
      out.error(to->value.place, "`to` has " + std::string(word) + ", but `from` has " + std::to_string(wildcards) +
                                     (wildcards == 1 ? " wildcard" : " wildcards"));
  }
}

void check_auto_subscribe(const AutoSubscribe& row, const Value& table, Diagnostics& out) {
  const Entry* no_local = table.find("no_local");
  if (no_local && row.no_local && mqtt::shared_filter(row.filter))
    out.error(no_local->value.place,
              "`no_local` and the shared filter " + in_quotes(row.filter.substr(0, 80)) + " exclude each other",
              "a shared subscription may pass a message to any member, including its publisher");
}

template <class Row>
void check_rows(const Value& broker, std::string_view key, const std::vector<Row>& rows,
                void (*check)(const Row&, const Value&, Diagnostics&), Diagnostics& out) {
  const Entry* written = broker.find(key);
  for (size_t i = 0; i < rows.size(); ++i) check(rows[i], written->value.items[i], out);
}

}  // namespace

std::vector<TableInfo> broker_tables() {
  return {broker_table().info(), rewrite_table().info(), auto_subscribe_table().info()};
}

void keep_fixed_broker(const Broker& running, Broker& fresh) {
  broker_table().keep(fresh, running);
}

void write_broker(const Broker& from, std::string& out) {
  broker_table().write(from, out);
  rewrite_table().write(from.rewrites, out);
  auto_subscribe_table().write(from.auto_subscriptions, out);
}

void read_broker(const Value& broker, Broker& into, Diagnostics& out) {
  broker_table().read(broker, into, out);
  read_rows(broker, "rewrite", rewrite_table(), into.rewrites, out);
  read_rows(broker, "auto_subscribe", auto_subscribe_table(), into.auto_subscriptions, out);
  check_rows(broker, "rewrite", into.rewrites, check_rewrite, out);
  check_rows(broker, "auto_subscribe", into.auto_subscriptions, check_auto_subscribe, out);
  if (const Entry* e = broker.find("response_information");
      e && e->value.is(Value::Kind::string) && !template_valid(into.response_information))
    out.error(e->value.place,
              "`response_information` is " + in_quotes(into.response_information.substr(0, 80)) +
                  ", which no client can publish below",
              "no wildcards, and not empty");
}

}  // namespace ph::settings
