#include "core/filter/secret_search.h"

#include <algorithm>
#include <utility>

#include "base/result.h"
#include "core/filter/byte_regex.h"
#include "core/filter/partial_pattern.h"

namespace ph::filter {
namespace {

constexpr size_t kFirstWindow = 4;
/// Probes begin when an event has cost this number of bytes, so that usual events need none.
constexpr uint64_t kUnprobedBytes = 16UL * 1024;

}  // namespace

Pattern::Pattern(const std::string& text, bool mask) : whole(byte_regex(text)) {
  if (!whole.ok()) return;
  prefilter = Prefilter(text);
  if (!mask) return;
  const auto& names = whole.NamedCapturingGroups();
  if (const auto secret = names.find("secret"); secret != names.end()) group = static_cast<size_t>(secret->second);
  // Each atom of these two is a group of its own, so RE2 finds nothing to merge, and they need no byte_regex().
  if (!partial.emplace(partial_pattern(text), on_bytes()).ok()) partial.reset();
  if (const auto before = lead_of_secret(text); before && !lead.emplace(*before, on_bytes()).ok()) lead.reset();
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
    const Extent all = extent(0);
    at_ = std::max(all.end, all.begin + 1);
    // In `a=(?P<secret>.)|b=.`, the second alternative matches without the group.
    const Extent secret = groups_[pattern_.group].data() ? extent(pattern_.group) : all;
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
  groups_.resize(pattern_.group + 1);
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
    const size_t window_end = at_ + size;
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
  const auto begin = static_cast<size_t>(groups_[group].data() - text_.data());
  return {begin, begin + groups_[group].size()};
}

}  // namespace ph::filter
