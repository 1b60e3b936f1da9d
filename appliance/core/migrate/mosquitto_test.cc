#include "core/migrate/mosquitto.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>

#include "core/migrate/mosquitto_access.h"

namespace ph::migrate {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

const std::string kHash = "$7$101$" + std::string(16, 'A') + "$" + std::string(86, 'A') + "==";

/// Files by path; a directory contains the files below it.
class Etc {
 public:
  explicit Etc(std::map<std::string, std::string> files) : files_(std::move(files)) {}

  Result<MosquittoConverted> convert() const {
    return convert_mosquitto("/etc/mosquitto.conf",
                             {.read = [this](const std::string& path) -> Result<std::string> {
                                const auto found = files_.find(path);
                                if (found == files_.end()) return fail("file.not_found", path);
                                return found->second;
                              },
                              .list = [this](const std::string& directory) -> Result<std::vector<std::string>> {
                                std::vector<std::string> names;
                                for (const auto& [path, text] : files_)
                                  if (path.starts_with(directory + "/"))
                                    names.push_back(path.substr(directory.size() + 1));
                                return names;
                              }});
  }
  std::string toml() const {
    const auto converted = convert();
    return converted ? converted->toml : converted.error().to_string();
  }

 private:
  std::map<std::string, std::string> files_;
};

std::string toml_of(std::string text) {
  return Etc({{"/etc/mosquitto.conf", std::move(text)}}).toml();
}

TEST(MigrateMosquitto, without_a_listener_only_this_machine_connects) {
  const std::string t = toml_of("persistence true\nlog_dest file /var/log/mosquitto/mosquitto.log\n");
  EXPECT_THAT(t, HasSubstr("[[listener]]\nbind = \"localhost:1883\"\nallow_anonymous = true\n"));
  EXPECT_THAT(t, HasSubstr("session_expiry = \"3650d\"")) << "Mosquitto keeps sessions";
  EXPECT_THAT(t, HasSubstr("without effect on clients: persistence, log_dest"));
}

TEST(MigrateMosquitto, listeners_keep_their_options) {
  const std::string t = toml_of(R"(allow_anonymous false
listener 1883 10.0.0.1
max_connections 100
listener 9001
protocol websockets
mount_point web/
listener 1884 ::1
listener 0 /run/mosquitto.sock
listener 8883
cafile /etc/ca.crt
certfile /etc/node.crt
keyfile /etc/node.key
require_certificate true
use_identity_as_username true
)");
  EXPECT_THAT(t, HasSubstr("bind = \"10.0.0.1:1883\"\nallow_anonymous = false\ntls = false\nconnections_max = 100\n"));
  EXPECT_THAT(t, HasSubstr("bind = \":9001\"\nprotocol = \"ws\"\n"));
  EXPECT_THAT(t, HasSubstr("mountpoint = \"web/\"\n"));
  EXPECT_THAT(t, HasSubstr("bind = \"[::1]:1884\"\n"));
  EXPECT_THAT(t, HasSubstr("the listener at the Unix socket /run/mosquitto.sock has no equivalent"));
  EXPECT_THAT(t, HasSubstr("client_certificate = \"required\"\ncertificate_as = \"username\"\n"));
  EXPECT_THAT(t, HasSubstr("ca = \"/etc/ca.crt\"\ncert = \"/etc/node.crt\"\nkey = \"/etc/node.key\"\n"));
}

TEST(MigrateMosquitto, included_files_load_in_order_and_begin_with_the_default_listener) {
  const Etc etc({{"/etc/mosquitto.conf", "listener 1883\ninclude_dir /etc/conf.d\nmax_connections 7\n"},
                 {"/etc/conf.d/b.conf", "listener 1885\n"},
                 {"/etc/conf.d/A.conf", "listener 1884\nmax_qos 1\n"},
                 {"/etc/conf.d/README", "nonsense"}});
  const std::string t = etc.toml();
  EXPECT_LT(t.find(":1883"), t.find(":1884"));
  EXPECT_LT(t.find(":1884"), t.find(":1885"));
  EXPECT_LT(t.find("connections_max = 7"), t.find(":1884")) << "the main file continues its own listener";
  EXPECT_THAT(t, HasSubstr("qos_max = 1\n"));
}

TEST(MigrateMosquitto, users_are_imported_or_named) {
  const Etc etc({{"/etc/mosquitto.conf", "listener 1883\npassword_file /etc/passwd\n"},
                 {"/etc/passwd", "# comment\nann:" + kHash + "\nbob:$argon2id$v=19$x\nann:other\nno colon\n"}});
  const auto converted = etc.convert();
  ASSERT_TRUE(converted) << converted.error().to_string();
  EXPECT_THAT(converted->toml, HasSubstr("[[broker.user]]\nusername = \"ann\"\npassword_hash = \"" + kHash + "\"\n"));
  EXPECT_THAT(converted->toml, HasSubstr("the user \"bob\" needs a new password"));
  EXPECT_THAT(converted->new_passwords, ElementsAre("bob"));
  EXPECT_THAT(converted->toml, HasSubstr("default_rules = false"));
}

TEST(MigrateMosquitto, rules_keep_their_precedence) {
  const Etc etc({{"/etc/mosquitto.conf", "listener 1883\nacl_file /etc/acl\n"},
                 {"/etc/acl",
                  "topic read public/#\n\nuser ann lee\ntopic a/#\ntopic deny a/secret\ntopic write b c\n"
                  "topic read x/%u\n# a comment\npattern readwrite dev/%c/#\npattern deny dev/%u/key\n"}});
  const std::string t = etc.toml();
  EXPECT_THAT(t, HasSubstr("no_match = \"deny\""));
  const std::string anonymous =
      "permission = \"allow\"\naction = \"subscribe\"\nusername = \"\"\ntopics = [\"public/#\"]\n";
  const std::string deny = "permission = \"deny\"\naction = \"all\"\nusername = \"ann lee\"\ntopics = [\"a/secret\"]\n";
  const std::string allow = "permission = \"allow\"\naction = \"all\"\nusername = \"ann lee\"\ntopics = [\"a/#\"]\n";
  const std::string pattern = "permission = \"deny\"\naction = \"all\"\ntopics = [\"dev/%u/key\"]\n";
  for (const std::string& rule : {anonymous, deny, allow, pattern}) ASSERT_THAT(t, HasSubstr(rule));
  EXPECT_LT(t.find(deny), t.find(allow));
  EXPECT_LT(t.find(allow), t.find(pattern));
  EXPECT_THAT(t, HasSubstr("action = \"publish\"\nusername = \"ann lee\"\ntopics = [\"b c\"]\n"));
  EXPECT_THAT(t, HasSubstr("reads = \"delivery\""));
  EXPECT_THAT(t, HasSubstr("topics = [\"x/%u\"]\nliteral = true\n"));
}

TEST(MigrateMosquitto, listeners_with_other_files_get_a_realm) {
  const Etc etc({{"/etc/mosquitto.conf",
                  "per_listener_settings true\nlistener 1883 127.0.0.1\nallow_anonymous true\n"
                  "listener 8883\npassword_file /etc/passwd\nacl_file /etc/acl\n"},
                 {"/etc/passwd", "ann:" + kHash + "\n"},
                 {"/etc/acl", "user ann\ntopic read a\n"}});
  const std::string t = etc.toml();
  EXPECT_THAT(t, HasSubstr("bind = \"127.0.0.1:1883\"\nallow_anonymous = true\n"));
  EXPECT_THAT(t, HasSubstr("bind = \":8883\"\nallow_anonymous = false\nrealm = \"realm-2\"\n"));
  EXPECT_THAT(t,
              HasSubstr("realm = \"realm-2\"\npermission = \"allow\"\naction = \"subscribe\"\nusername = \"ann\"\n"));
  EXPECT_THAT(t, HasSubstr("[[broker.user]]\nrealm = \"realm-2\"\nusername = \"ann\"\n"));
}

TEST(MigrateMosquitto, a_listener_for_nobody_is_noted) {
  EXPECT_THAT(toml_of("listener 1883\n"), HasSubstr("allow_anonymous = false\n# Mosquitto: no client can log in here"));
  EXPECT_THAT(toml_of("listener 1883\nallow_anonymous true\n"), Not(HasSubstr("no client can log in")));
}

TEST(MigrateMosquitto, a_restriction_without_an_equivalent_disables_its_listener) {
  const std::string tls = "certfile c\nkeyfile k\n";
  for (const std::string& lines : std::vector<std::string>{"plugin x.so",
                                                           "global_plugin x.so",
                                                           "plugin_load x x.so\nplugin_use x",
                                                           "some_new_option 1",
                                                           "bind_interface eth0",
                                                           "socket_domain ipv6",
                                                           "require_certificate true",
                                                           "use_identity_as_username true",
                                                           "certfile c",
                                                           "psk_hint h",
                                                           "mount_point %u/",
                                                           "protocol http_api",
                                                           "accept_protocol_versions 5",
                                                           "proxy_protocol_v2_require_tls true",
                                                           tls + "tls_version tlsv1.3",
                                                           tls + "ciphers AES256-SHA",
                                                           tls + "ciphers DEFAULT:!AES128",
                                                           tls + "use_subject_as_username true",
                                                           tls + "capath d\nrequire_certificate true",
                                                           tls + "tls_engine e"}) {
    const auto converted =
        Etc({{"/etc/mosquitto.conf", "per_listener_settings true\nlistener 1883\nallow_anonymous true\n" + lines}})
            .convert();
    ASSERT_TRUE(converted) << lines;
    EXPECT_THAT(converted->faults, ElementsAre(testing::StartsWith("/etc/mosquitto.conf:"))) << lines;
    EXPECT_THAT(converted->toml, HasSubstr("\n# [[listener]]\n# bind = \":1883\"\n")) << lines;
  }
  EXPECT_THAT(toml_of("listener 1883\n" + tls + "ciphers DEFAULT:!aNULL:!eNULL:!LOW:!EXPORT:!SSLv2:@STRENGTH\n"),
              Not(HasSubstr("DISABLED")));
  EXPECT_THAT(toml_of(tls + "require_certificate true\n"), HasSubstr("Mosquitto ignores it without a `listener`"));
  EXPECT_THAT(toml_of("listener 1883 ::\n"), HasSubstr("DISABLED"));
}

TEST(MigrateMosquitto, a_bridge_never_loses_its_encryption) {
  const std::string bridge =
      "connection b\naddress far:8883 # a comment\nremote_password secret\ntopic a out 1 # a comment\n";
  for (const char* lines :
       {"bridge_psk 0123\nbridge_identity i", "bridge_capath d", "bridge_certfile c", "bridge_new_option 1",
        "bridge_cafile c\nbridge_require_ocsp true", "bridge_cafile c\nbridge_tls_version tlsv1.3"}) {
    const std::string t = toml_of(bridge + lines);
    EXPECT_THAT(t, HasSubstr("\n# [[upstream]]\n")) << lines;
    EXPECT_THAT(t, HasSubstr("\n[[listener]]\n")) << lines;
    EXPECT_THAT(t, Not(HasSubstr("\n[[route]]"))) << lines;
  }
  const std::string t = toml_of(bridge + "bridge_tls_use_os_certs true\n");
  EXPECT_THAT(t, HasSubstr("\naddresses = [\"mqtts://far:8883\"]\nmqtt_version"));
  EXPECT_THAT(t, HasSubstr("\ntopics = [\"a\"]\n"));
}

TEST(MigrateMosquitto, the_options_of_version_2_1_apply) {
  const Etc etc({{"/etc/mosquitto.conf",
                  "allow_anonymous true\nplugin_load acl /lib/mosquitto_acl_file.so\nplugin_opt_acl_file /etc/acl\n"
                  "listener 1883\nlistener 1884\nlistener_allow_anonymous false\nplugin_use acl\n"},
                 {"/etc/acl", "topic read a\n"}});
  EXPECT_THAT(etc.toml(), HasSubstr("\nbind = \":1883\"\nallow_anonymous = true\n"));
  EXPECT_THAT(etc.toml(), HasSubstr("\nbind = \":1884\"\nallow_anonymous = false\nrealm = \"realm-2\"\n"));
  const auto dynamic = [](const std::string& role) {
    return Etc({{"/etc/mosquitto.conf",
                 "listener 1883\nglobal_plugin /lib/mosquitto_dynamic_security.so\nplugin_opt_config_file /etc/d\n"},
                {"/etc/d", R"({"clients": [{"username": "ann", "encoded_password": ")" + kHash +
                               R"(", "roles": [{"rolename": "r"}]}],
                    "roles": [{"rolename": "r", "acls": [{"acltype": "publishClientSend", "topic": "u/%u", "allow": true}])" +
                               role + "}]}"}})
        .toml();
  };
  EXPECT_THAT(dynamic(""), HasSubstr("topics = [\"u/%u\"]\nliteral = true\n"));
  EXPECT_THAT(dynamic(R"(, "allowwildcardsubs": true)"), HasSubstr("topics = [\"u/%u\"]\n\n"));
  EXPECT_THAT(dynamic(R"(, "allowwildcardsubs": false)"), HasSubstr("DISABLED"));
}

