// [[upstream]]: receivers of other nodes, and servers of other products. Each protocol has keys of its own, which are
// in one file with their checks.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/limits.h"
#include "base/time.h"
#include "core/settings/access.h"
#include "core/settings/at.h"
#include "core/settings/diagnostic.h"
#include "core/settings/indirect.h"
#include "core/settings/mqtt_upstream.h"
#include "core/settings/rate.h"

namespace ph::settings {

struct HttpUpstream;
struct KafkaUpstream;
struct S3Upstream;
struct SyslogUpstream;
struct TableInfo;
struct Settings;

struct Address {
  std::string address;  // "host:port"; of a server: its URL
  uint32_t weight = 1;
  bool operator==(const Address&) const = default;
};
struct Balance {
  enum class By : uint8_t { category, round_robin, hash_prefix, hash_regex, hash_topic_level };
  By by = By::category;
  std::string text;    // delimiter or regular expression
  uint32_t level = 0;  // of the topic
  bool operator==(const Balance&) const = default;
};
enum class Protocol : uint8_t { link, lsd, mqtt, http, kafka, syslog, s3 };
enum class Dedup : uint8_t { fast, strict };
enum class LinkCompress : uint8_t { none, zstd, automatic, gzip };  // gzip: not with protocol link
/// A text that is written in the configuration, or the path of the file that contains it.
struct Secret {
  std::string text;
  std::string file;
  bool empty() const { return text.empty() && file.empty(); }
  bool operator==(const Secret&) const = default;
};
/// For servers of other products: how this node logs in there, and which servers it trusts.
struct ServerLogin {
  std::string username;
  Secret password;
  Secret token;
  std::string ca{kSystemAuthorities};
  std::string cert;  // empty: the node presents no certificate
  std::string key;
  bool operator==(const ServerLogin&) const = default;
};
/// When the events of a lost receiver of a link go to another one.
struct Failover {
  std::optional<Duration> resume_timeout;  // nullopt: it depends on the kind of events
  Dedup dedup = Dedup::fast;
  std::optional<Duration> strict_give_up;  // with dedup = strict; nullopt: never
  bool operator==(const Failover&) const = default;
};
struct Upstream {
  std::string name;
  std::vector<Address> addresses;
  Protocol protocol = Protocol::link;
  Balance balance;
  Bytes window_max{limits::kWindowDefault};
  RateSchedule rate;
  uint32_t connections = 1;  // per address; parse() sets 4 for protocol lsd if the key is missing
  LinkCompress compress = LinkCompress::automatic;
  bool metered = false;
  Duration connect_timeout = 1s;
  std::string proxy;  // URL (proxy.h); empty: none
  Duration request_timeout = limits::kRequestTimeout;
  Failover failover;
  std::optional<bool> tls;  // always set after parse()
  bool insecure_plain = false;
  std::string server_name;  // empty: the host of the address
  ServerLogin login;        // protocols with servers
  bool envelope = false;
  std::optional<Bytes> message_max;  // nullopt: the default of the protocol
  MqttUpstream mqtt;
  Indirect<HttpUpstream> http;  // protocol http
  Indirect<KafkaUpstream> kafka;
  Indirect<S3Upstream> s3;
  Indirect<SyslogUpstream> syslog;
  bool operator==(const Upstream&) const = default;
};

/// Returns true for protocols of other products whose addresses are URLs.
inline bool has_servers(Protocol protocol) {
  return protocol != Protocol::link && protocol != Protocol::lsd;
}

/// A key of [[upstream]] that is only for some protocols.
struct KeyUse {
  std::string_view key;
  std::vector<Protocol> protocols;
};
const std::vector<KeyUse>& key_uses();

/// Tables of upstreams, for the schema.
std::vector<TableInfo> upstream_tables();
void write_upstreams(const std::vector<Upstream>& from, std::string& out);
void read_upstreams(const Value& root, std::vector<Upstream>& into, Diagnostics& out);

/// Reports keys that are for other protocols.
void check_key_uses(const Upstream& upstream, const At& at, Diagnostics& out);
/// Checks an upstream with has_servers(): its URLs, TLS and login.
void check_servers(Upstream& upstream, const At& at, Diagnostics& out);
/// Checks a bridge with all routes to it, and sets defaults.
void check_mqtt_upstream(const Settings& settings, Upstream& upstream, const At& at, Diagnostics& out);

}  // namespace ph::settings
