#include "service/dashboard/overview.h"

#include <algorithm>

#include "service/dashboard/json.h"
#include "service/dashboard/links.h"

namespace ph::dashboard {
namespace {

constexpr const char* kSummaryService = "dashboard.summary";

json::array top_by(std::vector<json::object> clients, ByteView key) {
  const auto rate = [key](const json::object& row) { return real_field(row, key); };
  std::erase_if(clients, [&](const json::object& row) { return rate(row) <= 0; });
  std::ranges::sort(clients, std::greater(), rate);
  clients.resize(std::min(clients.size(), port::kTopClients));
  return json::array(clients.begin(), clients.end());
}

struct NodeState {
  const std::string& name;
  const Summary* summary;  // the last one; null if the node has never answered
  Duration age;
  const char *state, *cause;
};

constexpr Column<NodeState> kNodeStateColumns[] = {
    {"", "optional object", "", PH_VALUE_IF(row.summary, row.summary->facts), node_fact_fields},
    {"state", "up|slow|away", "", PH_VALUE(row.state)},
    {"cause", "string", "", PH_VALUE(row.cause)},
    {"node", "string", "", PH_VALUE(row.name)},
    {"age_seconds", "number?", "", PH_VALUE_IF(row.summary, static_cast<double>(row.age / 1ms) / 1000)},
};

admin::Properties ranked_client_fields() {
  return admin::with_node(top_client_fields());
}

constexpr Column<std::vector<json::object>> kRankingColumns[] = {
    {"messages", "array", "", PH_VALUE(top_by(row, "messages_rate")), ranked_client_fields},
    {"bytes", "array", "", PH_VALUE(top_by(row, "bytes_rate")), ranked_client_fields},
};

struct ShownOverview {
  const Overview::Parts& parts;
  WallTime now;
  const json::array& nodes;
  const LinkRows& links;
  const std::vector<json::object>& clients;
};

constexpr Column<ShownOverview> kOverviewColumns[] = {
    {"node", "string", "Name of the node that responds.", PH_VALUE(row.parts.node)},
    {"cluster", "string?", "Name of its cluster.", PH_VALUE(admin::text_or_null(row.parts.cluster))},
    {"quorum", "boolean", "Whether its cluster metadata is current.", PH_VALUE(row.parts.has_quorum())},
    {"at", "string", "Time of the document.", PH_VALUE(row.now)},
    {"nodes", "array", "State, and the last known counts, rates and alarms of each node.", PH_VALUE(row.nodes),
     [] { return admin::listing(fields_of(kNodeStateColumns)); }},
    {"links", "array", "One row for each sender, route and upstream; at most 200, worst first.",
     PH_VALUE(row.links.rows), [] { return admin::listing(link_fields()); }},
    {"links_count", "integer", "Number of all links.", PH_VALUE(row.links.count)},
    {"top_clients", "object", "`messages`, `bytes`: the first 20 clients of the last 10 s.",
     PH_UNLISTED(kRankingColumns, row.clients)},
};

}  // namespace

Overview::Overview(Parts parts, port::Loop& loop) : parts_(std::move(parts)), loop_(loop), timer_(loop.make_timer()) {
  if (!parts_.peers) return;
  parts_.peers->serve(kSummaryService, [this](const std::string&, ByteView, port::Peers::Respond reply) {
    parts_.summarize([shared = std::make_shared<port::Peers::Respond>(std::move(reply))](std::string summary) {
      (*shared)(std::move(summary));
    });
  });
}

void Overview::get(Done done) {
  if (!document_.empty() && loop_.now() - made_ < kReuse) return done(document_);
  waiting_.push_back(std::move(done));
  if (waiting_.size() == 1) begin_round();
}

void Overview::begin_round() {
  std::set<std::string> names{parts_.node};
  if (parts_.peers)
    for (const port::Peers::Node& peer : parts_.peers->nodes()) names.insert(peer.name);
  std::erase_if(nodes_, [&](const auto& known) { return !names.contains(known.first); });
  std::erase_if(names, [&](const std::string& name) { return nodes_[name].asked.has_value(); });
  missing_ = names;
  timer_->start(names.empty() ? Duration() : kPatience, [this] { end_round(); });
  for (const std::string& name : names) {
    nodes_[name].asked = loop_.now();
    const auto done = [this, name](const Result<std::string>& answer) { answered(name, answer); };
    if (name == parts_.node)
      parts_.summarize(done);
    else
      parts_.peers->call(name, kSummaryService, {}, kCallTimeout, done);
  }
}

void Overview::answered(const std::string& node, const Result<std::string>& answer) {
  const auto found = nodes_.find(node);
  if (found == nodes_.end()) return;
  Known& known = found->second;
  known.asked.reset();
  if (auto summary = answer ? decode_summary(*answer) : std::nullopt)
    known = {std::move(summary), loop_.now()};
  else
    known.error = answer ? Error{"dashboard.bad_summary"} : answer.error();
  if (missing_.erase(node) > 0 && missing_.empty()) end_round();
}

void Overview::end_round() {
  timer_->cancel();
  missing_.clear();
  document_ = admin::json_text(document());
  made_ = loop_.now();
  for (const Done& done : std::exchange(waiting_, {})) done(document_);
}

json::object Overview::node_row(const std::string& node, const Known& known) const {
  const Duration age = loop_.now() - known.answered;
  const auto failed = [&](ErrorCode code) { return known.error && known.error->code == code; };
  const port::Peers::Node* const peer = parts_.peers ? parts_.peers->find(node) : nullptr;
  const auto row = [&](const char* state, const char* cause) {
    return row_json(kNodeStateColumns, {node, known.summary ? &*known.summary : nullptr, age, state, cause});
  };
  if ((peer && peer->down) || failed(port::peer_errors::unreachable)) return row("away", "not connected");
  if (failed(port::peer_errors::no_service)) return row("up", "its version sends no summary");
  if (!known.summary || age > kSlowAfter) return row("slow", "no answer in time");
  return row("up", "");
}

json::object Overview::document() const {
  json::array nodes;
  std::vector<json::object> clients;
  std::vector<link::Report> reports;
  std::set<NodeId> members;
  for (const auto& [name, known] : nodes_) {
    const bool away = nodes.emplace_back(node_row(name, known)).at("state") == "away";
    if (!known.summary) continue;
    const Duration age = loop_.now() - known.answered;
    if (!away && age < port::kTrafficWindow)
      for (const json::object& client : known.summary->clients) clients.emplace_back(client)["node"] = name;
    for (link::Report report : known.summary->reports) {
      report.age_ms = static_cast<uint32_t>(std::min<int64_t>(report.age_ms + age / 1ms, UINT32_MAX));
      if (away && report.hops <= 1) report.down = true;
      if (report.hops == 0) members.insert(report.origin);
      reports.push_back(std::move(report));
    }
  }
  return row_json(kOverviewColumns, {parts_, loop_.wall_now(), nodes,
                                     link_rows(reports, members, parts_.rate_is_current, parts_.verdict_of), clients});
}

std::vector<http::Property> Overview::document_fields() {
  return fields_of(kOverviewColumns);
}

}  // namespace ph::dashboard
