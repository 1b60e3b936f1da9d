// Hashes that are the same on all machines and in all versions, for keys on disk and digests on the wire. They do not
// resist an attacker that chooses the input.
#pragma once

#include <cstdint>

#include "base/bytes.h"

namespace ph {

/// Returns the FNV-1a hash of 64 bits. Pass the previous value to continue.
constexpr uint64_t fnv1a(ByteView bytes, uint64_t hash = 0xCBF29CE484222325) {
  for (const char c : bytes) hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001B3;
  return hash;
}

/// Returns a number of which each bit depends on all bits of `z` (the last step of SplitMix64).
constexpr uint64_t mix_bits(uint64_t z) {
  z = (z ^ (z >> 30)) * 0xBF58476D1CE4E5B9;
  z = (z ^ (z >> 27)) * 0x94D049BB133111EB;
  return z ^ (z >> 31);
}

/// The inverse of mix_bits(). Its factors are the inverses of those modulo 2^64.
constexpr uint64_t unmix_bits(uint64_t z) {
  z = (z ^ (z >> 31) ^ (z >> 62)) * 0x319642B2D24D8EC3;
  z = (z ^ (z >> 27) ^ (z >> 54)) * 0x96DE1B173F119089;
  return z ^ (z >> 30) ^ (z >> 60);
}
static_assert(unmix_bits(mix_bits(0xFEDCBA9876543210)) == 0xFEDCBA9876543210);

}  // namespace ph
