#include "core/migrate/mosquitto.h"

#include <algorithm>
#include <map>
#include <span>

#include "core/migrate/mosquitto_access.h"
#include "core/migrate/mosquitto_bridge.h"

namespace ph::migrate {
namespace {

constexpr int64_t kPacketMin = 1024, kPacketMax = 256LL << 20;  // broker.packet_max
constexpr int64_t kQueueBytesMin = 64 * 1024;                   // broker.mqueue_bytes_max
constexpr int64_t kMemoryMin = 64LL << 20;                      // broker.overload_protection.memory_max
constexpr int64_t kDaysMax = 3650;                              // broker.session_expiry
constexpr int64_t kHeadersMax = 64 * 1024;                      // topic and properties beside a payload

/// An option without equivalent. A note appears unless it has the value that changes nothing.
struct Difference {
  std::string_view option, harmless, text;
};
constexpr Difference kDifferences[] = {
    {"accept_protocol_versions", "3, 4, 5", "all versions of MQTT are accepted"},
    {"allow_zero_length_clientid", "true", "clients without a client id are accepted"},
    {"auth_plugin", "", "plugins are not supported; see [broker.http], [broker.http_authz] and [broker.jwt]"},
    {"bind_interface", "", "write the address of the interface into `bind`"},
    {"bridge_bind_address", "", "the system chooses the address"},
    {"bridge_capath", "", "put the certificates of this directory into one file and name it in `ca`"},
    {"bridge_identity", "", "bridges have no pre-shared keys; use a certificate or a password"},
    {"bridge_insecure", "false", "the name of the broker is always checked; see `server_name`"},
    {"capath", "", "put the certificates of this directory into one file and name it in `tls.ca`"},
    {"clientid_prefixes", "", "client ids are not restricted; [[broker.acl]] can restrict rights by client id"},
    {"http_dir", "", "files are not served"},
    {"local_username", "", "messages of the bridge have no local user, and no rules apply to them"},
    {"max_inflight_bytes", "0", "only the number of messages in flight has a limit"},
    {"plugin", "", "plugins are not supported; see [broker.http], [broker.http_authz] and [broker.jwt]"},
    {"plugin_load", "", "plugins are not supported; see [broker.http], [broker.http_authz] and [broker.jwt]"},
    {"queue_qos0_messages", "false", "QoS 0 messages are not stored for offline clients"},
    {"start_type", "automatic", "the bridge is always connected"},
    {"tls_engine", "", "the key must be in a file"},
    {"tls_keyform", "pem", "the key must be in a file"},
    {"upgrade_outgoing_qos", "false", "the QoS of a message is never raised"},
    {"use_subject_as_username", "false", "only the common name can be the user name: certificate_as"},
    {"use_username_as_clientid", "false", "client ids stay as clients send them"},
};
/// Options that have no effect on clients.
constexpr std::string_view kIgnored[] = {"auto_id_prefix",
                                         "bridge_attempt_unsubscribe",
                                         "bridge_psk",
                                         "bridge_require_ocsp",
                                         "bridge_tls_version",
                                         "idle_timeout",
                                         "local_cleansession",
                                         "local_clientid",
                                         "local_password",
                                         "restart_timeout",
                                         "round_robin",
                                         "threshold",
                                         "autosave_interval",
                                         "autosave_on_changes",
                                         "check_retain_source",
                                         "ciphers",
                                         "ciphers_tls1.3",
                                         "connection_messages",
                                         "dhparamfile",
                                         "log_dest",
                                         "log_facility",
                                         "log_timestamp",
                                         "log_timestamp_format",
                                         "log_type",
                                         "max_topic_alias_broker",
                                         "persistence",
                                         "persistence_file",
                                         "persistence_location",
                                         "pid_file",
                                         "set_tcp_nodelay",
                                         "socket_domain",
                                         "tls_version",
                                         "user",
                                         "websockets_headers_size",
                                         "websockets_log_level"};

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
    for (MosquittoListener& l : config_.listeners) has_tls_ = has_tls_ || l.options.has("certfile");
    for (MosquittoListener& l : config_.listeners) listener(l);
    tls();
    broker();
    PH_TRY(access());
    PH_TRY(users());
    for (MosquittoBridge& bridge : config_.bridges) write_bridge(bridge, toml_);
    differences();
    out_.toml = toml_.text();
    out_.notes = toml_.notes();
    return std::move(out_);
  }

