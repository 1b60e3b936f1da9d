#include "core/migrate/mosquitto_listener.h"

#include <algorithm>

#include "core/migrate/mosquitto_options.h"

namespace ph::migrate {
namespace {

class ListenerWriter {
 public:
  ListenerWriter(const MosquittoConfig& config, const MosquittoListener& listener, const MosquittoRealm& realm,
                 const MosquittoFiles& files)
      : config_(config),
        listener_(listener),
        o_(listener.options),
        realm_(realm),
        files_(files),
        faults_(listener.faults) {}

  std::vector<std::string> write(TomlOutput& to) {
    toml_.table("[[listener]]");
    address();
    protocol();
    logins();
    if (tls_ || psk_) encryption();
    if (tls_) certificates();
    refuse_idle_restrictions();
    client_ids();
    if (!tls_ && !psk_) toml_.key("tls", "false");
    if (const auto most = o_.number("max_connections"); most && *most > 0)
      toml_.key("connections_max", std::to_string(std::min<int64_t>(*most, 1'000'000)));
    copy("mount_point", "mountpoint");
    if (o_.text("mount_point").find_first_of("%$+#") != std::string::npos)
      refuse("mount_point", "a mountpoint with % $ + or # has another meaning here");
    std::ranges::move(o_.differences(toml_), std::back_inserter(faults_));
    std::ranges::copy(realm_.faults, std::back_inserter(faults_));
    to.append(toml_, faults_);
    return std::move(faults_);
  }

 private:
  /// Disables the listener if it has the option.
  void refuse(std::string_view option, std::string_view why) {
    if (const MosquittoOption* const set = o_.find(option); set && set->value != "false")
      faults_.push_back(set->about(why));
  }

  void copy(std::string_view option, std::string_view key) {
    if (o_.has(option)) toml_.key(key, toml_text(o_.text(option)));
  }

  bool access_flag(std::string_view option, bool otherwise) const {
    return o_.flag(option, config_.global.flag(option, otherwise));
  }

  void address() {
    constexpr std::string_view kBoth = "a listener for all addresses of IPv6 also accepts IPv4 here; name one address";
    std::string host = listener_.begin.value;
    const std::string domain = o_.text("socket_domain");
    if (host.empty() && domain == "ipv4") host = "0.0.0.0";
    if (domain == "ipv6" && !host.contains(':')) refuse("socket_domain", kBoth);
    if (!domain.empty() && domain != "ipv4" && domain != "ipv6") refuse("socket_domain", "it is ipv4 or ipv6");
    if (host.contains(':') && host.find_first_not_of(":0") == host.npos)
      faults_.push_back(listener_.begin.about(kBoth));
    toml_.key("bind", toml_text((host.contains(':') ? "[" + host + "]" : host) + ":" + std::to_string(listener_.port)));
  }

  void protocol() {
    const std::string name = config_.local_only ? "" : o_.text("protocol");
    if (!name.empty() && name != "mqtt" && name != "websockets")
      refuse("protocol", "only mqtt and websockets are supported");
    std::string versions = "," + o_.text("accept_protocol_versions") + ",";
    std::ranges::replace_if(versions, [](char c) { return c == ' ' || c == '\t'; }, ',');
    if (!versions.contains(",3,") || !versions.contains(",4,") || !versions.contains(",5,"))
      refuse("accept_protocol_versions", "all versions of MQTT are accepted");
    if (o_.has("enable_proxy_protocol")) {
      toml_.key("proxy_protocol", "true");
      toml_.key("proxies", R"(["127.0.0.1", "::1"])");
      toml_.note("list your load balancers in `proxies`; Mosquitto lets each client claim any address");
    }
    if (name != "websockets") return;
    toml_.key("protocol", "\"ws\"");
    std::vector<std::string> origins;
    for (const MosquittoOption& o : o_.rows)
      if (o.name == "websockets_origin") origins.push_back(o.value);
    if (origins.empty()) return;
    toml_.key("origins", toml_list(origins));
    toml_.note("a client that names no origin is accepted, because it is no browser");
    if (toml_list(origins).contains('*')) refuse("websockets_origin", "* is a wildcard here");
  }

  void logins() {
    const bool anonymous = access_flag("allow_anonymous", config_.local_only) && !identity_ && realm_.faults.empty();
    toml_.key("allow_anonymous", anonymous ? "true" : "false");
    if (config_.local_only && !anonymous)
      toml_.note("without a `listener`, version 2.0 ignores `allow_anonymous false`; here it applies");
    if (identity_)
      toml_.key("authn", psk_ ? "[\"psk\"]" : "[\"certificate\"]");
    else if (anonymous && !realm_.checks_passwords())
      toml_.line("authn = [\"unverified\"]  # each user name is accepted without a password");
    else if (psk_)
      toml_.key("authn", "[\"users\"]");
    if (listener_.is_default && !config_.local_only && !o_.has("allow_anonymous") &&
        !config_.global.has("allow_anonymous"))
      toml_.note("with `per_listener_settings`, version 2.0 lets anonymous clients into this listener by mistake");
    if (!realm_.name.empty()) toml_.key("realm", toml_text(realm_.name));
    if (!anonymous && !identity_ && !realm_.checks_passwords() && !o_.has("allow_anonymous") &&
        !config_.global.has("allow_anonymous"))
      toml_.note("no client can log in here; versions before 2.0 accepted all clients, for which `true` is needed");
  }

