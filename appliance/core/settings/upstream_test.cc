// Upstreams whose receivers are servers of other products: their URLs, logins and the keys of each protocol.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "core/settings/parse.h"
#include "core/settings/proxy.h"
#include "core/settings/s3_upstream.h"
#include "core/settings/schema.h"
#include "core/settings/server_url.h"
#include "core/settings/topic_template.h"

namespace ph::settings {
namespace {

using testing::HasSubstr;

constexpr std::string_view kRoute =
    "[[listener]]\nbind = \"127.0.0.1:1883\"\n[[route]]\nname = \"r\"\ntopics = [\"a/#\"]\nto = [{ upstream = \"hq\", "
    "topic "
    "= \"site1/{topic}\" }]\n[[upstream]]\nname = \"hq\"\nprotocol = \"mqtt\"\n";

std::string errors_of(std::string_view rest) {
  return parse(std::string(kRoute) + std::string(rest) + "\n", "host").to_string("f");
}
Upstream bridge(std::string_view rest) {
  const Outcome outcome = parse(std::string(kRoute) + std::string(rest) + "\n", "host");
  EXPECT_TRUE(outcome.settings) << outcome.to_string("f");
  return outcome.settings ? outcome.settings->upstreams.at(0) : Upstream{};
}

TEST(ServerUrl, has_the_usual_port_and_a_path) {
  const auto url = parse_server_url("wss://hq.example/mqtt?a=b", {"ws", "wss"});
  ASSERT_TRUE(url);
  EXPECT_EQ(url->address, "hq.example:443");
  EXPECT_EQ(url->path, "/mqtt?a=b");
  EXPECT_TRUE(url->tls() && url->websocket());
  EXPECT_EQ(parse_server_url("mqtt://[::1]", {"mqtt"})->address, "[::1]:1883");
  EXPECT_EQ(parse_server_url("mqtts://a:1", {"mqtt", "mqtts"})->path, "/");
  EXPECT_FALSE(parse_server_url("ws://a", {"ws"})->tls());
  EXPECT_EQ(parse_server_url("ftp://a", {"http", "https", "ws"}).error(), "must begin with http://, https:// or ws://");
  EXPECT_FALSE(parse_server_url("mqtt://user:word@a", {"mqtt"}));
  EXPECT_EQ(without_query("https://a/b?key=1"), "https://a/b?(secret)");
}

TEST(TopicTemplate, becomes_a_filter_of_all_its_topics) {
  EXPECT_EQ(filter_of_template("site1/{topic}", "", "a/+/#"), "site1/a/+/#");
  EXPECT_EQ(filter_of_template("{site}/x-{topic}/y", "a/", "a/b"), "+/x-b/y");
  EXPECT_EQ(filter_of_template("x-{topic}/y", "", "+/b"), "+/b/y");
  EXPECT_EQ(filter_of_template("{topic}/y", "", "b/#"), "b/#");
}

TEST(MqttUpstream, has_defaults_that_need_no_thought) {
  const Upstream u =
      bridge("addresses = [\"mqtts://hq.example\"]\npassword = { file = \"/run/hq\" }\nusername = \"u\"");
  EXPECT_EQ(u.mqtt.client_id, "host-hq");
  EXPECT_EQ(u.tls, true);
  EXPECT_EQ(u.login.password.file, "/run/hq");
  EXPECT_EQ(u.mqtt.bridge_flag, false);
  EXPECT_FALSE(u.mqtt.qos);
}

TEST(MqttUpstream, needs_urls_and_tls) {
  EXPECT_THAT(errors_of("addresses = [\"hq:1883\"]"), HasSubstr("must begin with mqtt://, mqtts://, ws:// or wss://"));
  EXPECT_THAT(errors_of("addresses = [\"mqtt://hq\"]"), HasSubstr("would be used without TLS; write mqtts://"));
  EXPECT_THAT(errors_of("addresses = [\"mqtt://127.0.0.1\"]\ncert = \"/a\""), HasSubstr("given together"));
  EXPECT_EQ(bridge("addresses = [\"mqtt://hq\"]\ninsecure_plain = true").tls, false);
}

TEST(MqttUpstream, returns_no_messages_to_their_sender) {
  const std::string old = "addresses = [\"mqtts://hq\"]\nmqtt_version = \"3.1.1\"\n";
  const std::string all = "[[upstream.subscribe]]\nfilter = \"#\"";
  EXPECT_EQ(bridge("addresses = [\"mqtts://hq\"]\n" + all).mqtt.bridge_flag, false) << "version 5 has an option";
  EXPECT_EQ(bridge(old + all).mqtt.bridge_flag, true);
  EXPECT_EQ(bridge(old + "[[upstream.subscribe]]\nfilter = \"commands/#\"").mqtt.bridge_flag, true)
      << "it keeps the retain flag";
  EXPECT_EQ(bridge(old).mqtt.bridge_flag, false);
  bridge(old + "bridge_flag = false\n" + all);
  EXPECT_THAT(errors_of(old + "bridge_flag = false\n" + all),
              HasSubstr("\"#\" matches topics that this node publishes there (\"site1/a/#\")"));
  bridge(old + "bridge_flag = false\n[[upstream.subscribe]]\nfilter = \"commands/#\"");
}

TEST(MqttUpstream, filters_may_overlap) {
  const std::string first =
      "addresses = [\"mqtts://hq\"]\n[[upstream.subscribe]]\nfilter = \"in/+\"\n[[upstream.subscribe]]\n";
  EXPECT_THAT(errors_of(first + "filter = \"in/#\""), testing::Not(HasSubstr("overlaps")));
  EXPECT_THAT(errors_of(first + "filter = \"+/b\""), HasSubstr("overlaps with the filter \"in/+\""));
  EXPECT_EQ(bridge(first + "filter = \"+/b\"").mqtt.subscriptions.size(), 2U);
}

Outcome parse_output(const std::string& protocol, const std::string& address, const std::string& keys = "") {
  return parse(
      "[[listener]]\nbind = '127.0.0.1:1883'\n[[route]]\nname = 'r'\ntopics = ['#']\nto = ['out']\n"
      "[[upstream]]\nname = 'out'\nprotocol = '" +
          protocol + "'\naddresses = ['" + address + "']\n" + keys,
      "host");
}

TEST(S3Upstream, has_defaults_of_its_own_and_names_each_mistake) {
  const std::string login = "username = 'a'\npassword = 'b'\n", keys = login + "bucket = 'b'\nlayout = 'sql'\n";
  const Upstream aws = parse_output("s3", "https://s3.amazonaws.com", keys).settings.value().upstreams[0];
  EXPECT_TRUE(aws.envelope && aws.compress == LinkCompress::zstd && !*aws.s3->path_style);
  EXPECT_THAT(parse_output("s3", "https://store/b", keys).to_string("f"), HasSubstr("has no path"));
  EXPECT_THAT(parse_output("s3", "http://store", keys).to_string("f"), HasSubstr("without TLS"));
  const std::pair<std::string, std::string> mistakes[] = {
      {login, "name of a bucket"},
      {login + "bucket = 'b'", "`layout` is missing"},
      {login + "bucket = 's3://b'", "name of a bucket"},
      {login + "bucket = 'b'\nheaders = ['Content-MD5: a']", "itself"},
      {login + "bucket = 'b'\nheaders = ['a: 1', 'A: 2']", "twice"},
      {login + "bucket = 'b'\nheaders = ['a: {site}']", "has no value"},
      {login + "bucket = 'b'\nheaders = ['no colon']", "texts like"},
      {"bucket = 'b'", "needs credentials"},
      {keys + "credentials_file = '/c'", "excludes"},
      {keys + "prefix = 'a/../b'", "relative path"},
      {keys + "region = ''", "`region`"},
      {keys + "path_style = false", "host name"}};
  for (const auto& [text, error] : mistakes)
    EXPECT_THAT(parse_output("s3", "http://127.0.0.1", text).to_string("f"), HasSubstr(error));
}

TEST(SyslogUpstream, has_urls_and_the_keys_of_tls) {
  const Outcome all = parse_output("syslog", "syslogs://siem",
                                   "ca = '/a'\ncert = '/c'\nkey = '/k'\nserver_name = 'n'\nenvelope = true\n"
                                   "proxy = 'http://p:1'\nconnect_timeout = '2s'\nrequest_timeout = '9s'");
  ASSERT_TRUE(all.settings) << all.to_string("f");
  EXPECT_EQ(all.settings->upstreams[0].tls, true);
  EXPECT_EQ(parse_server_url("syslogs://siem")->address, "siem:6514");
  EXPECT_EQ(parse_server_url("syslog://siem")->address, "siem:514");
  EXPECT_FALSE(parse_server_url("siem:514"));
  EXPECT_THAT(parse_output("syslog", "syslog://siem").to_string("f"), HasSubstr("without TLS"));
  EXPECT_THAT(parse_output("syslog", "siem:514").to_string("f"), HasSubstr("syslog:// or syslogs://"));
  EXPECT_THAT(parse_output("syslog", "syslogs://siem/a").to_string("f"), HasSubstr("has no path"));
  EXPECT_THAT(parse_output("syslog", "syslogs://siem", "token = 't'").to_string("f"), HasSubstr("is for `protocol"));
}

TEST(UpstreamRate, in_bytes_is_for_each_protocol) {
  for (const std::string protocol : {"link", "lsd", "http", "kafka", "syslog"}) {
    const std::string address = (protocol.starts_with('l') ? "" : protocol + "://") + "127.0.0.1:1";
    const Outcome timed = parse_output(protocol, address, "rate = { '08:00-09:00' = 'off', default = '1KiB/s' }");
    ASSERT_TRUE(timed.settings) << timed.to_string("f");
    EXPECT_EQ(timed.settings->upstreams[0].rate.at(0), 1024U);
    EXPECT_THAT(parse_output(protocol, address, "rate = '5msg/s'").to_string("f"), HasSubstr("in messages is for"));
  }
}

TEST(MqttUpstream, a_rate_has_one_unit) {
  const std::string rate = "addresses = [\"mqtts://hq\"]\nrate = ";
  EXPECT_FALSE(bridge(rate + "\"1MiB/s\"").rate.in_messages);
  EXPECT_EQ(write_rate_schedule(bridge(rate + "\"100 msg/s\"").rate), "\"100msg/s\"");
  EXPECT_TRUE(bridge(rate + R"({ "08:00-09:00" = "off", default = "5msg/s" })").rate.in_messages);
  EXPECT_THAT(errors_of(rate + R"({ "08:00-09:00" = "1MiB/s", default = "5msg/s" })"), HasSubstr("use one unit"));
  for (const char* wrong : {"0msg/s", "1.5msg/s", "msg/s", "-1msg/s", "99999999999msg/s"})
    EXPECT_THAT(errors_of(rate + "\"" + wrong + "\""), HasSubstr("a whole number of messages")) << wrong;
}

TEST(RouteFormat, has_a_note_if_no_target_makes_lines) {
  const std::string route =
      "[[listener]]\nbind = \"127.0.0.1:1883\"\n[[route]]\nname = \"r\"\ntopics = [\"#\"]\nto = [\"hq\"]\nformat = "
      "\"json\"\n[[upstream]]\nname = \"hq\"\n";
  EXPECT_THAT(parse(route + "addresses = [\"127.0.0.1:3706\"]\n", "host").to_string("f"),
              HasSubstr("note: `format` has no effect"));
  EXPECT_EQ(parse(route + "protocol = \"http\"\naddresses = [\"http://127.0.0.1\"]\n", "host").to_string("f"), "");
}

TEST(Proxy, has_a_login_that_no_message_shows) {
  const auto url = parse_proxy_url("http://gw:p%40ss@[::1]:3128/");
  ASSERT_TRUE(url);
  EXPECT_EQ(url->at, (HostPort{"::1", 3128}));
  EXPECT_EQ(url->authorization, "Basic Z3c6cEBzcw==");
  for (const char* wrong :
       {"gw:word@proxy:1", "https://gw:word@proxy", "http://gw:word%@proxy", "http://gw:word@proxy/x"}) {
    const std::string errors = errors_of("addresses = [\"mqtts://hq\"]\nproxy = \"" + std::string(wrong) + "\"");
    EXPECT_THAT(errors, HasSubstr("error: `proxy`"));
    EXPECT_THAT(errors, testing::Not(HasSubstr("word")));
    EXPECT_THAT(without_login(wrong), testing::Not(HasSubstr("word")));
  }
}

TEST(MqttUpstream, is_written_as_it_was_read) {
  const Outcome outcome = parse(std::string(kRoute) + "addresses = [\"mqtts://hq\"]\npassword = \"horse\"\nqos = 2\n" +
                                    "[[upstream.subscribe]]\nfilter = \"c/#\"\nstrip = \"c/\"\n",
                                "host");
  ASSERT_TRUE(outcome.settings) << outcome.to_string("f");
  const std::string text = write_settings(*outcome.settings);
  EXPECT_THAT(text, HasSubstr("to = [{ upstream = \"hq\", topic = \"site1/{topic}\" }]"));
  EXPECT_THAT(text, HasSubstr("password = \"(secret)\""));
  EXPECT_THAT(text,
              HasSubstr("[[upstream.subscribe]]\nfilter = \"c/#\"\nqos = 1\ntopic = \"{topic}\"\nstrip = \"c/\"\n"));
}

}  // namespace
}  // namespace ph::settings
