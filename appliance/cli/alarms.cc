#include "cli/alarms.h"

#include <CLI/CLI.hpp>
#include <memory>

#include "cli/cli.h"
#include "cli/node.h"
#include "service/admin/alarms.h"

namespace ph::cli {
namespace {

struct AlarmOptions : NodeOptions {
  bool history = false;
};

int list_alarms(const AlarmOptions& o) {
  int code = kDone;
  const auto alarms =
      ask_node(o, {.target = std::string(admin::kAlarmsPath) + (o.history ? "?history=true" : "")}, code);
  return alarms ? print_document(o, *alarms, admin::alarms_text) : code;
}

}  // namespace

void add_alarm_verbs(CLI::App& app, int& code) {
  CLI::App* alarms = app.add_subcommand("alarms", "conditions that an operator must handle");
  alarms->require_subcommand(1);
  auto o = std::make_shared<AlarmOptions>();
  CLI::App* sub = alarms->add_subcommand("list", "show the active alarms with their causes");
  sub->add_flag("--history", o->history, "include alarms that ended since the start of the node");
  add_node_options(*sub, *o);
  add_node_choice(*sub, *o);
  sub->callback([o, &code] { code = list_alarms(*o); });
}

}  // namespace ph::cli