 private:
  // --- listeners
  /// Returns the value of `bind`; empty if the listener has no TCP port.
  std::string bind_of(MosquittoListener& l) const {
    if (config_.local_only) return "127.0.0.1:1883";
    std::string port = l.address.substr(0, l.address.find(' '));
    std::string host = l.address.size() > port.size() ? l.address.substr(port.size() + 1) : "";
    if (l.address.empty()) {
      host = l.options.text("bind_address");
      port = l.options.text("port");
      if (port.empty()) port = "1883";
    }
    if (port == "0") return {};
    if (host.empty() && l.options.text("socket_domain") == "ipv4") host = "0.0.0.0";
    return (host.find(':') == host.npos ? host : "[" + host + "]") + ":" + port;
  }

  MosquittoOptions& security_of(MosquittoListener& l) { return config_.per_listener ? l.options : config_.global; }

  void listener(MosquittoListener& l) {
    MosquittoOptions& o = l.options;
    const std::string bind = bind_of(l);
    if (bind.empty()) return toml_.note("the listener at the Unix socket " + l.address + " has no equivalent");
    toml_.table("[[listener]]");
    toml_.key("bind", toml_text(bind));
    if (o.text("protocol") == "websockets") {
      toml_.key("protocol", "\"ws\"");
      toml_.key("path", "\"/mqtt\"");
      toml_.note("clients must request this path; Mosquitto accepts every path");
    }
    anonymous(l);
    encryption(o);
    if (const auto most = o.number("max_connections"); most && *most > 0)
      toml_.key("connections_max", std::to_string(std::min<int64_t>(*most, 1'000'000)));
    if (const std::string mount = o.text("mount_point"); !mount.empty()) toml_.key("mountpoint", toml_text(mount));
  }

  void anonymous(MosquittoListener& l) {
    MosquittoOptions& security = security_of(l);
    const bool allowed = security.flag("allow_anonymous", config_.local_only);
    toml_.key("allow_anonymous", allowed ? "true" : "false");
    const bool chosen = security.has("allow_anonymous") || security.has("password_file") || security.has("plugin") ||
                        security.has("auth_plugin") || l.options.has("psk_hint") ||
                        l.options.flag("use_identity_as_username", false);
    if (!allowed && !chosen)
      toml_.note("no client can log in here; versions before 2.0 accepted all clients, for which `true` is needed");
  }

  void encryption(MosquittoOptions& o) {
    const bool tls = o.has("certfile"), psk = o.has("psk_hint"), identity = o.flag("use_identity_as_username", false);
    const bool required = o.flag("require_certificate", false);
    if (has_tls_) toml_.key("tls", tls ? "true" : "false");
    if (tls) toml_.key("client_certificate", required ? "\"required\"" : "\"none\"");
    if (tls && required && identity) toml_.key("certificate_as", "\"username\"");
    if (!psk) return;
    toml_.key("psk", "true");
    if (!identity) toml_.note("the identity of the key is the user name, and no password is needed");
  }

  void tls() {
    std::string certificate;
    for (MosquittoListener& l : config_.listeners) {
      MosquittoOptions& o = l.options;
      const std::string cert = o.text("certfile"), ca = o.text("cafile"), key = o.text("keyfile"),
                        crl = o.text("crlfile");
      if (cert.empty()) continue;
      if (!certificate.empty()) {
        if (cert != certificate) toml_.note("all listeners use one certificate; " + cert + " is not used");
        continue;
      }
      certificate = cert;
      toml_.table("[tls]");
      if (ca.empty())
        toml_.note("no `cafile` is set; name the authorities of clients and other nodes, if there are any");
      toml_.key("ca", toml_text(ca.empty() ? cert : ca));
      toml_.key("cert", toml_text(cert));
      toml_.key("key", toml_text(key));
      if (!crl.empty()) toml_.key("crl", toml_text(crl));
      toml_.note("the group posthouse must be able to read these files");
    }
  }

