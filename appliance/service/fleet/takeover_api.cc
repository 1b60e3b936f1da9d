#include "service/fleet/takeover_api.h"

#include <fmt/core.h>

#include <map>

#include "base/base64.h"
#include "codec/json/read.h"
#include "core/fleet/action.h"
#include "core/settings/address.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/fleet/api.h"
#include "service/fleet/api_parts.h"
#include "service/fleet/course_rows.h"
#include "service/fleet/rollout_api.h"

namespace ph::fleet {
namespace {

using admin::Column;

struct ShownTakeover {
  const Following& following;
  Takeover of;
  uint64_t copied_at = 0;
};

constexpr Column<ShownTakeover> kTakeoverColumns[] = {
    {"role", "manager|standby|member|none", "A standby copies the state of the manager, and can take over.",
     PH_VALUE(row.following.manages              ? "manager"
              : row.following.stands_by          ? "standby"
              : row.following.to_manager.empty() ? "none"
                                                 : "member")},
    {"manager", "string?", "null: the node knows no takeover.", PH_VALUE(admin::text_or_null(row.of.manager))},
    {"serial", "integer?", "Of that takeover.", PH_VALUE_IF(row.of.serial != 0, row.of.serial)},
    {"drop_queued", "boolean", "", PH_VALUE(row.of.drop_queued)},
    {"former_upstreams", "string[]", "The upstreams to former managers.", PH_VALUE(row.following.former)},
    {"copied_at", "string?", "When its copy of another manager's state was last complete.",
     PH_VALUE_IF(row.copied_at != 0, time_text(row.copied_at))},
};

constexpr Column<ManagerRow::Grant> kGrantColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"commands", "string[]", "", PH_VALUE(row.commands)},
    {"expiry_ms", "integer", "", PH_VALUE(row.expiry_ms)},
};

struct ShownPromotion {
  ShownTakeover state;
  bool changed = false;
  std::vector<ManagerRow::Grant> grants;
  size_t gateways = 0;
  size_t revoked = 0;
  std::vector<std::string> strangers{};
};

constexpr Column<ShownPromotion> kPromotionColumns[] = {
    {"", "object", "", PH_NESTED(kTakeoverColumns, row.state)},
    {"changed", "boolean", "false: the node had this takeover before.", PH_VALUE(row.changed)},
    {"grants", "array", "The commands that the last manager has granted.", PH_NESTED(kGrantColumns, row.grants)},
    {"gateways", "integer", "Enrolled ones.", PH_VALUE(row.gateways)},
    {"revoked_keys", "integer", "", PH_VALUE(row.revoked)},
    {"never_connected", "string[]", "Enrolled gateways that have never reached this node.", PH_VALUE(row.strangers)},
};

struct TrustGroup {
  std::string certificates;
  std::vector<std::string> names{};
};

constexpr Column<TrustGroup> kTrustColumns[] = {
    {"certificates", "string", "The content of their tls.ca; empty: unknown.", PH_VALUE(row.certificates)},
    {"names", "string[]", "Gateways, and open invitations.", PH_VALUE(row.names)},
};

constexpr Column<std::vector<TrustGroup>> kTrustAnswerColumns[] = {
    {"groups", "array", "", PH_NESTED(kTrustColumns, row)},
};

ShownTakeover takeover_state(const TakeoverApi& api) {
  return {api.succession.following(), api.succession.takeover().value_or(Takeover{}), api.copy.mark().at};
}

void for_each_enrolled(const TakeoverApi& api, const std::function<void(const std::string& name)>& visit) {
  for_each_row<EnrolledKey>(api.tables, kEnrolmentPrefix, [&](const std::string& name, const EnrolledKey& row) {
    if (!api.revocations.contains(row.key)) visit(name);
  });
}

std::string promotion_document(const TakeoverApi& api, bool changed) {
  ShownPromotion shown{takeover_state(api), changed, latest_manager(api.tables).grants, 0, api.revocations.size()};
  for_each_enrolled(api, [&](const std::string& name) {
    ++shown.gateways;
    if (const Row* const row = api.registry.find(name); !row || row->report.origin.is_zero())
      shown.strangers.push_back(name);
  });
  return row_text(kPromotionColumns, shown);
}

/// Finds the accidents that a signature does not prevent.
Result<> check_takeover(const Takeover& takeover, bool force, const TakeoverApi& api) {
  const std::string& name = api.host.in_use().node.name;
  const Following& role = api.succession.following();
  if (!api.host.is_here(takeover.manager))
    return fail(kBadTakeover, "the takeover is for " + takeover.manager + ", and this node is " + name);
  if (!role.manages && !role.stands_by) return fail(kBadTakeover, name + " is no datacenter of a fleet");
  if (const auto& own = api.succession.takeover(); own && takeover.serial <= own->serial && takeover != *own)
    return fail(kBadTakeover, fmt::format("{} has taken over later, at {}; `fleet takeover --replace` signs anew",
                                          own->manager, time_text(own->serial)));
  if (takeover.serial > static_cast<uint64_t>(to_unix_ms(api.loop.wall_now())) + kSignerAheadMaxMs)
    return fail(kBadTakeover, "the takeover was signed at " + time_text(takeover.serial) +
                                  "; correct the clock, and remove its line from takeovers.txt");
  if (force) return {};
  const auto is_own = [&](const std::string& address) {
    const auto parsed = settings::parse_host_port(address, false);
    return parsed && api.is_certified(parsed->host);
  };
  if (takeover.manager == name && std::ranges::none_of(takeover.addresses, is_own))
    return fail(kBadTakeover, "the certificate of " + name + " is not for the --address; --force accepts that");
  // Gateways have an upstream of their own, and follow in spite of a wrong port. The other datacenters would not.
  const auto link = settings::parse_host_port(api.host.in_use().receiver ? api.host.in_use().receiver->link : "", true);
  const auto has_port = [&](const std::string& address) {
    const auto parsed = settings::parse_host_port(address, false);
    return parsed && parsed->port == link->port;
  };
  if (takeover.manager == name && link && std::ranges::none_of(takeover.addresses, has_port))
    return fail(kBadTakeover, fmt::format("{} listens on port {}, which no --address has; --force accepts that, as for "
                                          "a forwarded port",
                                          name, link->port));
  if (role.stands_by && api.copy.mark().at == 0 && !api.host.in_use().fleet.manager)
    return fail(kBadTakeover, name +
                                  " has no copy of the manager's state, so each gateway would need `fleet adopt` and a "
                                  "new plan; --force accepts that");
  return {};
}

