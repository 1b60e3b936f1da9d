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
  json::object out = known.summary ? known.summary->facts : json::object();
  const auto set = [&](const char* state, const char* cause) {
    out["state"] = state;
    out["cause"] = cause;
  };
  if ((peer && peer->down) || failed(port::peer_errors::unreachable))
    set("away", "not connected");
  else if (failed(port::peer_errors::no_service))
    set("up", "its version sends no summary");
  else if (!known.summary || age > kSlowAfter)
    set("slow", "no answer in time");
  else
    set("up", "");
  out["node"] = node;
  out["age_seconds"] = known.summary ? json::value(static_cast<double>(age / 1ms) / 1000) : json::value();
  return out;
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
  LinkRows links = link_rows(reports, members);
  json::object out{{"node", parts_.node},
                   {"cluster", parts_.cluster.empty() ? json::value() : json::value(parts_.cluster)},
                   {"quorum", parts_.has_quorum()},
                   {"at", rfc3339(loop_.wall_now())},
                   {"nodes", std::move(nodes)},
                   {"links", std::move(links.rows)},
                   {"links_count", links.count}};
  out["top_clients"] =
      json::object{{"messages", top_by(clients, "messages_rate")}, {"bytes", top_by(clients, "bytes_rate")}};
  return out;
}

}  // namespace ph::dashboard
