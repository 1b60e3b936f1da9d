#include "service/admin/cluster_view.h"

#include <fmt/core.h>

#include "codec/json/read.h"
#include "service/admin/columns.h"
#include "service/admin/json_text.h"
#include "service/admin/losses.h"
#include "service/admin/status_json.h"
#include "service/admin/text_table.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

json::object metrics_object(const std::vector<MetricValue>& values) {
  json::object out;
  for (const MetricValue& value : values) out[value.key] = value.value;
  return out;
}

constexpr Column<NodeRows> kRoutingColumns[] = {
    {"sessions", "integer", "", PH_VALUE(row.sessions)},
    {"connections", "integer", "", PH_VALUE(row.connections)},
    {"routes", "integer", "", PH_VALUE(row.routes)},
};

struct ShownPeer {
  const PeerView& of;
  std::string_view role;
};

constexpr Column<ShownPeer> kPeerColumns[] = {
    {"name", "string", "", PH_VALUE(row.of.name)},
    {"role", "core|replicant", "", PH_VALUE(row.role)},
    {"address", "string", "", PH_VALUE(row.of.address)},
    {"state", "string", "", PH_VALUE(cluster::state_name(row.of.state))},
    {"state_seconds", "integer", "", PH_VALUE(row.of.since / 1s)},
    {"cause", "string", "", PH_VALUE(row.of.cause)},
    {"version", "string", "", PH_VALUE(row.of.version)},
    {"round_trip_seconds", "number", "", PH_VALUE(std::chrono::duration<double>(row.of.round_trip).count())},
    {"clock_offset_seconds", "number", "", PH_VALUE(std::chrono::duration<double>(row.of.clock_offset).count())},
    {"in_sync", "boolean", "", PH_VALUE(row.of.in_sync)},
    {"spool_full", "boolean", "", PH_VALUE(row.of.spool_full)},
    {"", "object", "", PH_NESTED(kRoutingColumns, row.of.rows)},
    {"*", "metrics", "", PH_VALUE(metrics_object(row.of.numbers))},
};

json::value peers_array(const ClusterView& view) {
  json::array out;
  for (const PeerView& peer : view.peers) out.push_back(row_json(kPeerColumns, {peer, view.role_of(peer.name)}));
  return out;
}

constexpr Column<ClusterView> kClusterColumns[] = {
    {"name", "string", "", PH_VALUE(row.name)},
    {"node", "string", "", PH_VALUE(row.node)},
    {"role", "core|replicant", "", PH_VALUE(row.role_of(row.node))},
    {"ready", "boolean", "", PH_VALUE(row.ready)},
    {"routes_digest", "string", "", PH_VALUE(fmt::format("{:016x}", row.routes_digest))},
    {"retained_digest", "string", "", PH_VALUE(fmt::format("{:016x}", row.retained_digest))},
    {"", "object", "", PH_NESTED(kRoutingColumns, row.rows)},
    {"*", "metrics", "", PH_VALUE(metrics_object(row.numbers))},
    {"membership", "optional object", "", PH_VALUE(membership_object(row.membership)), membership_fields},
    {"obstacle", "string", "", PH_VALUE(row.obstacle)},
    {"owns_sessions", "boolean", "", PH_VALUE(row.owns_sessions)},
    {"replicas", "optional string[]", "The nodes with a complete copy of this node's sessions.",
     PH_VALUE(row.replicas)},
    {"peers", "array", "", peers_array, [] { return fields_of(kPeerColumns); }},
};

Result<json::object> parse_answer(std::string_view document) {
  json::value parsed = parse_json(document);
  if (!parsed.is_object()) return fail(errors::malformed, "the answer of the node is no JSON object");
  return std::move(parsed.get_object());
}

void add_membership_alarms(const port::MembershipView& view, WallTime wall, std::vector<Alarm>& to) {
  for (const members::Loss& loss : view.roster.losses)
    if (wall - from_unix_ms(static_cast<int64_t>(loss.at_ms)) < ClusterAlarms::kLossNotice)
      to.push_back({"member_given_up",
                    "node " + loss.node,
                    "an operator has given up " + loss_text(losses_array({loss}).front().get_object()),
                    {},
                    {},
                    loss.at_ms});
  if (view.outside)
    to.push_back(
        {"cluster_not_joined", "cluster", view.cause.empty() ? "the node is no member of its cluster" : view.cause});
  if (!view.etcd) return;
  if (!view.etcd->fault.empty()) to.push_back({"etcd_failed", "etcd", view.etcd->fault});
  if (view.etcd->nearly_full())
    to.push_back({"etcd_quota", "etcd",
                  fmt::format("the database has {} of {}{}; raise cluster.store.quota on all cores",
                              human_bytes(view.etcd->database_bytes), human_bytes(view.etcd->quota_bytes),
                              view.etcd->no_space ? ", and writes fail" : "")});
}

