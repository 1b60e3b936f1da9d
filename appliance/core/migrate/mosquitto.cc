#include "core/migrate/mosquitto.h"

#include <algorithm>
#include <set>

#include "core/migrate/mosquitto_bridge.h"
#include "core/migrate/mosquitto_listener.h"
#include "core/migrate/mosquitto_options.h"

namespace ph::migrate {
namespace {

constexpr int64_t kPacketMin = 1024, kPacketMax = 256LL << 20;  // broker.packet_max
constexpr int64_t kQueueBytesMin = 64 * 1024;                   // broker.mqueue_bytes_max
constexpr int64_t kMemoryMin = 64LL << 20;                      // broker.overload_protection.memory_max
constexpr int64_t kDaysMax = 3650;                              // broker.session_expiry
constexpr int64_t kHeadersMax = 64 * 1024;                      // topic and properties beside a payload

std::string seconds(int64_t n) {
  return "\"" + std::to_string(n) + "s\"";
}

std::string bytes(int64_t n) {
  return "\"" + std::to_string(n) + "B\"";
}

/// Returns the duration "14d" as days, rounded up.
int64_t days(const std::string& text) {
  static constexpr std::pair<char, int64_t> kUnits[] = {
      {'h', 1}, {'d', 24}, {'w', 24 * 7}, {'m', 24 * 30}, {'y', 24 * 365}};
  int64_t number = 0;
  for (const char c : text)
    if (c >= '0' && c <= '9' && number < 1'000'000) number = number * 10 + (c - '0');
  for (const auto& [unit, hours] : kUnits)
    if (text.ends_with(unit)) return std::clamp<int64_t>((number * hours + 23) / 24, 1, kDaysMax);
  return kDaysMax;
}

class MosquittoConverter {
 public:
  MosquittoConverter(MosquittoConfig config, const MosquittoFiles& files) : config_(std::move(config)), files_(files) {}

  Result<MosquittoConverted> run() {
    toml_.line("# Converted from a configuration of Mosquitto. `# Mosquitto:` marks differences.");
    toml_.line("# It contains password hashes, so only root and the group posthouse should be able to read it.");
    toml_.table("[node]");
    toml_.line("# name = \"...\"  # default: the host's name");
    toml_.key("data_dir", "\"/var/lib/posthouse\"");
    std::vector<MosquittoRealm> realms;
    for (const MosquittoListener& l : config_.listeners) {
      if (l.port == 0) {
        toml_.note("the listener at the Unix socket " + l.begin.value + " has no equivalent");
        continue;
      }
      PH_ASSIGN(const size_t realm, find_realm(config_, l, files_, realms));
      add_faults(write_listener(config_, l, realms[realm], files_, toml_));
    }
    broker();
    write_realms(realms, toml_);
    for (const MosquittoRealm& realm : realms)
      for (const MosquittoUser& user : realm.users)
        if (!user.fault.empty()) out_.new_passwords.push_back(user.name);
    for (const MosquittoBridge& bridge : config_.bridges) add_faults(write_bridge(bridge, toml_));
    differences();
    out_.toml = toml_.text();
    out_.notes = toml_.notes();
    return std::move(out_);
  }

 private:
  void add_faults(const std::vector<std::string>& faults) {
    for (const std::string& fault : faults)
      if (reported_.insert(fault).second) out_.faults.push_back(fault);
  }

