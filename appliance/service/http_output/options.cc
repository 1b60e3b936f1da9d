#include "service/http_output/options.h"

#include <algorithm>

#include "base/base64.h"
#include "core/settings/http_upstream.h"
#include "core/settings/server_url.h"
#include "service/events/proxy.h"
#include "service/http_output/http_upstream.h"

namespace ph::relay {
namespace {

static_assert(static_cast<int>(settings::PostFormat::loki) == static_cast<int>(post::Format::loki));
static_assert(static_cast<int>(settings::PostFormat::elasticsearch) == static_cast<int>(post::Format::elasticsearch));
static_assert(static_cast<int>(settings::PostFormat::otlp) == static_cast<int>(post::Format::otlp));

/// Returns the value of the field Authorization. A file is read for each request, so that it can change at any time.
std::function<Result<std::string>()> authorization(const settings::ServerLogin& login, const ReadSecret& read_secret) {
  const auto secret = [read_secret](const settings::Secret& from) -> Result<std::string> {
    return from.file.empty() ? from.text : read_secret(from.file);
  };
  if (!login.token.empty())
    return [secret, token = login.token]() -> Result<std::string> {
      PH_ASSIGN(const std::string text, secret(token));
      return "Bearer " + text;
    };
  if (login.username.empty()) return nullptr;
  return [secret, login]() -> Result<std::string> {
    PH_ASSIGN(const std::string password, secret(login.password));
    return "Basic " + security::base64_encode(login.username + ":" + password);
  };
}

/// Returns true if events enter the node only through OTLP inputs. Each of its lines is then a record, also one that
/// is replayed, or that an older release has stored without a mark.
bool takes_only_otlp(const settings::Settings& node) {
  const auto is_otlp = [](const settings::LineInput& input) { return input.protocol == settings::InputProtocol::otlp; };
  const auto takes_mqtt = [](const settings::Route& route) { return !route.topics.empty(); };
  const bool has_peers =
      node.cluster.enabled() || (node.receiver && !(node.receiver->link + node.receiver->lsd).empty());
  return !node.inputs.empty() && std::ranges::all_of(node.inputs, is_otlp) && !node.agent && !has_peers &&
         std::ranges::none_of(node.routes, takes_mqtt);
}

Result<HttpUpstreamOptions> http_upstream_options(const settings::Settings& settings, const settings::Upstream& from,
                                                  const ReadSecret& read_secret) {
  HttpUpstreamOptions out;
  out.name = from.name;
  for (const settings::Address& address : from.addresses) {
    const auto url = settings::parse_server_url(address.address, {"http", "https"});
    if (!url) return fail(port::net_errors::bad_address, url.error());
    PH_ASSIGN(const port::Endpoint endpoint, port::parse_endpoint(url->address));
    out.servers.push_back({endpoint, url->path, url->tls()});
  }
  out.server_name = from.server_name;
  out.body.format = static_cast<post::Format>(from.http->format);
  out.body.site = settings.node.site;
  out.body.node = settings.node.name;
  out.body.fields = from.http->fields;
  out.body.otlp_records = takes_only_otlp(settings) ? std::vector<std::string>{"*"} : from.http->otlp_records;
  out.body.envelopes = from.envelope;
  for (const std::string& label : from.http->labels) out.body.labels.push_back(settings::name_and_value(label, '='));
  for (const std::string& header : from.http->headers) {
    auto [name, value] = settings::name_and_value(header, ':');
    out.fields.push_back({std::move(name), std::move(value)});
  }
  out.authorization = authorization(from.login, read_secret);
  out.node = settings.node.name;
  out.connections = from.connections;
  out.connect_timeout = from.connect_timeout;
  out.proxy = proxy_of(from);
  out.request_timeout = from.request_timeout;
  out.answers_with_page = from.http->answers_with_page;
  if (from.compress == settings::LinkCompress::gzip) out.encoding = HttpUpstreamOptions::Encoding::gzip;
  if (from.compress == settings::LinkCompress::zstd) out.encoding = HttpUpstreamOptions::Encoding::zstd;
  return out;
}

}  // namespace

Result<std::unique_ptr<UpstreamOutput>> open_http_output(const OutputContext& context) {
  const settings::Upstream& from = context.upstream;
  PH_ASSIGN(HttpUpstreamOptions options, http_upstream_options(context.settings, from, context.read_secret));
  options.tls = context.tls;
  options.body.self = context.self;
  return drive(context, std::make_unique<HttpUpstream>(std::move(options), context.loop, context.network));
}

}  // namespace ph::relay