Result<> promote(const http::ExchangePtr& exchange, const TakeoverApi& api) {
  const boost::json::object body = parse_object_or_empty(exchange->body());
  const std::string bytes = security::base64_decode(text_field(body, "takeover")).value_or("");
  const bool checks = flag_field(body, "check");
  PH_ASSIGN(const Takeover takeover,
            read_takeover(bytes, checks ? nullptr : plan_verifier(api.crypto, api.succession.options().keys)));
  PH_TRY(check_takeover(takeover, flag_field(body, "force"), api));
  const bool changed = takeover.serial > api.succession.serial();
  if (checks) {
    exchange->respond(200, promotion_document(api, changed));
    return {};
  }
  if (!api.host.in_use().fleet.manager) return fail(kBadTakeover, "this node has no table [fleet.manager]");
  const auto take_over = [=] {
    api.succession.offer(bytes, [=](const Result<>& offered) {
      if (!offered) return admin::refuse_request(exchange, offered.error().detail);
      api.succession.store([=](const Result<>& outcome) {
        admin::respond_to_change(exchange, 200, promotion_document(api, changed))(outcome);
      });
    });
  };
  if (changed)
    api.open_sessions(take_over);
  else
    take_over();
  return {};
}

/// Gateways report only a checksum of their authorities. The manager has the content if a plan has brought it, or if it
/// is the one that invitations get now.
std::string trust_document(const TakeoverApi& api) {
  std::map<uint32_t, TrustGroup> groups;
  const std::string own = api.authorities();
  std::map<uint32_t, std::string> digests;
  for (const std::string& digest : needed_digests(api.tables)) digests[checksum_of({digest})] = digest;
  const uint32_t of_own = checksum_of({digest_of(api.crypto, own)});
  for_each_enrolled(api, [&](const std::string& name) {
    const uint32_t held =
        decode_row<Reported>(api.tables.find(kReportedPrefix + name)).value_or(Reported{}).holdings.authorities;
    TrustGroup& group = groups[held];
    if (group.names.empty() && held == of_own) group.certificates = own;
    if (group.names.empty() && digests.contains(held))
      group.certificates = find_document(api.tables, digests.at(held)).value_or("");
    group.names.push_back(name);
  });
  for_each_row<Invitation>(api.tables, kInvitationPrefix, [&](const std::string& id, const Invitation& row) {
    if (row.used < row.uses && api.loop.wall_now() < from_unix_ms(static_cast<int64_t>(row.until)))
      groups[0].names.push_back(row.names + " (invitation " + id + ")");
  });
  std::vector<TrustGroup> rows;
  for (auto& [held, group] : groups) rows.push_back(std::move(group));
  return row_text(kTrustAnswerColumns, rows);
}

}  // namespace

void add_takeover_routes(http::Router& router, const TakeoverApi& api) {
  using http::ExchangePtr;
  router.get(kTakeoverPath,
             [api](const ExchangePtr& e) { e->respond(200, row_text(kTakeoverColumns, takeover_state(api))); },
             {.summary = "Returns which datacenter manages the fleet.", .response = fields_of(kTakeoverColumns)});
  router.add({"POST",
              kTakeoverPath,
              http::Role::administrator,
              [api](const ExchangePtr& e) {
                if (const auto begun = promote(e, api); !begun) admin::refuse_request(e, begun.error().detail);
              },
              {.summary = "Makes this node the manager.",
               .body = {{"takeover", "string", "As `posthouse fleet takeover` has signed it."},
                        {"check", "boolean", "Changes nothing, and ignores the signature."},
                        {"force", "boolean", "Accepts a node without a copy, and an address of another node."}},
               .response = fields_of(kPromotionColumns),
               .listed = false}});
  router.get(kAuthoritiesPath, [api](const ExchangePtr& e) { e->respond(200, trust_document(api)); },
             {.summary = "Lists the enrolled gateways by the authorities that they trust.",
              .response = fields_of(kTrustAnswerColumns),
              .listed = false});
}

std::string standby_refusal(const Succession& succession) {
  const auto& takeover = succession.takeover();
  return takeover ? takeover->manager + " manages the fleet since " + time_text(takeover->serial)
                  : "this datacenter only has a copy of the manager's state";
}

void add_manager_routes(const http::Router& from, const Succession& succession, http::Router& to) {
  for (http::Route route : from.routes()) {
    if (route.method != "GET")
      route.handler = [&succession, handler = std::move(route.handler)](const http::ExchangePtr& exchange) {
        if (!succession.following().stands_by) return handler(exchange);
        admin::refuse_request(
            exchange, standby_refusal(succession) + "; run this on the manager, or see `posthouse fleet takeover`");
      };
    to.add(std::move(route));
  }
}

}  // namespace ph::fleet
