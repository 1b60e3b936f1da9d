// The verbs of the command line about alarms: list. They ask the running node.
#include <fmt/core.h>

#include <CLI/CLI.hpp>
#include <boost/json.hpp>
#include <memory>

#include "base/counted.h"
#include "cli/cli.h"
#include "cli/node.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/http/url.h"
#include "codec/json/read.h"
#include "service/admin/alarms.h"
#include "service/admin/json_text.h"

namespace ph::cli {
namespace {

struct AlarmOptions : NodeOptions {
  bool history = false;
  std::string code;
  std::string about;
};

int list_alarms(const AlarmOptions& o) {
  return print_answer(o, {.target = std::string(admin::kAlarmsPath) + (o.history ? "?history=true" : "")},
                      admin::alarms_text);
}

int resolve_alarms(const AlarmOptions& o) {
  int code = kDone;
  const std::string target = fmt::format("{}/{}/resolve?about={}", admin::kAlarmsPath, http::percent_encode(o.code),
                                         http::percent_encode(o.about));
  const auto answer = ask_node(o, {"POST", target}, code);
  if (!answer) return code;
  const boost::json::value parsed = parse_json(*answer);
  const uint64_t ended = parsed.is_object() ? number_field(parsed.get_object(), "resolved") : 0;
  if (ended == 0)
    return report_error(
        kFailed, {"cli.no_alarm", "no such alarm is active; `posthouse alarms list` shows the codes and subjects"});
  return print_done(o, *answer, counted(ended, "alarm") + " resolved");
}

/// Prints the rows of the table of alarms; all of them if `code` is empty. It needs no node.
int explain_alarms(const std::string& code, bool json) {
  if (!code.empty() && !admin::find_alarm_kind(code))
    return report_error(kInvalid,
                        {"cli.bad_input", "no alarm has the code " + code + "; `posthouse alarms explain` lists all"});
  boost::json::array rows;
  std::string text;
  for (const admin::AlarmKind& kind : admin::alarm_kinds()) {
    if (!code.empty() && kind.code != code) continue;
    const std::string_view severity = admin::name(kind.severity);
    rows.push_back(boost::json::object{
        {"code", kind.code}, {"severity", severity}, {"cause", kind.cause}, {"remedy", kind.remedy}});
    text += fmt::format("{}{} {}\n  cause:  {}\n  remedy: {}\n", text.empty() ? "" : "\n", severity, kind.code,
                        kind.cause, kind.remedy);
  }
  json ? print_json(admin::json_text({{"data", std::move(rows)}})) : print_text(text);
  return kDone;
}

}  // namespace

void add_alarm_verbs(CLI::App& app, int& code) {
  CLI::App* alarms = app.add_subcommand("alarms", "conditions that an operator must handle");
  alarms->require_subcommand(1);
  auto o = std::make_shared<AlarmOptions>();
  CLI::App* sub = alarms->add_subcommand("list", "show the active alarms with their causes and remedies");
  sub->add_flag("--history", o->history, "include alarms that ended since the start of the node");
  add_node_options(*sub, *o);
  add_node_choice(*sub, *o);
  sub->callback([o, &code] { code = list_alarms(*o); });
  CLI::App* resolve =
      alarms->add_subcommand("resolve", "end the alarm of a past loss or damage; audit still lists the loss");
  resolve->add_option("CODE", o->code, "such as source_bytes_lost")->required();
  resolve->add_option("ABOUT", o->about, "the subject, as `alarms list` shows it; default: all");
  add_node_options(*resolve, *o);
  add_node_choice(*resolve, *o);
  resolve->callback([o, &code] { code = resolve_alarms(*o); });
  CLI::App* explain = alarms->add_subcommand("explain", "show the cause and the remedy of an alarm code, or of all");
  explain->add_option("CODE", o->code, "such as disk_full");
  explain->add_flag("--json", o->json, "print JSON");
  explain->callback([o, &code] { code = explain_alarms(o->code, o->json); });
}

}  // namespace ph::cli
