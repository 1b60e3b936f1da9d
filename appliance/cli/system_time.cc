#include "cli/system_time.h"

#include <CLI/CLI.hpp>
#include <memory>

#include "cli/cli.h"
#include "cli/helper.h"
#include "host/system/clock.h"
#include "host/system/places.h"
#include "io/clock.h"
#include "io/config_file.h"
#include "service/admin/access_api.h"

namespace ph::cli {
namespace {

host::HelperAnswer set_time(const host::HelperRequest& request, const host::Progress&) {
  if (!io::is_appliance()) return {kFailed, "this machine does not run the appliance image", {}};
  const auto time = admin::parse_rfc3339(request.text("time"));
  if (!time)
    return {kInvalid, "write the time with its zone, like 2027-01-31T14:05:00Z or 2027-01-31T15:05:00+01:00", {}};
  const WallTime before = io::wall_now();
  const auto seconds = std::chrono::floor<std::chrono::seconds>(time->time_since_epoch());
  if (const auto done = host::set_clock(std::string(host::kClock), seconds); !done)
    return {done.error().code == host::kImpossibleTime ? kInvalid : kFailed, done.error().to_string(), {}};
  return {kDone, "The clock shows " + admin::rfc3339(*time) + " instead of " + admin::rfc3339(before) + ".", {}};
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
}

}  // namespace ph::cli
