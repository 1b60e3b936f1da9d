#include "service/fleet/enrolment_api.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/join.h"
#include "base/mask.h"
#include "codec/json/read.h"
#include "core/fleet/first_tables.h"
#include "core/settings/address.h"
#include "core/settings/key.h"
#include "core/settings/parse.h"
#include "service/admin/columns.h"
#include "service/admin/list_page.h"
#include "service/fleet/api_parts.h"
#include "service/fleet/course_rows.h"
#include "service/fleet/unknown_keys.h"

namespace ph::fleet {
namespace {

namespace json = boost::json;
using admin::Column;

constexpr ErrorCode kBadInvitation{"fleet.bad_invitation"};
constexpr uint64_t kUsesMax = 100'000;
constexpr uint64_t kDaySeconds = 24UL * 3600;

constexpr std::string_view kSeed = R"(# The first configuration of a gateway. Keep it secret until the token is used up.

[node]
name = {name}

[tls]
ca = "/etc/posthouse/tls/ca.crt"
clock = "floor"

[fleet]
upstream = "datacenter"
token = "{token}"
keys = {keys}
allow = {allow}

[agent]
dir = "/var/spool/posthouse"
{hold}
{listener}
[[upstream]]
name = "datacenter"
addresses = {addresses}
{subscriptions}
{routes})";

constexpr const char* kOnlyLines = "[[route]]\nname = \"all\"\nto = [\"datacenter\"]\n";

// The route stays, because a gateway refuses [agent] without one.
constexpr std::string_view kHold = "exclude = [\"*\"]  # lines wait in their files for the filters of the template\n";

Result<std::vector<std::string>> list_member(const json::object& body, const std::string& name) {
  if (!body.contains(name)) return {};
  auto list = json::try_value_to<std::vector<std::string>>(body.at(name));
  if (!list) return fail(kBadInvitation, name + " must be an array of texts");
  return std::move(*list);
}

Result<uint64_t> number_member(const json::object& body, const std::string& name, uint64_t otherwise, uint64_t most) {
  const uint64_t number = body.contains(name) ? number_field(body, name) : otherwise;
  if (number == 0 || number > most) return fail(kBadInvitation, fmt::format("{} must be 1 to {}", name, most));
  return number;
}

/// Returns true if a template will replace the first configuration, which lacks its masks.
Result<bool> awaits_template(const json::object& body, const std::string& names, const table::TableStore& tables) {
  PH_ASSIGN(const auto allow, list_member(body, "allow"));
  if (std::ranges::count(allow, "config") == 0) return false;
  for (const ByteView prefix : {kPlanPrefix, kDesiredPrefix})
    for (const auto& [key, row] : tables.scan(prefix)) {
      const std::string name = key.substr(prefix.size());
      if (mask_matches(names, name) && plan_with(course_of(tables, name).goal(), parts::configuration)) return true;
    }
  return false;
}

Result<std::string> seed_of(const json::object& body, const Invitation& invitation, bool held,
                            const EnrolmentApi& api) {
  PH_ASSIGN(const auto addresses, list_member(body, "addresses"));
  PH_ASSIGN(const auto allow, list_member(body, "allow"));
  if (!allow.empty() && api.plan_keys().empty()) return fail(kBadInvitation, "allow needs fleet.keys on the manager");
  // A manager with routes of its own may have no place for messages, and a refused subscription raises an alarm.
  const bool with_mqtt = !held && api.has_grant(invitation.names);
  const auto text = [&](const std::string& name) {
    return fmt::format(fmt::runtime(kSeed), fmt::arg("name", settings::in_quotes(name)),
                       fmt::arg("token", invitation.token), fmt::arg("keys", settings::quoted_list(api.plan_keys())),
                       fmt::arg("allow", settings::quoted_list(allow)), fmt::arg("hold", held ? kHold : ""),
                       fmt::arg("addresses", settings::quoted_list(addresses)), fmt::arg("listener", kLocalListener),
                       fmt::arg("subscriptions", with_mqtt ? command_subscriptions() : ""),
                       fmt::arg("routes", with_mqtt ? gateway_routes() : kOnlyLines));
  };
  const settings::Outcome checked = settings::parse(text("gateway"), {});
  for (const settings::Diagnostic& d : checked.diagnostics)
    if (d.severity == settings::Severity::error)
      return fail(kBadInvitation, d.message + (d.hint.empty() ? "" : "; ") + d.hint);
  return text(invitation.names);
}

/// Returns the warnings. An address that this node's certificate lacks is no error: it may be that of a relay, which
/// need not exist yet when the image for the gateways is made.
Result<json::array> check_addresses(const json::object& body, const EnrolmentApi& api) {
  json::array out;
  if (body.contains("unchecked") && body.at("unchecked") == true) return out;
  PH_ASSIGN(const auto addresses, list_member(body, "addresses"));
  for (const std::string& address : addresses) {
    const auto parsed = settings::parse_host_port(address, false);
    if (!parsed) return fail(kBadInvitation, "address " + settings::in_quotes(address) + ": " + parsed.error());
    const std::string names = api.names_without(parsed->host);
    if (const auto own = settings::parse_host_port(api.link(), true); names.empty() && own && own->port != parsed->port)
      out.emplace_back(fmt::format("the manager listens on port {}; the gateway connects only if {} is forwarded there",
                                   own->port, address));
    if (names.empty()) continue;
    out.emplace_back(fmt::format(
        "the manager's certificate is for {}, not for {}; the gateway connects only if this is another node, whose "
        "certificate has that name. For the manager, use one of its names, or add this one with `posthouse pki request "
        "--renew`",
        names, parsed->host));
  }
  return out;
}

struct ShownInvitation {
  std::string id;
  const Invitation& of;
  // Only of a new one:
  std::string configuration = {}, authorities = {};
  json::array warnings = {};
};

constexpr Column<ShownInvitation> kInvitationColumns[] = {
    {"id", "string", "", PH_VALUE(row.id)},
    {"names", "string", "Name or pattern.", PH_VALUE(row.of.names)},
    {"uses", "integer", "", PH_VALUE(row.of.uses)},
    {"used", "integer", "", PH_VALUE(row.of.used)},
    {"replace", "boolean", "", PH_VALUE(row.of.replace)},
    {"until_at", "string", "", PH_VALUE(time_text(row.of.until))},
};

constexpr Column<ShownInvitation> kNewInvitationColumns[] = {
    {"", "object", "", PH_NESTED(kInvitationColumns, row)},
    {"token", "string", "Returned only once.", PH_VALUE(row.of.token)},
    {"configuration", "string", "posthouse.toml of the gateway.", PH_VALUE(row.configuration)},
    {"authorities", "string", "ca.crt of the gateway.", PH_VALUE(row.authorities)},
    {"warnings", "string[]", "About addresses that this node's certificate lacks, and files that wait for a template.",
     PH_VALUE(row.warnings)},
};

constexpr Column<std::string> kUninvitedColumns[] = {{"withdrawn", "string", "Its id.", PH_VALUE(row)}};

struct ShownCertificate {
  const std::string& name;
  const char* state;
  const Enrolment& of;
};

constexpr Column<ShownCertificate> kCertificateColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"state", "valid|expired|revoked|unknown",
     R"("valid", "expired", "revoked" or "unknown". The times of an unknown one are when it was first seen.)",
     PH_VALUE(row.state)},
    {"key", "string", "Fingerprint.", PH_VALUE(to_hex(row.of.key))},
    {"invitation", "string", "Its id.", PH_VALUE(row.of.invitation)},
    {"enrolled_at", "string", "", PH_VALUE(time_text(row.of.enrolled))},
    {"renewed_at", "string", "", PH_VALUE(time_text(row.of.issued))},
    {"until_at", "string", "", PH_VALUE(time_text(row.of.until))},
};

