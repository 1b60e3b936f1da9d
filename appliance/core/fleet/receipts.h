// Receipts: the newest revocations, kept outside the manager's tables, so that a restore does not undo them
// (docs/enrolment.md). Pure.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "codec/peer/fields.h"

namespace ph::fleet {

struct Receipt {
  static constexpr size_t kSealBytes = 16;

  std::string key;  // fingerprint
  std::string name;
  uint64_t at = 0;   // Unix milliseconds
  std::string seal;  // HMAC of claim() that only managers can compute; they store none
  PH_FIELDS(key, name, at, seal)

  std::string claim() const { return "posthouse revoked\n" + std::to_string(at) + "\n" + name + "\n" + key; }
  bool operator==(const Receipt&) const = default;
};

struct ReceiptList {
  static constexpr size_t kAtMember = 32;  // they fit into one request
  static constexpr size_t kAtManager = 1000;

  std::vector<Receipt> all;  // newest first
  PH_FIELDS(all)

  /// Returns null if the key has no receipt.
  const Receipt* find(ByteView key) const;
  /// Adds the well-formed receipts, replaces those of the same keys, and drops the oldest ones beyond `most`. Returns
  /// true if the list has changed.
  bool merge(const std::vector<Receipt>& others, size_t most);
};

}  // namespace ph::fleet