  void encryption() {
    toml_.key("tls", tls_ ? "true" : "false");
    if (psk_) toml_.key("psk", "true");
    if (psk_ && realm_.sources.keys.empty()) refuse("psk_hint", "there is no `psk_file`");
    toml_.key("tls_profile", psk_ && !o_.has("ciphers") ? "\"compatible\"" : "\"strict\"");
    toml_.note(psk_ ? "\"strict\" needs clients with ECDHE-PSK and ChaCha20"
                    : "old devices that have no ECDHE with AES-GCM need \"compatible\"");
    if (psk_ || !includes_strict_suites(o_.text("ciphers")))
      refuse("ciphers", "only a profile of suites can be chosen: tls_profile");
    if (files_.tls13) refuse("ciphers_tls1.3", "the suites of TLS 1.3 cannot be chosen");
    const std::string version = o_.text("tls_version");
    if (version == "tlsv1.3") toml_.key("tls_version_min", "\"1.3\"");
    if (version == "tlsv1.3" && !files_.tls13)
      refuse("tls_version", "this build has no TLS 1.3, which needs mbedTLS 3.6");
    if (version == "tlsv1.1") toml_.note("TLS 1.1 is not supported");
    if (version != "tlsv1.1" && version != "tlsv1.2" && version != "tlsv1.3")
      refuse("tls_version", "it is tlsv1.2 or tlsv1.3");
  }

  void certificates() {
    const bool required = o_.flag("require_certificate", false);
    copy("cafile", "ca");
    copy("certfile", "cert");
    copy("keyfile", "key");
    if (required) copy("crlfile", "crl");
    toml_.note("the group posthouse must be able to read these files");
    toml_.key("client_certificate", required ? "\"required\"" : "\"none\"");
    if (identity_ && !psk_) toml_.key("certificate_as", "\"username\"");
    if (!required && !psk_)
      refuse("use_identity_as_username", "without `require_certificate true`, no client can log in");
    if (!required && o_.has("crlfile")) toml_.note("`crlfile` has no effect without `require_certificate true`");
    if (required && !o_.has("cafile"))
      refuse("require_certificate", "it needs a `cafile` with the authorities of the clients");
    if (required && o_.has("cafile") && files_.lacks_root(o_.text("cafile")))
      refuse("cafile",
             "it has no root certificate, so Mosquitto accepts no client; here its intermediate ones would be trusted");
  }

  /// Mosquitto ignores these options in some places, against the intention of their author.
  void refuse_idle_restrictions() {
    const char* const why = config_.local_only ? "Mosquitto ignores it without a `listener`"
                                               : "it has no effect without `certfile` and `keyfile`";
    if (config_.local_only) refuse("mount_point", why);
    if (config_.local_only) refuse("psk_hint", why);
    if (!tls_)
      for (const char* option : {"certfile", "keyfile", "crlfile", "require_certificate"}) refuse(option, why);
    if (tls_ || psk_) return;
    refuse("use_identity_as_username", why);
    for (const char* option : {"cafile", "ciphers", "ciphers_tls1.3", "tls_version"})
      if (o_.has(option)) toml_.note(o_.find(option)->about(why));
  }

  void client_ids() {
    if (config_.global.has("clientid_prefixes"))
      toml_.key("clientid_prefix", toml_text(config_.global.text("clientid_prefixes")));
    if (!access_flag("allow_zero_length_clientid", true)) toml_.key("allow_empty_clientid", "false");
    if (o_.flag("use_username_as_clientid", false)) toml_.key("username_as_clientid", "true");
  }

  const MosquittoConfig& config_;
  const MosquittoListener& listener_;
  const MosquittoOptions& o_;
  const MosquittoRealm& realm_;
  const MosquittoFiles& files_;
  std::vector<std::string> faults_;
  TomlOutput toml_{"Mosquitto"};
  const bool tls_ = !config_.local_only && o_.has("certfile") && o_.has("keyfile");
  const bool psk_ = !config_.local_only && o_.has("psk_hint");
  const bool identity_ = (tls_ || psk_) && o_.flag("use_identity_as_username", false);
};

}  // namespace

std::vector<std::string> write_listener(const MosquittoConfig& config, const MosquittoListener& listener,
                                        const MosquittoRealm& realm, const MosquittoFiles& files, TomlOutput& to) {
  return ListenerWriter(config, listener, realm, files).write(to);
}

}  // namespace ph::migrate
