#include "core/tally/signs_of_life.h"

#include <algorithm>
#include <utility>

#include "codec/link/report.h"

namespace ph::tally {
namespace {

constexpr Duration kHopLag = 7s;  // a tick and the interval of an outbox, and the wait for a packet
constexpr Duration kMeteredLag = 29s;

}  // namespace

Duration SignsOfLife::Node::age_max() const {
  if (last.at == Instant::min()) return 2 * link::kReportInterval + lag;  // its first report is due
  return std::max(last.heartbeat, link::kHeartbeat) + 2 * link::kReportInterval + 4 * lag;
}

const SignsOfLife::Node* SignsOfLife::find(ByteView node) const {
  const auto found = nodes_.find(node);
  return found == nodes_.end() ? nullptr : &found->second;
}

const SignsOfLife::Node& SignsOfLife::stamp(Received& received, Instant now, uint64_t now_ms) {
  const Tally& tally = received.tally;
  if (nodes_.size() >= kNodesMax) nodes_.clear();
  Duration lag{};
  received.silent.clear();
  for (const Hop& hop : tally.hops) {
    Node& node = nodes_[hop.node];
    if (std::exchange(node.name, hop.name) != hop.name) node.last = sign_of_(hop.node, hop.name);
    node.relays = node.relays || &hop != &tally.hops.front();
    lag += kHopLag + (node.last.heartbeat > link::kHeartbeat ? kMeteredLag : Duration());
    if (node.last.down) received.silent = hop.name;  // the nearest one explains the others
  }
  Node& origin = nodes_[tally.hops.front().node];
  origin.lag = std::max(origin.lag, lag);
  uint64_t age_ms = origin.held == Instant::min() ? UINT64_MAX : static_cast<uint64_t>((now - origin.vouched()) / 1ms);
  // A tally vouches for its own time, unless the clocks contradict each other.
  if (tally.made_ms <= received.at_ms + kNoticeMs / 2 && received.at_ms <= now_ms)
    age_ms = std::min(age_ms, now_ms + kNoticeMs - tally.made_ms);
  if (received.silent.empty() && std::cmp_greater(age_ms, origin.age_max() / 1ms)) received.silent = origin.name;
  received.age_ms = received.silent.empty() ? age_ms : 0;
  return origin;
}

std::vector<std::string> SignsOfLife::update(Instant now) {
  std::vector<std::string> out;
  for (auto& [id, node] : nodes_) {
    const Sign before = std::exchange(node.last, sign_of_(id, node.name));
    const Instant held = node.held;
    if (node.last.down) node.waiting = node.held;
    if (now - node.waiting_since >= node.lag) node.held = node.waiting;
    if (node.waiting == node.held && node.last.at > node.held && !node.last.down)
      std::tie(node.waiting, node.waiting_since) = std::tie(node.last.at, now);
    const bool overdue = node.vouched() < now - node.age_max();
    const bool turned = before.down != node.last.down || before.retired != node.last.retired;
    if (std::exchange(node.overdue, overdue) != overdue || turned || node.held != held)
      out.push_back(turned && node.relays ? "" : id);
  }
  return out;
}

}  // namespace ph::tally
