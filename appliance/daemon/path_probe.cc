#include "daemon/path_probe.h"

#include <utility>

#include "codec/link/frames.h"
#include "core/http_output/answer.h"
#include "core/settings/http_upstream.h"
#include "core/settings/server_url.h"

namespace ph {
namespace {

using namespace std::string_view_literals;

constexpr size_t kPadding = 2000;  // more than a packet of Ethernet, and less than the usual limit of a header field
constexpr size_t kHeadMax = 16UL * 1024;
constexpr size_t kBodyMax = 1024UL * 1024;
constexpr Duration kLookInterval = 50ms;
constexpr Duration kStrangerTime = 500ms;  // for a web server to answer a frame that has arrived

/// Returns a request without credentials or events.
std::string padded_request(const char* method, const settings::ServerUrl& url) {
  http::Request request{.method = method, .target = post::fill_target(url.path, {"check", "check", "check", "check"})};
  request.fields.add("User-Agent", "posthouse");
  request.fields.add("Posthouse-Padding", std::string(kPadding, 'x'));
  return http::head_text(request, url.address, 0);
}

/// Returns a frame that has no effect, or that never ends. Syslog has none: each byte would become a message.
std::string padded_frame(settings::Protocol protocol, const std::string& node) {
  const std::string padding(kPadding, '\0');
  switch (protocol) {
    case settings::Protocol::link:
      return link::encode(link::Ask{.id = 2, .hops = limits::kHopsMax, .origin = node, .body = padding}).head;
    case settings::Protocol::mqtt:
      return std::string("\x10\x80\x10\0\x04MQTT\x04"sv) + padding;  // CONNECT with 2,048 bytes
    case settings::Protocol::lsd:
    case settings::Protocol::kafka:
      return std::string("\0\0\x08\0\0\0\0\x01"sv) + padding;  // likewise
    default:
      return {};
  }
}

}  // namespace

PathProbe::PathProbe(port::Loop& loop, const settings::Upstream& upstream, const std::string& address,
                     const std::string& node, Done done)
    : loop_(loop), done_(std::move(done)), parser_(kHeadMax, kBodyMax), timer_(loop.make_timer()) {
  const auto url = settings::parse_server_url(address);
  is_request_ = url && (url->scheme.starts_with("http") || url->websocket());
  bytes_ = url && is_request_ ? padded_request("OPTIONS", *url) : padded_frame(upstream.protocol, node);
  is_bucket_ = upstream.protocol == settings::Protocol::s3;
  if (upstream.protocol != settings::Protocol::http || !url) return;
  empty_post_ = padded_request("POST", *url);
  expects_page_ = upstream.http->answers_with_page;
  // Without its credentials, a request may be sent to a login.
  expects_redirect_ =
      !upstream.login.username.empty() || !upstream.login.token.empty() || !upstream.http->headers.empty();
}

void PathProbe::start(port::Connection& connection) {
  connection_ = &connection;
  if (bytes_.empty()) return done_({});
  connection.send_copy(bytes_);
  give_up_ = loop_.now() + kTimeout;
  timer_->start(kLookInterval, [this] { look(); });
}

void PathProbe::look() {
  const bool arrived = connection_->unsent_bytes() == 0 && !connection_->transmission().pending;
  if (arrived && !is_request_) return timer_->start(kStrangerTime, [this] { done_({}); });
  if (loop_.now() < give_up_) return timer_->start(kLookInterval, [this] { look(); });
  done_(arrived ? "a request gets no response"
                : "small packets arrive, but large ones do not: the path has a small MTU, and sends no ICMP. The node "
                  "delivers with smaller segments, after a delay");
}

size_t PathProbe::on_data(ByteView bytes) {
  if (!is_request_) {
    if (bytes.starts_with("HTTP/")) done_("a web server answers: is this a captive portal, or the wrong port?");
    return bytes.size();
  }
  size_t taken = 0;
  for (bool moves = true; moves && !parser_.complete();) {
    const auto count = parser_.parse(bytes.substr(taken));
    if (!count) {
      done_("the peer does not answer with HTTP, or with too much of it");
      return bytes.size();
    }
    taken += *count;
    moves = *count > 0;
  }
  if (!parser_.complete()) return taken;
  judge(parser_.message());
  return bytes.size();
}

/// A server may close at a frame that it does not expect. The frame has then arrived.
void PathProbe::on_close(const Error& why) {
  timer_->cancel();
  if (!is_request_) return done_({});
  empty_post_.clear();
  if (parser_.end()) return judge(parser_.message());
  done_("a request gets no response: " + port::connection_cause(why));
}

/// The request has no credentials, so a refusal is no fault.
void PathProbe::judge(const http::Response& response) {
  const bool plain = !connection_->peer().encrypted;
  const bool page = plain && response.status / 100 == 2 && post::is_page(response) && !expects_page_;
  // S3 itself redirects with 301 and 307.
  const bool diverted = is_bucket_ ? response.status == 302 : response.status / 100 == 3 && !expects_redirect_;
  met_portal_ = page || response.status == 511 || (plain && diverted);
  // A web application may answer all methods but POST with its start page.
  if (met_portal_ && response.keep_alive && !empty_post_.empty()) {
    parser_ = http::ResponseParser(kHeadMax, kBodyMax);
    return connection_->send_copy(std::exchange(empty_post_, {}));
  }
  if (page) return done_("a web page answers, as from a captive portal");
  done_(met_portal_ ? "HTTP " + std::to_string(response.status) + ": is this a captive portal, or the wrong address?"
                    : "");
}

}  // namespace ph