void print_membership(json::object view, std::string& out) {
  const auto text = [](const json::object& from, std::string_view key) { return printable(text_field(from, key)); };
  const std::string state = text(view, "state"), cause = text(view, "cause");
  if (state == "alone") return;
  out += fmt::format("membership: {}{}{}{}\n", state,
                     view["quorum"] == true ? ", with a quorum"
                     : state == "member"    ? ", without a quorum"
                                            : "",
                     cause.empty() ? "" : ": ", cause);
  for_each_object(view, "members", [&](const json::object& m) {
    if (text(m, "state") != "active") out += fmt::format("  {}: {}\n", text(m, "state"), text(m, "name"));
  });
  for_each_object(view, "invitations", [&](const json::object& i) {
    out += fmt::format("  invited: {} as {}{}{}\n", text(i, "name"), text(i, "role"),
                       text(i, "expires").empty() ? "" : " until ", text(i, "expires"));
  });
  if (const json::array* removed = view["removed"].if_array())
    for (const json::value& node : *removed)
      if (node.is_string()) out += fmt::format("  removed: {}\n", printable(node.get_string()));
}

/// Returns the way to give up a node that works in this kind of cluster.
std::string removal_advice(const port::MembershipView& membership) {
  if (membership.phase != members::Phase::member)
    return "if the node is gone for good, delete it from cluster.peers of the others and restart them";
  if (membership.quorum) return "if the node is gone for good, run `posthouse cluster force-leave NAME`";
  return "if half of the cores or more are gone for good, run `posthouse cluster recover --running` on one survivor";
}

}  // namespace

std::string_view ClusterView::role_of(const std::string& any) const {
  const members::Member* const member = membership.roster.find(any);
  return members::name_of(member ? member->role : any == node ? membership.role : members::Role::core);
}

void ClusterAlarms::add(const ClusterView& view, Instant now, WallTime wall, std::vector<Alarm>& to) {
  unready_since_ =
      view.obstacle.empty() || view.awaits_replicas ? std::nullopt : std::optional(unready_since_.value_or(now));
  if (view.journal_failed || (unready_since_ && !view.membership.outside && now - *unready_since_ >= kStartTimeout))
    to.push_back({"node_unready", "cluster", view.obstacle});
  if (view.kept_full)
    to.push_back({"cluster_kept_full", "cluster",
                  "an unreachable node may have new subscriptions, and the disk has no room to keep further messages "
                  "for them; " +
                      removal_advice(view.membership)});
  for (const MetricValue& number : view.numbers) {
    if (number.key == "disks_restored" && number.value > 0)
      to.push_back(
          {"disk_restored",
           "cluster",
           "this node has started with an older state of its disk. Sessions continue from the newer copy, and wait "
           "while its node is down; "
           "events that it had spooled after that state are lost, unless their spool had two copies",
           {},
           {},
           number.value});
    if (number.key == "orphaned_records" && number.value > 0)
      to.push_back({"cluster_spool_orphaned", "cluster",
                    "messages wait for a node that is not in cluster.peers; the log line cluster_spool_without_peer "
                    "has its name"});
  }
  add_membership_alarms(view.membership, wall, to);
  if (!view.replica_trouble.empty())
    to.push_back(
        {"replicas_missing", "cluster", "the sessions of this node have too few replicas: " + view.replica_trouble});
  std::string apart;
  for (const PeerView& p : view.peers) {
    const std::string about = "peer " + p.name;
    if (p.state == cluster::PeerState::down) {
      to.push_back({"cluster_peer_down", about, p.address + ": " + p.cause});
      partition_at_ = now;
    }
    if (p.spool_full)
      to.push_back({"cluster_spool_full", about,
                    p.state == cluster::PeerState::down
                        ? "further messages for its durable sessions are dropped; bring it back, free disk "
                          "space or raise cluster.spool_max, or " +
                              removal_advice(view.membership)
                        : "messages for its durable sessions are refused until it takes those that wait"});
    if (p.up() && std::chrono::abs(p.clock_offset) > kClockOffsetMax)
      to.push_back({"cluster_clock_offset", about,
                    fmt::format("its clock is {:.0f} s {} that of this node, so an older retained message can replace "
                                "a newer one; check the time servers of both",
                                std::chrono::abs(p.clock_offset) / 1.0s, p.clock_offset > 0s ? "ahead of" : "behind")});
    if (!p.in_sync)
      apart += fmt::format("{}{} ({})", apart.empty() ? "" : ", ", p.name,
                           p.up() ? "up, not yet in sync" : cluster::state_name(p.state));
  }
  if (apart.empty()) return partition_at_.reset();
  if (!partition_at_) partition_at_ = now + kSyncTimeout;
  if (now >= *partition_at_)
    to.push_back({"cluster_partition", "cluster " + view.name,
                  "routes and retained messages may differ from those of " + apart});
}

