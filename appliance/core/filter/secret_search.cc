#include "core/filter/secret_search.h"

#include <algorithm>
#include <utility>

#include "base/result.h"
#include "core/filter/byte_regex.h"
#include "core/filter/partial_pattern.h"
#include "core/filter/unicode_pattern.h"

namespace ph::filter {
namespace {

constexpr size_t kFirstWindow = 4;
/// Probes begin when an event has cost this number of bytes, so that usual events need none.
constexpr uint64_t kUnprobedBytes = 16UL * 1024;

Extent place_in(ByteView text, re2::StringPiece part) {
  const auto begin = static_cast<size_t>(part.data() - text.data());
  return {begin, begin + part.size()};
}

}  // namespace

Pattern::Pattern(const std::string& text, bool mask, Alphabet letters)
    : whole(byte_regex(text, letters == Alphabet::bytes ? on_bytes() : on_characters())), alphabet(letters) {
  if (!whole.ok()) return;
  prefilter = Prefilter(text, alphabet);
  whole_characters = alphabet == Alphabet::bytes && names_characters(text);
  for (const auto& [name, index] : whole.NamedCapturingGroups()) {
    if (mask && name == "secret") group = static_cast<size_t>(index);
    if (alphabet == Alphabet::unicode && name.starts_with(kBoundaryGroup))
      boundaries.push_back(static_cast<size_t>(index));
  }
  if (!mask && boundaries.empty()) return;
  // Each atom of these is a group of its own, so RE2 finds nothing to merge, and they need no byte_regex().
  const RE2::Options& options = whole.options();
  if (!partial.emplace(partial_pattern(text), options).ok()) partial.reset();
  if (!mask) return;
  if (!open.emplace("(?:" + partial_pattern(text) + R"()\z)", options).ok()) open.reset();
  if (const auto before = lead_of_secret(text); before && !lead.emplace(*before, options).ok()) lead.reset();
}

bool Pattern::matches(ByteView text, uint64_t& scanned) const {
  if (!prefilter.may_match(text)) return false;
  if (!boundaries.empty()) {
    constexpr uint64_t kScans = 16;
    ScanBudget budget{.left = kScans * text.size() + 4 * kUnprobedBytes};
    const bool found = SecretSearch(*this, text, {0, text.size()}, budget).next().has_value();
    scanned += budget.scanned;
    return found;
  }
  scanned += text.size();
  re2::StringPiece match;
  if (!whole.Match({text.data(), text.size()}, 0, text.size(), RE2::UNANCHORED, &match, whole_characters ? 1 : 0))
    return false;
  if (!whole_characters) return true;
  const Extent place = place_in(text, match);
  return without_cut_characters(text, place) == place;
}

std::optional<Extent> Pattern::open_secret(ByteView text) const {
  std::vector<re2::StringPiece> groups(group + 1);
  if (!open || !open->Match({text.data(), text.size()}, 0, text.size(), RE2::UNANCHORED, groups.data(),
                            static_cast<int>(groups.size())))
    return std::nullopt;
  Extent secret = place_in(text, groups[groups[group].data() ? group : 0]);
  if (whole_characters) secret = without_cut_characters(text, secret);
  return secret.size() > 0 ? std::optional(secret) : std::nullopt;
}

SecretSearch::SecretSearch(const Pattern& pattern, ByteView text, Extent range, ScanBudget& budget)
    : pattern_(pattern), text_(text), at_(range.begin), end_(range.begin), range_end_(range.end), budget_(budget) {
  PH_ASSERT(at_ <= range_end_ && range_end_ <= text.size(), "the range lies in the text");
}

std::optional<Extent> SecretSearch::next(const EndIgnored& end_ignored) {
  while (at_ < end_ || next_candidate()) {
    if (end_ - at_ < pattern_.prefilter.size_min() || !find(end_ignored)) {
      if (exhausted_) break;
      at_ = end_;
      continue;
    }
    if (!pattern_.boundaries.empty() && !has_word_boundaries()) continue;
    const Extent all = extent(0);
    at_ = std::max(all.end, all.begin + 1);
    // In `a=(?P<secret>.)|b=.`, the second alternative matches without the group.
    Extent secret = groups_[pattern_.group].data() ? extent(pattern_.group) : all;
    if (pattern_.whole_characters) secret = without_cut_characters(text_, secret);
    if (secret.begin < secret.end) return secret;
  }
  return std::nullopt;
}

bool SecretSearch::next_candidate() {
  const std::optional<Extent> candidate = pattern_.prefilter.find(text_, {at_, range_end_});
  if (!candidate) return false;
  at_ = candidate->begin;
  end_ = candidate->end;
  first_ = true;
  size_t last_group = pattern_.group;
  for (const size_t group : pattern_.boundaries) last_group = std::max(last_group, group);
  groups_.resize(last_group + 1);
  return true;
}

bool SecretSearch::charge(size_t bytes) {
  exhausted_ = exhausted_ || bytes > budget_.left;
  if (exhausted_) return false;
  budget_.left -= bytes;
  budget_.scanned += bytes;
  return true;
}

/// Searches the next match. Returns false if there is none, or if the budget does not suffice.
bool SecretSearch::find(const EndIgnored& end_ignored) {
  // One search of each candidate is linear.
  const bool probes =
      !std::exchange(first_, false) && pattern_.partial && budget_.scanned + end_ - at_ > kUnprobedBytes;
  size_t reach = end_;
  for (size_t size = kFirstWindow; probes && at_ + size < end_; size *= 2) {
    size_t window_end = at_ + size;
    // No atom matches a part of a character, so the probe would pass over a match that is still possible.
    if (pattern_.alphabet == Alphabet::unicode) window_end = std::min(character_around(text_, window_end).end, end_);
    if (!charge(size)) return false;
    if (!match(*pattern_.partial, text_.substr(0, window_end), {at_, window_end}, 1)) break;
    at_ = extent(0).begin;  // no match can begin earlier
    if (extent(0).end < window_end) {
      reach = window_end;
      break;
    }
    if (end_ignored && at_ < window_end && find_open_secret({at_, window_end}, end_ignored)) return true;
  }
  return charge(reach - at_) && match(pattern_.whole, text_, {at_, end_}, groups_.size());
}

/// Returns true if the last match has a boundary of words at each `\b`. Otherwise moves to the next possible beginning.
bool SecretSearch::has_word_boundaries() {
  const auto wrong_place = [this]() -> std::optional<size_t> {
    for (const size_t group : pattern_.boundaries)
      if (groups_[group].data() && !is_word_boundary(text_, extent(group).begin)) return extent(group).begin;
    return std::nullopt;
  };
  const Extent all = extent(0);
  const std::optional<size_t> wrong = wrong_place();
  if (!wrong) return true;
  const size_t next = next_word_boundary(text_, {*wrong, end_});
  at_ = *wrong == all.begin ? std::max(next, all.begin + 1) : all.begin + 1;
  // In `\b(код|коды)\b`, RE2 has taken the first alternative, although only the second one ends with its word.
  return *wrong != all.begin && charge(next - all.begin) &&
         pattern_.whole.Match({text_.data(), text_.size()}, all.begin, next, RE2::ANCHOR_BOTH, groups_.data(),
                              static_cast<int>(groups_.size())) &&
         !wrong_place();
}

/// Searches a match that may continue behind the window, but whose secret has a certain beginning and an ignored end.
/// The beginning is certain if the best complete match and the best incomplete one agree on it: the final match ranks
/// between these two, so it shares their way into the group.
bool SecretSearch::find_open_secret(Extent window, const EndIgnored& end_ignored) {
  const auto secret_begin = [&](const RE2& pattern, ByteView text) -> std::optional<size_t> {
    if (!charge(window.end - window.begin) || !match(pattern, text, window, groups_.size())) return std::nullopt;
    if (extent(0).begin != window.begin) return std::nullopt;
    const bool has_group = groups_[pattern_.group].data() != nullptr;
    if (!has_group && may_reach_group(window)) return std::nullopt;
    const Extent secret = extent(has_group ? pattern_.group : 0);
    return secret.begin < secret.end && end_ignored(secret) ? std::optional(secret.begin) : std::nullopt;
  };
  const auto incomplete = secret_begin(*pattern_.partial, text_.substr(0, window.end));
  return incomplete && incomplete == secret_begin(pattern_.whole, text_);
}

/// Returns false if each match from the beginning of the window lacks the group, and so is a secret as a whole.
bool SecretSearch::may_reach_group(Extent window) {
  return !pattern_.lead || !charge(window.end - window.begin) ||
         pattern_.lead->Match({text_.data(), window.end}, window.begin, window.end, RE2::ANCHOR_START, nullptr, 0);
}

bool SecretSearch::match(const RE2& pattern, ByteView text, Extent range, size_t groups) {
  return pattern.Match({text.data(), text.size()}, range.begin, range.end, RE2::UNANCHORED, groups_.data(),
                       static_cast<int>(groups));
}

Extent SecretSearch::extent(size_t group) const {
  return place_in(text_, groups_[group]);
}

}  // namespace ph::filter
