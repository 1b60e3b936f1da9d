#include "cli/events_client.h"

#include <fmt/core.h>

#include <CLI/CLI.hpp>

#include "base/base64.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "cli/events_store.h"
#include "cli/ssh.h"
#include "codec/json/size.h"
#include "core/settings/server_url.h"
#include "io/loop.h"
#include "io/text_file.h"
#include "io/tls/tls.h"
#include "service/consumers/context.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kBadRemote{"cli.bad_input"};
constexpr Duration kEventsTimeout = 60s;  // a confirmation waits for the disk
constexpr Duration kKeepConnection = 5s;  // a node closes it after 10 s

Result<http::Response> with_note_printed(Result<http::Response> response) {
  if (response && response->fields.count("Posthouse-Note") == 1)
    fmt::print(stderr, "posthouse: note: {}\n", printable(response->fields.single("Posthouse-Note")));
  return response;
}

}  // namespace

void add_client_options(CLI::App& verb, EventsOptions& options) {
  add_node_options(verb, options);
  if (over_ssh()) return;
  CLI::Option* const url = verb.add_option("--url", options.url, "API of another node, such as https://dc:18083");
  url->needs(verb.add_option("--key", options.key, "name of an API key of that node")->needs(url));
  url->needs(verb.add_option("--secret-file", options.secret_file, "file with the secret of the key")->needs(url));
  verb.add_option("--ca", options.ca_file, "authority of that node's certificate; default: those of the system")
      ->needs(url);
}

std::string events_target(const EventsOptions& options, const std::string& rest, const Parameters& parameters) {
  return std::string(consumers::kEventsPath) + "/" + http::percent_encode(options.category) + rest +
         query_text(parameters);
}

std::string query_text(const Parameters& parameters) {
  std::string out;
  char separator = '?';
  for (const auto& [name, value] : parameters)
    if (!value.empty()) out += std::exchange(separator, '&') + std::string(name) + "=" + http::percent_encode(value);
  return out;
}

EventsClient::EventsClient(const EventsOptions& options) : options_(options) {}

EventsClient::~EventsClient() = default;

Result<http::Response> EventsClient::ask(http::Request request, const OnPart& on_part) {
  if (!options_.url.empty()) {
    if (const Result<> opened = open_remote(); !opened) return fail(store_errors::invalid, opened.error().detail);
    return with_note_printed(send_remote(std::move(request), on_part));
  }
  const std::optional<SshConsumer> consumer = ssh_consumer();
  if (consumer) request.fields.add(settings::kConsumerField, consumer->name);
  if (!socket_) socket_ = consumer ? consumer->socket : socket_of(options_.socket, options_.config);
  if (!socket_) return fail(store_errors::invalid, "the socket of the node is unknown");
  return with_note_printed(io::ask_api(*socket_, std::move(request), kEventsTimeout, on_part));
}

std::optional<std::string> EventsClient::send(http::Request request, const OnPart& on_part) {
  Result<http::Response> response = ask(std::move(request), on_part);
  if (!response && response.error().code == store_errors::invalid)
    code_ = report_error(kInvalid, response.error());
  else if (!response)
    code_ = report_failure(options_, response.error());
  else
    code_ = response->status >= 300 ? report_refusal(options_, *response) : kDone;
  return code_ == kDone ? std::optional(std::move(response->body)) : std::nullopt;
}

Result<> EventsClient::open_remote() {
  if (client_) return {};
  const auto url = settings::parse_server_url(options_.url, {"https", "http"});
  if (!url) return fail(kBadRemote, "--url: " + url.error());
  if (url->path != "/") return fail(kBadRemote, "--url must not have a path");
  if (!url->tls() && !options_.ca_file.empty()) return fail(kBadRemote, "--ca needs a URL with https");
  PH_ASSIGN(const std::string secret, io::read_secret(options_.secret_file));
  if (secret.empty() || secret.find_first_of(" \t\r\n") != std::string::npos)
    return fail(kBadRemote, options_.secret_file + ": must have only the secret, in one line without spaces");
  authorization_ = "Basic " + security::base64_encode(options_.key + ":" + secret);
  destination_ = {.timeout = kEventsTimeout, .response_max = io::kApiResponseMax, .keep = kKeepConnection};
  PH_ASSIGN(destination_.endpoint, port::parse_endpoint(url->address));
  if (url->tls()) {
    io::TlsOptions tls;
    tls.ca_may_have_others = options_.ca_file.empty();
    tls.ca_file = options_.ca_file.empty() ? settings::kSystemAuthorities : options_.ca_file;
    PH_ASSIGN(destination_.tls, io::make_tls_client(tls));
  }
  loop_ = std::make_unique<io::IoLoop>();
  client_ = std::make_unique<http::Client>(*loop_, *loop_);
  return {};
}

Result<http::Response> EventsClient::send_remote(http::Request request, const OnPart& on_part) {
  // The loop does not run between two requests. This turn ends a connection that has become too old meanwhile.
  loop_->run_until([] { return false; }, 1ms);
  request.fields.add("Authorization", authorization_);
  destination_.on_part = on_part;
  std::optional<Result<http::Response>> outcome;
  client_->send(destination_, std::move(request), [&](Result<http::Response> got) { outcome = std::move(got); });
  while (!outcome) loop_->run_until([&] { return outcome.has_value(); }, 1h);
  constexpr size_t kValuesMax = 1'000'000;  // the callers parse the body
  if (*outcome && !json_values_within((*outcome)->body, kValuesMax))
    return fail(http::client_errors::too_long,
                destination_.endpoint.to_string() + ": the response has too many values");
  return std::move(*outcome);
}

}  // namespace ph::cli
