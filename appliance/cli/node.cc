#include "cli/node.h"

#include <fmt/core.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <boost/json.hpp>
#include <cstdio>
#include <cstdlib>
#include <span>
#include <utility>

#include "base/printable.h"
#include "cli/cli.h"
#include "codec/http/url.h"
#include "codec/json/read.h"
#include "daemon/container_volume.h"
#include "io/api_socket.h"
#include "io/config_file.h"
#include "service/admin/access_api.h"
#include "service/admin/cluster_api.h"
#include "service/admin/json_text.h"
#include "service/admin/list_page.h"
#include "service/admin/list_text.h"

namespace ph::cli {
namespace {

namespace json = boost::json;

constexpr std::pair<std::string_view, std::string_view> kFieldNames[] = {
    {"user_id", "username"},
    {"is_superuser", "superuser"},
    {"from_username", "username"},
    {"from_clientid", "clientid"},
    {"ipaddress", "address"},
    {"ip_address", "address"},
    {"peerhost", "address"},
    {"peerhost_net", "network"},
    {"subscriptions_cnt", "subscriptions"},
    {"mqueue_len", "queued"},
    {"inflight_cnt", "in_flight"},
    {"awaiting_rel_cnt", "awaiting_release"},
    {"expiry_interval", "expiry_seconds"},
    {"keepalive", "keep_alive_seconds"},
    {"proto_ver", "protocol_version"},
    {"nl", "no_local"},
    {"rap", "retain_as_published"},
    {"publish_at", "published_at"},
    {"payload_size", "payload_bytes"},
};

std::string_view field_name(std::string_view of_api) {
  const auto* const found =
      std::ranges::find(kFieldNames, of_api, &std::pair<std::string_view, std::string_view>::first);
  return found == std::end(kFieldNames) ? of_api : found->second;
}

/// A time in milliseconds, such as "since_ms", becomes text, such as "since_at".
std::optional<std::string> name_of_time(std::string_view key, const json::value& value) {
  if (!key.ends_with("_ms") || !value.is_int64()) return std::nullopt;
  const std::string name(key.substr(0, key.size() - 3));
  return name.ends_with("at") || name.ends_with("until") ? name : name + "_at";
}

/// Gives all fields their names on the command line. A field whose new name exists already keeps the old one.
json::value renamed(const json::value& from) {
  if (from.is_array()) {
    json::array out;
    for (const json::value& item : from.get_array()) out.push_back(renamed(item));
    return out;
  }
  if (!from.is_object()) return from;
  const json::object& fields = from.get_object();
  json::object out;
  for (const auto& [key, value] : fields) {
    if (const auto time = name_of_time(key, value)) {
      out.emplace(*time, admin::rfc3339(from_unix_ms(value.get_int64())));
      continue;
    }
    if (key == "as" && value.is_string()) {  // the kind of a ban is the name of a field
      out.emplace(key, field_name(value.get_string()));
      continue;
    }
    const std::string_view name = field_name(key);
    out.emplace(fields.contains(name) ? std::string_view(key) : name, renamed(value));
  }
  return out;
}

void print_error_document(const NodeOptions& node, std::string_view code, std::string_view message) {
  if (node.json) print_json(admin::json_text(json::object{{"code", code}, {"message", message}}));
}

std::string_view colour_of(std::string_view word) {
  constexpr std::pair<std::string_view, std::string_view> kColours[] = {
      {"ALARM", "\x1b[1;31m"}, {"critical", "\x1b[1;31m"}, {"error", "\x1b[31m"}, {"warning", "\x1b[33m"}};
  for (const auto& [name, colour] : kColours)
    if (name == word) return colour;
  return {};
}

}  // namespace

void add_node_options(CLI::App& verb, NodeOptions& options) {
  verb.add_flag("--json", options.json, "print JSON");
  verb.add_option("--socket", options.socket, "Unix socket of the node; default: that of the configuration");
  verb.add_option("-c,--config", options.config,
                  "configuration of the node; default: $POSTHOUSE_CONFIG, then /etc/posthouse/posthouse.toml");
}

void add_node_choice(CLI::App& verb, NodeOptions& options) {
  verb.add_option("--node", options.on_node, "run on this node of the cluster only");
}

void accept_node_options(CLI::App& app) {
  static std::string unused;
  const auto verbs = app.get_subcommands(std::function<bool(CLI::App*)>());
  for (CLI::App* verb : verbs) accept_node_options(*verb);
  if (!verbs.empty()) return;
  for (const char* name : {"--config", "--socket"})
    if (!app.get_option_no_throw(name)) app.add_option(name, unused)->group("");
}

std::string chosen_config(const std::string& given) {
  const char* const named = std::getenv("POSTHOUSE_CONFIG");
  if (!given.empty()) return given;
  return named ? named : container_config(kServiceConfiguration);
}

std::string default_config() {
  const std::string chosen = chosen_config({});
  return chosen.empty() ? kServiceConfiguration : chosen;
}

std::optional<std::string> socket_of(const std::string& socket, const std::string& config) {
  if (!socket.empty()) return socket;
  const std::string path = config.empty() ? default_config() : config;
  const auto outcome = io::load_config(path);
  if (outcome && outcome->settings) return io::api_socket_to_ask(*outcome->settings);
  // Administrators may not be able to read the service's configuration, and it may have errors while they edit it.
  if (path == container_config(kServiceConfiguration)) return volume_socket();
  if (path == kServiceConfiguration) return std::string(settings::kServiceSocket);
  if (outcome)
    std::fputs(outcome->to_string(path).c_str(), stderr);
  else
    report_error(kInvalid, outcome.error());
  std::fputs("posthouse: without a valid configuration, --socket DATA_DIR/api.sock names the running node\n", stderr);
  return std::nullopt;
}

bool confirmed(const std::string& question, const std::string& word) {
  if (::isatty(STDIN_FILENO) == 0) return false;
  fmt::print("{} Write `{}` to continue: ", question, word);
  std::fflush(stdout);
  std::array<char, 64> line{};
  return std::fgets(line.data(), line.size(), stdin) && line.data() == word + "\n";
}

int report_failure(const NodeOptions& node, const Error& error) {
  print_error_document(node, error.code.name(), error.detail);
  return report_error(kFailed, error);
}

int report_refusal(const NodeOptions& node, const http::Response& response) {
  if (node.json) print_json(response.body);
  const std::string text =
      response.body.empty() ? fmt::format("HTTP {}", response.status) : admin::error_text(response.body);
  fmt::print(stderr, "posthouse: {}\n", printable(text));
  return response.status == 400 ? kInvalid : kFailed;
}

Result<http::Response> ask_cluster(const NodeOptions& node, const std::string& socket, http::Request request,
                                   Duration timeout) {
  // A change can wait for a password hash, a sync or a quorum, and takes effect even if the command has given up.
  constexpr Duration kChangeTimeout = 45s;
  if (request.method != "GET") timeout = std::max(timeout, kChangeTimeout);
  if (!node.on_node.empty())
    request.target += (request.target.contains('?') ? "&node=" : "?node=") + http::percent_encode(node.on_node);
  PH_ASSIGN(http::Response response, io::ask_api(socket, std::move(request), timeout));
  static std::string reported;  // one warning for all pages of a list
  const ByteView missing = response.fields.single(admin::kUnreachableField);
  if (!missing.empty() && std::exchange(reported, missing) != missing)
    fmt::print(stderr, "posthouse: warning: the result is partial; no answer from {}\n", printable(missing));
  return response;
}

std::optional<std::string> ask_node(const NodeOptions& node, http::Request request, int& code, Duration timeout) {
  code = kInvalid;
  const auto socket = socket_of(node.socket, node.config);
  if (!socket) return std::nullopt;
  auto response = ask_cluster(node, *socket, std::move(request), timeout);
  if (!response) {
    code = report_failure(node, response.error());
    return std::nullopt;
  }
  if (response->status >= 300) {
    code = report_refusal(node, *response);
    return std::nullopt;
  }
  code = kDone;
  return std::move(response->body);
}

std::optional<http::Response> try_node(const NodeOptions& node, http::Request request) {
  const auto socket = socket_of(node.socket, node.config);
  if (!socket) return std::nullopt;
  auto response = io::ask_api(*socket, std::move(request));
  return response ? std::optional(std::move(*response)) : std::nullopt;
}

std::string list_target(std::string_view path, const Parameters& parameters, size_t limit) {
  std::string out = fmt::format("{}?limit={}", path, std::min(limit, admin::kRowsMax));
  for (const auto& [name, value] : parameters)
    if (!value.empty()) out += fmt::format("&{}={}", name, http::percent_encode(value));
  return out;
}

std::optional<std::string> read_list(const std::string& target, size_t limit, const Ask& ask) {
  json::array rows;
  json::object meta;
  std::string cursor;
  json::array unreachable;  // on any page
  do {
    auto answer = ask({.target = target + cursor});
    if (!answer) return std::nullopt;
    json::value parsed = parse_json(*answer);
    json::value* const data = parsed.is_object() ? parsed.get_object().if_contains("data") : nullptr;
    if (!data || !data->is_array()) return answer;  // the reader of the document reports the error
    for (json::value& row : data->get_array()) rows.push_back(std::move(row));
    const json::value* const described = parsed.get_object().if_contains("meta");
    meta = described && described->is_object() ? described->get_object() : json::object();
    if (const json::value* const missing = meta.if_contains("unreachable"); missing && missing->is_array())
      for (const json::value& name : missing->get_array())
        if (std::ranges::count(unreachable, name) == 0) unreachable.push_back(name);
    const std::string next = text_field(meta, "cursor");
    cursor = next.empty() ? "" : "&cursor=" + next;
  } while (!cursor.empty() && rows.size() < limit);
  if (rows.size() > limit) {
    rows.resize(limit);
    meta["hasnext"] = true;
    meta.erase("cursor");
  }
  meta["limit"] = limit;
  if (!unreachable.empty()) meta["unreachable"] = std::move(unreachable);
  return admin::json_text(json::object{{"data", std::move(rows)}, {"meta", std::move(meta)}});
}

int print_list(const NodeOptions& node, const std::string& target, size_t limit, ToText to_text) {
  int code = kDone;
  const auto list =
      read_list(target, limit, [&](http::Request request) { return ask_node(node, std::move(request), code); });
  return list ? print_document(node, *list, to_text) : code;
}

void print_json(std::string_view document) {
  boost::system::error_code failed;
  const json::value parsed = json::parse(document, failed);
  if (failed) {
    fmt::print("{}\n", document);
    return;
  }
  json::object out{{"schema", 1}};
  const json::value fields = renamed(parsed);
  if (fields.is_object())
    out.insert(fields.get_object().begin(), fields.get_object().end());
  else
    out["data"] = fields;
  fmt::print("{}\n", admin::json_text(out));
}

int print_document(const NodeOptions& node, std::string_view document, ToText to_text) {
  if (node.json) return print_json(document), kDone;
  const auto text = to_text(document);
  if (!text) return report_error(kFailed, text.error());
  print_text(*text);
  return kDone;
}

int print_fields(const NodeOptions& node, std::string_view document) {
  boost::system::error_code failed;
  const json::value fields = json::parse(document, failed);
  return print_document(node, failed ? std::string(document) : admin::json_text(renamed(fields)), admin::fields_text);
}

int print_done(const NodeOptions& node, std::string_view document, const std::string& text) {
  if (node.json)
    print_json(document.empty() ? "{}" : document);
  else
    fmt::print("{}\n", printable(text));
  return kDone;
}

std::string_view filter_fault(std::string_view filter) {
  if (filter.empty()) return "it is empty";
  const size_t rest = filter.find('#');
  if (rest != filter.npos && rest + 1 < filter.size()) return "# must be the last level";
  return "+ and # must be whole levels";
}

bool is_terminal() {
  const char* const kind = std::getenv("TERM");
  return ::isatty(STDOUT_FILENO) != 0 && kind && std::string_view(kind) != "dumb";
}

void print_text(const std::string& text) {
  if (!is_terminal() || std::getenv("NO_COLOR")) {
    std::fputs(text.c_str(), stdout);
    return;
  }
  for (size_t at = 0; at < text.size();) {
    const size_t end = std::min(text.find('\n', at), text.size() - 1) + 1;
    const std::string_view line = std::string_view(text).substr(at, end - at);
    const size_t begin = std::min(line.find_first_not_of(' '), line.size());
    const std::string_view word = line.substr(begin, line.find_first_of(" \n", begin) - begin);
    const std::string_view colour = colour_of(word);
    if (colour.empty())
      fmt::print("{}", line);
    else
      fmt::print("{}{}{}\x1b[0m{}", line.substr(0, begin), colour, word, line.substr(begin + word.size()));
    at = end;
  }
}

}  // namespace ph::cli