constexpr Column<std::pair<std::string, Enrolments::Adoption>> kAdoptedColumns[] = {
    {"adopted", "string", "Its name.", PH_VALUE(row.first)},
    {"key", "string", "Fingerprint.", PH_VALUE(to_hex(row.second.key))},
    {"replaced", "string?", "The key that the name had, which is now revoked.",
     PH_VALUE(admin::text_or_null(to_hex(row.second.replaced)))},
};

constexpr Column<std::pair<std::string, std::string>> kRevokedColumns[] = {
    {"revoked", "string", "Its name.", PH_VALUE(row.first)},
    {"withdrawn", "string?", "Id of the invitation, if it had uses left.", PH_VALUE(admin::text_or_null(row.second))},
};

Result<> invite(const http::ExchangePtr& exchange, const EnrolmentApi& api) {
  const json::value parsed = parse_json(exchange->body());
  if (!parsed.is_object()) return fail(kBadInvitation, "the body must be a JSON object");
  json::object body = parsed.get_object();
  const std::string unknown =
      unknown_member(body, {"names", "addresses", "allow", "uses", "lifetime_seconds", "replace", "unchecked"});
  if (!unknown.empty()) return fail(kBadInvitation, "an invitation has no " + unknown);
  PH_ASSIGN(const auto addresses, list_member(body, "addresses"));
  const std::vector<std::string> present = api.present_addresses(addresses);
  body["addresses"] = json::value_from(present);
  PH_ASSIGN(const uint64_t uses, number_member(body, "uses", 1, kUsesMax));
  PH_ASSIGN(const uint64_t seconds, number_member(body, "lifetime_seconds", 7 * kDaySeconds, 730 * kDaySeconds));
  const Invitation invitation{.token = to_hex(api.crypto.random(20)),
                              .names = text_field(body, "names"),
                              .uses = static_cast<uint32_t>(uses),
                              .until = static_cast<uint64_t>(to_unix_ms(api.loop.wall_now())) + 1000 * seconds,
                              .replace = body.contains("replace") && body.at("replace") == true};
  ShownInvitation shown{invitation_id(api.crypto, invitation.token), invitation};
  PH_ASSIGN(const bool held, awaits_template(body, invitation.names, api.tables));
  PH_ASSIGN(shown.configuration, seed_of(body, invitation, held, api));
  PH_ASSIGN(shown.authorities, api.authorities());
  PH_ASSIGN(shown.warnings, check_addresses(body, api));
  if (present != addresses)
    shown.warnings.emplace_back("this node has taken over, so the invitation leads to " + join_texts(present));
  if (held)
    shown.warnings.emplace_back(
        "the gateway reads no files until it has taken a plan with a template, so that no line misses its filters");
  api.enrolments.invite(invitation, logged_change(exchange, "gateways_invited", invitation.names,
                                                  [out = row_json(kNewInvitationColumns, shown)] { return out; }));
  return {};
}

