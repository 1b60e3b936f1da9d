#include "service/fleet/action_api.h"

#include "base/base64.h"
#include "base/name.h"
#include "codec/json/read.h"
#include "service/admin/columns.h"
#include "service/admin/list_page.h"
#include "service/admin/query_number.h"
#include "service/fleet/api_parts.h"
#include "service/fleet/rollout_api.h"

namespace ph::fleet {
namespace {

namespace json = boost::json;
using admin::Column;

struct ShownAction {
  const ActionRow& of;
  std::optional<std::string> text = {};
};

constexpr Column<ShownAction> kActionColumns[] = {
    {"gateway", "string", "", PH_VALUE(row.of.action.gateway)},
    {"serial", "integer", "", PH_VALUE(row.of.action.serial)},
    {"action", "string", "", PH_VALUE(name_of(row.of.action.kind))},
    {"state", "string", R"("waiting", "running", "done", "failed", "refused", "expired" or "lost".)",
     PH_VALUE(name_of(row.of.state))},
    {"by", "string", "The caller that has requested it.", PH_VALUE(row.of.by)},
    {"requested_at", "string", "", PH_VALUE(time_text(row.of.action.serial))},
    {"until_at", "string", "Its expiry.", PH_VALUE(time_text(row.of.action.until))},
    {"text", "string?", "The result. Only for an administrator, and with the parameter `serial`.", PH_VALUE(row.text)},
};

void list_actions(const http::ExchangePtr& exchange, const ActionDesk& desk) {
  const std::string* const gateway = exchange->query().find("gateway");
  const auto serial = admin::query_number(exchange->query(), "serial", 0, 1, UINT64_MAX);
  if (!serial) return admin::refuse_request(exchange, "serial is a number above 0");
  const bool with_text = *serial != 0 && exchange->caller().role >= http::Role::administrator;
  json::array rows;
  for (const ActionRow& row : desk.rows(gateway ? *gateway : "")) {
    if (*serial != 0 && row.action.serial != *serial) continue;
    ShownAction shown{row};
    if (with_text && !is_open(row.state)) shown.text = desk.text_of(row.action);
    rows.push_back(row_json(kActionColumns, shown));
  }
  admin::respond_rows(exchange, std::move(rows));
}

Result<Action> read_diagnostic(const json::object& body, uint64_t now) {
  if (const std::string other = unknown_member(body, {"gateway", "action", "lifetime_seconds"}); !other.empty())
    return fail(kBadAction, "the member " + other + " is unknown");
  std::string gateway = text_field(body, "gateway");
  if (!is_name(gateway)) return fail(kBadAction, "the name of a gateway has " + std::string(kNameRule));
  const auto kind = action_kind(text_field(body, "action"));
  if (!kind || !is_diagnostic(*kind))
    return fail(kBadAction, "without a signature, action is alarms, log, status or config");
  const uint64_t seconds =
      body.contains("lifetime_seconds") ? number_field(body, "lifetime_seconds") : kActionLifeMs / 1000;
  if (seconds == 0 || seconds > kActionLifeMaxMs / 1000) return fail(kBadAction, "lifetime_seconds is from 1 to 86400");
  return Action{std::move(gateway), now, now + seconds * 1000, *kind};
}

/// Finds the gateways that will never ask, so that the operator does not wait for them.
Result<> check_addressee(const ActionApi& api, const std::string& name) {
  const Row* const row = api.registry.find(name);
  const auto enrolment = decode_row<Enrolment>(api.tables.find(kEnrolmentPrefix + name));
  if (!row && !enrolment) return fail(access::errors::not_found, "gateway " + name);
  if (enrolment && api.revocations.contains(enrolment->key))
    return fail(access::errors::invalid, "the key of " + name + " is revoked");
  return {};
}

void store_action(const http::ExchangePtr& exchange, const ActionApi& api, const Result<Action>& action,
                  std::string bytes) {
  if (!action) return admin::refuse_request(exchange, action.error().detail);
  const auto respond = [exchange](const Result<ActionRow>& row) {
    if (row) return exchange->respond(200, row_text(kActionColumns, {*row}));
    admin::respond_to_change(exchange, 200, {})(std::unexpected(row.error()));
  };
  if (const auto known = check_addressee(api, action->gateway); !known) return respond(std::unexpected(known.error()));
  api.desk.request({*action, std::move(bytes), exchange->caller().name}, respond);
}

void request_action(const http::ExchangePtr& exchange, const ActionApi& api) {
  // In a cluster, the manager can be another node.
  if (!api.settings().manager && !api.tables.shared())
    return admin::refuse_request(exchange, "this node has no table [fleet.manager]; see `posthouse fleet setup`");
  const json::object body = parse_object_or_empty(exchange->body());
  if (!body.contains("signed")) return store_action(exchange, api, read_diagnostic(body, api.desk.now()), {});
  if (const std::string other = unknown_member(body, {"schema", "signed"}); !other.empty())
    return admin::refuse_request(exchange, "a signed action has no member " + other);
  const std::string bytes = security::base64_decode(text_field(body, "signed")).value_or("");
  // Safety does not depend on this check, because the gateway verifies the signature with its own keys.
  const auto check = [bytes, keys = api.settings().keys, &crypto = api.crypto] {
    return read_action(bytes, keys.empty() ? Verify() : plan_verifier(crypto, keys));
  };
  api.jobs.run("operator", check,
               [exchange, api, bytes](const Result<Action>& action) { store_action(exchange, api, action, bytes); });
}

}  // namespace

void add_action_routes(http::Router& router, const ActionApi& api) {
  router.get(kActionsPath, [api](const http::ExchangePtr& e) { list_actions(e, api.desk); },
             {.summary = "Lists the diagnostics and actions of the last seven days, oldest first.",
              .query = admin::rows_query({{"gateway", "string", "Only those of this gateway."},
                                          {"serial", "integer", "Only this one, with its result."}}),
              .response = fields_of(kActionColumns),
              .shape = http::Shape::page});
  router.add({"POST",
              kActionsPath,
              http::Role::administrator,
              [api](const http::ExchangePtr& e) { request_action(e, api); },
              {.summary = "Requests a diagnostic or a signed action. The gateway gets it at its next poll.",
               .body = {{"gateway", "string", ""},
                        {"action", "string", R"("alarms", "log", "status" or "config".)"},
                        {"lifetime_seconds", "integer", "Default: 1200."},
                        {"schema", "integer", ""},
                        {"signed", "string", "From `posthouse fleet run --sign-only`, instead of the first three."}},
               .response = fields_of(kActionColumns)}});
}

Result<std::string> action_list_text(std::string_view document) {
  return admin::table_text<kActionColumns>(document,
                                           {{"gateway", "gateway"},
                                            {"serial", "serial"},
                                            {"action", "action"},
                                            {"state", "state"},
                                            {"requested_at", "requested"},
                                            {"by", "by"}},
                                           "no actions");
}

}  // namespace ph::fleet
