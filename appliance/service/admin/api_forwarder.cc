// Service "api" of port::Peers: a ForwardedRequest, answered by a ForwardedResponse (codec/peer/fields.h).
#include "service/admin/api_forwarder.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "codec/peer/fields.h"
#include "port/peers.h"

namespace ph::admin {
namespace {

constexpr const char* kApiService = "api";
constexpr size_t kForwardedBodyMax = size_t{8} << 20;

struct ForwardedRequest {
  std::string method, target, content_type, body;
  uint8_t role = 0;  // 1: viewer; 2 or more: administrator
  std::string caller;
  PH_FIELDS(method, target, content_type, body, role, caller)
};

struct ForwardedResponse {
  uint16_t status = 0;
  std::string content_type, body;
  PH_FIELDS(status, content_type, body)
};

http::Fields type_field(const std::string& content_type) {
  http::Fields out;
  if (!content_type.empty()) out.add("Content-Type", content_type);
  return out;
}

std::string pack_response(http::Response response) {
  if (response.body.size() > kForwardedBodyMax)
    response = http::error_response(502, "TOO_LARGE", "the response is too large to be forwarded; request fewer rows");
  return peer::pack(ForwardedResponse{static_cast<uint16_t>(response.status),
                                      std::string(response.fields.single("Content-Type")), std::move(response.body)});
}

NodeResponse unpack_response(const std::string& node, const Result<std::string>& answer) {
  auto got = answer ? peer::unpack<ForwardedResponse>(*answer) : std::nullopt;
  if (got && got->status >= 200 && got->status < 600) {
    // A peer cannot make this node serve a web page or a script.
    const bool known = got->content_type == "application/json" || got->content_type == "application/toml";
    http::Fields fields = type_field(got->body.empty() ? "" : known ? got->content_type : "text/plain");
    return {node, {got->status, std::move(got->body), std::move(fields)}};
  }
  const std::string cause(answer ? "malformed response" : answer.error().code.name());
  return {node, http::error_response(504, "NODE_UNREACHABLE", "the node has not answered (" + cause + ")"), false};
}

uint8_t forwarded_number(http::Role role) {
  return role >= http::Role::administrator ? 2 : role == http::Role::viewer ? 1 : 0;
}

http::Role forwarded_role(uint8_t number) {
  return number >= 2 ? http::Role::administrator : number == 1 ? http::Role::viewer : http::Role::anyone;
}

void serve_forwarded(const http::Router& router, const std::string& from, ByteView bytes,
                     port::Peers::Respond respond) {
  auto in = peer::unpack<ForwardedRequest>(bytes);
  if (!in) return respond(pack_response(http::error_response(400, "BAD_REQUEST", "malformed forwarded request")));
  const http::Route* const route = router.find(in->method, http::path_of(in->target)).route;
  if (route && !route->forwardable())
    return respond(pack_response(http::error_response(403, "FORBIDDEN", "this request is not accepted from a peer")));
  router.handle({std::move(in->method), std::move(in->target), std::move(in->body), type_field(in->content_type)},
                [reply = std::make_shared<port::Peers::Respond>(std::move(respond))](http::Response response) {
                  (*reply)(pack_response(std::move(response)));
                },
                {forwarded_role(in->role), in->caller + " via " + from});
}

}  // namespace

ApiForwarder::ApiForwarder(std::string self, const http::Router& router, port::Peers* peers)
    : self_(std::move(self)), router_(router), peers_(peers) {
  if (!peers_) return;
  peers_->serve(kApiService, [this](const std::string& from, ByteView request, port::Peers::Respond respond) {
    serve_forwarded(router_, from, request, std::move(respond));
  });
}

std::vector<std::string> ApiForwarder::nodes() const {
  std::vector<std::string> out{self_};
  if (peers_)
    for (const port::Peers::Node& node : peers_->nodes()) out.push_back(node.name);
  return out;
}

void ApiForwarder::ask(const std::vector<std::string>& nodes, const http::Request& request, const http::Caller& caller,
                       Done done, Duration timeout) const {
  struct Gathered {
    std::vector<NodeResponse> responses;
    size_t missing = 0;
    Done done;
  };
  const auto all =
      std::make_shared<Gathered>(Gathered{std::vector<NodeResponse>(nodes.size()), nodes.size(), std::move(done)});
  const std::string bytes =
      peer::pack(ForwardedRequest{request.method, request.target, std::string(request.fields.single("Content-Type")),
                                  request.body, forwarded_number(caller.role), caller.name});
  for (size_t i = 0; i < nodes.size(); ++i) {
    const std::string& node = nodes[i];
    const auto take = [all, i](NodeResponse response) {
      all->responses[i] = std::move(response);
      if (--all->missing == 0) std::exchange(all->done, nullptr)(std::move(all->responses));
    };
    const port::Peers::Node* const other = peers_ ? peers_->find(node) : nullptr;
    if (node == self_)
      router_.handle(request, [take, node](http::Response response) { take({node, std::move(response)}); }, caller);
    else if (!other || !other->up)
      take(unpack_response(node, fail(port::peer_errors::unreachable)));
    else
      peers_->call(node, kApiService, bytes, timeout,
                   [take, node](const Result<std::string>& answer) { take(unpack_response(node, answer)); });
  }
}

}  // namespace ph::admin
