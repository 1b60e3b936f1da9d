#include "service/admin/members_api.h"

#include "base/json_text.h"
#include "base/log.h"
#include "codec/json/read.h"
#include "core/settings/units.h"
#include "port/network.h"
#include "service/admin/change_response.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/admin/json_text.h"
#include "service/admin/losses.h"
#include "service/admin/status_json.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using http::ExchangePtr;

constexpr const char* kLossesHelp = "Objects with node, sessions, messages and time.";

constexpr Column<std::vector<members::Loss>> kLossListColumns[] = {
    {"data", "array", kLossesHelp, PH_VALUE(losses_array(row)), loss_fields}};

constexpr Column<members::Member> kMemberColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"role", "core|replicant", "", PH_VALUE(members::name_of(row.role))},
    {"state", "string", "", PH_VALUE(members::name_of(row.state))},
    {"address", "string", "", PH_VALUE(port::Endpoint{row.address.host, row.address.port}.to_string())},
};

constexpr Column<members::Invitation> kInvitedColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"role", "core|replicant", "", PH_VALUE(members::name_of(row.role))},
    {"expires", "string?", "",
     PH_VALUE_IF(row.expires_ms != 0, to_rfc3339(from_unix_ms(static_cast<int64_t>(row.expires_ms))))},
};

constexpr Column<port::EtcdView> kEtcdColumns[] = {
    {"running", "boolean", "", PH_VALUE(row.running)},
    {"leader", "boolean", "", PH_VALUE(row.leader)},
    {"version", "string", "", PH_VALUE(row.version)},
    {"restarts", "integer", "", PH_VALUE(row.restarts)},
    {"defragmentations", "integer", "", PH_VALUE(row.defragmentations)},
    {"database_bytes", "integer", "", PH_VALUE(row.database_bytes)},
    {"quota_bytes", "integer", "", PH_VALUE(row.quota_bytes)},
    {"fault", "string", "", PH_VALUE(row.fault)},
};

constexpr Column<port::MembershipView> kMembershipColumns[] = {
    {"state", "alone|searching|founding|joining|member|leaving|removed|left",
     "alone, searching, founding, joining, member, leaving, removed or left.",
     PH_VALUE(row.outside && row.phase == members::Phase::alone ? "searching" : members::name_of(row.phase))},
    {"cause", "string", "The last obstacle, while the node has no quorum.", PH_VALUE(row.cause)},
    {"role", "core|replicant", "core or replicant.", PH_VALUE(members::name_of(row.role))},
    {"cluster_id", "string", "Empty outside of a cluster.", PH_VALUE(row.roster.id)},
    {"quorum", "boolean", "Whether a majority of the cores confirms the tables of this node.", PH_VALUE(row.quorum)},
    {"members", "array", "Objects with name, role, state and address.",
     PH_UNLISTED(kMemberColumns, row.roster.members)},
    {"invitations", "array", "Objects with name, role and expires.",
     PH_UNLISTED(kInvitedColumns, row.roster.invitations)},
    {"removed", "string[]", "Names that need an invitation of their own.", PH_VALUE(row.roster.removed)},
    {"losses", "array", kLossesHelp, PH_VALUE(losses_array(row.roster.losses)), loss_fields},
    {"refused", "integer", "Refused requests and etcd connections of other nodes.", PH_VALUE(row.refused)},
    {"etcd", "object?", "The etcd member of this node.", PH_UNLISTED(kEtcdColumns, row.etcd)},
};

port::Membership::Done respond_to_command(const ExchangePtr& e) {
  return [e](const Result<>& outcome) {
    const ErrorCode code = outcome ? ErrorCode() : outcome.error().code;
    const auto refuse = [&](int status, ByteView name) {
      e->respond(status, error_json(name, outcome.error().detail));
    };
    if (code == members::errors::invalid) return refuse(400, "BAD_REQUEST");
    if (code == members::errors::unknown) return refuse(404, "NOT_FOUND");
    if (code == members::errors::refused) return refuse(409, "CONFLICT");
    if (code == members::errors::timeout) return refuse(503, "TIMEOUT");
    if (outcome)
      log_info("cluster_command_done",
               {{"method", e->request().method}, {"path", e->request().target}, {"by", e->caller().name}});
    respond_to_change(e, 204, "")(outcome);
  };
}

/// Returns an empty object unless the body is an object with only these members.
json::object command_body(const ExchangePtr& e, std::string_view one, std::string_view other) {
  const json::value body = parse_json(e->body());
  const json::object* const object = body.if_object();
  return object && object->size() == object->count(one) + object->count(other) ? *object : json::object();
}