void list_invitations(const http::ExchangePtr& exchange, const EnrolmentApi& api) {
  json::array rows;
  for_each_row<Invitation>(api.tables, kInvitationPrefix, [&](const std::string& id, const Invitation& row) {
    if (row.used < row.uses && api.loop.wall_now() < from_unix_ms(static_cast<int64_t>(row.until)))
      rows.push_back(row_json(kInvitationColumns, {id, row}));
  });
  admin::respond_rows(exchange, std::move(rows));
}

void list_certificates(const http::ExchangePtr& exchange, const EnrolmentApi& api) {
  const std::string* const wanted = exchange->query().find("state");
  if (wanted && *wanted != "valid" && *wanted != "expired" && *wanted != "revoked" && *wanted != "unknown")
    return admin::refuse_request(exchange, "state is one of: valid, expired, revoked, unknown");
  const std::string mask = search_mask(exchange->query());
  const auto now = static_cast<uint64_t>(to_unix_ms(api.loop.wall_now()));
  json::array rows;
  const auto add = [&](const std::string& name, const char* state, const Enrolment& row) {
    if (!mask_matches(mask, name) || (wanted && *wanted != state)) return;
    rows.push_back(row_json(kCertificateColumns, {name, state, row}));
  };
  for_each_row<UnknownRow>(api.tables, kUnknownPrefix, [&](const std::string& name, const UnknownRow&) {
    for (const UnknownKey& one : unknown_keys(api.tables, name))
      add(name, "unknown", {.key = one.key, .enrolled = one.seen, .issued = one.seen, .until = one.seen});
  });
  for_each_row<Enrolment>(api.tables, kEnrolmentPrefix, [&](const std::string& name, const Enrolment& row) {
    add(name, api.revocations.contains(row.key) ? "revoked" : now < row.until ? "valid" : "expired", row);
  });
  admin::respond_rows(exchange, std::move(rows));
}

std::string chosen_key(const http::Exchange& exchange) {
  const std::string* const key = exchange.query().find("key");
  return key ? *key : "";
}

void adopt(const http::ExchangePtr& exchange, const EnrolmentApi& api) {
  const std::string& name = exchange->parameter("name");
  const auto done = std::make_shared<Enrolments::Adoption>();
  api.enrolments.adopt(name, chosen_key(*exchange), done,
                       logged_change(exchange, "gateway_adopted", name,
                                     [name, done] { return row_json(kAdoptedColumns, {name, *done}); }));
}

