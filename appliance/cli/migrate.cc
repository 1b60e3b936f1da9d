// The verbs of the command line that convert the configuration of another program: migrate lsd, migrate mosquitto.
#include <fmt/core.h>
#include <sys/types.h>

#include <CLI/CLI.hpp>
#include <csignal>
#include <cstdio>
#include <memory>

#include "base/counted.h"
#include "base/log.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "cli/verbs.h"
#include "core/migrate/lsd.h"
#include "core/migrate/mosquitto.h"
#include "core/settings/schema.h"
#include "daemon/lsd_import.h"
#include "io/config_file.h"
#include "io/posix_files.h"
#include "io/text_file.h"
#include "io/tls/tls.h"

namespace ph::cli {
namespace {

struct MigrateOptions {
  std::string lsd_conf;
  std::string mosquitto_conf = "/etc/mosquitto/mosquitto.conf";
  std::string part = "both";
  std::string offsets;
  std::string config;
};

Result<std::string> read_whole(const std::string& path) {
  return io::read_text(path);
}

/// Prints a converted configuration if the node accepts it. Otherwise prints each error with its line.
int print_converted(const std::string& toml, size_t notes, const std::string& program) {
  if (toml.size() > settings::kDocumentMax)
    return report_error(kInvalid,
                        {"migrate.not_accepted",
                         "nothing was written, because a configuration has at most 4 MiB; convert with empty files "
                         "of users and rules, then use `posthouse users import` and `posthouse acl import`"});
  const settings::Outcome parsed = settings::parse(toml, io::host_name());
  if (parsed.errors() == 0) {
    std::fputs(toml.c_str(), stdout);
    std::fputs(parsed.to_string("(output)").c_str(), stderr);
    if (notes > 0) fmt::print(stderr, "posthouse: {} in the output, marked `# {}:`\n", counted(notes, "note"), program);
    return std::fflush(stdout) == 0 ? kDone : kFailed;
  }
  const std::vector<std::string> lines = CLI::detail::split(toml, '\n');
  for (const settings::Diagnostic& d : parsed.diagnostics) {
    if (d.severity != settings::Severity::error) continue;
    fmt::print(stderr, "{}\n", printable(d.to_string("(output)")));
    if (d.place.line > 0 && d.place.line <= lines.size())
      fmt::print(stderr, "    {}\n", printable(lines[d.place.line - 1]));
  }
  return report_error(kInvalid, {"migrate.not_accepted",
                                 "nothing was written, because the node would not accept it; change the "
                                 "configuration of " +
                                     program + " and try again"});
}

/// Returns true if the LSD with this pid file is running: its offsets file would then be older than its deliveries.
bool runs(const std::string& pid_file) {
  if (pid_file.empty()) return false;
  auto text = read_whole(pid_file);
  if (!text) return false;
  const int pid = std::atoi(text->c_str());
  return pid > 0 && ::kill(static_cast<pid_t>(pid), 0) == 0;
}

int take_over(const MigrateOptions& o, const migrate::LsdConfig& lsd) {
  if (lsd.source_dir.empty())
    return report_error(kInvalid, {"migrate.no_client", o.lsd_conf + " has no client_config"});
  if (runs(lsd.pid_file))
    return report_error(kInvalid, {"migrate.lsd_runs", "the process of " + lsd.pid_file +
                                                           " runs: stop LSD first, which brings "
                                                           "its offsets file up to date; producers may go on"});
  auto loaded = io::load_config(o.config);
  if (!loaded) return report_error(kInvalid, loaded.error());
  std::fputs(loaded->to_string(o.config).c_str(), stderr);
  if (!loaded->settings) return kInvalid;
  if (!loaded->settings->agent || loaded->settings->agent->dir != lsd.source_dir)
    return report_error(kInvalid, {"migrate.other_directory",
                                   "agent.dir of " + o.config + " is not LSD's source_dir " + lsd.source_dir});
  auto text = read_whole(o.offsets);
  if (!text) return report_error(kFailed, text.error());
  auto offsets = migrate::parse_lsd_offsets(*text);
  if (!offsets) return report_error(kInvalid, offsets.error());
  auto taken = import_lsd_offsets(*loaded->settings, *offsets);
  if (!taken) return report_error(kFailed, taken.error());
  size_t from_start = 0;
  for (const LsdOffsetImport::File& f : taken->files) {
    from_start += !f.why.empty();
    fmt::print("{} {} of {} bytes{}\n", printable(f.path), f.begins_at, f.size,
               f.why.empty() ? "" : "  FROM ITS BEGINNING: " + f.why);
  }
  fmt::print("{}, {} of them from their beginning against LSD's offset; {} of files that are gone\n",
             counted(taken->files.size(), "file"), from_start, counted(taken->unused, "offset"));
  return kDone;
}

int migrate_lsd(const MigrateOptions& o) {
  if (!o.offsets.empty()) log_configure(LogLevel::warn, false);
  auto text = read_whole(o.lsd_conf);
  if (!text) return report_error(kInvalid, text.error());
  migrate::LsdOptions options;
  options.part = o.part == "client" || !o.offsets.empty() ? migrate::Part::client
                 : o.part == "server"                     ? migrate::Part::server
                                                          : migrate::Part::both;
  auto converted = migrate::convert_lsd(*text, options);
  if (!converted) return report_error(kInvalid, converted.error());
  if (!o.offsets.empty()) return take_over(o, *converted);
  return print_converted(converted->toml, converted->notes, "LSD");
}

/// Prints a configuration with disabled parts, even if the node would not accept the rest alone.
int print_incomplete(const migrate::MosquittoConverted& converted) {
  std::fputs(converted.toml.c_str(), stdout);
  for (const std::string& fault : converted.faults) fmt::print(stderr, "{}\n", printable(fault));
  return report_error(kFailed,
                      {"migrate.incomplete",
                       "the listeners and bridges that these lines affect are written as comments, marked DISABLED"});
}

int migrate_mosquitto(const std::string& path) {
  const migrate::MosquittoFiles files{
      .read = read_whole,
      .list = [](const std::string& directory) -> Result<std::vector<std::string>> {
        PH_ASSIGN(const auto entries, io::PosixFiles().list(directory));
        std::vector<std::string> names;
        for (const port::DirectoryEntry& entry : entries) names.push_back(entry.name);
        return names;
      },
      .lacks_root = [](const std::string& file) { return !io::has_root_certificate(file).value_or(true); },
      .tls13 = io::tls13_available()};
  const auto converted = migrate::convert_mosquitto(path, files);
  if (!converted) return report_error(kInvalid, converted.error());
  const int code = converted->faults.empty() ? print_converted(converted->toml, converted->notes, "Mosquitto")
                                             : print_incomplete(*converted);
  for (const std::string& user : converted->new_passwords)
    fmt::print(stderr, "posthouse: the user {} needs a new password: posthouse users add\n", printable(user));
  return code;
}

}  // namespace

void add_migrate_verbs(CLI::App& app, int& code) {
  const auto o = std::make_shared<MigrateOptions>();
  CLI::App* migrate = app.add_subcommand("migrate", "bring a host over from another program");
  migrate->require_subcommand(1);
  CLI::App* lsd = migrate->add_subcommand("lsd",
                                          "print the equivalent of a configuration of LSD; with --offsets, take over "
                                          "what its client has delivered");
  lsd->add_option("LSD_CONF", o->lsd_conf, "LSD's configuration file")->required();
  lsd->add_option("--part", o->part, "the half to convert of an LSD that is both")
      ->check(CLI::IsMember({"both", "client", "server"}))
      ->capture_default_str();
  auto* offsets = lsd->add_option("--offsets", o->offsets,
                                  "offsets file of the stopped LSD: the agent of the stopped node "
                                  "begins where it says");
  lsd->add_option("-c,--config", o->config, "the node's configuration")->needs(offsets);
  lsd->callback([o, &code, offsets] {
    if (offsets->count() > 0 && o->config.empty()) throw CLI::RequiredError("--offsets needs -c: --config");
    code = migrate_lsd(*o);
  });
  CLI::App* mosquitto = migrate->add_subcommand(
      "mosquitto", "print the equivalent of a configuration of Mosquitto, with its users, access rules and bridges");
  mosquitto->add_option("FILE", o->mosquitto_conf, "mosquitto.conf; the files that it names are read, too")
      ->capture_default_str();
  mosquitto->callback([o, &code] { code = migrate_mosquitto(o->mosquitto_conf); });
}

}  // namespace ph::cli