json::object cluster_object(const ClusterView& view) {
  return row_json(kClusterColumns, view);
}

Properties cluster_fields() {
  return fields_of(kClusterColumns);
}

void print_cluster(const json::object& view, std::string& out) {
  const auto is = [](const json::object& from, std::string_view key) {
    const json::value* value = from.if_contains(key);
    return value && *value == true;
  };
  const auto n = [](const json::object& from, std::string_view key) { return std::to_string(number_field(from, key)); };
  TextTable table(
      {"node", "role", "address", "state", "in sync", "connections", "sessions", "routes", "spool", "dropped"});
  table.add({text_field(view, "node"), text_field(view, "role"), "(this node)", is(view, "ready") ? "up" : "starting",
             "-", n(view, "connections"), n(view, "sessions"), n(view, "routes"), "-", "-"});
  size_t nodes = 1, up = 1;
  std::string causes;
  if (const std::string obstacle = text_field(view, "obstacle"); !obstacle.empty())
    causes = "  this node is not ready: " + printable(obstacle) + "\n";
  for_each_object(view, "peers", [&](const json::object& p) {
    const std::string name = text_field(p, "name"), state = text_field(p, "state");
    table.add({name, text_field(p, "role"), text_field(p, "address"), state, is(p, "in_sync") ? "yes" : "no",
               n(p, "connections"), n(p, "sessions"), n(p, "routes"),
               human_bytes(number_field(p, "spool_bytes")) + (is(p, "spool_full") ? " (full)" : ""),
               std::to_string(number_field(p, "dropped_unreachable") + number_field(p, "dropped_queue_full"))});
    ++nodes;
    if (state == "up")
      ++up;
    else
      causes += fmt::format("  {} is {} for {} s: {}\n", printable(name), printable(state), n(p, "state_seconds"),
                            printable(text_field(p, "cause")));
  });
  out += fmt::format("cluster {}: {} of {} nodes up\n", printable(text_field(view, "name")), up, nodes);
  table.print(out, 5);
  out += causes;
  if (const json::value* membership = view.if_contains("membership"); membership && membership->is_object())
    print_membership(membership->get_object(), out);
  if (number_field(view, "replicas_wanted") == 0) return;
  out += "replicas of this node's sessions:";
  for (const json::value& node : view.at("replicas").as_array()) out += " " + printable(node.as_string());
  out += fmt::format(" ({} missing)\n", n(view, "replicas_missing"));
}

Result<std::string> cluster_of_status(std::string_view status) {
  PH_ASSIGN(const json::object root, parse_answer(status));
  const json::value* view = root.if_contains("cluster");
  // The document of a node that waits to start has no parts, and an alarm with the cause.
  const json::value* alarms = root.if_contains("alarms");
  if (!view && !root.contains("mqtt") && alarms && alarms->is_array() && !alarms->get_array().empty())
    return fail("admin.no_cluster",
                "the node is in no cluster, or it waits to start; `posthouse status` shows its alarms");
  if (!view)
    return fail("admin.no_cluster",
                "the node is in no cluster: [cluster] had no role, seeds, dns or peers at its start");
  return json_text(*view);
}

Result<std::string> cluster_text(std::string_view document) {
  PH_ASSIGN(const json::object view, parse_answer(document));
  std::string out;
  print_cluster(view, out);
  return out + fmt::format("digests: routes {}, retained messages {}\n", printable(text_field(view, "routes_digest")),
                           printable(text_field(view, "retained_digest")));
}

}  // namespace ph::admin