void join_cluster(port::Membership& membership, const ExchangePtr& e) {
  json::object body = command_body(e, "seed", "discard");
  if (!body["seed"].is_string() || !(body["discard"].is_null() || body["discard"].is_bool()))
    return e->respond(400,
                      error_json("BAD_REQUEST", "the body needs the text `seed`, and may have the flag `discard`"));
  membership.join(text_field(body, "seed"), body["discard"] == true, respond_to_command(e));
}

void invite_node(port::Membership& membership, const ExchangePtr& e) {
  json::object body = command_body(e, "role", "for");
  const std::string role = text_field(body, "role");
  if (role != "core" && role != "replicant")
    return e->respond(400,
                      error_json("BAD_REQUEST", "the body needs the `role` core or replicant, and may have `for`"));
  std::optional<Duration> validity;
  if (!body["for"].is_null()) {
    const auto parsed = settings::parse_duration(text_field(body, "for"));
    if (!parsed || *parsed <= 0s || *parsed > std::chrono::days(3650))
      return e->respond(400, error_json("BAD_REQUEST", "`for` must be a duration such as 30m, of at most 3650d"));
    validity = *parsed;
  }
  membership.invite(e->parameter("name"), role == "core" ? members::Role::core : members::Role::replicant, validity,
                    respond_to_command(e));
}

/// A node without a cluster gives nothing up.
void list_losses(const port::Membership* membership, const std::string& name, const ExchangePtr& e) {
  const auto losses = membership ? membership->losses(name) : std::vector<members::Loss>{};
  if (!losses) return respond_to_command(e)(std::unexpected(losses.error()));
  e->respond(200, row_text(kLossListColumns, *losses));
}

}  // namespace

json::object membership_object(const port::MembershipView& view) {
  return row_json(kMembershipColumns, view);
}

Properties membership_fields() {
  return fields_of(kMembershipColumns);
}

void add_member_routes(http::Router& router, port::Membership* membership) {
  using port::Membership;
  const auto add = [&](const std::string& method, const std::string& path, http::RouteHelp help,
                       void (*handle)(Membership&, const ExchangePtr&)) {
    const auto handler = [membership, handle](const ExchangePtr& e) {
      if (membership) return handle(*membership, e);
      e->respond(404, error_json("NOT_FOUND", "the node has no cluster; set cluster.role and restart it"));
    };
    router.add({method, "/api/v5/cluster/" + path, http::Role::administrator, handler, std::move(help)});
  };
  router.get(
      "/api/v5/cluster/members",
      [membership](const ExchangePtr& e) {
        e->respond(200, json_text(membership_object(membership ? membership->view() : port::MembershipView{})));
      },
      {.summary = "Returns the membership table, and the state of this node in it.", .response = membership_fields()});
  add("POST", "init", {.summary = "Founds a cluster with this node and its tables."},
      [](Membership& m, const ExchangePtr& e) { m.init(respond_to_command(e)); });
  add("POST", "join",
      {.summary = "Makes this node a member of the cluster that has invited it.",
       .body = {{"seed", "string", "A member as [NAME@]HOST[:PORT]."},
                {"discard", "boolean", "true: deletes the users, rules, bans and API keys of this node."}}},
      join_cluster);
  add("POST", "leave", {.summary = "Moves the sessions of this node to others, and makes it a single node."},
      [](Membership& m, const ExchangePtr& e) { m.leave(respond_to_command(e)); });
  add("POST", "recover", {.summary = "Makes this core the only one, after the majority of the cores is lost for good."},
      [](Membership& m, const ExchangePtr& e) { m.recover(respond_to_command(e)); });
  const auto add_losses = [&](const std::string& path, const char* summary, bool named) {
    router.add(
        {"GET",
         "/api/v5/cluster/" + path,
         http::Role::administrator,
         [=](const ExchangePtr& e) { list_losses(membership, named ? std::string(e->parameter("name")) : "", e); },
         {.summary = summary, .response = fields_of(kLossListColumns)}});
  };
  add_losses("recover", "Lists the data that a recovery by this core would give up.", false);
  add_losses("{name}/force_leave", "Lists the data that the removal of a node would give up.", true);
  add("DELETE", "{name}/force_leave", {.summary = "Removes another node. It stays out until its name is invited."},
      [](Membership& m, const ExchangePtr& e) { m.force_leave(e->parameter("name"), respond_to_command(e)); });
  add("PUT", "{name}/invite",
      {.summary = "Admits nodes with this certificate name, in which '*' matches any characters.",
       .body = {{"role", "string", "core or replicant."},
                {"for", "string?", "Validity, such as 1h. Default: no end."}}},
      invite_node);
  add("DELETE", "{name}/invite", {.summary = "Revokes an invitation. Members remain."},
      [](Membership& m, const ExchangePtr& e) { m.revoke(e->parameter("name"), respond_to_command(e)); });
}

}  // namespace ph::admin
