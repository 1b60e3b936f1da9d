// The verb support.
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cstdio>
#include <memory>

#include "cli/cli.h"
#include "cli/helper.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "host/archive/archive.h"
#include "host/archive/output_file.h"
#include "host/archive/support.h"
#include "io/api_client.h"
#include "io/api_socket.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "service/admin/access_api.h"

namespace ph::cli {
namespace {

namespace json = boost::json;

/// Documents of the running node.
constexpr std::pair<const char*, const char*> kDocuments[] = {
    {"status.json", "/api/v5/status"}, {"alarms.json", "/api/v5/alarms?history=true"}, {"metrics.txt", "/metrics"}};

struct SupportOptions {
  std::string file = "-", config;
};

host::HelperAnswer describe(const std::string& config) {
  const auto outcome = io::load_config(config.empty() ? kServiceConfiguration : config);
  const bool valid = outcome && outcome->settings;
  json::array files;
  for (const host::SupportFile& file : host::describe_machine(valid ? outcome->settings->node.data_dir : std::string()))
    files.push_back(json::object{{"name", file.name}, {"text", file.text}});
  const std::string shown = outcome ? host::shown_configuration(*outcome) : outcome.error().to_string() + "\n";
  files.push_back(json::object{{"name", "posthouse.toml"}, {"text", shown}});
  return {kDone,
          {},
          {{"files", std::move(files)}, {"socket", valid ? io::api_socket_to_ask(*outcome->settings) : std::string()}}};
}

Result<> write_bundle(const SupportOptions& o, const host::HelperAnswer& machine) {
  PH_ASSIGN(const auto output, host::OutputFile::open(o.file));
  host::ArchiveWriter archive("support", [&output](std::string_view bytes) { return output->write(bytes); });
  if (const json::value* files = machine.document.if_contains("files"); files && files->is_array())
    for (const json::value& file : files->get_array())
      if (file.is_object())
        PH_TRY(archive.add(text_field(file.get_object(), "name"), text_field(file.get_object(), "text")));
  std::string faults = machine.exit == kDone ? "" : machine.text + "\n";
  const std::string socket = text_field(machine.document, "socket");
  for (const auto& [name, target] : kDocuments) {
    const auto answer =
        io::ask_api(socket.empty() ? std::string(settings::kServiceSocket) : socket, {.target = target});
    if (answer && answer->status == 200)
      PH_TRY(archive.add(name, answer->body));
    else
      faults +=
          std::string(name) + ": " + (answer ? std::to_string(answer->status) : answer.error().to_string()) + "\n";
  }
  if (!faults.empty()) PH_TRY(archive.add("missing.txt", faults));
  PH_TRY(archive.finish({{"version", PH_VERSION}, {"made_at", admin::rfc3339(io::wall_now())}}));
  if (!faults.empty()) std::fputs(("note: the bundle is incomplete\n" + faults).c_str(), stderr);
  return output->finish();
}

int support(const SupportOptions& o) {
  if (o.file == "-" && ::isatty(STDOUT_FILENO) != 0)
    return report_error(kInvalid, {"support.no_file", "name a file, or redirect standard output"});
  const auto done = write_bundle(o, perform_for(o.config, add_support_actions, "support", {}, -1));
  return done ? kDone : report_error(kFailed, done.error());
}

}  // namespace

void add_support_actions(host::HelperActions& actions, const std::string& config) {
  actions.add("support", 0, [config](host::HelperRequest&, const host::Progress&) { return describe(config); });
}

void add_support_verb(CLI::App& app, int& code) {
  const auto o = std::make_shared<SupportOptions>();
  CLI::App* verb = app.add_subcommand(
      "support", "write versions, configuration, status, metrics, log, disks, memory and crashes to FILE");
  verb->add_option("FILE", o->file, "a tar archive; default: standard output");
  verb->add_option("-c,--config", o->config, "configuration of another node than the service's");
  verb->footer(
      "The bundle has no secrets, no payloads and no private keys, but names of clients, topics and addresses. It "
      "works "
      "while the node is down.\n"
      "  ssh admin@gw posthouse support > gw.tar");
  verb->callback([o, &code] { code = support(*o); });
}

}  // namespace ph::cli
