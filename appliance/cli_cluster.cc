#include "cli_cluster.h"

#include <CLI/CLI.hpp>
#include <boost/json.hpp>
#include <memory>

#include "cli.h"
#include "codec/http/url.h"
#include "io/posix_files.h"
#include "io/stopped_store.h"
#include "service/admin/cluster_view.h"
#include "service/admin/status.h"
#include "service/members/record_file.h"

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

Result<> mark_as_survivor(const settings::Node& node) {
  PH_ASSIGN(const auto lock, io::open_stopped_store(node.data_dir));
  io::PosixFiles files;
  PH_ASSIGN(members::Record record, members::read_record(files, node.data_dir));
  PH_TRY(members::begin_recovery(record, node.name));
  return members::write_record(files, node.data_dir, record);
}

int recover_cluster(const MemberOptions& o) {
  if (o.running) return change_members(o, "POST", "recover", {}, "this node is the only core now; invite others");
  const auto settings = load_settings(chosen_config(o.config));
  if (!settings) return kInvalid;
  if (const Result<> marked = mark_as_survivor(settings->node); !marked) return report_failure(o, marked.error());
  return print_done(o, R"({"done":true})", "start the node: it is the only core now. Then invite other cores");
}

void add_member_verbs(CLI::App& group, int& code) {
  const auto options = std::make_shared<MemberOptions>();
  const auto add = [&](const char* name, const char* help, int (*action)(const MemberOptions&)) {
    CLI::App* const verb = group.add_subcommand(name, help);
    add_node_options(*verb, *options);
    return verb->callback([options, action, &code] { code = action(*options); });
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
    return change_members(o, "DELETE", http::percent_encode(o.name) + "/force_leave", {}, "removed " + o.name);
  });
  force->add_option("name", options->name, "node.name of that node")->required();
  force->footer("Its sessions are lost unless they have a replica. It stays out until its name is invited again.");
  add("recover", "make this stopped node the only core, after the majority of the cores is lost", recover_cluster)
      ->footer("Run it on one core only. Writes that have not reached this node are lost. Replicants remain members.")
      ->add_flag("--running", options->running, "the node runs, as on an appliance; it refuses if it has a quorum");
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
