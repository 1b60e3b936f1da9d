// `posthouse cluster`: the nodes that act as one broker.
#include <fmt/core.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <boost/json.hpp>
#include <memory>

#include "cli/cli.h"
#include "cli/node.h"
#include "cli/node_verb.h"
#include "cli/verbs.h"
#include "codec/http/url.h"
#include "io/clock.h"
#include "io/posix_files.h"
#include "io/stopped_store.h"
#include "service/admin/cluster_view.h"
#include "service/admin/losses.h"
#include "service/admin/status.h"
#include "service/members/record_file.h"
#include "service/replica/losses.h"

namespace ph::cli {
namespace {

int show_cluster(const NodeOptions& o) {
  int code = kDone;
  const auto status = ask_node(o, {.target = std::string(admin::kStatusPath)}, code);
  if (!status) return code;
  const auto view = admin::cluster_of_status(*status);
  return view ? print_document(o, *view, admin::cluster_text) : report_failure(o, view.error());
}

struct MemberOptions : NodeOptions {
  std::string name;
  std::string role;
  std::string validity;
  bool discard = false;
  bool revoke = false;
  bool running = false;
  bool yes = false;
};

int change_members(const NodeOptions& o, std::string method, const std::string& path, const boost::json::object& body,
                   const std::string& result) {
  int code = kDone;
  http::Request request{std::move(method), "/api/v5/cluster/" + path, body.empty() ? "" : boost::json::serialize(body)};
  if (!ask_node(o, std::move(request), code, port::Membership::kTimeout + 10s)) return code;
  return print_done(o, R"({"done":true})", result);
}

int invite_member(const MemberOptions& o) {
  const std::string path = http::percent_encode(o.name) + "/invite";
  if (o.revoke) return change_members(o, "DELETE", path, {}, "revoked the invitation for " + o.name);
  if (o.role.empty()) return report_error(kInvalid, {members::errors::invalid, "--role or --revoke is required"});
  boost::json::object body;
  body["role"] = o.role;
  if (!o.validity.empty()) body["for"] = o.validity;
  return change_members(o, "PUT", path, body, "invited " + o.name + " as " + o.role);
}

/// Lists the data that the command gives up. Returns false if the operator at a terminal does not confirm that.
bool accepts_losses(const MemberOptions& o, const boost::json::array& losses, const char* further) {
  if (losses.empty()) return true;
  fmt::print(stderr, "If it succeeds, this command gives up\n");
  for (const boost::json::value& loss : losses)
    if (loss.is_object()) fmt::print(stderr, "  {}\n", admin::loss_text(loss.get_object()));
  fmt::print(stderr, "{}", further);
  return o.yes || o.json || ::isatty(STDIN_FILENO) == 0 ||
         confirmed("The cluster cannot get this data back.", "discard");
}

int report_declined() {
  return report_error(kInvalid, {members::errors::refused, "nothing was changed"});
}

/// Runs a command of the node that gives up data.
int give_up_members(const MemberOptions& o, const char* method, const std::string& path, const char* further,
                    const std::string& result) {
  const auto listed = try_node(o, {.target = "/api/v5/cluster/" + path});
  boost::system::error_code malformed;
  const boost::json::value document = boost::json::parse(listed ? listed->body : "", malformed);
  const boost::json::value* const losses = document.find_pointer("/data", malformed);
  if (losses && losses->is_array() && !accepts_losses(o, losses->get_array(), further)) return report_declined();
  return change_members(o, method, path, {}, result);
}

constexpr const char* kLostWrites = "  changes of users, rules and the configuration that have not reached this node\n";

/// Returns false if the operator has declined.
Result<bool> mark_as_survivor(const MemberOptions& o, const settings::Node& node) {
  PH_ASSIGN(const auto store, io::open_stopped_store(node.data_dir));
  io::PosixFiles files;
  PH_ASSIGN(members::Record record, members::read_record(files, node.data_dir));
  std::vector<members::Loss> losses;
  for (const std::string& core : members::lost_cores(record.roster, node.name)) {
    PH_ASSIGN(losses.emplace_back(), replica::loss_in_recovery(*store, core, io::wall_now()));
  }
  PH_TRY(members::begin_recovery(record, node.name, losses));
  if (!accepts_losses(o, admin::losses_array(losses), kLostWrites)) return false;
  PH_TRY(members::write_record(files, node.data_dir, record));
  return true;
}

int recover_cluster(const MemberOptions& o) {
  if (o.running)
    return give_up_members(o, "POST", "recover", kLostWrites, "this node is the only core now; invite others");
  const auto settings = load_settings(chosen_config(o.config));
  if (!settings) return kInvalid;
  const Result<bool> marked = mark_as_survivor(o, settings->node);
  if (!marked) return report_failure(o, marked.error());
  if (!*marked) return report_declined();
  return print_done(o, R"({"done":true})", "start the node: it is the only core now. Then invite other cores");
}

void add_member_verbs(CLI::App& group, int& code) {
  const auto options = std::make_shared<MemberOptions>();
  const auto add = [&](const char* name, const char* help, int (*action)(const MemberOptions&)) {
    return add_node_verb(group, options, code, name, help, action);
  };
  add("init", "found a cluster with this node and its users, rules, bans and API keys",
      [](const MemberOptions& o) { return change_members(o, "POST", "init", {}, "founded a cluster"); });
  CLI::App* const invite = add("invite", "admit nodes by the name in their certificate", invite_member);
  invite->add_option("name", options->name, "node.name, or a pattern such as 'replicant-*'")->required();
  invite->add_option("--role", options->role, "core or replicant");
  invite->add_option("--for", options->validity, "validity, such as 1h; default: no end");
  invite->add_flag("--revoke", options->revoke, "delete the invitation; members remain")->excludes("--role", "--for");
  CLI::App* const join =
      add("join", "make this node a member of the cluster that has invited it", [](const MemberOptions& o) {
        return change_members(o, "POST", "join", {{"seed", o.name}, {"discard", o.discard}}, "joined the cluster");
      });
  join->add_option("seed", options->name, "a member as [NAME@]HOST[:PORT]")->required();
  join->add_flag("--discard", options->discard, "delete the users, rules, bans and API keys of this node");
  add("leave", "move the sessions of this node to others, and make it a single node",
      [](const MemberOptions& o) { return change_members(o, "POST", "leave", {}, "left the cluster"); });
  CLI::App* const force = add("force-leave", "remove another node, also a stopped one", [](const MemberOptions& o) {
    return give_up_members(o, "DELETE", http::percent_encode(o.name) + "/force_leave", "", "removed " + o.name);
  });
  force->add_option("name", options->name, "node.name of that node")->required();
  force->footer(
      "Its sessions are lost unless they have a replica. It stays out until its name is invited again. "
      "Without a quorum, use `cluster recover`.");
  CLI::App* const recover =
      add("recover", "make this stopped node the only core, after the majority of the cores is lost", recover_cluster);
  recover->footer(
      "Run it on one core only. Writes that have not reached this node are lost. Replicants remain members.");
  for (CLI::App* verb : {force, recover}) verb->add_flag("--yes", options->yes, "do not ask on a terminal");
  recover->add_flag("--running", options->running, "the node runs, as on an appliance; it refuses if it has a quorum");
}

}  // namespace

void add_cluster_verbs(CLI::App& app, int& code) {
  CLI::App* group = app.add_subcommand("cluster", "the nodes that act as one broker");
  group->require_subcommand(1);
  auto o = std::make_shared<NodeOptions>();
  CLI::App* status = group->add_subcommand("status", "show all nodes as this node sees them, and why one is not up");
  add_node_options(*status, *o);
  status->footer(
      "No other node is asked. The numbers of a node that is not up are the last known ones. The digests are equal on "
      "all nodes of a cluster at rest.");
  status->callback([o, &code] { code = show_cluster(*o); });
  add_member_verbs(*group, code);
}

}  // namespace ph::cli
