// PackedSessions: finds the row of a session by its session key, with 16 bytes for each session. It has only a hash of
// the key, and at most one session for each hash. Pure; owned by the RouteTable.
#pragma once

#include <array>
#include <boost/unordered/unordered_flat_set.hpp>
#include <cstdint>
#include <optional>

#include "base/hash.h"

namespace ph::cluster {

class PackedSessions {
 public:
  struct Entry {
    uint64_t uid = 0;
    uint32_t node = 0;
    uint32_t hash = 0;
    bool operator==(const Entry& other) const { return hash == other.hash; }
  };

  /// Returns false if another session has the hash of the key.
  bool add(ByteView key, uint32_t node, uint64_t uid) {
    const uint64_t hash = hash_of(key);
    return part_of(hash).insert({uid, node, static_cast<uint32_t>(hash)}).second;
  }

  /// Removes and returns the session with the hash of the key. That session may have another key.
  std::optional<Entry> take(ByteView key) {
    const uint64_t hash = hash_of(key);
    Part& part = part_of(hash);
    const auto found = part.find({.hash = static_cast<uint32_t>(hash)});
    if (found == part.end()) return std::nullopt;
    const Entry out = *found;
    part.erase(found);
    return out;
  }

 private:
  struct Hash {
    size_t operator()(const Entry& entry) const { return entry.hash; }
  };
  using Part = boost::unordered_flat_set<Entry, Hash>;

  static uint64_t hash_of(ByteView key) { return mix_bits(fnv1a(key)); }
  Part& part_of(uint64_t hash) { return parts_[(hash >> 32) % parts_.size()]; }

  // The growth of a single table with 100 million entries would stop the hub for seconds.
  std::array<Part, 256> parts_;
};

}  // namespace ph::cluster
