#include "core/balance/coordinator.h"

#include <algorithm>
#include <utility>

namespace ph::balance {

Coordinator::Coordinator(const std::string& self, Options options) : options_(std::move(options)) {
  order_.coordinator = self;
  order_.evacuation = options_.evacuation;
  order_.redirect_to = options_.redirect_to;
  order_.rate = options_.rate;
  if (order_.evacuation) order_.donors = {self};
  nodes_.emplace(self, Node{});
}

Result<Coordinator> Coordinator::start(const std::string& self, Options options, const Reports& reports, Instant now) {
  Coordinator out(self, std::move(options));
  for (const auto& [name, report] : reports) out.nodes_[name] = {report, now};
  if (const std::string& other = out.nodes_.at(self).report.coordinator; !other.empty())
    return fail(kRefused, "node " + self + " takes part in the rebalance of node " + other);
  for (const std::string& name : out.options_.nodes) {
    if (!reports.contains(name)) return fail(kRefused, "node " + name + " is unknown or unreachable");
    if (!out.is_candidate(name)) return fail(kRefused, "node " + name + " is busy or accepts no clients");
  }
  if (out.order_.evacuation) {
    out.select_recipients();
    if (out.order_.recipients.empty()) return fail(kRefused, "no other node can take the sessions");
  } else {
    PH_TRY(out.select_donors());
  }
  out.enter(State::wait_health_check, now);
  out.count_donors(now);
  return out;
}

Coordinator Coordinator::resume(const std::string& self, Options options, Instant now) {
  Coordinator out(self, std::move(options));
  out.enter(State::evicting_sessions, now);
  return out;
}

bool Coordinator::is_candidate(const std::string& node) const {
  const Report& report = nodes_.at(node).report;
  if (!options_.nodes.empty() && std::ranges::count(options_.nodes, node) == 0) return false;
  return report.available && (order_.evacuation ? node != order_.coordinator : report.coordinator.empty());
}

/// Divides the nodes by their connections; if these are balanced, by their offline sessions.
Result<> Coordinator::select_donors() {
  std::vector<std::string> all;
  for (const auto& [name, node] : nodes_)
    if (is_candidate(name)) all.push_back(name);
  if (all.size() < 2) return fail(kRefused, "a rebalance needs two available nodes");
  for (const Count count : {&Load::connected, &Load::offline}) {
    order_.donors.clear();
    order_.recipients.clear();
    const uint64_t total = sum(all, count);
    for (const std::string& name : all)
      (nodes_.at(name).report.load.*count * all.size() >= total ? order_.donors : order_.recipients).push_back(name);
    order_.goal = {goal(&Load::connected), goal(&Load::offline)};
    if (!reached(count, count == &Load::connected ? options_.connections : options_.sessions)) return {};
  }
  return fail(kRefused, "the nodes are balanced within the thresholds");
}

void Coordinator::select_recipients() {
  order_.recipients.clear();
  for (const auto& [name, node] : nodes_)
    if (is_candidate(name)) order_.recipients.push_back(name);
}

void Coordinator::on_report(const std::string& node, const Report& report, Instant now) {
  if (!order_.evacuation) {
    if (!order_.takes_part(node)) return;
    if (report.incarnation != nodes_.at(node).report.incarnation)
      return end("aborted: node " + node + " has restarted");
    if (report.coordinator != order_.coordinator) return end("aborted: node " + node + " is busy");
  }
  nodes_[node] = {report, now};
}

void Coordinator::tick(Duration silence_max, Instant now) {
  count_donors(now);
  if (order_.evacuation) {
    std::erase_if(nodes_, [&](const auto& node) {
      return node.first != order_.coordinator && now - node.second.heard_at >= silence_max;
    });
    select_recipients();
  } else {
    for (const auto& [name, node] : nodes_)
      if (order_.takes_part(name) && now - node.heard_at >= silence_max)
        return end("aborted: node " + name + " is unreachable");
    const bool evicts = order_.state() == State::evicting_conns || order_.state() == State::evicting_sessions;
    if (evicts && now - progress_at_ >= kStallMax) return end("aborted: the donors make no progress");
  }
  advance(now);
}

void Coordinator::advance(Instant now) {
  const bool empty = order_.current.sessions() == 0;
  switch (order_.state()) {
    case State::wait_health_check:
      if (now - entered_at_ >= options_.wait_health_check) enter(State::evicting_conns, now);
      break;
    case State::evicting_conns:
      if (reached(&Load::connected, options_.connections)) enter(State::wait_takeover, now);
      break;
    case State::wait_takeover:
      if (now - entered_at_ >= options_.wait_takeover) enter(State::evicting_sessions, now);
      break;
    case State::evicting_sessions:
      if (order_.evacuation && empty && nodes_.at(order_.coordinator).report.settled) enter(State::prohibiting, now);
      if (!order_.evacuation && reached(&Load::offline, options_.sessions)) end("completed");
      break;
    case State::prohibiting:
      if (!empty) enter(State::evicting_sessions, now);  // a failover has brought sessions
      break;
    case State::ended:
      break;
  }
}

void Coordinator::enter(State state, Instant now) {
  order_.state_number = static_cast<uint8_t>(state);
  entered_at_ = progress_at_ = now;
  // A goal is constant during its state: clients that have not reconnected yet would lower the mean.
  if (state == State::evicting_conns) order_.goal.connected = goal(&Load::connected);
  if (state == State::evicting_sessions) order_.goal.offline = goal(&Load::offline);
}

void Coordinator::end(std::string result) {
  if (order_.state() == State::ended) return;
  order_.state_number = static_cast<uint8_t>(State::ended);
  result_ = std::move(result);
}

void Coordinator::count_donors(Instant now) {
  const Load load{sum(order_.donors, &Load::connected), sum(order_.donors, &Load::offline)};
  if (load.connected < order_.current.connected || load.offline < order_.current.offline) progress_at_ = now;
  order_.current = load;
  if (order_.state() == State::wait_health_check || load.sessions() > order_.initial.sessions()) order_.initial = load;
}

uint64_t Coordinator::sum(const std::vector<std::string>& nodes, Count count) const {
  uint64_t out = 0;
  for (const std::string& name : nodes) out += nodes_.at(name).report.load.*count;
  return out;
}

uint64_t Coordinator::goal(Count count) const {
  const size_t size = order_.donors.size() + order_.recipients.size();
  return order_.evacuation ? 0 : (sum(order_.donors, count) + sum(order_.recipients, count) + size - 1) / size;
}

bool Coordinator::reached(Count count, Threshold threshold) const {
  const auto at_goal = [&](const std::string& name) {
    return nodes_.at(name).report.load.*count <= order_.goal.*count;
  };
  if (std::ranges::all_of(order_.donors, at_goal)) return true;
  if (order_.evacuation) return false;
  const auto mean = [&](const std::vector<std::string>& nodes) {
    return static_cast<double>(sum(nodes, count)) / static_cast<double>(nodes.size());
  };
  const double high = mean(order_.donors), low = mean(order_.recipients);
  return high <= low + static_cast<double>(threshold.absolute) || high <= low * threshold.relative;
}

}  // namespace ph::balance