TEST(MigrateMosquitto, an_imported_deny_rule_with_a_placeholder_as_text_denies_more_and_not_less) {
  const ConvertedRules converted = rules_for_api(*read_mosquitto_acl("topic deny a/50%c/#\ntopic read b/%u\n"));
  ASSERT_EQ(converted.rules.size(), 1);
  EXPECT_THAT(converted.rules[0].topics, ElementsAre(security::TopicRule{"a/+/#"}));
  EXPECT_EQ(converted.notes.size(), 2);
}

TEST(MigrateMosquitto, limits_are_converted) {
  const std::string t = toml_of(
      "max_inflight_messages 0\nmax_queued_messages 5000\nmessage_size_limit 1000\nsys_interval 10\n"
      "persistent_client_expiration 2w\nmax_keepalive 60\nallow_duplicate_messages false\n");
  for (const char* key : {"inflight_max = 65535\n", "mqueue_messages_max = 5000\n", "packet_max = \"66536B\"\n",
                          "sys_interval = \"10s\"\n", "session_expiry = \"14d\"\n", "keep_alive_max = \"60s\"\n"})
    EXPECT_THAT(t, HasSubstr(key));
  EXPECT_THAT(t, Not(HasSubstr("overlapping_subscriptions")));
}

TEST(MigrateMosquitto, bridges_become_upstreams_subscriptions_and_routes) {
  const std::string t = toml_of(R"(connection to+hq
address hq.example hq2.example:8884
bridge_cafile /etc/ca.crt
bridge_protocol_version mqttv50
remote_username gw
remote_password secret
remote_clientid gw-17
keepalive_interval 30
start_type lazy
topic alerts/# out 1
topic state/+ out 1
topic # both 2 local/ site1/
topic commands/# in 1 "" site1/
topic "" in 0 clock hq/time
)");
  EXPECT_THAT(t, HasSubstr("[[upstream]]\nname = \"to-hq\"\nprotocol = \"mqtt\"\n"
                           "addresses = [\"mqtts://hq.example:1883\"]\n"
                           "# Mosquitto: add [\"mqtts://hq2.example:8884\"] to `addresses` only if the brokers are a "
                           "cluster with common sessions\n"
                           "mqtt_version = \"5\"\nclient_id = \"gw-17\"\nusername = \"gw\"\npassword = \"secret\"\n"
                           "ca = \"/etc/ca.crt\"\nkeep_alive = \"30s\"\n"));
  EXPECT_THAT(t, HasSubstr("filter = \"site1/#\"\nqos = 2\ntopic = \"local/{topic}\"\nstrip = \"site1/\"\n"));
  EXPECT_THAT(t, HasSubstr("filter = \"site1/commands/#\"\nqos = 1\ntopic = \"{topic}\"\nstrip = \"site1/\"\n"));
  EXPECT_THAT(t, HasSubstr("filter = \"hq/time\"\nqos = 0\ntopic = \"clock\"\n"));
  EXPECT_THAT(t, HasSubstr("[[route]]\nname = \"to-hq\"\ntopics = [\"alerts/#\", \"state/+\"]\n"
                           "to = [{ upstream = \"to-hq\", qos_max = 1 }]\n"));
  EXPECT_THAT(t, HasSubstr("topics = [\"local/#\"]\n"
                           "to = [{ upstream = \"to-hq\", topic = \"site1/{topic}\", strip = \"local/\" }]\n"));
  EXPECT_THAT(t, HasSubstr("start_type lazy: the bridge is always connected"));
}

