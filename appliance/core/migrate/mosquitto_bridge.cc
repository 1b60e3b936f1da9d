#include "core/migrate/mosquitto_bridge.h"

#include <algorithm>
#include <array>

#include "base/ascii.h"
#include "core/security/acl.h"

namespace ph::migrate {
namespace {

struct SharedTopic {
  std::string pattern, direction = "out", qos = "0", local, remote;
  bool incoming() const { return direction != "out"; }
  bool outgoing() const { return direction != "in"; }
};

SharedTopic parse_topic(std::string_view line) {
  SharedTopic out;
  for (std::string* part : {&out.pattern, &out.direction, &out.qos, &out.local, &out.remote}) {
    if (part != &out.pattern && line.starts_with('#')) break;
    const std::string_view word = take_word(line);
    if (!word.empty()) *part = word == "\"\"" ? std::string_view() : word;
  }
  out.direction = ascii_lower(out.direction);
  return out;
}

/// Names of upstreams and routes have letters, digits, '.', '_' and '-'.
std::string name_of(const std::string& bridge) {
  std::string out = bridge.substr(0, 48);
  for (char& c : out)
    if (!is_alnum_or(c, "._-")) c = '-';
  return out.empty() || out.front() == '-' || out.front() == '.' || out.front() == '_' ? "bridge" + out : out;
}

class BridgeWriter {
 public:
  explicit BridgeWriter(const MosquittoBridge& bridge)
      : o_(bridge.options), name_(name_of(bridge.name)), faults_(bridge.faults) {}

  std::vector<std::string> write(TomlOutput& to) {
    std::vector<SharedTopic> topics;
    for (const MosquittoOption& o : o_.rows) {
      if (o.name != "topic") continue;
      const SharedTopic& t = topics.emplace_back(parse_topic(o.value));
      if ((t.direction != "in" && t.direction != "out" && t.direction != "both") ||
          (t.qos != "0" && t.qos != "1" && t.qos != "2"))
        faults_.push_back(o.about("the direction is in, out or both, and the QoS 0, 1 or 2"));
    }
    upstream();
    std::ranges::move(o_.differences(to_), std::back_inserter(faults_));
    for (const SharedTopic& t : topics)
      if (t.incoming()) subscription(t);
    routes(topics);
    to.append(to_, faults_);
    return std::move(faults_);
  }

 private:
  /// Returns whether the bridge uses TLS.
  bool check_encryption() {
    const auto refuse = [this](std::string_view option, std::string_view why) {
      if (o_.has(option)) faults_.push_back(o_.find(option)->about(why));
    };
    const bool trusts = o_.has("bridge_cafile") || o_.flag("bridge_tls_use_os_certs", false);
    if (!trusts)
      for (const char* option : {"bridge_capath", "bridge_certfile", "bridge_keyfile"})
        refuse(option, "TLS needs a `bridge_cafile` with the authorities of the broker");
    if (o_.has("bridge_cafile") && o_.flag("bridge_tls_use_os_certs", false))
      to_.note("only the authorities in `ca` are trusted, not those of the system");
    if (const std::string version = o_.text("bridge_tls_version"); version != "tlsv1.1" && version != "tlsv1.2")
      refuse("bridge_tls_version", "a bridge also accepts TLS 1.2");
    return trusts || o_.has("bridge_capath") || o_.has("bridge_certfile") || o_.has("bridge_psk");
  }