  // --- limits
  void broker() {
    MosquittoOptions& o = config_.global;
    toml_.table("[broker]");
    const std::string expiry = o.text("persistent_client_expiration");
    toml_.key("session_expiry", "\"" + std::to_string(expiry.empty() ? kDaysMax : days(expiry)) + "d\"");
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
  void count(MosquittoOptions& o, std::string_view from, std::string_view key, int64_t most) {
    if (const auto n = o.number(from); n && *n >= 0)
      toml_.key(key, std::to_string(*n == 0 ? most : std::min(*n, most)));
  }

  void packets(MosquittoOptions& o) {
    const auto packet = o.number("max_packet_size"), payload = o.number("message_size_limit");
    const int64_t most = packet && *packet > 0 ? *packet : payload && *payload > 0 ? *payload + kHeadersMax : 0;
    toml_.key("packet_max", most == 0 ? "\"1MiB\"" : bytes(std::clamp(most, kPacketMin, kPacketMax)));
    if (most == 0) toml_.note("packets had no limit; clients that send larger ones are disconnected");
  }

  void of_all_listeners(std::string_view option, std::string_view key, int64_t most) {
    std::optional<int64_t> largest;
    bool differ = false;
    for (MosquittoListener& l : config_.listeners)
      if (const auto n = l.options.number(option); n && *n >= 0) {
        differ = differ || (largest && *largest != *n);
        largest = std::max(largest.value_or(0), std::min(*n, most));
      }
    if (!largest) return;
    toml_.key(key, std::to_string(*largest));
    if (differ || config_.listeners.size() > 1)
      toml_.note("`" + std::string(option) + "` applies to all listeners here");
  }

  // --- users and rules
  /// Returns the files that listeners name with the option, each once.
  std::vector<std::string> files_of(std::string_view option) {
    std::vector<std::string> out;
    for (MosquittoListener& l : config_.listeners)
      if (std::string path = security_of(l).text(option); !path.empty() && std::ranges::find(out, path) == out.end())
        out.push_back(std::move(path));
    return out;
  }

  Result<> users() {
    std::map<std::string, std::string> hashes;
    for (const std::string& path : files_of("password_file")) {
      PH_ASSIGN(const std::string text, files_.read(path));
      for (const MosquittoUser& user : read_mosquitto_passwords(text)) {
        const auto [known, fresh] = hashes.emplace(user.name, user.hash);
        if (!fresh) {
          if (known->second != user.hash)
            toml_.note("the user " + toml_text(user.name) + " has another password in " + path + ", which is not used");
          continue;
        }
        if (!user.fault.empty()) {
          out_.new_passwords.push_back(user.name);
          toml_.note("the user " + toml_text(user.name) + " needs a new password (posthouse users add): " + user.fault);
          continue;
        }
        toml_.table("[[broker.user]]");
        toml_.key("username", toml_text(user.name));
        toml_.key("password_hash", toml_text(user.hash));
      }
    }
    for (const std::string& path : files_of("psk_file")) PH_TRY(pre_shared_keys(path));
    return {};
  }

  Result<> pre_shared_keys(const std::string& path) {
    PH_ASSIGN(const std::string text, files_.read(path));
    for (const MosquittoUser& row : read_mosquitto_passwords(text)) {
      toml_.table("[[broker.psk_identity]]");
      toml_.key("identity", toml_text(row.name));
      toml_.key("key", toml_text(row.hash));
    }
    return {};
  }

  Result<> access() {
    const std::vector<std::string> paths = files_of("acl_file");
    const bool plugin = std::ranges::any_of(config_.listeners, [this](MosquittoListener& l) {
      MosquittoOptions& o = security_of(l);
      return o.has("auth_plugin") || o.has("plugin") || o.has("plugin_load");
    });
    toml_.table("[broker.authz]");
    if (paths.empty() && !plugin) {
      toml_.line("default_rules = false  # clients may subscribe to # and $SYS/#");
      return {};
    }
    toml_.key("no_match", "\"deny\"");
    if (paths.empty())
      toml_.note("the plugin decided about rights; without rules, every request is denied");
    else
      toml_.note(
          "a subscription is refused if it includes topics that the client may not read; Mosquitto accepts it and "
          "withholds their messages");
    MosquittoAcl all;
    for (const std::string& path : paths) {
      PH_ASSIGN(const std::string text, files_.read(path));
      auto acl = read_mosquitto_acl(text);
      if (!acl) return fail(errors::malformed, path + ": " + acl.error().detail);
      merge(std::move(*acl), all);
    }
    if (config_.per_listener) PH_TRY(unrestricted(all, paths));
    write_rules(all, toml_);
    return {};
  }

  static void merge(MosquittoAcl from, MosquittoAcl& to) {
    const auto append = [](std::vector<std::string>& more, std::vector<std::string>& list) {
      for (std::string& filter : more)
        if (std::ranges::find(list, filter) == list.end()) list.push_back(std::move(filter));
    };
    const auto join = [&](MosquittoTopics& more, MosquittoTopics& topics) {
      append(more.deny, topics.deny);
      append(more.read, topics.read);
      append(more.write, topics.write);
      append(more.readwrite, topics.readwrite);
    };
    for (auto& [name, topics] : from.users) {
      const auto known = std::ranges::find(to.users, name, &std::pair<std::string, MosquittoTopics>::first);
      join(topics, known == to.users.end() ? to.users.emplace_back(name, MosquittoTopics{}).second : known->second);
    }
    join(from.patterns, to.patterns);
  }

  /// Adds the rights of clients that connect only to listeners without an ACL file: they may do everything.
  Result<> unrestricted(MosquittoAcl& acl, const std::vector<std::string>& paths) {
    std::map<std::string, bool> free;  // by user; "": anonymous clients
    for (MosquittoListener& l : config_.listeners) {
      MosquittoOptions& o = security_of(l);
      const bool here = o.text("acl_file").empty();
      const auto add = [&](const std::string& name) {
        const auto [known, fresh] = free.emplace(name, here);
        if (!fresh && known->second != here) known->second = false;
      };
      if (o.flag("allow_anonymous", false)) add("");
      if (const std::string path = o.text("password_file"); !path.empty()) {
        PH_ASSIGN(const std::string text, files_.read(path));
        for (const MosquittoUser& user : read_mosquitto_passwords(text)) add(user.name);
      }
    }
    for (const auto& [name, everything] : free) {
      if (!everything) continue;
      std::erase_if(acl.users, [&](const auto& user) { return user.first == name; });
      acl.users.emplace_back(name, MosquittoTopics{.readwrite = {"#", "$SYS/#"}});
    }
    const bool differ = std::ranges::any_of(
        config_.listeners, [&](MosquittoListener& l) { return security_of(l).text("acl_file") != paths.front(); });
    if (differ)
      toml_.note(
          "listeners had rules of their own. Here users and rules apply at all listeners, and a client that could "
          "use a listener without rules and one with rules has the rights of the latter");
    return {};
  }

  // --- other options
  void differences() {
    std::string ignored, unknown;
    const auto examine = [&](MosquittoOptions& o, const std::string& where) {
      for (const Difference& d : kDifferences)
        if (const std::string value = o.text(d.option); !value.empty() && value != d.harmless)
          toml_.note(where + std::string(d.option) + " " + value + ": " + std::string(d.text));
      for (const std::string& name : o.unread()) {
        const bool known = std::ranges::find(kIgnored, name) != std::end(kIgnored) || name.starts_with("auth_opt_") ||
                           name.starts_with("plugin_opt_");
        std::string& list = known ? ignored : unknown;
        if ((", " + list + ",").find(", " + name + ",") == std::string::npos) list += (list.empty() ? "" : ", ") + name;
      }
    };
    toml_.line("");
    examine(config_.global, "");
    for (MosquittoListener& l : config_.listeners)
      examine(l.options, l.address.empty() ? "" : "listener " + l.address + ": ");
    for (MosquittoBridge& b : config_.bridges) examine(b.options, "connection " + b.name + ": ");
    if (!ignored.empty()) toml_.note("without equivalent, and without effect on clients: " + ignored);
    if (!unknown.empty()) toml_.note("unknown options: " + unknown);
  }

  MosquittoConfig config_;
  const MosquittoFiles& files_;
  TomlOutput toml_{"Mosquitto"};
  bool has_tls_ = false;
  MosquittoConverted out_;
};

}  // namespace

Result<MosquittoConverted> convert_mosquitto(const std::string& path, const MosquittoFiles& files) {
  PH_ASSIGN(MosquittoConfig config, read_mosquitto_config(path, files));
  return MosquittoConverter(std::move(config), files).run();
}

}  // namespace ph::migrate
