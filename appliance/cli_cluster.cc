#include "cli_cluster.h"

#include <CLI/CLI.hpp>
#include <memory>

#include "cli.h"
#include "service/admin/cluster_view.h"
#include "service/admin/status.h"

namespace ph::cli {
namespace {

int show_cluster(const NodeOptions& o) {
  int code = kDone;
  const auto status = ask_node(o, {.target = std::string(admin::kStatusPath)}, code);
  if (!status) return code;
  const auto view = admin::cluster_of_status(*status);
  return view ? print_document(o, *view, admin::cluster_text) : report_failure(o, view.error());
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
}

}  // namespace ph::cli
