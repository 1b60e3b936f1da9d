#include "service/dashboard/pages.h"

#include <fmt/core.h>

#include <map>
#include <memory>
#include "base/compression.h"
#include "core/security/address.h"
#include "service/dashboard/json.h"

namespace ph::dashboard {
namespace {

constexpr size_t kPageFileMax = 16UL * 1024 * 1024;
constexpr const char* kPagePolicy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'";
constexpr const char* kPageWithoutDashboard =
    "<!doctype html><html lang=en><title>posthouse</title><h1>This build of posthouse has no dashboard</h1>"
    "<p>The node and its API work as usual. Packages and images contain the dashboard. To build it, install Node.js "
    "and npm, and configure with <code>-DPH_DASHBOARD=ON</code>.</p></html>\n";

const char* media_type(ByteView path) {
  if (path.ends_with(".html")) return "text/html; charset=utf-8";
  if (path.ends_with(".js")) return "text/javascript; charset=utf-8";
  if (path.ends_with(".css")) return "text/css; charset=utf-8";
  return path.ends_with(".svg") ? "image/svg+xml" : "application/octet-stream";
}

/// The plain form of each compressed file that a client has requested so. Such requests need no credentials, and must
/// not occupy the loop.
using PlainFiles = std::map<std::string, std::string>;

const std::string& plain_file(PlainFiles& known, const std::string& compressed) {
  const auto [file, added] = known.try_emplace(compressed);
  if (added) file->second = gunzip(compressed, kPageFileMax).value_or("");
  return file->second;
}

void respond_file(const ExchangePtr& exchange, PlainFiles& plain, ByteView path, std::string compressed,
                  const char* caching) {
  http::Response out{.body = std::move(compressed),
                     .fields = {{"Content-Type", media_type(path)},
                                {"Content-Security-Policy", kPagePolicy},
                                {"Cache-Control", caching},
                                {"Vary", "Accept-Encoding"}}};
  if (exchange->request().fields.lists("Accept-Encoding", "gzip"))
    out.fields.add("Content-Encoding", "gzip");
  else
    out.body = plain_file(plain, out.body);
  exchange->respond(std::move(out));
}

/// Returns the bytes with which the tunnel begins: the address of the client, and its request without credentials.
std::string upgrade_request(const http::Exchange& exchange, const security::Address& address) {
  const ByteView peer = exchange.peer().address;
  http::Request request{.target = "/mqtt"};
  for (const char* name :
       {"Connection", "Upgrade", "Sec-WebSocket-Key", "Sec-WebSocket-Version", "Sec-WebSocket-Protocol"})
    request.fields.add(name, exchange.request().fields.single(name));
  return fmt::format("PROXY TCP{0} {1} {1} {2} {2}\r\n", address.is_v4() ? 4 : 6, address.to_string(),
                     peer.substr(peer.rfind(':') + 1)) +
         http::to_text(request, "localhost");
}

}  // namespace

void add_page_routes(http::Router& router, ReadPageFile read) {
  const auto plain = std::make_shared<PlainFiles>();
  const auto index = [plain, read, notice = gzip(kPageWithoutDashboard)](const ExchangePtr& e) {
    respond_file(e, *plain, "index.html", read("index.html").value_or(notice), "no-store");
  };
  const auto asset = [plain, read = std::move(read)](const ExchangePtr& e) {
    const std::string& name = e->parameter("file");
    auto file = name.contains('/') ? std::nullopt : read("assets/" + name);
    if (!file) return refuse(e, 404, "NOT_FOUND", "no such file");
    respond_file(e, *plain, name, std::move(*file),
                 "max-age=31536000, immutable");  // the name has a hash of the content
  };
  router.add({"GET", "/", Role::anyone, index, {.listed = false}, 0});
  router.add({"GET", "/assets/{file}", Role::anyone, asset, {.listed = false}, 0});
}

void add_mqtt_route(http::Router& router, port::Network& network, Streams& streams,
                    std::function<std::string()> socket) {
  const auto connect = [&network, &streams, socket = std::move(socket)](const ExchangePtr& e) {
    const auto address = security::address_of_peer(e->peer().address);
    if (!address) return refuse(e, 400, "BAD_REQUEST", "this path is served only at api.bind");
    const std::string path = socket();
    if (path.empty()) return refuse(e, 404, "NOT_FOUND", "this node has no MQTT broker");
    e->tunnel(network, {path, 0}, upgrade_request(*e, *address));
    streams.keep_tunnel(e);
  };
  router.add({"GET", "/mqtt", Role::administrator, connect, {.listed = false}, 0});
}

}  // namespace ph::dashboard
