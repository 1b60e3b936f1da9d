// Verbs that look at a running node: `tap`, `trace`, `selftest` and `log level`.
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <cstdio>
#include <memory>

#include "base/printable.h"
#include "cli/cli.h"
#include "cli/node.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/http/url.h"
#include "core/settings/units.h"
#include "io/api_client.h"
#include "service/admin/log_level_api.h"
#include "service/admin/self_test_report.h"
#include "service/admin/tap_api.h"
#include "service/admin/trace_api.h"

namespace ph::cli {
namespace {

constexpr ErrorCode kNothingSeen{"cli.nothing_seen"};
constexpr ErrorCode kProbeBadInput{"cli.bad_input"};

struct ProbeOptions : NodeOptions {
  std::string duration;
};

/// Returns the seconds of --for, or `otherwise` without it; nullopt after an error message.
std::optional<uint64_t> seconds_of(const std::string& text, Duration otherwise) {
  if (text.empty()) return static_cast<uint64_t>(otherwise / 1s);
  const auto duration = settings::parse_duration(text);
  if (duration && *duration >= 1s) return static_cast<uint64_t>(*duration / 1s);
  report_error(kInvalid, {kProbeBadInput, "--for: " + (duration ? "at least 1s" : duration.error())});
  return std::nullopt;
}

/// Returns text that a terminal shows as it is, with its line ends.
std::string printable_lines(std::string_view text) {
  std::string out;
  for (size_t end = text.find('\n'); end != text.npos; end = text.find('\n')) {
    out += printable(text.substr(0, end)) + "\n";
    text.remove_prefix(end + 1);
  }
  return out + printable(text);
}

/// Prints the lines of a stream until it ends. `found`: number of lines that `to_text` shows.
int print_stream(const ProbeOptions& o, const std::string& target, std::string (*to_text)(std::string_view line),
                 uint64_t& found) {
  const auto socket = socket_of(o.socket, o.config);
  if (!socket) return kInvalid;
  const auto response = io::stream_api(*socket, {"POST", target, ""}, [&](std::string_view line) {
    const std::string text = printable_lines(to_text(line));
    if (!text.empty()) ++found;
    if (o.json)
      print_json(line);
    else if (!text.empty())
      fmt::print("{}\n", text);
    std::fflush(stdout);
  });
  if (!response) return report_failure(o, response.error());
  return response->status == 200 ? kDone : report_refusal(o, *response);
}

// --- tap

struct TapOptions : ProbeOptions {
  std::string route;
  uint64_t count = 0;
  uint64_t rate = admin::TapApi::kRateDefault;
};

int tap(const TapOptions& o) {
  const auto seconds = seconds_of(o.duration, admin::TapApi::kMax);
  if (!seconds) return kInvalid;
  std::string target = admin::tap_path(o.route) + fmt::format("?seconds={}&rate={}", *seconds, o.rate);
  if (o.count > 0) target += fmt::format("&count={}", o.count);
  uint64_t found = 0;
  return print_stream(o, target, admin::tap_text, found);
}

void add_tap(CLI::App& app, int& code) {
  const auto o = std::make_shared<TapOptions>();
  CLI::App* verb = app.add_subcommand("tap", "print the events that pass a route");
  verb->add_option("ROUTE", o->route, "name of the route")->required();
  verb->add_option("--count", o->count, "end after this number of events");
  verb->add_option("--for", o->duration, "end after this time, for example 30s");
  verb->add_option("--rate", o->rate, "maximum events per second")->capture_default_str();
  add_node_options(*verb, *o);
  verb->footer(
      "Events above the rate, or that the terminal is too slow for, are skipped and counted; the route is never "
      "delayed. Lines of source files are shown when a target reads them.\n"
      "Exit: 0 ended; 1 no such route, or the node is not reachable; 2 invalid arguments or configuration.");
  verb->callback([o, &code] { code = tap(*o); });
}

// --- trace

struct TraceOptions : ProbeOptions {
  std::string client, address;
  size_t payload = 0;
  bool log = false;
};

int trace(const TraceOptions& o) {
  if (o.client.empty() && o.address.empty())
    return report_error(kInvalid, {kProbeBadInput, "name a client id or --address"});
  const auto seconds = seconds_of(o.duration, admin::TraceApi::kDefault);
  if (!seconds) return kInvalid;
  std::string target = std::string(admin::kTracePath) + fmt::format("?seconds={}&payload_max={}", *seconds, o.payload);
  if (!o.client.empty()) target += "&clientid=" + http::percent_encode(o.client);
  if (!o.address.empty()) target += "&ip_address=" + http::percent_encode(o.address);
  if (o.log) target += "&log=true";
  uint64_t packets = 0;
  const int code = print_stream(o, target, admin::trace_text, packets);
  if (code != kDone || packets > 0) return code;
  return report_error(kFailed, {kNothingSeen, "no packet of such a client within " + std::to_string(*seconds) + " s"});
}

void add_trace(CLI::App& app, int& code) {
  const auto o = std::make_shared<TraceOptions>();
  CLI::App* verb = app.add_subcommand("trace", "print the MQTT packets of a client, without payloads and passwords");
  verb->add_option("CLIENT_ID", o->client, "client id; the client may connect later");
  verb->add_option("--address", o->address, "only clients from this address or network");
  verb->add_option("--for", o->duration, "end after this time; default: 5m");
  verb->add_option("--payload", o->payload, "show up to this number of bytes of each payload");
  verb->add_flag("--log", o->log,
                 "also write the packets to the log of the node, without payloads, at most 20 per second");
  add_node_options(*verb, *o);
  verb->footer(
      "'>' marks packets from the client, '<' packets to it. The trace ends with this command.\n"
      "Exit: 0 packets were shown; 1 there were none, or the node is not reachable; 2 invalid arguments or "
      "configuration.");
  verb->callback([o, &code] { code = trace(*o); });
}

// --- selftest

int self_test(const ProbeOptions& o) {
  const auto seconds = seconds_of(o.duration, admin::kSelfTestDefault);
  if (!seconds) return kInvalid;
  int code = kDone;
  const auto document =
      ask_node(o, {"POST", std::string(admin::kSelfTestPath), fmt::format(R"({{"timeout_seconds":{}}})", *seconds)},
               code, std::chrono::seconds(*seconds) + io::kApiTimeout);
  if (!document) return code;
  const auto result = admin::self_test_text(*document);
  if (!result) return report_failure(o, result.error());
  if (o.json)
    print_json(*document);
  else
    print_text(printable_lines(result->text));
  return result->ok ? kDone : kFailed;
}

void add_self_test(CLI::App& app, int& code) {
  const auto o = std::make_shared<ProbeOptions>();
  CLI::App* verb = app.add_subcommand("selftest", "send a marked event over each route, and print when it arrives");
  verb->add_option("--for", o->duration, "maximum time to wait for an event; default: 10s");
  add_node_options(*verb, *o);
  verb->footer(
      "Consumers do not get marked events, and no counter includes them. A marked event does not wait behind the queue "
      "of its route. Upstreams with another protocol are tested by their connections.\n"
      "Exit: 0 all paths work; 1 a path does not, or the node is not reachable; 2 invalid arguments or configuration.");
  verb->callback([o, &code] { code = self_test(*o); });
}

// --- log level

struct LogOptions : ProbeOptions {
  std::string level;
};

int log_level(const LogOptions& o) {
  const auto seconds = seconds_of(o.duration, admin::LogLevelApi::kDefault);
  if (!seconds) return kInvalid;
  http::Request request{"GET", std::string(admin::kLogLevelPath), ""};
  if (!o.level.empty()) {
    request.method = "PUT";
    request.body = fmt::format(R"({{"level":"{}","duration_seconds":{}}})", o.level, *seconds);
  }
  return print_answer(o, std::move(request), admin::log_level_text);
}

void add_log(CLI::App& app, int& code) {
  CLI::App* log = app.add_subcommand("log", "log of the running node");
  log->require_subcommand(1);
  const auto o = std::make_shared<LogOptions>();
  CLI::App* verb = log->add_subcommand("level", "show or change the minimum level of the log");
  verb->add_option("LEVEL", o->level, "without it, the level in use is shown")
      ->check(CLI::IsMember(std::vector<std::string>(std::begin(admin::kLogLevels), std::end(admin::kLogLevels))));
  verb->add_option("--for", o->duration, "time until the configured level is restored; default: 10m");
  add_node_options(*verb, *o);
  add_node_choice(*verb, *o);
  verb->callback([o, &code] { code = log_level(*o); });
}

}  // namespace

void add_probe_verbs(CLI::App& app, int& code) {
  add_tap(app, code);
  add_trace(app, code);
  add_self_test(app, code);
  add_log(app, code);
}

}  // namespace ph::cli
