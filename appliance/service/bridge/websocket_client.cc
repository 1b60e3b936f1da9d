#include "service/bridge/websocket_client.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "base/base64.h"
#include "codec/http/message.h"
#include "codec/http/parser.h"

namespace ph::relay {
namespace {

constexpr std::string_view kKeySuffix = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";  // RFC 6455 1.3

/// Returns why the server's answer is no upgrade to WebSocket; empty if it is one.
std::string fault_of(ByteView head, const std::string& accept) {
  http::ResponseParser parser(WebSocketClient::kHeadMax);
  if (!parser.parse(head) || !parser.has_head()) return "the server does not answer with HTTP";
  const http::Response& answer = parser.message();
  if (answer.status != 101) return "the server answers with status " + std::to_string(answer.status);
  if (!answer.fields.lists("Upgrade", "websocket") || answer.fields.single("Sec-WebSocket-Accept") != accept)
    return "the server does not speak WebSocket";
  if (answer.fields.single("Sec-WebSocket-Protocol") != "mqtt") return "the server does not offer MQTT at this path";
  return {};
}

}  // namespace

WebSocketClient::WebSocketClient(Target target, port::ConnectOptions options, port::Network& network, port::Loop& loop,
                                 const port::Crypto& crypto, port::ConnectionHandler& handler)
    : target_(std::move(target)),
      loop_(loop),
      handler_(handler),
      key_(security::base64_encode(crypto.random(16))),
      accept_(security::base64_encode(crypto.digest(port::Hash::sha1, key_ + std::string(kKeySuffix)))),
      inner_(network.connect(target_.endpoint, std::move(options), *this)),
      timer_(loop.make_timer()) {}

WebSocketClient::~WebSocketClient() {
  *alive_ = false;
}

void WebSocketClient::on_open(port::Connection&) {
  const std::string host = http::without_zone(target_.endpoint.to_string());
  inner_->send_copy("GET " + target_.path + " HTTP/1.1\r\nHost: " + host +
                    "\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Key: " + key_ +
                    "\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: mqtt\r\n\r\n");
  timer_->start(kUpgradeTimeout, [this] { fail("the server did not answer the upgrade"); });
}

port::Consumed WebSocketClient::on_data(port::Connection&, ByteView bytes) {
  if (!ended_) open_ ? frames(bytes) : upgrade(bytes);
  return {bytes.size(), 0};
}

void WebSocketClient::upgrade(ByteView bytes) {
  input_.append(bytes);
  const size_t end = input_.find("\r\n\r\n");
  if (end == input_.npos) {
    if (input_.size() > kHeadMax) fail("the answer to the upgrade is too long");
    return;
  }
  const std::string rest = input_.substr(end + 4);
  input_.resize(end + 4);
  if (std::string fault = fault_of(std::exchange(input_, {}), accept_); !fault.empty()) return fail(std::move(fault));
  timer_->cancel();
  open_ = true;
  const std::shared_ptr<bool> alive = alive_;
  handler_.on_open(*this);
  if (*alive && !rest.empty()) frames(rest);
}

void WebSocketClient::frames(ByteView bytes) {
  const size_t before = input_.size();
  input_.append(bytes);
  input_.resize(before + decoder_.decode(input_.data() + before, bytes.size()));
  if (auto ping = decoder_.take_ping()) send_frame(ws::Opcode::pong, *ping, true);
  const std::shared_ptr<bool> alive = alive_;
  while (!input_.empty() && input_.size() >= wanted_) {
    const port::Consumed took = handler_.on_data(*this, input_);
    if (!*alive) return;
    input_.erase(0, took.bytes);
    wanted_ = took.wanted;
    if (took.bytes == 0) break;
  }
  if (decoder_.failed()) return fail("invalid frame of the server: " + std::string(decoder_.fault()));
  if (decoder_.closed()) fail("the server closed with code " + std::to_string(*decoder_.closed()));
}

void WebSocketClient::send_frames(ByteView bytes, bool answer) {
  for (size_t at = 0; at < bytes.size(); at += ws::kDataFrameMax)
    send_frame(ws::Opcode::binary, bytes.substr(at, ws::kDataFrameMax), answer);
}

/// The mask protects intermediaries against scripts in browsers, which choose the payload; here it has no secret.
void WebSocketClient::send_frame(ws::Opcode opcode, ByteView payload, bool answer) {
  const uint64_t number = loop_.random().next();
  std::array<uint8_t, 4> mask{};
  std::memcpy(mask.data(), &number, mask.size());
  std::string frame = ws::frame_header(opcode, payload.size(), mask);
  const size_t head = frame.size();
  frame.append(payload);
  ws::apply_mask(frame.data() + head, payload.size(), mask);
  answer ? inner_->answer(frame) : inner_->send(Slice(std::move(frame)));
}

void WebSocketClient::close(Duration linger) {
  if (open_ && !ended_) send_frame(ws::Opcode::close, {"\x03\xE8", 2}, false);  // 1000: normal
  ended_ = true;
  inner_->close(linger);
}

void WebSocketClient::on_drained(port::Connection&) {
  handler_.on_drained(*this);
}

void WebSocketClient::fail(std::string reason) {
  if (std::exchange(ended_, true)) return;
  timer_->cancel();
  inner_->close(Duration::zero());
  loop_.post([this, alive = alive_, reason = std::move(reason)] {
    if (*alive)
      handler_.on_close(*this, {port::net_errors::websocket, target_.endpoint.to_string() + ": " + reason, 0});
  });
}

void WebSocketClient::on_close(port::Connection&, const Error& why) {
  timer_->cancel();
  if (!std::exchange(ended_, true)) handler_.on_close(*this, why);
}

}  // namespace ph::relay
