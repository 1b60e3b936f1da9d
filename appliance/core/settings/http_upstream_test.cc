#include <gmock/gmock.h>

#include "core/settings/http_upstream.h"
#include "core/settings/parse.h"
#include "core/settings/schema.h"

namespace ph::settings {
namespace {

using testing::HasSubstr;
using testing::Not;

Outcome parse_posts(const std::string& keys) {
  return parse(
      "[agent]\ndir = \"/in\"\n[[route]]\nname = \"all\"\nto = [\"log\"]\n[[upstream]]\nname = \"log\"\nprotocol = "
      "\"http\"\n" +
          keys,
      "gw");
}

TEST(HttpUpstream, are_read_and_shown_without_their_secrets) {
  const Outcome read = parse_posts(R"(
addresses = ["https://log.example/in/{category}?key=4711", "http://127.0.0.1:8123/"]
format = "loki"
headers = ["X-Api-Key : horse", "X-Site: {site}"]
labels = ["env=production"]
token = { file = "/etc/posthouse/log.token" }
batch_max = "2MiB"
batch_interval = "5s"
compress = "gzip"
)");
  ASSERT_TRUE(read.settings) << read.to_string("f");
  const Upstream& upstream = read.settings->upstreams.front();
  EXPECT_EQ(upstream.http->format, PostFormat::loki);
  EXPECT_EQ(upstream.http->batch_max, 2_MiB);
  EXPECT_EQ(name_and_value(upstream.http->headers[0], ':'), std::pair(std::string("X-Api-Key"), std::string("horse")));
  const std::string text = write_settings(*read.settings);
  EXPECT_THAT(text, HasSubstr("headers = [\"X-Api-Key: (secret)\", \"X-Site: (secret)\"]"));
  for (const char* secret : {"4711", "horse"}) EXPECT_THAT(text, Not(HasSubstr(secret)));
}

TEST(HttpUpstream, that_cannot_work_are_refused) {
  const std::string address = "addresses = [\"http://127.0.0.1/\"]\n";
  const std::pair<std::string, std::string> wrong[] = {
      {"addresses = [\"http://127.0.0.1/{topic}\"]", "\"{topic}\" has no value"},
      {"addresses = [\"http://log.example/\"]", "without TLS"},
      {address + "headers = [\"no colon\"]", "texts like"},
      {address + "headers = [\"Content-Length: 1\"]", "itself"},
      {address + "labels = [\"env=x\"]", "format = \"loki\""},
      {address + "format = \"loki\"\nlabels = [\"1=x\"]", "texts like"},
      {address + "fields = [\"pod\"]", "plain lines"},
      {address + "format = \"otlp\"\nfields = [\".otlp\"]", "no field"},
      {address + "format = \"loki\"\nlabels = [\"host=x\"]\nfields = [\"host\"]", "already"},
      {address + "compress = \"auto\"", "only \"zstd\", \"gzip\" or \"none\""},
      {address + "token = \"a\"\nusername = \"b\"", "both there"},
      {address + "window_max = \"1MiB\"", "is for `protocol"},
  };
  for (const auto& [keys, message] : wrong) {
    const Outcome outcome = parse_posts(keys + "\n");
    EXPECT_FALSE(outcome.settings) << keys;
    EXPECT_THAT(outcome.to_string("f"), HasSubstr(message));
  }
  // An unknown value has its own error, and a second one would mislead.
  EXPECT_THAT(parse_posts(address + "compress = \"zst\"\n").to_string("f"), Not(HasSubstr("accept only")));
}

}  // namespace
}  // namespace ph::settings
