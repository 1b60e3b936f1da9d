#include "service/admin/config_api.h"

#include <algorithm>
#include <boost/json.hpp>

#include "base/join.h"
#include "base/number_text.h"
#include "codec/json/read.h"
#include "core/settings/credentials.h"
#include "core/settings/difference.h"
#include "core/settings/scope.h"
#include "core/settings/secrets.h"
#include "core/settings/tree.h"
#include "service/admin/config_documents.h"
#include "service/admin/error_json.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

constexpr ErrorCode kBadConfigRequest{"config.bad_request"};
constexpr uint64_t kConfirmSecondsMin = 5, kConfirmSecondsMax = 86400;
// All revisions share one row, so their lists are limited.
constexpr size_t kRevisionListBytesMax = 2048;

void respond_config_error(http::Exchange& exchange, const Error& error) {
  struct Refusal {
    ErrorCode error;
    int status;
    std::string_view code;
  };
  static constexpr Refusal kRefusals[] = {{kBadConfigRequest, 400, "BAD_REQUEST"},
                                          {config::errors::invalid, 400, "INVALID_CONFIGURATION"},
                                          {config::errors::not_found, 404, "NOT_FOUND"},
                                          {config::errors::stale_base, 409, "STALE_BASE"},
                                          {config::errors::other_pending, 409, "CONFIRMATION_PENDING"},
                                          {config::errors::nothing_pending, 409, "NOTHING_PENDING"},
                                          {config::errors::events_waiting, 409, "EVENTS_WAITING"},
                                          {config::errors::not_applied, 409, "NOT_APPLIED"},
                                          {config::errors::not_failed, 409, "NOT_FAILED"},
                                          {table::errors::no_quorum, 503, "NO_QUORUM"}};
  for (const Refusal& known : kRefusals)
    if (known.error == error.code) return exchange.respond(known.status, error_json(known.code, error.detail));
  exchange.respond(503, error_json("SERVICE_UNAVAILABLE", error.to_string()));
}

/// Returns the body of a request, if each of its members is in `known` with its type. Leaves out null members.
Result<json::object> config_request(const std::string& text, const std::vector<http::Property>& known) {
  const json::value parsed = parse_json(text.empty() ? "{}" : text);
  if (!parsed.is_object()) return fail(kBadConfigRequest, "the body must be a JSON object");
  json::object out;
  for (const auto& member : parsed.get_object()) {
    const std::string name(member.key());
    const json::value& value = member.value();
    const auto property = std::ranges::find(known, name, &http::Property::name);
    if (property == known.end()) return fail(kBadConfigRequest, "unknown member " + name);
    if (value.is_null()) continue;
    if (property->type == "string" && !value.is_string()) return fail(kBadConfigRequest, name + " must be a string");
    if (property->type == "integer" && !(value.is_int64() && value.get_int64() >= 0))
      return fail(kBadConfigRequest, name + " must be an integer that is not negative");
    if (property->type == "array" &&
        !(value.is_array() && std::ranges::all_of(value.get_array(), &json::value::is_string) &&
          json::serialize(value).size() <= kRevisionListBytesMax))
      return fail(kBadConfigRequest, name + " must be an array of strings with at most 2 KiB");
    out[name] = value;
  }
  return out;
}

std::optional<uint64_t> revision_field(const json::object& body, std::string_view name) {
  return body.contains(name) ? std::optional(number_field(body, name)) : std::nullopt;
}

}  // namespace

void ConfigApi::add(http::Router& router, std::string method, std::string_view path, Handler handler,
                    http::RouteHelp help) {
  const auto handle = [this, handler, members = help.body](const http::ExchangePtr& exchange) {
    const auto body = config_request(exchange->body(), members);
    const Result<> handled = body ? (this->*handler)(exchange, *body) : std::unexpected(body.error());
    if (!handled) respond_config_error(*exchange, handled.error());
  };
  router.add(
      {std::move(method), std::string(kConfigsPath).append(path), http::Role::administrator, handle, std::move(help)});
}

