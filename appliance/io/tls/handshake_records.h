// The unencrypted records of a server's handshake. TLS permits a handshake message in several records (RFC 5246 6.2.1),
// and devices with small buffers need that in both directions (RFC 6066 4). mbedTLS writes each message as one record,
// and before 3.6.3 it reads no other form. The transcript of a handshake covers only messages, so their records can be
// changed outside of the library. Pure. Private to this room.
//
//   record    type 1 (22: handshake), version 2, length 2, content
//   message   type 1 (1: ClientHello), length 3, body
#pragma once

#include <string>

#include "base/bytes.h"

namespace ph::io {

/// Gives each handshake message of a client one record. It ends at the first record of another type, because encrypted
/// ones follow, and at any invalid input, which the library then refuses. Holds at most one record and one message.
class HandshakeJoiner {
 public:
  /// Returns true until it has ended.
  bool joins() const { return joins_; }
  /// Appends the input for the library to `out`. Requires joins().
  void feed(ByteView input, std::string& out);
  /// Returns the body of the first message; empty until that is complete, and after forget_hello().
  ByteView client_hello() const { return hello_; }
  void forget_hello() { std::string().swap(hello_); }

 private:
  bool pass_messages(std::string& out);

  std::string input_;    // begins with a record
  std::string message_;  // begins with a message
  std::string head_;     // type and version of the last record
  std::string hello_;
  bool greeted_ = false;
  bool joins_ = true;
};

/// Appends a record to `out`. If it is one of the handshake with more than `content_max` bytes, it becomes several.
void split_handshake(ByteView record, size_t content_max, std::string& out);

}  // namespace ph::io
