#include "io/websocket.h"

#include <mbedtls/md.h>

#include <algorithm>
#include <array>
#include <string_view>

#include "base/base64.h"
#include "base/result.h"
#include "codec/http/parser.h"
#include "codec/http/url.h"
#include "core/security/web_origin.h"

namespace ph::io {
namespace {

constexpr std::string_view kKeySuffix = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";  // RFC 6455 1.3

std::string accept_key(std::string_view key) {
  const std::string text = std::string(key).append(kKeySuffix);
  std::array<unsigned char, 20> hash{};
  const int failed = mbedtls_md(mbedtls_md_info_from_type(MBEDTLS_MD_SHA1),
                                reinterpret_cast<const unsigned char*>(text.data()), text.size(), hash.data());
  PH_ASSERT(failed == 0, "the TLS library has no SHA-1");
  return security::base64_encode({reinterpret_cast<const char*>(hash.data()), hash.size()});
}

}  // namespace

UpgradeAnswer refuse_upgrade(int status, std::string why) {
  UpgradeAnswer out{status, {}, std::move(why)};
  http::Response response{.status = status, .fields = {{"Content-Type", "text/plain"}}, .keep_alive = false};
  if (status == 405) response.fields.add("Allow", "GET");
  if (status == 426) {
    response.fields.add("Upgrade", "websocket");
    response.fields.add("Sec-WebSocket-Version", "13");
  }
  out.response = http::head_text(response, out.why.size() + 1) + out.why + "\n";
  return out;
}

UpgradeAnswer answer_upgrade(ByteView head, ByteView path, const std::vector<std::string>& origins, bool encrypted) {
  http::RequestParser parser(kUpgradeHeadMax);
  if (!parser.parse(head) || !parser.has_head()) return refuse_upgrade(400, "no HTTP request");
  const http::Request& request = parser.message();
  const http::Fields& fields = request.fields;
  if (!parser.complete()) return refuse_upgrade(400, "a request with a body");
  // Clients disagree about the path of a URL without one: "/mqtt", "/" or "/ws". Mosquitto accepts every path.
  if (path != "/mqtt" && http::path_of(request.target) != path) return refuse_upgrade(404, "no such path");
  if (request.method != "GET") return refuse_upgrade(405, "only GET is served here");
  if (!fields.lists("Connection", "upgrade") || !fields.lists("Upgrade", "websocket"))
    return refuse_upgrade(426, "MQTT over WebSocket is served here");
  if (fields.count("Sec-WebSocket-Version") > 0 && fields.single("Sec-WebSocket-Version") != "13")
    return refuse_upgrade(426, "version 13 of WebSocket is served here");
  std::string origin(fields.single("Origin"));
  if (origin.empty() && fields.count("Origin") > 0) origin = "null";
  if (!origin.empty() && !origins.empty() && !security::origin_listed(origin, origins))
    return refuse_upgrade(403, "pages of that origin may not connect here");
  if (security::origin_is_listener(origin, fields.single("Host"), encrypted)) origin.clear();
  const ByteView key = fields.single("Sec-WebSocket-Key");
  if (key.empty()) return refuse_upgrade(400, "no valid Sec-WebSocket-Key");
  for (const std::string_view protocol : {"mqtt", "mqttv3.1"}) {
    if (!fields.lists("Sec-WebSocket-Protocol", protocol)) continue;
    return {101,
            "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: " +
                accept_key(key) + "\r\nSec-WebSocket-Protocol: " + std::string(protocol) + "\r\n\r\n",
            {},
            std::move(origin)};
  }
  return refuse_upgrade(400, "subprotocol \"mqtt\" is needed");
}

}  // namespace ph::io
