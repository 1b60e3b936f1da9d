// STATEMENT: a node's signed word that the relay of one name carries its events (service/link/docs/peer_identity.md).
// Only for receivers with features::statements. The state machines of the link never see it: decode() skips it. The
// body of the frame, whose type is 40:
//
//   16      node id of the origin
//   sized   name in the certificate of the relay
//   varint  when it was made, in Unix seconds
//   varint  number of certificates, then each sized: the origin's chain in DER, its own certificate first
//   sized   signature of signed_text()
//
// Readers ignore further bytes, and relays pass the body on unchanged.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"

namespace ph::link {

struct Statement {
  static constexpr size_t kBytesMax = 8UL * 1024;  // of the body
  static constexpr size_t kNameMax = 255;
  static constexpr size_t kCertificatesMax = 4;
  static constexpr uint64_t kMadeMax = uint64_t{1} << 40;  // so that sums do not overflow

  NodeId origin;
  std::string carrier;
  uint64_t made = 0;
  std::vector<std::string> certificates;
  std::string signature;
  bool operator==(const Statement&) const = default;
};

/// Returns the bytes that the origin signs.
std::string signed_text(const Statement& statement);
/// Returns the body.
std::string encode_statement(const Statement& statement);
/// Returns nullopt if the body is malformed, or exceeds a limit. The signature is not checked.
std::optional<Statement> decode_statement(ByteView body);

std::string statement_frame(ByteView body);
/// `frame` is one that decode() has checked and skipped. Returns its body if it is a STATEMENT.
std::optional<ByteView> statement_in(ByteView frame);

}  // namespace ph::link
