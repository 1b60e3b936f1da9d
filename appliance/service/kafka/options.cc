#include "service/kafka/options.h"

#include <utility>

#include "base/hash.h"
#include "core/settings/kafka_upstream.h"
#include "core/settings/message_max.h"
#include "core/settings/server_url.h"
#include "service/kafka/kafka_upstream.h"

namespace ph::relay {
namespace {

Result<port::KafkaOptions> producer_options(const settings::Upstream& from, const settings::Node& node) {
  port::KafkaOptions out;
  for (const settings::Address& address : from.addresses) {
    const auto url = settings::parse_server_url(address.address, {"kafka", "kafkas"});
    if (!url) return fail(port::net_errors::bad_address, url.error());
    out.brokers.push_back(url->address);
  }
  out.client_id = "posthouse-" + node.name;
  out.tls = from.tls.value_or(false);
  out.ca_file = from.login.ca;
  out.certificate_file = from.login.cert;
  out.key_file = from.login.key;
  using enum settings::Sasl;
  out.mechanism = from.kafka->sasl == plain           ? "PLAIN"
                  : from.kafka->sasl == scram_sha_256 ? "SCRAM-SHA-256"
                                                      : "SCRAM-SHA-512";
  out.username = from.login.username;
  if (from.compress == settings::LinkCompress::gzip) out.compression = "gzip";
  if (from.compress == settings::LinkCompress::zstd) out.compression = "zstd";
  out.batch_bytes = settings::message_max_of(from)->value;
  out.request_timeout = from.request_timeout;
  return out;
}

}  // namespace

Result<std::unique_ptr<UpstreamOutput>> open_kafka_output(const OutputContext& context) {
  const settings::Upstream& from = context.upstream;
  if (!context.kafka) return fail(port::kafka_errors::no_producer, "this process has no client for Kafka");
  KafkaUpstreamOptions options;
  options.name = from.name;
  PH_ASSIGN(options.producer, producer_options(from, context.settings.node));
  options.password = [secret = from.login.password, read = context.read_secret]() -> Result<std::string> {
    return secret.file.empty() ? secret.text : read(secret.file);
  };
  if (options.producer.tls)
    options.tls_digest = [files = std::vector{from.login.ca, from.login.cert, from.login.key},
                          read = context.read_secret] {
      std::string all;
      for (const std::string& file : files)
        if (!file.empty()) all += read(file).value_or("");
      return fnv1a(all);
    };
  options.records = {from.kafka->topic, from.kafka->partition_key, context.here(), from.envelope};
  options.window_bytes = from.window_max.value;
  return drive(context, std::make_unique<KafkaUpstream>(std::move(options), context.loop, *context.kafka));
}

}  // namespace ph::relay
