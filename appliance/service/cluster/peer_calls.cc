#include "service/cluster/peer_calls.h"

#include <algorithm>

namespace ph::cluster {
namespace {

constexpr size_t kCallWeight = 1024;  // limits the number of small calls

}  // namespace

void PeerCalls::call(const std::string& node, std::string service, std::string request, Duration timeout, Answer done) {
  const Node* const other = find(node);
  const bool reachable = node == name_ || (other && other->up);
  const Target target{node, service};
  if (!reachable || unanswered_[target] > kUnansweredBytesMax) {
    const ErrorCode code = reachable ? port::peer_errors::limit : port::peer_errors::unreachable;
    return loop_.post([refuse = std::move(done), code, node]() mutable { refuse(fail(code, "node " + node)); });
  }
  const uint64_t id = ++last_id_;
  const OpenCall& added = open_[id] = {target, kCallWeight + request.size(), std::move(done), loop_.make_timer()};
  unanswered_[target] += added.weight;
  added.timer->start(timeout, [this, id, node] {
    loop_.post([this, id, node] { finish(id, fail(port::peer_errors::timeout, "node " + node)); });
  });
  send_(node, peer::Call{id, std::move(service), std::move(request)});
}

void PeerCalls::finish(uint64_t id, Result<std::string> result) {
  const auto ended = open_.extract(id);
  if (!ended) return;
  if ((unanswered_[ended.mapped().target] -= ended.mapped().weight) == 0) unanswered_.erase(ended.mapped().target);
  ended.mapped().done(std::move(result));
}

void PeerCalls::on(const std::string& from, const peer::Call& request) {
  const auto it = services_.find(request.service);
  if (it == services_.end() || !it->second) return send_(from, peer::CallAnswer{request.id});
  const Service handler = it->second;  // it may call serve()
  handler(from, request.body, [this, from, id = request.id](std::string body) {
    send_(from, peer::CallAnswer{id, true, std::move(body)});
  });
}

void PeerCalls::on(const std::string& from, peer::CallAnswer answer) {
  const auto it = open_.find(answer.id);
  if (it == open_.end() || it->second.target.first != from) return;
  if (answer.served) return finish(answer.id, std::move(answer.body));
  finish(answer.id, fail(port::peer_errors::no_service, it->second.target.second + " on node " + from));
}

void PeerCalls::set_members(const std::vector<PeerOptions>& members) {
  std::vector<Node> fresh;
  for (const PeerOptions& member : members) {
    const Node* const known = find(member.name);
    fresh.emplace_back(known ? *known : Node{.name = member.name, .since = loop_.now()}).core = member.core;
    fresh.back().has_tables = member.has_tables;
  }
  nodes_ = std::move(fresh);
}

void PeerCalls::on_state(Node state) {
  const auto it = std::ranges::find(nodes_, state.name, &Node::name);
  if (it == nodes_.end()) return;
  state.core = it->core;
  state.has_tables = it->has_tables;
  *it = std::move(state);
}

void PeerCalls::on_disconnected(const std::string& node) {
  std::vector<uint64_t> ids;
  for (const auto& [id, open] : open_)
    if (open.target.first == node) ids.push_back(id);
  for (const uint64_t id : ids) finish(id, fail(port::peer_errors::unreachable, "node " + node));
}

}  // namespace ph::cluster
