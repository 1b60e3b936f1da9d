// `posthouse system set-time` and `follow-clock`, for an appliance without a time server.
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <map>
#include <memory>

#include "cli/cli.h"
#include "cli/helper.h"
#include "cli/verbs.h"
#include "host/system/clock.h"
#include "host/system/node_units.h"
#include "host/system/places.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "io/tls/pki_files.h"
#include "service/admin/access_api.h"

namespace ph::cli {
namespace {

/// Returns a line for each certificate of the machine that is not valid at `time`.
std::string certificate_warnings(WallTime time) {
  std::map<std::string, std::string> contents;
  const std::string text = io::read_config_text(kServiceConfiguration).value_or("");
  for (const host::ConfigFile& file : host::config_files(text, std::string(host::kConfigDirectory)))
    contents[file.path] = io::read_config_text(file.path).value_or("");
  const host::MachinePlaces enrolment{"", host::configured_data_dir(), false};
  for (const host::MachineFile& file : host::machine_files(enrolment))
    contents[file.path] = host::read_machine_file(enrolment, file).value_or("");
  std::string out;
  for (const auto& [path, pem] : contents) {
    const auto found = io::pki_read(pem);
    if (found && (time < admin::parse_rfc3339(found->from).value_or(time) ||
                  time > admin::parse_rfc3339(found->until).value_or(time)))
      out += "\nwarning: check the date: " + path + " is valid only from " + found->from + " to " + found->until;
  }
  return out;
}

host::HelperAnswer set_time(const host::HelperRequest& request, const host::Progress&) {
  if (!io::is_appliance()) return {kFailed, "this machine does not run the appliance image", {}};
  const auto time = admin::parse_rfc3339(request.text("time"));
  if (!time)
    return {kInvalid, "write the time with its zone, like 2027-01-31T14:05:00Z or 2027-01-31T15:05:00+01:00", {}};
  const WallTime before = io::wall_now();
  const auto seconds = std::chrono::floor<std::chrono::seconds>(time->time_since_epoch());
  if (const auto done = host::set_clock(std::string(host::kClock), seconds); !done)
    return {done.error().code == host::kImpossibleTime ? kInvalid : kFailed, done.error().to_string(), {}};
  return {kDone,
          "The clock shows " + admin::rfc3339(*time) + " instead of " + admin::rfc3339(before) + "." +
              certificate_warnings(*time),
          {}};
}

int follow_clock() {
  if (!io::is_appliance())
    return report_error(kFailed, {"system.no_appliance", "this machine does not run the appliance image"});
  const auto step = host::follow_hardware_clock();
  if (!step) return report_error(kFailed, step.error());
  if (step->count() > 0) fmt::print("The clock was {} s behind the hardware clock, and follows it.\n", step->count());
  return kDone;
}

}  // namespace

void add_time_action(host::HelperActions& actions) {
  actions.add("set-time", 0, set_time);
}

void add_time_verb(CLI::App& system, int& code) {
  const auto time = std::make_shared<std::string>();
  CLI::App* verb = system.add_subcommand("set-time", "set the clock; a time server that answers overrides it");
  verb->add_option("TIME", *time, "date, time and zone, as `date -Iseconds` prints them")->required();
  verb->callback([time, &code] { code = perform("set-time", {{"time", *time}}, -1, false); });
  system.add_subcommand("follow-clock", "step the clock forward to the hardware clock, unless a time server sets it")
      ->group("")
      ->callback([&code] { code = follow_clock(); });
}

}  // namespace ph::cli
