// `posthouse config check`, `init`, `reference` and `show`: the verbs that read configurations and change nothing.
#include <fmt/core.h>
#include <unistd.h>

#include <config_examples.h>
#include <CLI/CLI.hpp>
#include <algorithm>
#include <boost/json.hpp>
#include <cstdio>
#include <memory>

#include "cli/cli.h"
#include "cli/node.h"
#include "cli/upstream_probe.h"
#include "cli/verbs.h"
#include "host/inventory/own_settings.h"
#include "host/system/differences.h"
#include "io/config_file.h"
#include "io/kafka/library.h"
#include "service/admin/json_text.h"
#include "service/admin/list_text.h"

namespace ph::cli {
namespace {

struct CheckOptions : NodeOptions {
  std::string file;
  bool deny_warnings = false, connect = false;
};

/// Prints the result for each receiver. Returns the exit code.
int check_receivers(const settings::Settings& settings) {
  const auto rows = try_receivers(settings);
  if (!rows) return report_error(kFailed, rows.error());
  const auto text =
      admin::list_text(admin::json_text({{"data", *rows}}),
                       {{"upstream", "upstream"}, {"address", "receiver"}, {"result", "result"}}, "no upstreams");
  if (!text) return report_error(kFailed, text.error());
  std::fputs(text->c_str(), stdout);
  const auto connected = [](const boost::json::value& row) { return row.at("connected").as_bool(); };
  return std::ranges::all_of(*rows, connected) ? kDone : kFailed;
}

// --- the verbs

/// Returns the file to check: the given one; standard input, unless it is a terminal; or the default configuration.
std::string file_of(const CheckOptions& o) {
  if (!o.file.empty()) return o.file;
  if (!o.config.empty()) return o.config;
  return ::isatty(STDIN_FILENO) ? default_config() : "-";
}

void print_diagnostics(const settings::Outcome& outcome, bool valid) {
  boost::json::array rows;
  for (const settings::Diagnostic& d : outcome.diagnostics)
    rows.push_back(boost::json::object{{"severity", settings::severity_name(d.severity)},
                                       {"line", d.place.line},
                                       {"column", d.place.column},
                                       {"message", d.message},
                                       {"hint", d.hint}});
  print_json(admin::json_text({{"valid", valid}, {"diagnostics", std::move(rows)}}));
}

/// If an upstream uses Kafka, adds an error for a library that cannot be loaded, or a note for one that can crash the
/// node. As a warning, the latter would fail `--deny-warnings` for a file that earlier releases accept, and that no
/// edit can correct.
void check_kafka_library(settings::Outcome& outcome) {
  if (!outcome.settings) return;
  const auto& upstreams = outcome.settings->upstreams;
  const auto kafka = std::ranges::find(upstreams, settings::Protocol::kafka, &settings::Upstream::protocol);
  if (kafka == upstreams.end()) return;
  const Result<> loaded = io::load_kafka_library();
  const auto fault = loaded ? io::kafka_library_crashes(io::kafka_library_version()) : loaded.error().detail;
  if (!fault) return;
  // The finding is about the file as a whole, and that place is sorted first.
  outcome.diagnostics.insert(outcome.diagnostics.begin(),
                             {loaded ? settings::Severity::note : settings::Severity::error,
                              {},
                              fmt::format("upstream \"{}\" uses Kafka, and {}", kafka->name, *fault),
                              "install librdkafka 2.10 or later, or use the Debian package or the portable archive"});
}

/// These are only notes, because the file may be for another machine, or for a card that is about to be inserted.
void note_cards(settings::Outcome& outcome) {
  if (!io::is_appliance() || !outcome.system || !outcome.settings || !outcome.settings->system) return;
  const settings::System& system = *outcome.settings->system;
  const host::RunningMachine machine = host::read_running_machine(system);
  const auto note = [&](std::string text, std::string hint) {
    outcome.diagnostics.push_back({settings::Severity::note, *outcome.system, std::move(text), std::move(hint)});
  };
  for (const auto& [about, text] : host::absent_cards(system, machine)) note(fmt::format("{}: {}", about, text), "");
  for (const auto& [name, now] : host::renamed_cards(system, machine.cards))
    if (!now.empty())
      note(fmt::format("interface {}: its card has the name {} now, and keeps these settings", name, now),
           "to select another card, use `mac`");
}

/// Returns the configuration that `config apply` would make of a text with only [system].
Result<std::string> completed_system(std::string text) {
  if (!io::is_appliance() || !host::is_only_system(text)) return text;
  PH_ASSIGN(const std::string present, io::read_config_text(default_config()));
  return host::with_system_keys(present, text, io::host_name());
}

int check(const CheckOptions& o) {
  const std::string file = file_of(o);
  auto outcome = io::checked_config(file, completed_system);
  if (!outcome) return report_failure(o, outcome.error()), kInvalid;
  check_kafka_library(*outcome);
  note_cards(*outcome);
  const settings::Checked checked = settings::to_checked(*outcome, file == "-" ? "(stdin)" : file);
  const bool denied = o.deny_warnings && outcome->warnings() > 0;
  const int code = denied ? kInvalid : checked.exit_code;
  if (o.json)
    print_diagnostics(*outcome, code == kDone);
  else
    std::fputs(checked.text.c_str(), code == kDone ? stdout : stderr);
  if (code != kDone || !o.connect) return code;
  if (!outcome->settings) return report_error(kInvalid, {"cli.bad_input", "--connect does not work with a template"});
  return check_receivers(*outcome->settings);
}

int print_example(const std::string& role) {
  for (const auto& [name, text] : kConfigExamples)
    if (name == role) std::fputs(text, stdout);
  return kDone;
}

int print_reference() {
  std::fputs(settings::reference().c_str(), stdout);
  return kDone;
}

int show_settings(const NodeOptions& node) {
  int code = kDone;
  const auto settings = ask_node(node, {.target = "/api/v5/configs"}, code);
  if (!settings) return code;
  if (node.json)
    print_json(admin::json_text({{"settings", *settings}}));
  else
    std::fputs(settings->c_str(), stdout);
  return kDone;
}

}  // namespace

void add_config_readers(CLI::App& config, int& code) {
  const auto o = std::make_shared<CheckOptions>();
  CLI::App* checking = config.add_subcommand("check", "report all errors of a configuration; works offline");
  checking->add_option("FILE", o->file, "configuration file, - for standard input");
  checking->add_option("-c,--config", o->config, "the same as FILE");
  checking->add_flag("--json", o->json, "print JSON");
  checking->add_flag("--deny-warnings", o->deny_warnings,
                     "exit with 2 also if there are only warnings; notes do not count");
  checking->add_flag("--connect", o->connect,
                     "if the configuration is valid, connect to the receivers of each upstream");
  checking->footer(
      "Without FILE, it checks standard input, or on a terminal the configuration of the service.\n"
      "A template of a fleet is checked without its values, which `fleet sign` checks.\n"
      "Exit: 0 valid; 1 with --connect, a receiver cannot be reached; 2 invalid.");
  checking->callback([o, &code] { code = check(*o); });

  std::vector<std::string> roles;
  for (const auto& example : kConfigExamples) roles.emplace_back(example.first);
  CLI::App* init = config.add_subcommand("init", "print an example configuration");
  const auto role = std::make_shared<std::string>();
  init->add_option("ROLE", *role, "role of the node")->required()->check(CLI::IsMember(roles));
  init->callback([role, &code] { code = print_example(*role); });

  config.add_subcommand("reference", "print every setting with description, range and default")->callback([&code] {
    code = print_reference();
  });

  CLI::App* show = config.add_subcommand("show", "print the settings that the running node uses, with defaults");
  add_node_options(*show, *o);
  show->callback([o, &code] { code = show_settings(*o); });
}

}  // namespace ph::cli
