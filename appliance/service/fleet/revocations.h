// Revocations: the fingerprints of the revoked keys that a node has in its tables, or has fetched from a manager. The
// set only grows, so an outdated manager admits no key again. Event plane's loop.
#pragma once

#include <functional>
#include <set>
#include <string>

#include "port/crypto.h"
#include "service/fleet/records.h"

namespace ph::fleet {

/// Returns true for the report of a relay about a certificate. Each relay sends such reports as its own ones; one that
/// has passed a further node could be the text of a gateway.
inline bool is_witness(const link::Ask& ask) {
  return ask.kind == link::Ask::Kind::witness && ask.hops == 0 && ask.body.size() == kFingerprintBytes;
}

class Revocations {
 public:
  /// `changed` runs after each addition.
  Revocations(table::TableStore& tables, const port::Crypto& crypto, std::function<void()> changed);

  bool contains(ByteView key) const { return keys_.contains(key); }
  size_t size() const { return keys_.size(); }
  /// Returns all fingerprints, one after the other.
  const Document& document();
  /// Adds those of a document. If the sum exceeds kRevocationsMax, the document replaces the set.
  void add(ByteView document);

 private:
  const port::Crypto& crypto_;
  const std::function<void()> changed_;
  std::set<std::string, std::less<>> keys_;
  Document document_;  // without a digest: outdated
  std::shared_ptr<void> watch_;
};

}  // namespace ph::fleet