void ConfigApi::add_routes(http::Router& router) {
  const ConfigFields fields = config_fields();
  add(router, "GET", "/schema", &ConfigApi::schema,
      {.summary = "Returns each table and setting of the configuration with type, default, help and scope.",
       .response = fields.schema});
  add(router, "GET", "/document", &ConfigApi::document,
      {.summary = "Returns the configuration for editing.", .response = fields.in_use});
  add(router, "GET", "/history", &ConfigApi::history,
      {.summary = "Lists the revisions of the cluster settings, the oldest first.", .response = fields.history});
  add(router, "GET", "/history/{revision}", &ConfigApi::revision,
      {.summary = "Returns the configuration that a rollback to the revision would give.",
       .query = {{"restore_credentials", "boolean", "As for the rollback."}},
       .response = fields.revision});
  add(router, "GET", "/nodes", &ConfigApi::nodes,
      {.summary = "Returns the revision and state of each node.", .response = fields.outcome});
  add_changes(router);
}

void ConfigApi::add_changes(http::Router& router) {
  const ConfigFields fields = config_fields();
  const http::Property text{"text", "string", "Whole configuration as TOML. \"(secret)\" keeps a secret."},
      base{"base", "integer", "Refuse unless this revision is the newest one."},
      confirm{"confirm_seconds", "integer", "Take the change back after this time unless it is confirmed: 5 to 86400."},
      moves{"moves", "array", "\"OLD=NEW\": send the events that wait for a removed target to another one."},
      drops{"drops", "array", "Removed targets whose waiting events are dropped."},
      waiting{"revision", "integer", "Refuse unless this revision is the pending one."};
  add(router, "POST", "/check", &ConfigApi::check,
      {.summary = "Checks the text of a configuration.", .body = {text}, .response = fields.verdict});
  add(router, "POST", "/diff", &ConfigApi::diff,
      {.summary = "Lets each node check a configuration.", .body = {text, moves, drops}, .response = fields.review});
  const auto change = [&](std::string_view path, Handler handler, std::string summary,
                          std::vector<http::Property> body) {
    add(router, "POST", path, handler,
        {.summary = std::move(summary), .body = std::move(body), .response = fields.outcome});
  };
  change("/apply", &ConfigApi::apply, "Changes the cluster settings on all nodes.",
         {text, base, confirm, moves, drops});
  change("/rollback", &ConfigApi::rollback, "Uses the cluster settings of an earlier revision again.",
         {{"revision", "integer", "Default: the one that was in use before the last change."},
          base,
          confirm,
          moves,
          drops,
          {"restore_credentials", "boolean", "Also restore the users and keys that were removed since."}});
  change("/confirm", &ConfigApi::decide<true>, "Keeps the pending change.", {waiting});
  change("/revert", &ConfigApi::decide<false>, "Takes the pending change back.", {waiting});
  change("/nodes/{name}/skip", &ConfigApi::skip<false>, "Leaves out the revision that fails on a node.", {});
  change("/nodes/{name}/fast_forward", &ConfigApi::skip<true>, "Lets a failed node apply the newest revision.", {});
}

std::string ConfigApi::text_in_use() const {
  return settings::write_tree(settings::read_tree(applier_.position().overlay.over(target_.file())));
}

config::Coordinator::Done ConfigApi::responder(const http::ExchangePtr& exchange, std::vector<std::string> kept) const {
  return [this, exchange, kept = std::move(kept)](const Result<config::NodeStates>& states) {
    if (!states && states.error().code != config::errors::unchanged)
      return respond_config_error(*exchange, states.error());
    exchange->respond(200, change_outcome_json(applier_, states ? &*states : nullptr, kept));
  };
}

Result<> ConfigApi::schema(const http::ExchangePtr& exchange, const Body&) {
  exchange->respond(200, config_schema_json());
  return {};
}