  // --- limits
  void broker() {
    const MosquittoOptions& o = config_.global;
    toml_.table("[broker]");
    const std::string expiry = o.text("persistent_client_expiration");
    toml_.key("session_expiry", "\"" + std::to_string(expiry.empty() ? kDaysMax : days(expiry)) + "d\"");
    toml_.note(
        "a session belongs to its user: others are refused with its client id until `posthouse clients remove` ends "
        "it");
    toml_.key("delayed_max", "0");
    toml_.note("with a higher number, clients could publish to TOPIC through $delayed/SECONDS/TOPIC");
    if (o.flag("allow_duplicate_messages", true)) toml_.key("overlapping_subscriptions", "\"each\"");
    count(o, "max_inflight_messages", "inflight_max", 65'535);
    count(o, "max_queued_messages", "mqueue_messages_max", 10'000'000);
    if (const auto n = o.number("max_queued_bytes"); n && *n > 0)
      toml_.key("mqueue_bytes_max", bytes(std::max(*n, kQueueBytesMin)));
    packets(o);
    if (const auto n = o.number("max_keepalive"); n && *n > 0)
      toml_.key("keep_alive_max", seconds(std::min<int64_t>(*n, 65'535)));
    if (!o.flag("retain_available", true)) toml_.key("retain_available", "false");
    if (const auto n = o.number("sys_interval"); n && *n >= 0)
      toml_.key("sys_interval", seconds(std::min<int64_t>(*n, 86'400)));
    of_all_listeners("max_qos", "qos_max", 2);
    of_all_listeners("max_topic_alias", "topic_alias_max", 65'535);
    if (const auto n = o.number("memory_limit"); n && *n > 0) {
      toml_.table("[broker.overload_protection]");
      toml_.key("memory_max", bytes(std::max(*n, kMemoryMin)));
    }
  }

  /// In Mosquitto, 0 is no limit.
  void count(const MosquittoOptions& o, std::string_view from, std::string_view key, int64_t most) {
    if (const auto n = o.number(from); n && *n >= 0)
      toml_.key(key, std::to_string(*n == 0 ? most : std::min(*n, most)));
  }

  void packets(const MosquittoOptions& o) {
    const auto packet = o.number("max_packet_size"), payload = o.number("message_size_limit");
    int64_t most = payload > 0 ? std::min(*payload, kPacketMax) + kHeadersMax : 0;
    if (packet > 0 && (most == 0 || *packet < most)) most = *packet;
    toml_.key("packet_max", most == 0 ? "\"1MiB\"" : bytes(std::clamp(most, kPacketMin, kPacketMax)));
    if (most == 0) toml_.note("packets had no limit; clients that send larger ones are disconnected");
    if (payload > 0)
      toml_.note("`message_size_limit` becomes a limit of the whole packet, with 64 KiB more for topic and properties");
  }

  void of_all_listeners(std::string_view option, std::string_view key, int64_t most) {
    int64_t least = most + 1;
    for (const MosquittoListener& l : config_.listeners)
      if (const auto n = l.options.number(option); n >= 0) least = std::min({least, *n, most});
    if (least > most) return;
    toml_.key(key, std::to_string(least));
    if (config_.listeners.size() > 1)
      toml_.note("the lowest `" + std::string(option) + "` applies to all listeners here");
  }

  // --- other options
  void differences() {
    toml_.line("");
    config_.global.differences(toml_);
    for (const MosquittoOption& o : config_.idle)
      toml_.note(o.about("it has no effect, because no `listener` precedes it in its file"));
    std::string ignored;
    const auto examine = [&ignored](const MosquittoOptions& section) {
      for (const MosquittoOption& o : section.rows)
        if (mosquitto_option(o.name)->effect == MosquittoOptionKind::Effect::none &&
            !(", " + ignored + ",").contains(", " + o.name + ","))
          ignored += (ignored.empty() ? "" : ", ") + o.name;
    };
    examine(config_.global);
    for (const MosquittoListener& l : config_.listeners) examine(l.options);
    for (const MosquittoBridge& b : config_.bridges) examine(b.options);
    if (!ignored.empty()) toml_.note("without equivalent, and without effect on clients: " + ignored);
  }

  MosquittoConfig config_;
  const MosquittoFiles& files_;
  TomlOutput toml_{"Mosquitto"};
  std::set<std::string> reported_;
  MosquittoConverted out_;
};

}  // namespace

Result<MosquittoConverted> convert_mosquitto(const std::string& path, const MosquittoFiles& files) {
  PH_ASSIGN(MosquittoConfig config, read_mosquitto_config(path, files));
  return MosquittoConverter(std::move(config), files).run();
}

}  // namespace ph::migrate
