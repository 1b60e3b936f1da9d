#include "service/admin/config_documents.h"

#include <algorithm>

#include "core/settings/schema.h"
#include "core/settings/scope.h"
#include "core/settings/secrets.h"
#include "core/settings/tree.h"
#include "service/admin/columns.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

constexpr Column<config::StrandedQueue> kStrandedColumns[] = {
    {"route", "string", "Empty for source files whose target is gone already.", PH_VALUE(row.route)},
    {"target", "string", "Empty for the whole spool of a removed route.", PH_VALUE(row.target)},
    {"events", "integer", "At least so many; lines of files that are not read yet have only bytes.",
     PH_VALUE(row.events)},
    {"bytes", "integer", "", PH_VALUE(row.bytes)},
};

constexpr Column<config::NodeState> kNodeStateColumns[] = {
    {"node", "string", "", PH_VALUE(row.node)},
    {"state", "current|behind|failed|skipped|replaced|unreachable",
     "current, behind, failed, skipped, replaced (by an edit of posthouse.toml) or unreachable.", PH_VALUE(row.state)},
    {"revision", "integer", "Revision in use.", PH_VALUE(row.revision)},
    {"error", "string", "", PH_VALUE(row.error)},
    {"stranded", "array", "Events that wait for a route or target which is not configured.",
     PH_NESTED(kStrandedColumns, row.stranded)},
    {"stranded_by_revert", "array", "Events that a revert of the pending change would add to them.",
     PH_NESTED(kStrandedColumns, row.stranded_by_revert)},
};

constexpr Column<config::NodeState> kNodeCheckColumns[] = {
    {"node", "string", "", PH_VALUE(row.node)},
    {"state", "accepted|refused|unreachable", "accepted, refused or unreachable.", PH_VALUE(row.state)},
    {"revision", "integer", "Revision in use.", PH_VALUE(row.revision)},
    {"error", "string", "", PH_VALUE(row.error)},
};

struct PendingChange {
  const config::Revision& revision;
  Duration left;
};

std::optional<PendingChange> pending_change(const config::Applier& applier) {
  const auto left = applier.time_left();
  if (!left) return std::nullopt;
  return PendingChange{applier.log().revisions.back(), *left};
}

constexpr Column<PendingChange> kPendingChangeColumns[] = {
    {"revision", "integer", "", PH_VALUE(row.revision.number)},
    {"confirm_until", "string", "", PH_VALUE(row.revision.deadline())},
    {"seconds_left", "integer", "", PH_VALUE(row.left / 1s)},
};

constexpr Column<config::Applier> kPendingColumns[] = {
    {"pending", "object?", "Change that waits for confirmation.",
     PH_NESTED(kPendingChangeColumns, pending_change(row))},
};

struct ChangeOutcome {
  const config::Applier& applier;
  bool changed;
  config::NodeStates nodes;
  const std::vector<std::string>& kept;

  std::string state() const {
    if (!changed) return "unchanged";
    return applier.replaced() ? config::NodeState::kReplaced : applier.newest().state;
  }
};

constexpr std::string_view kKeptHelp = "Removed credentials that a rollback does not restore.";

constexpr Column<ChangeOutcome> kChangeOutcomeColumns[] = {
    {"revision", "integer", "Newest revision.", PH_VALUE(row.applier.newest().number)},
    {"state", "string", "applied, pending, unchanged, or replaced (by an edit of posthouse.toml).",
     PH_VALUE(row.state())},
    {"kept", "string[]", kKeptHelp, PH_VALUE(row.kept)},
    {"", "object", "", PH_NESTED(kPendingColumns, row.applier)},
    {"nodes", "array", "", PH_NESTED(kNodeStateColumns, row.nodes)},
};

struct ShownSetting {
  const settings::TableInfo& table;
  const settings::KeyInfo& key;
};

