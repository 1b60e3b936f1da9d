#include "core/security/saslprep.h"

#include <fmt/format.h>
#include <stringprep.h>

#include <algorithm>
#include <vector>

#include "base/utf8.h"
#include "codec/mqtt/text.h"

namespace ph::security {
namespace {

constexpr size_t kExpansionMax = 18;  // characters that normal form KC makes of one
constexpr char32_t kZeroWidthSpace = 0x200B;

/// Returns a Stringprep_rc. stringprep_profile() would repeat its work until its buffer has grown enough, so a name of
/// ligatures from a client that is not logged in would be prepared hundreds of times.
int prepare(std::vector<uint32_t>& points) {
  size_t size = points.size();
  points.resize(size * kExpansionMax + 1);
  const int outcome = stringprep_4i(points.data(), &size, points.size(), STRINGPREP_NO_UNASSIGNED, stringprep_saslprep);
  points.resize(size);
  return outcome;
}

std::string reason_of(int outcome, const std::vector<uint32_t>& points) {
  if (outcome == STRINGPREP_BIDI_BOTH_L_AND_RAL || outcome == STRINGPREP_BIDI_LEADTRAIL_NOT_RAL)
    return "right-to-left characters mixed with others";
  const auto cause = std::ranges::find_if(points, [outcome](uint32_t point) {
    std::vector<uint32_t> alone{point};
    return prepare(alone) == outcome;
  });
  if (cause == points.end()) return stringprep_strerror(static_cast<Stringprep_rc>(outcome));
  return fmt::format("{} character, U+{:04X}", outcome == STRINGPREP_CONTAINS_UNASSIGNED ? "an unknown" : "a forbidden",
                     *cause);
}

}  // namespace

Result<std::string> saslprep(ByteView text) {
  if (!mqtt::utf8_valid(text)) return fail(errors::not_prepared, "no UTF-8");
  std::vector<uint32_t> points;
  for (Character next; !text.empty(); text.remove_prefix(next.size)) {
    next = first_character(text);
    // RFC 4013 maps this one both to nothing and to a space. libidn takes the space, but stored keys were made without.
    if (next.point != kZeroWidthSpace) points.push_back(next.point);
  }
  std::vector<uint32_t> prepared = points;
  if (const int outcome = prepare(prepared); outcome != STRINGPREP_OK)
    return fail(errors::not_prepared, reason_of(outcome, points));
  if (prepared.empty()) return fail(errors::not_prepared, "nothing is left of it");
  std::string out;
  for (const uint32_t point : prepared) append_utf8(out, point);
  return out;
}

}  // namespace ph::security