  void upstream() {
    to_.table("[[upstream]]");
    const bool tls = check_encryption();
    to_.key("name", toml_text(name_));
    to_.key("protocol", "\"mqtt\"");
    std::vector<std::string> brokers = addresses(tls ? "mqtts://" : "mqtt://");
    const std::vector<std::string> others(brokers.begin() + std::min<ptrdiff_t>(1, std::ssize(brokers)), brokers.end());
    brokers.resize(brokers.size() - others.size());
    to_.key("addresses", toml_list(brokers));
    if (!others.empty())
      to_.note("add " + toml_list(others) + " to `addresses` only if the brokers are a cluster with common sessions");
    if (!tls) to_.key("insecure_plain", "true");
    const bool v5 = o_.text("bridge_protocol_version") == "mqttv50";
    to_.key("mqtt_version", v5 ? "\"5\"" : "\"3.1.1\"");
    first("client_id", {"remote_clientid", "clientid"});
    first("username", {"remote_username", "username"});
    first("password", {"remote_password", "password"});
    first("ca", {"bridge_cafile"});
    first("cert", {"bridge_certfile"});
    first("key", {"bridge_keyfile"});
    if (const auto seconds = o_.number("keepalive_interval"); seconds && *seconds > 0)
      to_.key("keep_alive", "\"" + std::to_string(std::min<int64_t>(*seconds, 65'535)) + "s\"");
    if (!o_.flag("try_private", true) && !v5) to_.key("bridge_flag", "false");
    if (tls) first("alpn", {"bridge_alpn"});
    if (o_.flag("cleansession", false)) to_.key("clean_session", "true");
    if (!o_.flag("bridge_outgoing_retain", true)) to_.key("retain", "false");
    if (const auto bytes = o_.number("bridge_max_packet_size"); bytes && *bytes > 0)
      to_.key("packet_max", "\"" + std::to_string(std::clamp<int64_t>(*bytes, 64, 256 << 20)) + "B\"");
    state();
  }

  /// Mosquitto publishes the state of a bridge unless it is turned off.
  void state() {
    std::string topic = o_.text("notification_topic"), id = o_.text("remote_clientid");
    const bool local_only = o_.flag("notifications_local_only", false);
    if (!o_.flag("notifications", true)) return;
    if (id.empty()) id = o_.text("clientid");
    if (id.empty() || id.find_first_of("+#{/") != id.npos) id = "{node}-" + name_;
    if (topic.empty()) topic = "$SYS/broker/connection/" + id + "/state";
    to_.key("state_topic", toml_text(topic));
    if (local_only) to_.key("state_remote", "false");
  }

  /// Writes the value of the first option that is set.
  void first(std::string_view key, std::initializer_list<std::string_view> options) {
    std::string value;
    for (const std::string_view option : options)
      if (std::string text = o_.text(option); value.empty()) value = std::move(text);
    if (!value.empty()) to_.key(key, toml_text(value));
  }

  std::vector<std::string> addresses(const std::string& scheme) {
    std::vector<std::string> out;
    for (const MosquittoOption& o : o_.rows)
      for (std::string_view rest = o.value;
           (o.name == "address" || o.name == "addresses") && !rest.empty() && !rest.starts_with('#');) {
        const std::string word(take_word(rest));
        out.push_back(scheme + word + (word.contains(':') ? "" : ":1883"));
      }
    return out;
  }

  /// Returns the keys that replace the prefix `from` by `to`; the pattern "" is one topic that gets another name.
  static std::vector<std::pair<std::string, std::string>> renamed(const SharedTopic& topic, const std::string& from,
                                                                  const std::string& to) {
    if (topic.pattern.empty()) return {{"topic", toml_text(to)}};
    std::vector<std::pair<std::string, std::string>> out;
    if (!from.empty() || !to.empty()) out.emplace_back("topic", toml_text(to + "{topic}"));
    if (!from.empty()) out.emplace_back("strip", toml_text(from));
    return out;
  }

  void subscription(const SharedTopic& topic) {
    to_.table("[[upstream.subscribe]]");
    to_.key("filter", toml_text(topic.remote + topic.pattern));
    to_.key("qos", topic.qos);
    for (const auto& [key, value] : renamed(topic, topic.remote, topic.local)) to_.key(key, value);
  }

  /// Filters with equal targets share a route, so that a message that fits several of them is sent once. Overlapping
  /// ones get the lower of their limits of the QoS. QoS 0 becomes 1, because it can lose events.
  void routes(const std::vector<SharedTopic>& topics) {
    struct Found {
      std::string target;
      std::vector<std::string> filters{};
      bool qos_2 = false;
    };
    std::vector<Found> found;
    for (const SharedTopic& t : topics) {
      if (!t.outgoing()) continue;
      std::string target = "{ upstream = " + toml_text(name_);
      for (const auto& [key, value] : renamed(t, t.local, t.remote)) target += ", " + key + " = " + value;
      const bool qos_2 = t.qos == "2";
      const auto known = std::ranges::find_if(found, [&](const Found& f) {
        const auto overlaps = [&](const std::string& filter) {
          return security::intersects(filter, t.local + t.pattern);
        };
        return f.target == target && (f.qos_2 == qos_2 || std::ranges::any_of(f.filters, overlaps));
      });
      Found& route = known == found.end() ? found.emplace_back(Found{.target = target, .qos_2 = qos_2}) : *known;
      route.filters.push_back(t.local + t.pattern);
      route.qos_2 = route.qos_2 && qos_2;
    }
    for (size_t i = 0; i < found.size(); ++i) {
      to_.table("[[route]]");
      to_.key("name", toml_text(name_ + (i == 0 ? "" : "-" + std::to_string(i + 1))));
      to_.key("topics", toml_list(found[i].filters));
      to_.key("to", "[" + found[i].target + (found[i].qos_2 ? "" : ", qos_max = 1") + " }]");
    }
  }

  const MosquittoOptions& o_;
  TomlOutput to_{"Mosquitto"};
  const std::string name_;
  std::vector<std::string> faults_;
};

}  // namespace

std::vector<std::string> write_bridge(const MosquittoBridge& bridge, TomlOutput& to) {
  return BridgeWriter(bridge).write(to);
}

}  // namespace ph::migrate
