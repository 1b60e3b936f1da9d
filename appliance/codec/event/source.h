// Source: where an event came from within its origin node: a file, the address of a sender, or an MQTT client. Pure.
//
// Block::file has it as one text, so that a block needs no further member.
//   PATH                        a source file. A path is absolute, or cut to kFileMax bytes
//   peer:ADDRESS                the sender of an HTTP, OTLP or LSD request
//   mqtt:SIZE:USER:CLIENT_ID    a publisher; SIZE is the number of bytes of USER, in decimal
// A block of the syslog input has the lines of many senders, so each line has the field kPeerField instead.
#pragma once

#include <cstddef>
#include <string>

#include "base/bytes.h"

namespace ph::event {

inline constexpr ByteView kPeerField = "peer";
/// A longer address, user name or client id is cut.
inline constexpr size_t kSourceNameMax = 256;

/// Has a file, a peer, or a client with or without a user.
struct Source {
  ByteView file{};
  ByteView peer{};  // without a port
  ByteView user{};
  ByteView client_id{};
  bool operator==(const Source&) const = default;
};

std::string encode_source(const Source& source);
/// The result lies in `encoded`. A text of no other form is a file.
Source decode_source(ByteView encoded);

/// Returns "::1" for "[::1]:514".
ByteView without_port(ByteView address);

}  // namespace ph::event
