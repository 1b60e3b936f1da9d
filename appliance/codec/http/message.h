// HTTP messages as values (RFC 9110, RFC 9112), and their text on the wire. Pure.
//
// Bodies are whole strings. A response whose length is not known when it begins is sent in chunks, for example a stream
// of server-sent events.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"

namespace ph::http {

struct Field {
  std::string name;
  std::string value;
};

/// Header fields in their order. Names compare without case.
class Fields {
 public:
  Fields() = default;
  Fields(std::initializer_list<Field> fields) : fields_(fields) {}

  void add(ByteView name, ByteView value) { fields_.push_back({std::string(name), std::string(value)}); }
  size_t count(ByteView name) const;
  /// Returns the value of a field that occurs exactly once; otherwise an empty string.
  ByteView single(ByteView name) const;
  /// Returns whether a field whose value is a list of tokens contains `token`. The field may occur several times.
  bool lists(ByteView name, ByteView token) const;

  auto begin() const { return fields_.begin(); }
  auto end() const { return fields_.end(); }

 private:
  std::vector<Field> fields_;
};

struct Request {
  std::string method = "GET";
  std::string target = "/";  // "/api/v5/status?x=y", as sent
  std::string body;
  Fields fields;
  int version = 11;        // 10: HTTP/1.0
  bool keep_alive = true;  // the client may send a further request on this connection
};

struct Response {
  int status = 200;
  std::string body;
  Fields fields;
  int version = 11;
  bool keep_alive = true;
};

/// "Not Found"; for unknown status codes a text that names none.
std::string_view reason_phrase(int status);

/// Returns a request as text. Adds Host, Connection and Content-Length.
std::string to_text(const Request& request, ByteView host);
/// Returns the part of that text before a body of `length` bytes.
std::string head_text(const Request& request, ByteView host, size_t length);
/// Returns "[fe80::1]:80" for "[fe80::1%eth0]:80". The interface means nothing to the server, and some refuse it in
/// Host.
std::string without_zone(ByteView host);

/// Returns the head of a response as text. Adds Connection, and Content-Length or chunked transfer coding.
/// `length`: bytes of the body; nullopt: the body follows in chunks, or in HTTP/1.0 ends with the connection. Status
/// codes without a body have neither.
std::string head_text(const Response& response, std::optional<size_t> length);

/// One part of a chunked body. Requires that `bytes` is not empty, since an empty chunk ends the body.
std::string chunk_text(ByteView bytes);
inline constexpr ByteView kLastChunk = "0\r\n\r\n";

/// One server-sent event (WHATWG HTML 9.2). Line breaks in `data` are kept; `name` must have none.
std::string event_text(ByteView name, ByteView data);

}  // namespace ph::http
