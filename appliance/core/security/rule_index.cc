#include "core/security/rule_index.h"

#include <algorithm>
#include <optional>
#include <ranges>

namespace ph::security {
namespace {

using Entries = std::span<const RuleIndex::Entry>;

/// Deeper levels count as "#", which bounds the recursion.
constexpr size_t kIndexedLevelsMax = 16;
/// So few entries cost less to apply than to tell apart.
constexpr size_t kFewEntries = 2;

std::string index_key(const TopicRule* topic) {
  std::string key;
  size_t levels = 0;
  for (const auto part : std::views::split(topic ? ByteView(topic->filter) : "#", '/')) {
    const ByteView level(part.begin(), part.end());
    if (++levels > kIndexedLevelsMax) return key + '#' + '\0';
    key.append(has_placeholder(level) ? "+" : level).push_back('\0');
  }
  return key;
}

/// Returns the entries with this level at `offset` of their keys, which are equal before it and longer.
Entries with_level(Entries entries, size_t offset, ByteView level) {
  // "#" and "+" sort before most names, so the first entry usually shows that there is none.
  if (entries.empty() || level < ByteView(&entries.front().key[offset])) return {};
  return std::ranges::equal_range(entries, level, {},
                                  [offset](const RuleIndex::Entry& entry) { return ByteView(&entry.key[offset]); });
}

/// The keys of `entries` are equal before `offset`. `rest` has the levels of the filter from there on.
// NOLINTNEXTLINE(misc-no-recursion): at most kIndexedLevelsMax deep
void walk(Entries entries, size_t offset, std::optional<ByteView> rest, const RuleIndex::Visit& visit) {
  const auto visit_all = [&](Entries some) { std::ranges::for_each(some, std::cref(visit)); };
  if (entries.size() <= kFewEntries || rest == "#") return visit_all(entries);
  const auto ends_here = [&](const RuleIndex::Entry& entry) { return entry.key.size() == offset; };
  const auto longer = ends_here(entries.front()) ? std::ranges::partition_point(entries, ends_here) : entries.begin();
  Entries below(longer, entries.end());
  visit_all(with_level(below, offset, "#"));
  if (!rest) return visit_all({entries.begin(), longer});

  const size_t slash = rest->find('/');
  const ByteView level = rest->substr(0, slash);
  rest = slash == ByteView::npos ? std::nullopt : std::optional(rest->substr(slash + 1));
  if (level != "+") {
    for (const ByteView each : {level, ByteView("+")})
      walk(with_level(below, offset, each), offset + each.size() + 1, rest, visit);
    return;
  }
  while (!below.empty()) {
    const ByteView each(&below.front().key[offset]);
    const Entries same = with_level(below, offset, each);
    if (each != "#") walk(same, offset + each.size() + 1, rest, visit);
    below = below.subspan(same.size());
  }
}

bool concerns_ordinary_publish(const RuleIndex::Entry& entry) {
  const bool system = entry.topic && !entry.topic->placeholders && entry.topic->filter.starts_with('$');
  return !system && (entry.rule->action == Action::publish || entry.rule->action == Action::all);
}

}  // namespace

RuleIndex::RuleIndex(std::span<const PlacedRule> rules) {
  for (const auto& [place, rule] : rules) {
    if (rule->topics.empty()) entries_.push_back({place, rule, nullptr, index_key(nullptr)});
    for (const TopicRule& topic : rule->topics) entries_.push_back({place, rule, &topic, index_key(&topic)});
  }
  entries_.shrink_to_fit();
  std::ranges::sort(entries_, {}, &Entry::key);
  for (size_t i = 0; i < entries_.size(); ++i) {
    const Entry& entry = entries_[i];
    if (entry.topic && entry.topic->placeholders && entry.rule->permission == Permission::deny)
      denied_names_.push_back(i);
    if (concerns_ordinary_publish(entry) && (first_for_publish_ == kNone || entry.place < first_for_publish()->place))
      first_for_publish_ = i;
  }
}

void RuleIndex::visit_near(ByteView filter, const Visit& visit) const {
  walk(entries_, 0, filter, visit);
}

void RuleIndex::visit_denied_names(const Visit& visit) const {
  for (const size_t i : denied_names_) visit(entries_[i]);
}

}  // namespace ph::security
