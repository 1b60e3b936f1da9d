// The internal field that marks a line as an OTLP record, with the facts that its JSON cannot express. The OTLP input
// writes it, and the OTLP output reads it. It has no part of any value, because masks do not see it. Pure.
//
// Encoding: three parts, for the record, its scope and its resource. A reader ignores further bytes.
//   varint  dropped attributes; 0 for the record, whose line has the number
//   sized   an OtlpType for each value other than arrays and maps, in the order of the line; empty if all are plain
//
// Records that were stored below data level 0.3.0 have no fields. Their block has QoS 1 in its flags instead (block.h),
// which has no other meaning for lines.
#pragma once

#include <cstdint>
#include <string>

#include "base/coding.h"
#include "codec/event/block.h"

namespace ph::event {

inline constexpr ByteView kOtlpField = ".otlp";
inline constexpr int kOtlpDepthMax = 64;  // of nested values

enum class OtlpType : char {
  plain,   // JSON shows the type
  real,    // a double: 2.0 is written as 2, and NaN as a string
  bytes,   // a string of base64
  empty,   // null is an AnyValue without a member, where the usual meaning is no AnyValue: in the body
  absent,  // null is no AnyValue, where the usual meaning is one without a member: in an attribute
};

struct OtlpHints {
  uint64_t dropped_attributes = 0;
  ByteView types{};
};

inline void put_otlp_hints(std::string& out, const OtlpHints& hints) {
  put_varint(out, hints.dropped_attributes);
  const bool plain = hints.types.find_first_not_of(static_cast<char>(OtlpType::plain)) == ByteView::npos;
  put_sized(out, plain ? ByteView() : hints.types);
}

inline OtlpHints read_otlp_hints(Reader& in) {
  return {in.varint(), in.sized()};
}

/// Returns true if the block has that mark, and whole lines.
inline bool has_only_otlp_records(const Block& block) {
  return block.kind == BlockKind::lines && block.qos == 1 && !block.piece;
}

}  // namespace ph::event
