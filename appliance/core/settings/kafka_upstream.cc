#include "core/settings/kafka_upstream.h"

#include <algorithm>
#include <cctype>

#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/server_url.h"
#include "core/settings/upstream.h"

namespace ph::settings {
namespace {

/// Returns the template without its words in braces. Reports a word that has no value.
std::string kafka_literals(std::string text, std::string_view key, const At& at, Diagnostics& out) {
  for (const std::string_view word : {"{category}", "{topic}", "{origin}", "{site}", "{node}"})
    for (size_t found = text.find(word); found != std::string::npos; found = text.find(word))
      text.erase(found, word.size());
  const size_t brace = text.find('{');
  if (brace == std::string::npos) return text;
  out.error(at.place(key),
            in_quotes(text.substr(brace, std::min<size_t>(text.find('}', brace) - brace, 40) + 1)) + " has no value",
            "known are {category}, {topic}, {origin}, {site} and {node}");
  return {};
}

}  // namespace

std::vector<Key<KafkaUpstream>> kafka_keys() {
  return {
      text("topic", &KafkaUpstream::topic,
           "Template of the Kafka topic, with {category}, {topic} (of an MQTT message; of a line, its category), "
           "{origin} (site where the event entered), {site} and {node} (of this node)."),
      text("partition_key", &KafkaUpstream::partition_key,
           "Template of the key of each record, with the same words. Records with one key share a partition and keep "
           "their order. An empty text spreads the records over all partitions."),
      choice<KafkaUpstream, Sasl, Sasl>(
          "sasl", &KafkaUpstream::sasl,
          {{"plain", Sasl::plain}, {"scram-sha-256", Sasl::scram_sha_256}, {"scram-sha-512", Sasl::scram_sha_512}},
          "Mechanism of the login at Kafka, if there is a username."),
  };
}

void check_kafka_upstream(const Upstream& upstream, const At& at, Diagnostics& out) {
  const auto legal = [](unsigned char c) { return std::isalnum(c) != 0 || c == '.' || c == '_' || c == '-'; };
  if (!std::ranges::all_of(kafka_literals(upstream.kafka->topic, "topic", at, out), legal) ||
      upstream.kafka->topic.empty())
    out.error(at.place("topic"), "`topic` must have letters, digits, '.', '_', '-' and words in braces");
  kafka_literals(upstream.kafka->partition_key, "partition_key", at, out);
  for (size_t i = 0; i < upstream.addresses.size(); ++i) {
    const auto url = parse_server_url(upstream.addresses[i].address, {"kafka", "kafkas"});
    if (url && url->path != "/")
      out.error(at.item("addresses", i), "the address of a Kafka broker has no path", "name the topic in `topic`");
    if (url && url->tls() != upstream.tls)
      out.error(at.item("addresses", i), "`addresses` has both kafka:// and kafkas://");
  }
  if (upstream.login.username.empty() != upstream.login.password.empty())
    out.error(at.place(at.has("username") ? "username" : "password"), "`username` and `password` need each other");
  if (at.has("sasl") && upstream.login.username.empty())
    out.error(at.place("sasl"), "`sasl` needs `username` and `password`");
  if (at.has("compress") && at.value("compress")->text == "auto")
    out.error(at.place("compress"), "Kafka accepts only \"zstd\", \"gzip\" or \"none\"");
}

}  // namespace ph::settings