constexpr Column<ShownSetting> kSettingColumns[] = {
    {"name", "string", "", PH_VALUE(row.key.name)},
    {"type", "string", "", PH_VALUE(row.key.type)},
    {"range", "string", "", PH_VALUE(row.key.range)},
    {"default", "string", "", PH_VALUE(row.key.fallback)},
    {"example", "string", "", PH_VALUE(row.key.example)},
    {"help", "string", "", PH_VALUE(row.key.doc)},
    {"required", "boolean", "", PH_VALUE(row.key.required)},
    {"live", "boolean", "", PH_VALUE(row.key.live)},
    {"scope", "node|cluster", "",
     PH_VALUE(settings::is_node_key(settings::full_name(row.table.path, row.key.name)) ? "node" : "cluster")},
};

json::value settings_array(const settings::TableInfo& table) {
  json::array out;
  for (const settings::KeyInfo& key : table.keys) out.push_back(row_json(kSettingColumns, {table, key}));
  return out;
}

constexpr Column<settings::TableInfo> kSettingTableColumns[] = {
    {"path", "string", "", PH_VALUE(row.path)},
    {"array", "boolean", "", PH_VALUE(row.array)},
    {"help", "string", "", PH_VALUE(row.doc)},
    {"keys", "array", "", settings_array, [] { return fields_of(kSettingColumns); }},
};

constexpr Column<std::vector<settings::TableInfo>> kSchemaColumns[] = {
    {"tables", "array", "", PH_UNLISTED(kSettingTableColumns, row)}};

constexpr std::string_view kConfigTextHelp = R"-(Configuration of this node as TOML, with "(secret)" for secrets.)-";
constexpr std::string_view kRevisionHelp = "0: posthouse.toml alone.";

struct ConfigInUse {
  const table::TableStore& tables;
  const config::Target& target;
  const config::Applier& applier;
};

constexpr Column<ConfigInUse> kConfigInUseColumns[] = {
    {"text", "string", kConfigTextHelp,
     PH_VALUE(settings::without_secrets(row.applier.position().overlay.over(row.target.file())))},
    {"revision", "integer", kRevisionHelp, PH_VALUE(row.applier.in_use())},
    {"replaced", "integer?", "Revision that an edit of posthouse.toml has replaced.",
     PH_VALUE_IF(row.applier.replaced(), row.applier.position().used)},
    {"node", "string", "", PH_VALUE(row.target.name())},
    {"shared", "boolean", "Whether changes reach a cluster.", PH_VALUE(row.tables.shared())},
    {"writable", "boolean", "false: the node has no quorum.", PH_VALUE(row.tables.current())},
    {"from_file", "boolean", "Whether the revision leaves all settings to posthouse.toml.",
     PH_VALUE(row.applier.position().overlay.keys.empty() || row.applier.replaced())},
    {"", "object", "", PH_NESTED(kPendingColumns, row.applier)},
};

constexpr Column<RollbackPlan> kRevisionTextColumns[] = {
    {"revision", "integer", kRevisionHelp, PH_VALUE(row.revision)},
    {"text", "string", kConfigTextHelp, PH_VALUE(settings::without_secrets(row.text))},
    {"changed", "string[]", "Settings that differ from those in use, also if only in a secret.", PH_VALUE(row.changed)},
    {"kept", "string[]", kKeptHelp, PH_VALUE(row.kept)},
};

struct ShownRevision {
  const config::Revision& of;
  uint64_t newest;
};

constexpr Column<ShownRevision> kRevisionColumns[] = {
    {"revision", "integer", "", PH_VALUE(row.of.number)},
    {"applied_at", "string", "", PH_VALUE(row.of.at())},
    {"author", "string", "", PH_VALUE(row.of.author)},
    {"node", "string", "", PH_VALUE(row.of.node)},
    {"origin", "string", "", PH_VALUE(row.of.origin.substr(0, row.of.origin.find(kWithoutRemoved)))},
    {"detail", "string", "", PH_VALUE(row.of.origin)},
    {"state", "applied|pending|reverted|failed", "", PH_VALUE(row.of.state)},
    {"current", "boolean", "", PH_VALUE(row.of.number == row.newest)},
    {"changed", "string[]", "", PH_VALUE(row.of.changed)},
};

