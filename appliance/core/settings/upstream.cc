#include "core/settings/upstream.h"

#include <re2/re2.h>

#include <algorithm>
#include <set>

#include "core/settings/address.h"
#include "core/settings/http_upstream.h"
#include "core/settings/kafka_upstream.h"
#include "core/settings/key.h"
#include "core/settings/message_max.h"
#include "core/settings/mqtt_upstream_keys.h"
#include "core/settings/proxy.h"
#include "core/settings/rows.h"
#include "core/settings/s3_upstream.h"
#include "core/settings/server_url.h"
#include "core/settings/syslog_upstream.h"

namespace ph::settings {
namespace {

void read_address(const Value& value, const Field& field, Upstream& row) {
  static const Table<Address> table(
      "upstream.addresses", false, "",
      {text("address", &Address::address, "").needed(), integer("weight", &Address::weight, 1, 1000, "")});
  Address address;
  if (value.is(Value::Kind::table))
    table.read(value, address, field.out);
  else if (field.expect(value, Value::Kind::string, "an array of \"host:port\" or { address = ..., weight = ... }"))
    address.address = value.text;
  row.addresses.push_back(std::move(address));
}

Key<Upstream> addresses_key() {
  return Key<Upstream>{
      "addresses",
      "array",
      "",
      "Receivers: \"host:port\" or { address = \"host:port\", weight = n }. With protocol = \"mqtt\" or "
      "\"http\": URLs of the servers, for example \"mqtts://hq.example:8883\" or "
      "\"https://log.example/in/{category}\". HTTP servers are tried in this order. Their URLs can "
      "contain {category}, {site}, {node} and {batch}, an id that is the same when events are sent "
      "again. Several MQTT brokers must be one cluster with common sessions; otherwise messages are "
      "lost when the node changes to another one. With protocol = \"kafka\": some brokers of the cluster, as "
      "\"kafka://host:9092\" or, with TLS, \"kafkas://host:9093\". With protocol = \"syslog\": "
      "\"syslog://host:514\" or, with TLS, \"syslogs://host:6514\". With protocol = \"s3\": the endpoint without the "
      "bucket, such as \"https://s3.eu-central-1.amazonaws.com\".",
      [](Upstream& row, const Value& v, const Field& f) {
        if (!f.expect(v, Value::Kind::array, "an array of addresses")) return;
        for (const Value& item : v.items) read_address(item, f, row);
      },
      [](const Upstream& row) {
        std::string out;
        for (const Address& a : row.addresses)
          out += (out.empty() ? "" : ", ") + (a.weight == 1 ? in_quotes(without_query(a.address))
                                                            : "{ address = " + in_quotes(without_query(a.address)) +
                                                                  ", weight = " + std::to_string(a.weight) + " }");
        return out.empty() ? out : "[" + out + "]";
      },
      "[\"fra-1:3706\", { address = \"fra-2:3706\", weight = 2 }]",
      true};
}

void read_hash(const Value& value, const Field& field, Balance& balance) {
  static constexpr std::string_view kShape =
      "{ hash = { prefix = \":\" } }, { hash = { regex = \"...\" } } or "
      "{ hash = { topic_level = n } }";
  const Entry* hash = value.entries.size() == 1 ? value.find("hash") : nullptr;
  if (!hash || !hash->value.is(Value::Kind::table) || hash->value.entries.size() != 1) {
    field.error(value.place, field.name() + " must be \"round_robin\", " + std::string(kShape));
    return;
  }
  const Entry& by = hash->value.entries.front();
  if (by.key == "topic_level") {
    balance.by = Balance::By::hash_topic_level;
    if (auto n = read_integer(by.value, field, 1, limits::kTopicLevelsMax)) balance.level = static_cast<uint32_t>(*n);
  } else if (by.key == "prefix" || by.key == "regex") {
    balance.by = by.key == "prefix" ? Balance::By::hash_prefix : Balance::By::hash_regex;
    if (field.expect(by.value, Value::Kind::string, "a string")) balance.text = by.value.text;
  } else {
    field.error(by.place, "unknown key `" + by.key + "` in a hash", "write " + std::string(kShape));
    return;
  }
  if (balance.by == Balance::By::hash_prefix && balance.text.empty() && by.value.is(Value::Kind::string))
    field.error(by.value.place, "a prefix ends at something: it cannot be empty");
  if (balance.by != Balance::By::hash_regex) return;
  const RE2 pattern(balance.text, RE2::Quiet);
  if (!pattern.ok()) field.error(by.value.place, "the regular expression is wrong: " + pattern.error());
}

Key<Upstream> balance_key() {
  return {"balance",
          "string or table",
          "\"round_robin\", { hash = { prefix | regex | topic_level } }",
          "How lines are distributed over the receivers. Default: by origin and category, which keeps the order of "
          "each log. round_robin: batches in turn, without an order, for a log that is too fast for one connection. "
          "hash: by a hash of each event.",
          [](Upstream& row, const Value& v, const Field& f) {
            if (v.is(Value::Kind::table))
              read_hash(v, f, row.balance);
            else if (read_choice(v, f, {"round_robin"}))
              row.balance.by = Balance::By::round_robin;
          },
          [](const Upstream& row) {
            const Balance& b = row.balance;
            if (b.by == Balance::By::category) return std::string();
            if (b.by == Balance::By::round_robin) return in_quotes("round_robin");
            const std::string hash = b.by == Balance::By::hash_topic_level ? "topic_level = " + std::to_string(b.level)
                                     : b.by == Balance::By::hash_prefix    ? "prefix = " + in_quotes(b.text)
                                                                           : "regex = " + in_quotes(b.text);
            return "{ hash = { " + hash + " } }";
          },
          "\"round_robin\"",
          false};
}

Key<Upstream> rate_key() {
  return {"rate",
          "rate or table",
          "\"8MiB/s\", { \"HH:MM-HH:MM\" = \"1MiB/s\", default = \"unlimited\" }",
          "Maximum bytes per second over all receivers. A table sets it by local time of day; \"off\" "
          "sends no events. With protocol = \"mqtt\" also messages per second: \"100msg/s\".",
          [](Upstream& row, const Value& v, const Field& f) { read_rate_schedule(v, f, row.rate); },
          [](const Upstream& row) { return write_rate_schedule(row.rate); },
          "\"8MiB/s\"",
          false};
}

Key<Upstream> upstream_proxy_key() {
  return {"proxy",
          "string",
          "",
          "HTTP proxy that makes the connections (CONNECT): \"http://host:port\" or "
          "\"http://user:password@host:port\". TLS goes through it to the receiver.",
          [](Upstream& row, const Value& v, const Field& f) {
            if (!f.expect(v, Value::Kind::string, "a URL")) return;
            if (const auto url = parse_proxy_url(v.text); !url && !v.text.empty())
              return f.error(v.place, f.name() + " " + url.error());
            row.proxy = v.text;
          },
          [](const Upstream& row) { return row.proxy.empty() ? std::string() : in_quotes(without_login(row.proxy)); },
          "\"http://proxy.example:3128\"",
          false};
}

Key<Upstream> message_max_key() {
  Key<Upstream> key =
      size("message_max", &Upstream::message_max, 1_KiB, 64_MiB,
           "Maximum size of one event; a larger one becomes a dead letter. For Kafka it also limits a batch of "
           "records, and must not exceed max.message.bytes of the topics. Syslog splits a larger message instead, by "
           "default above 8,000 bytes. HTTP, LSD and S3 have no limit by default.");
  key.show = [](const Upstream& row) {
    const std::optional<Bytes> limit = message_max_of(row);
    return limit ? in_quotes(format_size(*limit)) : std::string();
  };
  return key;
}

std::vector<Key<Upstream>> link_keys() {
  return {
      text("name", &Upstream::name, "Name of the upstream in routes. \"files\" is reserved.").needed().like("\"fra\""),
      addresses_key(),
      choice<Upstream, Protocol, Protocol>(
          "protocol", &Upstream::protocol,
          {{"link", Protocol::link},
           {"lsd", Protocol::lsd},
           {"mqtt", Protocol::mqtt},
           {"http", Protocol::http},
           {"kafka", Protocol::kafka},
           {"syslog", Protocol::syslog},
           {"s3", Protocol::s3}},
          "link: posthouse's own protocol. lsd: the LSD protocol, which has no TLS and delivers at "
          "least once. mqtt: any MQTT broker. http: an HTTP server that takes lines, Loki, Elasticsearch or OTLP. "
          "kafka: a cluster of Kafka. syslog: RFC 5424 over TCP or TLS, which has no acknowledgement. s3: a bucket of "
          "AWS S3 or a compatible server."),
      flag("envelope", &Upstream::envelope,
           "Send each event as a JSON object with its time, origin and identity. Not for protocol = \"link\". Default "
           "for S3: true."),
      message_max_key(),
      balance_key(),
      size("window_max", &Upstream::window_max, 256_KiB, 1_GiB,
           "Maximum number of unacknowledged bytes over all receivers; they are held in memory. On a "
           "slow link fewer bytes are in flight, so that new events are not delayed.")
          .formerly("window"),
      rate_key(),
      integer("connections", &Upstream::connections, 1, 16,
              "Connections to each address. On a link, `balance` distributes events over them as over "
              "addresses. Default with protocol = \"lsd\": 4, each with one request in flight. With "
              "protocol = \"http\": requests at a time. With \"s3\": uploads at a time, by default 8."),
      choice<Upstream, LinkCompress, LinkCompress>(
          "compress", &Upstream::compress,
          {{"none", LinkCompress::none},
           {"zstd", LinkCompress::zstd},
           {"auto", LinkCompress::automatic},
           {"gzip", LinkCompress::gzip}},
          "Compression on the link. auto: up to 1 MiB/s always, and above that while events are waiting and a receiver "
          "takes less than 32 MiB/s. With protocol = \"lsd\": gzip or, by default, none. With \"http\" and \"kafka\" "
          "also zstd, which is the default of \"s3\"."),
      flag("metered", &Upstream::metered,
           "Trade latency for fewer bytes: events of routes without a `priority` wait up to 30 s for a batch, and "
           "heartbeats, reports and requests for plans are rarer."),
      duration("connect_timeout", &Upstream::connect_timeout, 100ms, 60s,
               "Timeout for the first connection to each address of a name. After a timeout it grows, up to 16 s. The "
               "lookup of the name has 15 s in addition."),
      upstream_proxy_key(),
      duration("request_timeout", &Upstream::request_timeout, 1s, std::chrono::hours(1),
               "Timeout without progress after which the events of a receiver go to another one. Half of it ends a "
               "connection whose packets TCP repeats in vain."),
      flag("tls", &Upstream::tls,
           "Use TLS. Default: true if there is a [tls] table. For servers with URLs, the URL decides.")
          .like("true"),
      flag("insecure_plain", &Upstream::insecure_plain,
           "Allow connections without TLS to addresses other than loopback."),
      text("server_name", &Upstream::server_name,
           "Name that the certificates of the receivers must contain. Default: the host in the "
           "address.")
          .like("\"fra-1\""),
  };
}

std::vector<Key<Failover>> failover_keys() {
  return {
      duration("resume_timeout", &Failover::resume_timeout, 100ms, std::chrono::hours(1),
               "Time to wait for a lost receiver to return before its unacknowledged events go to "
               "another one. Default: 5 s for MQTT messages and with a hash, otherwise 3 minutes.")
          .like("\"30s\""),
      choice<Failover, Dedup, Dedup>(
          "dedup", &Failover::dedup, {{"fast", Dedup::fast}, {"strict", Dedup::strict}},
          "fast: events that go to another receiver after resume_timeout may arrive twice, and are "
          "counted. strict: no event arrives twice, at the cost of one more round trip and sync: "
          "receivers stage events, and only one of them publishes. Exception: if an event is cut "
          "differently after a crash, because its lines continued or line_max changed, both "
          "versions arrive; counted as recut."),
      duration("strict_give_up", &Failover::strict_give_up, 1s, std::chrono::hours(24 * 365),
               "With dedup = \"strict\": maximum time to wait for an unreachable receiver that may have "
               "published events. They then go to another receiver and are counted as maybe_duplicate. "
               "Default: no limit.")
          .like("\"24h\""),
  };
}

std::vector<Key<ServerLogin>> login_keys() {
  return {
      text("username", &ServerLogin::username, "User name at the server.").like("\"gw-17\""),
      secret("password", &ServerLogin::password,
             "Password or, for brokers that accept one in its place, a token. { file = \"...\" } names a file that is "
             "read for each connection. A newline at its end is ignored.")
          .like("{ file = \"/etc/posthouse/hq.password\" }"),
      secret("token", &ServerLogin::token, "Bearer token of HTTP requests; may be in a file like the password.")
          .like("{ file = \"/etc/posthouse/log.token\" }"),
      text("ca", &ServerLogin::ca, "File with the certificates of the authorities of the server (PEM)."),
      text("cert", &ServerLogin::cert,
           "File with a certificate that the node presents to the server (PEM). Default: none.")
          .like("\"/etc/posthouse/tls/hq.crt\""),
      text("key", &ServerLogin::key, "File with the private key of `cert` (PEM).")
          .like("\"/etc/posthouse/tls/hq.key\""),
  };
}

const Table<Upstream>& upstream_table() {
  static const Table<Upstream> table("upstream", true,
                                     "A named set of receivers that serve the same purpose; routes send events to it.",
                                     [] {
                                       std::vector<Key<Upstream>> keys = link_keys();
                                       for (Key<Failover>& key : failover_keys())
                                         keys.push_back(part(&Upstream::failover, std::move(key)));
                                       for (Key<ServerLogin>& key : login_keys())
                                         keys.push_back(part(&Upstream::login, std::move(key)));
                                       for (Key<MqttUpstream>& key : mqtt_upstream_keys())
                                         keys.push_back(part(&Upstream::mqtt, std::move(key)));
                                       for (Key<HttpUpstream>& key : http_keys())
                                         keys.push_back(part(&Upstream::http, std::move(key)));
                                       for (Key<KafkaUpstream>& key : kafka_keys())
                                         keys.push_back(part(&Upstream::kafka, std::move(key)));
                                       for (Key<S3Upstream>& key : s3_keys())
                                         keys.push_back(part(&Upstream::s3, std::move(key)));
                                       for (Key<SyslogUpstream>& key : syslog_keys())
                                         keys.push_back(part(&Upstream::syslog, std::move(key)));
                                       return keys;
                                     }(),
                                     {"subscribe"});
  return table;
}

std::string_view name_of(Protocol protocol) {
  switch (protocol) {
    case Protocol::link:
      return "link";
    case Protocol::lsd:
      return "lsd";
    case Protocol::mqtt:
      return "mqtt";
    case Protocol::http:
      return "http";
    case Protocol::kafka:
      return "kafka";
    case Protocol::syslog:
      return "syslog";
    case Protocol::s3:
      return "s3";
  }
  return "";
}

void check_file(const std::string& path, std::string_view key, const At& at, Diagnostics& out) {
  if (!path.empty() && (path[0] != '/' || path.find('\0') != path.npos))
    out.error(at.place(key), "`upstream." + std::string(key) + "` must be an absolute path");
}

void check_url(const Upstream& upstream, const std::string& text, Place place, Diagnostics& out) {
  if (upstream.protocol == Protocol::kafka && text.contains(','))
    return out.error(place, "`upstream.addresses` has several brokers in one text", "write a text for each one");
  const std::string scheme(upstream.protocol == Protocol::s3 ? "http" : name_of(upstream.protocol));
  const auto url = upstream.protocol == Protocol::mqtt ? parse_server_url(text, {"mqtt", "mqtts", "ws", "wss"})
                                                       : parse_server_url(text, {scheme, scheme + "s"});
  if (!url) return out.error(place, "`upstream.addresses`: " + in_quotes(text.substr(0, 80)) + ": " + url.error());
  if (upstream.protocol == Protocol::syslog && url->path != "/")
    return out.error(place, "the address of a syslog server has no path");
  const auto host = parse_host_port(url->address, false);
  if (url->tls() || upstream.insecure_plain || (host && host->is_loopback())) return;
  out.error(place, "upstream: " + in_quotes(without_query(text)) + " would be used without TLS",
            "write " + url->scheme + "s://, or set `insecure_plain = true` here to allow it");
}

}  // namespace

const std::vector<KeyUse>& key_uses() {
  using enum Protocol;
  static const std::vector<KeyUse> uses = {
      {"balance", {link}},
      {"metered", {link}},
      {"window_max", {link, lsd, mqtt, kafka}},
      {"resume_timeout", {link}},
      {"dedup", {link}},
      {"strict_give_up", {link}},
      {"connections", {link, lsd, http, s3}},
      {"compress", {link, lsd, http, kafka, s3}},
      {"tls", {link, lsd}},
      {"server_name", {link, mqtt, http, syslog, s3}},
      {"username", {mqtt, http, kafka, s3}},
      {"password", {mqtt, http, kafka, s3}},
      {"token", {http, s3}},
      {"ca", {mqtt, http, kafka, syslog, s3}},
      {"cert", {mqtt, http, kafka, syslog, s3}},
      {"key", {mqtt, http, kafka, syslog, s3}},
      {"mqtt_version", {mqtt}},
      {"client_id", {mqtt}},
      {"keep_alive", {mqtt}},
      {"session_expiry", {mqtt}},
      {"qos", {mqtt}},
      {"bridge_flag", {mqtt}},
      {"inflight_max", {mqtt}},
      {"packet_max", {mqtt}},
      {"clean_session", {mqtt}},
      {"retain", {mqtt}},
      {"alpn", {mqtt}},
      {"state_topic", {link, mqtt}},
      {"state_remote", {link, mqtt}},
      {"subscribe", {link, mqtt}},
      {"format", {http}},
      {"headers", {http, s3}},
      {"labels", {http}},
      {"answers_with_page", {http}},
      {"otlp_records", {http}},
      {"fields", {http, s3}},
      {"batch_max", {http, s3}},
      {"batch_interval", {http, s3}},
      {"envelope", {lsd, mqtt, http, kafka, syslog, s3}},
      {"proxy", {link, lsd, mqtt, http, syslog, s3}},
      {"connect_timeout", {link, lsd, mqtt, http, syslog, s3}},
      {"topic", {kafka}},
      {"partition_key", {kafka}},
      {"sasl", {kafka}},
      {"message_max", {lsd, http, kafka, syslog, s3}},
      {"framing", {syslog}},
      {"bucket", {s3}},
      {"prefix", {s3}},
      {"region", {s3}},
      {"path_style", {s3}},
      {"credentials_file", {s3}},
      {"layout", {s3}},
  };
  return uses;
}

void check_key_uses(const Upstream& upstream, const At& at, Diagnostics& out) {
  if (upstream.rate.in_messages && upstream.protocol != Protocol::mqtt)
    out.error(at.place("rate"), "a `rate` in messages is for `protocol = \"mqtt\"`",
              "write bytes per second: \"8MiB/s\"");
  for (const KeyUse& use : key_uses()) {
    if (!at.has(use.key) || std::ranges::find(use.protocols, upstream.protocol) != use.protocols.end()) continue;
    std::string names;
    for (const Protocol p : use.protocols) names += (names.empty() ? "" : " or ") + in_quotes(name_of(p));
    out.error(at.place(use.key), "`upstream." + std::string(use.key) + "` is for `protocol = " + names + "`" +
                                     (use.protocols.size() == 1 ? " alone" : ""));
  }
}

void check_servers(Upstream& upstream, const At& at, Diagnostics& out) {
  std::set<std::string_view> seen;
  bool tls = false;
  for (size_t i = 0; i < upstream.addresses.size(); ++i) {
    const std::string& text = upstream.addresses[i].address;
    check_url(upstream, text, at.item("addresses", i), out);
    if (!seen.insert(text).second)
      out.error(at.item("addresses", i), "address " + in_quotes(without_query(text)) + " is there twice");
    tls = tls || ServerUrl{text.substr(0, text.find(':'))}.tls();
  }
  upstream.tls = tls;
  const ServerLogin& login = upstream.login;
  check_file(login.ca, "ca", at, out);
  check_file(login.cert, "cert", at, out);
  check_file(login.key, "key", at, out);
  check_file(login.password.file, "password", at, out);
  check_file(login.token.file, "token", at, out);
  check_file(upstream.s3->credentials_file, "credentials_file", at, out);
  if (login.cert.empty() != login.key.empty())
    out.error(at.place(login.cert.empty() ? "key" : "cert"), "`cert` and `key` are given together or not at all");
  if (!login.cert.empty() && !tls)
    out.error(at.place("cert"), "`cert` needs an address with TLS", "certificates are presented only over TLS");
  if (upstream.protocol == Protocol::http) check_http_upstream(upstream, at, out);
  if (upstream.protocol == Protocol::kafka) check_kafka_upstream(upstream, at, out);
  if (upstream.protocol == Protocol::s3) check_s3_upstream(upstream, at, out);
}

std::vector<TableInfo> upstream_tables() {
  return {upstream_table().info(), upstream_subscribe_table().info()};
}

void write_upstreams(const std::vector<Upstream>& from, std::string& out) {
  for (const Upstream& upstream : from) {
    upstream_table().write(upstream, out);
    upstream_subscribe_table().write(upstream.mqtt.subscriptions, out);
  }
}

void read_upstreams(const Value& root, std::vector<Upstream>& into, Diagnostics& out) {
  read_rows(root, "upstream", upstream_table(), into, out);
  const Entry* rows = root.find("upstream");
  for (size_t i = 0; i < into.size(); ++i)
    read_rows(rows->value.items[i], "subscribe", upstream_subscribe_table(), into[i].mqtt.subscriptions, out);
}

}  // namespace ph::settings
