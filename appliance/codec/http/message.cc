#include "codec/http/message.h"

#include <fmt/format.h>

#include <algorithm>
#include <boost/beast/http/rfc7230.hpp>
#include <boost/beast/http/status.hpp>

#include "base/ascii.h"
#include "base/result.h"

namespace ph::http {
namespace {

/// Appends fields. A control character in a value becomes a space: a value that came from outside adds no field.
void append_fields(std::string& to, const Fields& fields) {
  for (const Field& field : fields) {
    to.append(field.name).append(": ");
    for (const char c : field.value) to.push_back(static_cast<unsigned char>(c) < 0x20 || c == 0x7F ? ' ' : c);
    to.append("\r\n");
  }
}

/// RFC 9110 6.4.1.
bool has_body(int status) {
  return status >= 200 && status != 204 && status != 304;
}

}  // namespace

size_t Fields::count(ByteView name) const {
  return static_cast<size_t>(
      std::ranges::count_if(fields_, [&](const Field& f) { return equal_ignoring_case(f.name, name); }));
}

ByteView Fields::single(ByteView name) const {
  const auto same = [&](const Field& f) { return equal_ignoring_case(f.name, name); };
  const auto found = std::ranges::find_if(fields_, same);
  if (found == fields_.end() || std::find_if(found + 1, fields_.end(), same) != fields_.end()) return {};
  return found->value;
}

bool Fields::lists(ByteView name, ByteView token) const {
  return std::ranges::any_of(fields_, [&](const Field& f) {
    return equal_ignoring_case(f.name, name) &&
           boost::beast::http::token_list({f.value.data(), f.value.size()}).exists({token.data(), token.size()});
  });
}

std::string_view reason_phrase(int status) {
  const auto text =
      boost::beast::http::obsolete_reason(boost::beast::http::int_to_status(static_cast<unsigned>(status)));
  return {text.data(), text.size()};
}

std::string to_text(const Request& request, ByteView host) {
  return head_text(request, host, request.body.size()) + request.body;
}

std::string without_zone(ByteView host) {
  std::string out(host);
  if (const size_t zone = out.find('%'); zone != out.npos) out.erase(zone, out.find(']') - zone);
  return out;
}

std::string head_text(const Request& request, ByteView host, size_t length) {
  std::string out = fmt::format("{} {} HTTP/1.1\r\n", request.method, request.target);
  if (request.fields.count("Host") == 0)  // a signed request has its own
    out += fmt::format("Host: {}\r\n", without_zone(host));
  out += request.keep_alive ? "Connection: keep-alive\r\n" : "Connection: close\r\n";
  append_fields(out, request.fields);
  if (length > 0 || request.method != "GET") out += fmt::format("Content-Length: {}\r\n", length);
  return out.append("\r\n");
}

std::string head_text(const Response& response, std::optional<size_t> length) {
  std::string out =
      fmt::format("HTTP/1.{} {} {}\r\n", response.version % 10, response.status, reason_phrase(response.status));
  append_fields(out, response.fields);
  if (has_body(response.status) && length)
    out += fmt::format("Content-Length: {}\r\n", *length);
  else if (has_body(response.status) && response.version == 11)
    out += "Transfer-Encoding: chunked\r\n";
  return out.append(response.keep_alive ? "Connection: keep-alive\r\n\r\n" : "Connection: close\r\n\r\n");
}

std::string chunk_text(ByteView bytes) {
  PH_ASSERT(!bytes.empty(), "an empty chunk would end the body");
  return fmt::format("{:x}\r\n{}\r\n", bytes.size(), bytes);
}

std::string event_text(ByteView name, ByteView data) {
  std::string out = fmt::format("event: {}\n", name);
  while (true) {
    const size_t end = data.find('\n');
    out.append("data: ").append(data.substr(0, end)).append("\n");
    if (end == data.npos) return out.append("\n");
    data.remove_prefix(end + 1);
  }
}

}  // namespace ph::http
