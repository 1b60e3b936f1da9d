#include "host/revisions/cluster_change.h"

#include <fmt/core.h>

#include <algorithm>
#include <thread>

#include "base/counted.h"
#include "base/join.h"
#include "base/printable.h"
#include "codec/json/read.h"
#include "core/settings/document.h"
#include "host/helper/durable_file.h"
#include "host/revisions/refusal.h"
#include "host/revisions/running_node.h"
#include "io/api_client.h"
#include "io/clock.h"
#include "io/cluster_keys_file.h"
#include "io/config_file.h"
#include "service/admin/config_api.h"
#include "service/admin/status.h"
#include "service/admin/text_table.h"

namespace ph::host {
namespace {

namespace json = boost::json;

constexpr Duration kClusterAnswerMax = 90s;
constexpr Duration kRejoinMax = 30s;  // after a restart for node keys

int exit_of(std::string_view code) {
  static constexpr std::pair<std::string_view, int> kExits[] = {
      {"BAD_REQUEST", kInvalid},  {"INVALID_CONFIGURATION", kInvalid},     {"NOT_APPLIED", kNotStarted},
      {"STALE_BASE", kStaleBase}, {"CONFIRMATION_PENDING", kOtherPending}, {"EVENTS_WAITING", kWouldLose}};
  for (const auto& [name, exit] : kExits)
    if (name == code) return exit;
  return kFailed;
}

std::vector<std::string> texts_at(const json::object& from, std::string_view name) {
  return json::value_to<std::vector<std::string>>(from.at(name));
}

std::string diagnostics_text(const json::object& checked) {
  std::string out;
  for_each_object(checked, "diagnostics", [&](const json::object& d) {
    const settings::Diagnostic diagnostic{
        text_field(d, "severity") == "error"  ? settings::Severity::error
        : text_field(d, "severity") == "note" ? settings::Severity::note
                                              : settings::Severity::warning,
        {static_cast<uint32_t>(number_field(d, "line")), static_cast<uint32_t>(number_field(d, "column"))},
        text_field(d, "message"),
        text_field(d, "hint")};
    out += diagnostic.to_string("posthouse.toml") + "\n";
  });
  return out;
}

std::string pending_text(const json::object& document) {
  const json::value* pending = document.if_contains("pending");
  if (!pending || !pending->is_object()) return {};
  return fmt::format("Revision {} needs confirmation: run `posthouse config confirm` before {}.\n",
                     number_field(pending->get_object(), "revision"),
                     text_field(pending->get_object(), "confirm_until"));
}

/// Returns a line for each queue in the list `name` of the nodes.
std::string stranded_text(const json::object& document, std::string_view name, std::string_view heading) {
  std::string out;
  for_each_object(document, "nodes", [&](const json::object& node) {
    for_each_object(node, name, [&](const json::object& queue) {
      const std::string route = text_field(queue, "route"), target = text_field(queue, "target");
      out +=
          printable(fmt::format(
              "  node {}, {}{}{}: {}, {}", text_field(node, "node"), route, route.empty() || target.empty() ? "" : "/",
              target, counted(number_field(queue, "events"), "event"), counted(number_field(queue, "bytes"), "byte"))) +
          "\n";
    });
  });
  return out.empty() ? out : std::string(heading) + "\n" + out;
}

std::string kept_text(const json::object& document) {
  if (!document.contains("kept") || texts_at(document, "kept").empty()) return {};
  return "Not rolled back, so that removed credentials stay invalid: " +
         printable(join_texts(texts_at(document, "kept"))) +
         "\nIf they were removed by mistake, add --restore-credentials\n";
}

std::string outcome_text(const json::object& document) {
  std::string out =
      fmt::format("cluster keys: revision {}, {}\n", number_field(document, "revision"), text_field(document, "state"));
  admin::TextTable nodes({"node", "revision", "state", "error"});
  for_each_object(document, "nodes", [&](const json::object& n) {
    const std::string state = text_field(n, "state");
    nodes.add({text_field(n, "node"),
               state == config::NodeState::kUnreachable ? "-" : std::to_string(number_field(n, "revision")), state,
               text_field(n, "error")});
  });
  if (!nodes.empty()) nodes.print(out, 4);
  return out + kept_text(document) + stranded_text(document, "stranded", kStrandedHeading) + pending_text(document) +
         stranded_text(document, "stranded_by_revert", "A revert would leave these events without a reader:");
}

/// Adds the answer for the file to that for the cluster keys.
HelperAnswer with_file(HelperAnswer cluster, const HelperAnswer& file) {
  if (!cluster.text.ends_with('\n')) cluster.text += '\n';
  cluster.text += "posthouse.toml of this node:\n" + file.text;
  cluster.document["file"] = file.document;
  if (cluster.exit == 0) cluster.exit = file.exit;
  return cluster;
}

}  // namespace

std::optional<ClusterChange> ClusterChange::find(const std::string& path, ConfigChange& file) {
  const auto node = find_node({io::read_config_text(path).value_or(std::string())});
  if (!node) return std::nullopt;
  ClusterChange out(node->socket, file);
  HelperAnswer state = out.ask("GET", "/document");
  out.shared_ = state.document["shared"] == true;
  out.pending_ = state.document["pending"].is_object();
  const bool only_file = state.document["from_file"] == true && state.document["replaced"].is_null();
  if (state.exit != 0 || (only_file && !out.shared_ && !out.pending_)) return std::nullopt;
  return out;
}

HelperAnswer ClusterChange::ask(std::string method, std::string_view path, const json::object& body) const {
  const auto response = io::ask_api(socket_,
                                    {.method = std::move(method),
                                     .target = std::string(admin::kConfigsPath).append(path),
                                     .body = body.empty() ? "" : json::serialize(body)},
                                    kClusterAnswerMax);
  if (!response) return refusal(kFailed, response.error().to_string());
  json::value parsed = parse_json(response->body);
  if (!parsed.is_object()) return refusal(kFailed, "the node's answer is not a JSON object");
  json::object& document = parsed.get_object();
  document["schema"] = 1;
  if (response->status == 200) return {0, {}, std::move(document)};
  HelperAnswer out = refusal(exit_of(text_field(document, "code")), printable(text_field(document, "message")));
  out.document["code"] = text_field(document, "code");
  return out;
}

HelperAnswer ClusterChange::change(std::string_view path, json::object body, const ChangeOptions& options) const {
  if (options.restore_credentials) body["restore_credentials"] = true;
  if (options.base) body["base"] = *options.base;
  if (options.confirm) body["confirm_seconds"] = *options.confirm / 1s;
  if (!options.queues.moves.empty()) body["moves"] = json::value_from(options.queues.moves);
  if (!options.queues.drops.empty()) body["drops"] = json::value_from(options.queues.drops);
  HelperAnswer out = ask("POST", path, body);
  if (out.exit == 0) out.text = outcome_text(out.document);
  return out;
}

/// Returns true if the text is posthouse.toml with other node keys. Its cluster keys may be outdated, so they must not
/// replace those of the cluster.
bool ClusterChange::keeps_cluster_keys(const json::object& checked) {
  return !texts_at(checked, "node_keys").empty() && checked.at("as_file") == true;
}

HelperAnswer ClusterChange::diff(const std::string& text, const FileSet& files) {
  HelperAnswer out = ask("POST", "/diff", {{"text", text}});
  if (out.exit != 0) return out;
  if (keeps_cluster_keys(out.document)) return file_.diff(text, files);
  const std::vector<std::string> node_keys = texts_at(out.document, "node_keys");
  for (const std::string& key : texts_at(out.document, "changed"))
    if (std::ranges::count(node_keys, key) == 0) out.text += key + ": live, on all nodes\n";
  if (!node_keys.empty() || !files.empty()) return with_file(std::move(out), file_.diff(text, files));
  if (out.document["valid"] == false)
    out.exit = kInvalid;
  else if (out.text.empty())
    out.text = "no difference on this node\n";
  out.text += diagnostics_text(out.document);
  for_each_object(out.document, "nodes", [&](const json::object& n) {
    if (text_field(n, "state") != config::NodeState::kAccepted)
      out.text += printable(fmt::format("node {}: {}: {}", text_field(n, "node"), text_field(n, "state"),
                                        text_field(n, "error"))) +
                  "\n";
  });
  return out;
}

HelperAnswer ClusterChange::apply(const std::string& text, const ChangeOptions& options) {
  HelperAnswer checked = ask("POST", "/check", {{"text", text}});
  if (checked.exit != 0) return checked;
  const bool only_files = !options.files.empty() && checked.document["as_file"] == true;
  if (only_files || keeps_cluster_keys(checked.document)) return file_.apply(text, options);
  if (!texts_at(checked.document, "node_keys").empty() || !options.files.empty()) return apply_both(text, options);
  if (checked.document["valid"] == false) return refusal(kInvalid, diagnostics_text(checked.document));
  HelperAnswer out = change("/apply", {{"text", text}}, options);
  out.text.insert(0, diagnostics_text(checked.document));
  return out;
}

HelperAnswer ClusterChange::apply_both(const std::string& text, const ChangeOptions& options) {
  // If the cluster keys of the new file take effect at once, so must the decisions about queues.
  const bool file_applies = io::with_stored_keys(text) == text;
  HelperAnswer file = file_.apply(text, {.confirm = options.confirm.value_or(kStartGuard),
                                         .queues = file_applies ? options.queues : QueueDecision{},
                                         .files = options.files,
                                         .refuses_absent_places = options.refuses_absent_places});
  if (file.exit != 0) return file;
  if (const auto node = find_node({text})) socket_ = node->socket;
  for (const Instant until = io::steady_now() + kRejoinMax; io::steady_now() < until;
       std::this_thread::sleep_for(200ms))
    if (ask("GET", "/document").document["writable"] == true) break;
  HelperAnswer cluster = change("/apply", {{"text", text}}, options);
  if (cluster.exit != 0) return with_file(std::move(cluster), file_.revert(number_field(file.document, "revision")));
  return with_file(std::move(cluster), options.confirm || !file_.pending() ? file : file_.confirm());
}

HelperAnswer ClusterChange::rollback(std::optional<uint64_t> revision, const ChangeOptions& options) {
  return change("/rollback", revision ? json::object{{"revision", *revision}} : json::object(), options);
}

HelperAnswer ClusterChange::confirm() {
  if (!file_.pending()) return change("/confirm", {});
  if (!pending_) return file_.confirm();
  HelperAnswer cluster = change("/confirm", {});
  return cluster.exit == 0 ? with_file(std::move(cluster), file_.confirm()) : cluster;
}

HelperAnswer ClusterChange::revert(std::optional<uint64_t> revision) {
  if (!file_.pending()) return change("/revert", {});
  if (!pending_) return file_.revert(revision);
  HelperAnswer cluster = change("/revert", {});
  return with_file(std::move(cluster), file_.revert(revision));
}

HelperAnswer ClusterChange::history() {
  HelperAnswer out = ask("GET", "/history");
  if (out.exit != 0) return out;
  admin::TextTable rows({"revision", "applied", "state", "node", "author", "origin", "changed"});
  for_each_object(out.document, "data", [&](const json::object& r) {
    rows.add({std::to_string(number_field(r, "revision")) + (r.at("current") == true ? " *" : ""),
              text_field(r, "applied_at"), text_field(r, "state"), text_field(r, "node"), text_field(r, "author"),
              text_field(r, r.contains("detail") ? "detail" : "origin"), join_texts(texts_at(r, "changed"))});
  });
  out.text = "cluster keys:\n";
  rows.print(out.text, 7);
  out.text += pending_text(out.document);
  return with_file(std::move(out), file_.history());
}

Result<std::string> config_nodes_text(std::string_view document) {
  const json::value parsed = parse_json(document);
  if (!parsed.is_object()) return fail(admin::errors::malformed, "the node's answer is not a JSON object");
  return outcome_text(parsed.get_object());
}

}  // namespace ph::host