Result<> ConfigApi::document(const http::ExchangePtr& exchange, const Body&) {
  exchange->respond(200, config_in_use_json(tables_, target_, applier_));
  return {};
}

Result<> ConfigApi::history(const http::ExchangePtr& exchange, const Body&) {
  exchange->respond(200, config_history_json(applier_));
  return {};
}

Result<> ConfigApi::revision(const http::ExchangePtr& exchange, const Body&) {
  const std::string& digits = exchange->parameter("revision");
  const auto number = number_at_start<uint64_t>(digits);
  if (std::to_string(number) != digits) return fail(config::errors::not_found, "there is no revision " + digits);
  const std::string* const restores = exchange->query().find("restore_credentials");
  if (restores && *restores != "true" && *restores != "false")
    return fail(kBadConfigRequest, "restore_credentials must be true or false");
  PH_ASSIGN(const RollbackPlan plan, plan_rollback(number, restores && *restores == "true"));
  exchange->respond(200, revision_json(plan));
  return {};
}

Result<> ConfigApi::nodes(const http::ExchangePtr& exchange, const Body&) {
  coordinator_.states(responder(exchange));
  return {};
}

Result<ConfigEdit> ConfigApi::read_edit(const Body& body) const {
  if (!body.contains("text")) return fail(kBadConfigRequest, "text is missing");
  const std::string used = text_in_use();
  settings::Diagnostics diagnostics;
  settings::Value root = settings::read_document(text_field(body, "text"), diagnostics);
  settings::use_current_names(root, diagnostics);
  settings::restore_secrets(root, settings::read_tree(used), diagnostics);
  ConfigEdit out{.outcome = settings::parse_tree(root, target_.name(), std::move(diagnostics))};
  if (!out.outcome.settings) return out;
  out.text = settings::write_tree(std::move(root));
  out.keys = settings::cluster_keys(out.text, tables_.shared() ? applier_.position().overlay.keys : "");
  out.changed = settings::differences(used, out.text);
  out.node_keys = settings::differences(settings::with_cluster_keys(target_.file(), out.keys), out.text);
  out.as_file = settings::differences(settings::with_cluster_keys(out.text, target_.file()), out.text).empty();
  if (!out.node_keys.empty())
    out.outcome.diagnostics.push_back({.message = "the API does not change node settings: " + join_texts(out.node_keys),
                                       .hint = "use `posthouse config apply` on the machine of the node"});
  return out;
}

Result<config::Proposal> ConfigApi::proposal_of(const http::Exchange& exchange, const Body& body,
                                                std::string keys) const {
  config::Proposal out{.overlay = {.keys = std::move(keys)}, .base = revision_field(body, "base")};
  if (out.base == 0U && applier_.replaced()) out.base = applier_.position().used;  // /document shows the file as 0
  if (!tables_.shared() && !out.overlay.keys.empty()) out.overlay.file_keys = settings::cluster_keys(target_.file());
  config::Revision& made = out.revision;
  const uint64_t seconds = number_field(body, "confirm_seconds");
  if (body.contains("confirm_seconds") && (seconds < kConfirmSecondsMin || seconds > kConfirmSecondsMax))
    return fail(kBadConfigRequest, "confirm_seconds is from 5 to 86400");
  made.confirm_ms = static_cast<uint32_t>(seconds * 1000);
  made.author = exchange.caller().name;
  made.origin = "apply";
  if (const json::value* moves = body.if_contains("moves"))
    made.queues.moves = json::value_to<std::vector<std::string>>(*moves);
  if (const json::value* drops = body.if_contains("drops"))
    made.queues.drops = json::value_to<std::vector<std::string>>(*drops);
  size_t bytes = 0;
  for (std::string& key : settings::differences(text_in_use(), out.overlay.over(target_.file()))) {
    bytes += key.size();
    if (bytes <= kRevisionListBytesMax) made.changed.push_back(std::move(key));
  }
  if (bytes > kRevisionListBytesMax) made.changed.emplace_back("...");
  return out;
}