json::value revisions_array(const config::Applier& applier) {
  json::array out;
  const uint64_t newest = applier.replaced() ? 0 : applier.newest().number;
  for (const config::Revision& each : applier.log().revisions)
    out.push_back(row_json(kRevisionColumns, {each, newest}));
  return out;
}

constexpr Column<config::Applier> kConfigHistoryColumns[] = {
    {"data", "array", "", revisions_array, [] { return listing(fields_of(kRevisionColumns)); }},
    {"", "object", "", PH_NESTED(kPendingColumns, row)},
};

constexpr Column<settings::Diagnostic> kDiagnosticColumns[] = {
    {"severity", "error|warning|note", "", PH_VALUE(settings::severity_name(row.severity))},
    {"line", "integer", "", PH_VALUE(row.place.line)},
    {"column", "integer", "", PH_VALUE(row.place.column)},
    {"message", "string", "", PH_VALUE(row.message)},
    {"hint", "string", "", PH_VALUE(row.hint)},
};

constexpr Column<ConfigEdit> kVerdictColumns[] = {
    {"valid", "boolean", "",
     PH_VALUE(row.outcome.errors() == 0 &&
              std::ranges::count(row.nodes, config::NodeState::kRefused, &config::NodeState::state) == 0)},
    {"diagnostics", "array", "Errors, warnings and notes with severity, line, column, message and hint.",
     PH_UNLISTED(kDiagnosticColumns, row.outcome.diagnostics)},
    {"changed", "string[]", "Settings that differ from those in use, also if only in a secret.", PH_VALUE(row.changed)},
    {"node_keys", "string[]", "Changes that only posthouse.toml can make.", PH_VALUE(row.node_keys)},
    {"as_file", "boolean", "Whether the cluster settings equal those in posthouse.toml.", PH_VALUE(row.as_file)},
};

constexpr Column<ConfigEdit> kReviewColumns[] = {
    {"", "object", "", PH_NESTED(kVerdictColumns, row)},
    {"text", "string", "The configuration in the form of /document.", PH_VALUE(settings::without_secrets(row.text))},
    {"nodes", "array", "", PH_NESTED(kNodeCheckColumns, row.nodes)},
};

}  // namespace

std::string config_schema_json() {
  return row_text(kSchemaColumns, settings::schema());
}

std::string config_in_use_json(const table::TableStore& tables, const config::Target& target,
                               const config::Applier& applier) {
  return row_text(kConfigInUseColumns, {tables, target, applier});
}

std::string config_history_json(const config::Applier& applier) {
  return row_text(kConfigHistoryColumns, applier);
}

std::string revision_json(const RollbackPlan& plan) {
  return row_text(kRevisionTextColumns, plan);
}

std::string change_outcome_json(const config::Applier& applier, const config::NodeStates* nodes,
                                const std::vector<std::string>& kept) {
  return row_text(kChangeOutcomeColumns, {applier, nodes != nullptr, nodes ? *nodes : config::NodeStates(), kept});
}

std::string verdict_json(const ConfigEdit& edit) {
  return row_text(kVerdictColumns, edit);
}

std::string review_json(const ConfigEdit& edit) {
  return row_text(kReviewColumns, edit);
}

ConfigFields config_fields() {
  return {fields_of(kSchemaColumns),       fields_of(kConfigInUseColumns),   fields_of(kConfigHistoryColumns),
          fields_of(kRevisionTextColumns), fields_of(kChangeOutcomeColumns), fields_of(kVerdictColumns),
          fields_of(kReviewColumns)};
}

}  // namespace ph::admin
