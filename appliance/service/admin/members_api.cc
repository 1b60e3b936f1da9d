#include "service/admin/members_api.h"

#include "base/json_text.h"
#include "base/log.h"
#include "codec/json/read.h"
#include "core/settings/units.h"
#include "port/network.h"
#include "service/admin/change_response.h"
#include "service/admin/error_json.h"
#include "service/admin/json_text.h"
#include "service/admin/losses.h"
#include "service/admin/status_json.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using http::ExchangePtr;

constexpr const char* kLossesHelp = "Objects with node, sessions, messages and time.";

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
  e->respond(200, json_text(json::object{{"data", losses_array(*losses)}}));
}

http::RouteHelp membership_help() {
  return {.summary = "Returns the membership table, and the state of this node in it.",
          .response = {{"state", "string", "alone, searching, founding, joining, member, leaving, removed or left."},
                       {"cause", "string", "The last obstacle, while the node has no quorum."},
                       {"role", "string", "core or replicant."},
                       {"cluster_id", "string", "Empty outside of a cluster."},
                       {"quorum", "boolean", "Whether a majority of the cores confirms the tables of this node."},
                       {"members", "array", "Objects with name, role, state and address."},
                       {"invitations", "array", "Objects with name, role and expires."},
                       {"removed", "array", "Names that need an invitation of their own."},
                       {"losses", "array", kLossesHelp},
                       {"refused", "integer", "Refused requests and etcd connections of other nodes."},
                       {"etcd", "object?", "The etcd member of this node."}}};
}

}  // namespace

json::object membership_object(const port::MembershipView& view) {
  json::array nodes, invitations;
  for (const members::Member& m : view.roster.members)
    nodes.push_back(json::object{{"name", m.name},
                                 {"role", members::name_of(m.role)},
                                 {"state", members::name_of(m.state)},
                                 {"address", port::Endpoint{m.address.host, m.address.port}.to_string()}});
  for (const members::Invitation& i : view.roster.invitations) {
    json::object row{{"name", i.name}, {"role", members::name_of(i.role)}, {"expires", nullptr}};
    if (i.expires_ms != 0) row["expires"] = to_rfc3339(from_unix_ms(static_cast<int64_t>(i.expires_ms)));
    invitations.push_back(std::move(row));
  }
  json::object out{
      {"state", view.outside && view.phase == members::Phase::alone ? "searching" : members::name_of(view.phase)},
      {"cause", view.cause},
      {"role", members::name_of(view.role)},
      {"cluster_id", view.roster.id},
      {"quorum", view.quorum},
      {"members", nodes},
      {"invitations", invitations},
      {"removed", json::array(view.roster.removed.begin(), view.roster.removed.end())},
      {"losses", losses_array(view.roster.losses)},
      {"refused", view.refused},
      {"etcd", nullptr}};
  if (const auto& etcd = view.etcd)
    out["etcd"] = json::object{{"running", etcd->running},
                               {"leader", etcd->leader},
                               {"version", etcd->version},
                               {"restarts", etcd->restarts},
                               {"defragmentations", etcd->defragmentations},
                               {"database_bytes", etcd->database_bytes},
                               {"quota_bytes", etcd->quota_bytes},
                               {"fault", etcd->fault}};
  return out;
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
      membership_help());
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
         {.summary = summary, .response = {{"data", "array", kLossesHelp}}}});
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