Result<> ConfigApi::check(const http::ExchangePtr& exchange, const Body& body) {
  PH_ASSIGN(const ConfigEdit edit, read_edit(body));
  exchange->respond(200, verdict_json(edit));
  return {};
}

Result<> ConfigApi::diff(const http::ExchangePtr& exchange, const Body& body) {
  PH_ASSIGN(ConfigEdit edit, read_edit(body));
  PH_ASSIGN(const config::Proposal proposal, proposal_of(*exchange, body, edit.keys));
  auto respond = [exchange, edit](const config::NodeStates& states) mutable {
    edit.nodes = states;
    exchange->respond(200, review_json(edit));
  };
  if (edit.outcome.errors() > 0)
    respond({});
  else
    coordinator_.check(proposal, std::move(respond));
  return {};
}

Result<> ConfigApi::apply(const http::ExchangePtr& exchange, const Body& body) {
  PH_ASSIGN(const ConfigEdit edit, read_edit(body));
  for (const settings::Diagnostic& d : edit.outcome.diagnostics)
    if (d.severity == settings::Severity::error) return fail(config::errors::invalid, d.to_string("text"));
  // A single node needs no overlay for the keys of its file.
  PH_ASSIGN(config::Proposal proposal,
            proposal_of(*exchange, body, edit.as_file && !tables_.shared() ? "" : edit.keys));
  coordinator_.propose(std::move(proposal), responder(exchange));
  return {};
}

Result<RollbackPlan> ConfigApi::plan_rollback(uint64_t revision, bool restore_credentials) const {
  PH_ASSIGN(config::Overlay overlay, config::read_overlay(tables_, revision));
  const std::string used = text_in_use();
  settings::CorrectedText corrected = settings::keep_removals(
      overlay.keys.empty() ? settings::cluster_keys(target_.file()) : overlay.keys, settings::cluster_keys(used));
  RollbackPlan out{.revision = revision, .keys = std::move(overlay.keys)};
  if (!corrected.kept.empty() && !restore_credentials) {
    out.keys = std::move(corrected.text);
    out.kept = std::move(corrected.kept);
  }
  out.text = config::Overlay{.keys = out.keys}.over(target_.file());
  out.changed = settings::differences(used, out.text);
  // If only the credentials were to return, the keys in use stay, and the coordinator finds that nothing changes.
  if (!out.kept.empty() && out.changed.empty()) out.keys = applier_.replaced() ? "" : applier_.position().overlay.keys;
  return out;
}

Result<> ConfigApi::rollback(const http::ExchangePtr& exchange, const Body& body) {
  const uint64_t last =
      applier_.replaced() ? applier_.position().used : applier_.newest(applier_.newest().number).number;
  PH_ASSIGN(RollbackPlan plan,
            plan_rollback(revision_field(body, "revision").value_or(last), flag_field(body, "restore_credentials")));
  PH_ASSIGN(config::Proposal proposal, proposal_of(*exchange, body, std::move(plan.keys)));
  proposal.revision.origin =
      "rollback to " + std::to_string(plan.revision) + (plan.kept.empty() ? "" : kWithoutRemoved);
  coordinator_.propose(std::move(proposal), responder(exchange, std::move(plan.kept)));
  return {};
}

template <bool kKeep>
Result<> ConfigApi::decide(const http::ExchangePtr& exchange, const Body& body) {
  coordinator_.decide(revision_field(body, "revision"), kKeep, responder(exchange));
  return {};
}

template <bool kToNewest>
Result<> ConfigApi::skip(const http::ExchangePtr& exchange, const Body&) {
  coordinator_.skip(exchange->parameter("name"), kToNewest, responder(exchange));
  return {};
}

}  // namespace ph::admin
