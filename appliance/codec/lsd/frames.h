// Frames of the LSD protocol in both directions. Pure functions between bytes and values, used by
// service/lsd.
//
// Byte layout. Every frame:
//   u32 BE  length: 4 + bytes of the body, 4..16,777,216; other values end the connection without a response
//   u32 BE  message id, numbered separately in each direction
//   body    protocol buffers (proto2); may be empty
// Client to server:
//   1  request_new_events   1 repeated event { 1 required bytes category, 2 required uint64 inode, 3 required uint64
//                           offset, 4 repeated bytes lines, 5 optional bool is_compressed }
// Server to client:
//   1  response_generic     1 required sint32 error_code (zigzag), 2 optional bytes error_text; always a failure
//   2  response_offsets     1 repeated offset { 1 required uint64 inode, 2 required uint64 offset }
// (inode, offset) is an opaque token for a server. The response contains exactly the tokens of the request, including
// duplicates. There is no version and no handshake. Readers skip unknown fields, so later versions may add some.
//
// Decoding allocates no memory: events and lines are visited in place, because 16 MiB can hold millions of empty ones.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <variant>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::lsd {

inline constexpr size_t kHeaderBytes = 8;
inline constexpr size_t kLengthMax = 16 * 1024 * 1024;                       // of the length field: message id and body
inline constexpr size_t kFrameBytesMax = 4 + kLengthMax;                     // in the stream
inline constexpr uint32_t kRequestNewEvents = 1;                             // client to server
inline constexpr uint32_t kResponseGeneric = 1;                              // server to client
inline constexpr uint32_t kResponseOffsets = 2;                              // server to client
inline constexpr std::string_view kWriteFailed = "Failed to write results";  // the same text as in LSD
inline constexpr std::string_view kShuttingDown = "Server is shutting down";

namespace errors {
inline constexpr ErrorCode bad_length{"lsd.bad_length"};  // the connection must end
inline constexpr ErrorCode malformed{"lsd.malformed"};    // the body is malformed, but the next frame can be found
}  // namespace errors

struct Frame {
  size_t consumed = 0;  // 0: incomplete
  size_t wanted = 0;    // if consumed is 0: total bytes needed
  uint32_t id = 0;
  ByteView body;
};
/// Returns the frame at the front of `bytes`. Errors: lsd.bad_length, detected in the first four bytes.
Result<Frame> decode_frame(ByteView bytes);

struct Token {
  uint64_t inode = 0;
  uint64_t offset = 0;
  auto operator<=>(const Token&) const = default;
};

/// An event, as views into its frame.
struct Event {
  ByteView category;
  Token token;
  bool compressed = false;
  size_t lines = 0;       // elements of `lines`, including empty ones
  size_t line_bytes = 0;  // total size of the lines
  ByteView fields;        // the event's message, for for_each_line()
};
/// Visits the events of a request in order, after checking the whole body. Errors: lsd.malformed.
Result<> for_each_event(ByteView body, const std::function<void(const Event&)>& visit);
/// Visits the elements of `lines`, in order.
void for_each_line(const Event& event, const std::function<void(ByteView)>& visit);

/// Builds a request or response: call put_* between begin_frame() and end_frame() on the same string, which may contain
/// earlier frames. The caller keeps the body below kLengthMax - 4 bytes.
size_t begin_frame(std::string& out);
void end_frame(std::string& out, size_t begun, uint32_t id);
/// Appends an event with whole lines. Each becomes an element that ends in its newline. `payload` is empty or ends with
/// one.
void put_event(std::string& out, ByteView category, Token token, ByteView payload);
/// Appends an event whose lines are one gzip member.
void put_compressed_event(std::string& out, ByteView category, Token token, ByteView gzipped);
/// Returns the maximum number of bytes that put_event() appends.
size_t event_bytes_max(size_t category, size_t payload, size_t lines);
void put_offset(std::string& out, Token token);
/// Returns a complete frame with a response_generic.
std::string encode_error(int32_t code, ByteView text);

struct Generic {
  int32_t code = 0;
  std::string text;
};
using Response = std::variant<Generic, std::vector<Token>>;
/// Errors: lsd.malformed, also for an id that is not a response and for more than `offsets_max` offsets.
Result<Response> decode_response(uint32_t id, ByteView body, size_t offsets_max);

}  // namespace ph::lsd