void revoke(const http::ExchangePtr& exchange, const EnrolmentApi& api) {
  const std::string& name = exchange->parameter("name");
  const std::string* const keep = exchange->query().find("keep_invitation");
  const auto withdrawn = std::make_shared<std::string>();
  api.enrolments.revoke(name, keep && *keep == "true" ? nullptr : withdrawn,
                        logged_change(exchange, "gateway_revoked", name,
                                      [name, withdrawn] { return row_json(kRevokedColumns, {name, *withdrawn}); }),
                        chosen_key(*exchange));
}

void add_invitation_routes(http::Router& router, const EnrolmentApi& api) {
  using http::ExchangePtr;
  router.get(kInvitationsPath, [api](const ExchangePtr& e) { list_invitations(e, api); },
             {.summary = "Lists the invitations that can be used, without their tokens.",
              .query = admin::rows_query(),
              .response = fields_of(kInvitationColumns),
              .shape = http::Shape::page});
  router.add({"POST",
              kInvitationsPath,
              http::Role::administrator,
              [api](const ExchangePtr& e) {
                if (const auto begun = invite(e, api); !begun) admin::refuse_request(e, begun.error().detail);
              },
              {.summary = "Makes a token with which gateways enrol, and their first files.",
               .body = {{"names", "string", "Name of the gateway, or a pattern."},
                        {"addresses", "array", "Link addresses of managers or relays."},
                        {"allow", "array", "fleet.allow of the gateway."},
                        {"uses", "integer", "Default: 1."},
                        {"lifetime_seconds", "integer", "Default: 7 days."},
                        {"replace", "boolean", "Admits another key for an enrolled name."},
                        {"unchecked", "boolean", "Does not compare the addresses with this node's certificate."}},
               .response = fields_of(kNewInvitationColumns)}});
  router.add(
      {"DELETE",
       std::string(kInvitationsPath) + "/{id}",
       http::Role::administrator,
       [api](const ExchangePtr& e) {
         const std::string& id = e->parameter("id");
         api.enrolments.uninvite(
             id, logged_change(e, "invitation_withdrawn", id, [id] { return row_json(kUninvitedColumns, id); }));
       },
       {.summary = "Withdraws an invitation. Enrolled gateways stay.", .response = fields_of(kUninvitedColumns)}});
}

}  // namespace

void add_enrolment_routes(http::Router& router, const EnrolmentApi& api) {
  add_invitation_routes(router, api);
  router.get(
      kCertificatesPath, [api](const http::ExchangePtr& e) { list_certificates(e, api); },
      {.summary = "Lists the enrolled gateways.",
       .query = admin::rows_query({{"search", "string", "A part of the name, or a pattern."}, {"state", "string", ""}}),
       .response = fields_of(kCertificateColumns),
       .shape = http::Shape::page});
  router.add({"DELETE",
              std::string(kCertificatesPath) + "/{name}",
              http::Role::administrator,
              [api](const http::ExchangePtr& e) { revoke(e, api); },
              {.summary = "Revokes the key of a gateway, and withdraws its invitation.",
               .query = {{"keep_invitation", "boolean", "true: other gateways can still use its token."},
                         {"key", "string", "Only the key with this fingerprint; default: all keys of the name."}},
               .response = fields_of(kRevokedColumns)}});
  router.add({"POST",
              std::string(kCertificatesPath) + "/{name}/adopt",
              http::Role::administrator,
              [api](const http::ExchangePtr& e) { adopt(e, api); },
              {.summary = "Enrols a gateway whose certificate is unknown, as after a restore.",
               .query = {{"key", "string", "Fingerprint, if the name has several unknown keys."}},
               .response = fields_of(kAdoptedColumns)}});
}

Result<std::string> invitations_text(std::string_view document) {
  return admin::table_text<kInvitationColumns>(document,
                                               {{"id", "id"},
                                                {"names", "names"},
                                                {"used", "used"},
                                                {"uses", "of"},
                                                {"replace", "replaces"},
                                                {"until_at", "valid until"}},
                                               "no open invitations");
}

Result<std::string> certificates_text(std::string_view document) {
  return admin::table_text<kCertificateColumns>(document,
                                                {{"name", "gateway"},
                                                 {"state", "state"},
                                                 {"enrolled_at", "enrolled"},
                                                 {"renewed_at", "renewed"},
                                                 {"until_at", "valid until"},
                                                 {"key", "key"}},
                                                "no such enrolled gateways");
}

}  // namespace ph::fleet
