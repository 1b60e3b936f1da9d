// `posthouse upgrade`: the data level of a node or a cluster, and the check before a rollback.
#include <fmt/core.h>
#include <poll.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>

#include "base/counted.h"
#include "base/data_level.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "cli/helper.h"
#include "cli/node.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/json/read.h"
#include "host/revisions/refusal.h"
#include "host/revisions/rollback_check.h"
#include "io/config_file.h"
#include "io/level_store.h"
#include "service/admin/text_table.h"
#include "service/upgrade/upgrade_api.h"

namespace ph::cli {
namespace {

constexpr Duration kUpgradeTimeout = 30s;  // above both rounds of finalizing
constexpr int kCountingSeconds = 30;       // a node counts in rounds of 10 s

struct UpgradeOptions : NodeOptions {
  std::string version;
  bool dry_run = false;
  bool yes = false;
};

/// Returns true if `test` is true for a row of the document.
bool any_member(std::string_view document, bool (*test)(const boost::json::object& row)) {
  bool found = false;
  for_each_object(parse_object_or_empty(document), "data", [&](const auto& row) { found = found || test(row); });
  return found;
}

/// Returns an empty object for a member that does not answer.
boost::json::object preview_of(const boost::json::object& row) {
  const boost::json::value* const preview = row.if_contains("preview");
  return preview && preview->is_object() ? preview->get_object() : boost::json::object();
}

bool is_counting(const boost::json::object& row) {
  return flag_field(preview_of(row), "counting");
}

bool may_lose_chunks(const boost::json::object& row) {
  return is_counting(row) || number_field(preview_of(row), "deleted_chunks") > 0;
}

bool has_obstacle(const boost::json::object& row) {
  return !text_field(row, "obstacle").empty();
}

std::string deletions_text(const boost::json::object& preview) {
  if (flag_field(preview, "counting"))
    return "The disk is nearly full, and the node is still counting the chunks that finalizing deletes.\n";
  const uint64_t chunks = number_field(preview, "deleted_chunks");
  if (chunks == 0) return "It deletes no stored events now.\n";
  std::string out = fmt::format("The disk is nearly full, so it deletes {}{} with {}:\n",
                                flag_field(preview, "partial") ? "more than " : "about ", counted(chunks, "chunk"),
                                admin::human_bytes(number_field(preview, "deleted_bytes")));
  admin::TextTable table({"category", "oldest chunks", "size"});
  uint64_t listed = 0;
  for_each_object(preview, "categories", [&](const boost::json::object& row) {
    listed += number_field(row, "chunks");
    table.add({text_field(row, "category"), std::to_string(number_field(row, "chunks")),
               admin::human_bytes(number_field(row, "bytes"))});
  });
  if (listed < chunks) table.add({"(all others)", std::to_string(chunks - listed), ""});
  table.print(out, 1);
  return out;
}

std::string previews_text(std::string_view document) {
  std::string out;
  for_each_object(parse_object_or_empty(document), "data", [&](const boost::json::object& row) {
    const boost::json::object preview = preview_of(row);
    const boost::json::value* const changes = preview.if_contains("changes");
    if (!changes || !changes->is_array() || changes->get_array().empty()) return;
    out += "On node " + printable(text_field(row, "node")) + ", finalizing begins these changes:\n";
    for (const boost::json::value& change : changes->get_array())
      if (change.is_string()) out += "  " + printable(change.get_string()) + "\n";
    out += deletions_text(preview);
  });
  return out;
}

Result<std::string> dry_run_text(std::string_view document) {
  PH_ASSIGN(const std::string table, upgrade::levels_text(document));
  return previews_text(document) + table + "Nothing was changed.\n";
}

Result<std::string> finalized_text(std::string_view document) {
  PH_ASSIGN(const std::string table, upgrade::reached_levels_text(document));
  return table + "The upgrade is finalized. Older releases cannot open this data.\n";
}

int ask_for_levels(const NodeOptions& o, http::Request request, ToText to_text) {
  return print_answer(o, std::move(request), to_text, kUpgradeTimeout);
}

/// Returns the states of all members, when they have counted their chunks or kCountingSeconds have passed.
std::optional<std::string> ask_for_previews(const NodeOptions& o, int& code) {
  for (int waited = 0;; ++waited) {
    auto states = ask_node(o, {.target = upgrade::kUpgradePath}, code, kUpgradeTimeout);
    if (!states || waited == kCountingSeconds || !any_member(*states, is_counting)) return states;
    ::poll(nullptr, 0, 1000);
  }
}

/// Asks only on a terminal, so that scripts and fleets can finalize.
int finalize_upgrade(const UpgradeOptions& o) {
  int code = kDone;
  const auto states = ask_for_previews(o, code);
  if (!states) return code;
  const bool refused = any_member(*states, has_obstacle);
  if (o.dry_run) {
    code = print_document(o, *states, dry_run_text);
    return code == kDone && refused ? kFailed : code;
  }
  if (!o.json && !refused) {
    fmt::print("{}", previews_text(*states));
    if (any_member(*states, may_lose_chunks) && !o.yes && ::isatty(STDIN_FILENO) != 0 &&
        !confirmed("Deleted chunks cannot be restored.", "delete"))
      return report_error(kFailed, {upgrade::errors::refused, "nothing was finalized"});
  }
  return ask_for_levels(o, {"POST", upgrade::kFinalizePath}, finalized_text);
}

host::HelperAnswer check_rollback_of(const std::string& config, const std::string& version) {
  // A mistyped version or directory must not get the answer "possible".
  // A text such as "0.4" sorts below each level, and would be answered like an older release.
  const bool has_form =
      std::ranges::count(version, '.') == 2 && version.find_first_not_of("0123456789.") == version.npos;
  if (!has_form || !parse_data_level(version))
    return host::refusal(kInvalid, "VERSION: '" + printable(version) +
                                       "' is no release known to this program; write it like " +
                                       std::string(level_name(kPreviousLevel)));
  const auto text = io::read_config_text(config);
  if (!text) return host::refusal(kInvalid, text.error().to_string());
  const settings::Outcome parsed = settings::parse(*text, io::host_name());
  if (!parsed.settings) return host::refusal(kInvalid, parsed.to_string(config));
  const std::string& data_dir = parsed.settings->node.data_dir;
  if (const auto store = io::PosixFiles().stat(io::store_directory(data_dir)); store && !*store)
    return host::refusal(kInvalid, config + ": node.data_dir: " + printable(data_dir) + " has no data of a node");
  return host::check_rollback(*text, version);
}

}  // namespace

void add_upgrade_actions(host::HelperActions& actions, const std::string& config) {
  actions.add("upgrade-check", 0, [config](host::HelperRequest& request, const host::Progress&) {
    return check_rollback_of(config, request.text("version"));
  });
}

void add_upgrade_verbs(CLI::App& app, int& code) {
  CLI::App* group = app.add_subcommand("upgrade", "data level: show it, finalize an upgrade, check a rollback");
  group->require_subcommand(1);
  const auto o = std::make_shared<UpgradeOptions>();

  CLI::App* status = group->add_subcommand("status", "the data level of each node, and its obstacle to finalizing");
  add_node_options(*status, *o);
  status->callback([o, &code] { code = ask_for_levels(*o, {.target = upgrade::kUpgradePath}, upgrade::levels_text); });

  CLI::App* finalize = group->add_subcommand(
      "finalize", "raise the data level of the node or its cluster; ends the option of a rollback");
  add_node_options(*finalize, *o);
  finalize->add_flag("--dry-run", o->dry_run, "show the changes and the chunks that it would delete; change nothing");
  finalize->add_flag("--yes", o->yes, "do not ask on a terminal before chunks are deleted");
  finalize->footer(
      "Each member must run this release, be ready, and have passed its health gate. The command can be repeated.\n"
      "Exit: 0 finalized, or possible with --dry-run; 1 refused or incomplete; 2 invalid arguments or configuration.");
  finalize->callback([o, &code] { code = finalize_upgrade(*o); });

  CLI::App* check = group->add_subcommand("check-rollback",
                                          "check that the previous release can use the data and settings of this node");
  check->add_option("VERSION", o->version, "the previous release, such as " + std::string(level_name(kPreviousLevel)))
      ->required();
  check->add_option("-c,--config", o->config, "configuration file");
  check->add_flag("--json", o->json, "as JSON");
  check->footer(
      "The node may be running or stopped. A running node can store further data after the check.\n"
      "Exit: 0 possible; 1 not possible now; 2 invalid arguments or configuration.");
  check->callback([o, &code] {
    code = print(perform_for(o->config, add_upgrade_actions, "upgrade-check", {{"version", o->version}}, -1), o->json);
  });
}

}  // namespace ph::cli