TEST(MigrateMosquitto, the_limits_and_the_state_of_a_bridge_are_converted) {
  const std::string bridge = "connection aws\naddress iot.example:443\nbridge_cafile /etc/ca.crt\ntopic a out\n";
  EXPECT_THAT(
      toml_of(bridge + "bridge_alpn x-amzn-mqtt-ca\ncleansession true\nbridge_outgoing_retain false\n"
                       "bridge_max_packet_size 131072\nnotification_topic gw/up\nnotifications_local_only true\n"),
      HasSubstr("alpn = \"x-amzn-mqtt-ca\"\nclean_session = true\nretain = false\npacket_max = \"131072B\"\n"
                "state_topic = \"gw/up\"\nstate_remote = false\n"));
  EXPECT_THAT(toml_of(bridge + "remote_clientid gw\n"), HasSubstr("state_topic = \"$SYS/broker/connection/gw/state\""));
  EXPECT_THAT(toml_of(bridge + "notifications false\n"), testing::Not(HasSubstr("state_topic")));
}

TEST(MigrateMosquitto, errors_name_file_and_line) {
  EXPECT_EQ(toml_of("listener 1883\n\ntopic a out\n"),
            "migrate.malformed: /etc/mosquitto.conf:3: `topic` without a `connection`");
  EXPECT_THAT(Etc({{"/etc/mosquitto.conf", "acl_file /etc/acl\n"}, {"/etc/acl", "user a\ntopic reed x\n"}}).toml(),
              HasSubstr("/etc/acl: line 2: \"reed\" is not read, write, readwrite or deny"));
  EXPECT_THAT(toml_of("listener 1883\nrequire_certificate yes\n"),
              HasSubstr(":2: `require_certificate` is true or false"));
  EXPECT_THAT(toml_of("acl_file a\nacl_file b\n"), HasSubstr(":2: `acl_file` is set already in /etc/mosquitto.conf:1"));
  EXPECT_THAT(toml_of("allow_anonymous true\nper_listener_settings true\n"),
              HasSubstr(":2: `per_listener_settings` must precede"));
  EXPECT_THAT(toml_of("password_file /etc/none\n"), HasSubstr("file.not_found: /etc/none"));
}

}  // namespace
}  // namespace ph::migrate
