// The checks of the table take the compiler about a second, so only this unit has them.
#include "base/stored_records.h"

#include <algorithm>
#include <array>
#include <utility>

#include "base/log.h"

namespace ph::stored {
namespace {

consteval bool may_contain(const Kind& outer, const Kind& inner) {
  return outer.name == kSharingKind && std::ranges::count(kKindsInSharedPrefix, inner.name) > 0;
}

/// Returns the rows in the order of `text_of`. Comparing each pair would soon exceed the compiler's limit of steps.
consteval auto sorted_by(std::string_view (*text_of)(const Kind&)) {
  std::array<std::pair<std::string_view, const Kind*>, std::size(declared::kKinds)> out;
  for (size_t i = 0; i < out.size(); ++i) out[i] = {text_of(declared::kKinds[i]), &declared::kKinds[i]};
  std::sort(out.begin(), out.end(), [](const auto& a, const auto& b) { return a.first < b.first; });
  return out;
}

/// Returns true if a scan of one kind would find the keys of another. Its owner would take these for its own damaged
/// records, and skip or delete them. Rows are compared with the keys of the store, too, because some have the same key
/// there.
consteval bool prefixes_overlap() {
  const auto all = sorted_by([](const Kind& each) { return std::string_view(each.where.prefix); });
  for (size_t outer = 0; outer < all.size(); ++outer) {
    const std::string_view range = all[outer].first;
    if (range.empty()) continue;
    for (size_t inner = outer + 1; inner < all.size() && all[inner].first.starts_with(range); ++inner)
      if (!may_contain(*all[outer].second, *all[inner].second)) return true;
  }
  return false;
}

consteval bool names_repeat() {
  const auto all = sorted_by([](const Kind& each) { return each.name; });
  for (size_t i = 1; i < all.size(); ++i)
    if (all[i - 1].first == all[i].first) return true;
  return false;
}

/// Returns the name of a kind whose row contradicts itself or another row; empty: there is none.
consteval std::string_view inconsistent_kind() {
  for (const Kind& each : declared::kKinds) {
    const bool covered = each.version.of.empty() || kind(each.version.of).version.number != 0;
    const bool has_level = !each.needs || level_name(feature_row(*each.needs).since) == each.since;
    const bool taken_for_row =
        each.where.place == Place::store && std::string_view(each.where.prefix).starts_with(kLastingRows);
    if (!covered || !has_level || taken_for_row) return each.name;
  }
  return {};
}

consteval bool features_are_in_order() {
  for (size_t i = 0; i < std::size(kReleaseFeatures); ++i)
    if (static_cast<size_t>(kReleaseFeatures[i].feature) != i) return false;
  return true;
}

static_assert(!prefixes_overlap(), "the key prefixes of two kinds of stored records overlap");
static_assert(!names_repeat(), "two kinds of stored records have the same name");
static_assert(inconsistent_kind().empty(), "a row of the stored records is inconsistent");
static_assert(features_are_in_order(), "kReleaseFeatures has the order of its enumeration");

void log_unreadable(std::string_view name, std::string_view key, std::string_view action) {
  log_warn("stored_record_unreadable", {{"kind", name}, {"key", key}, {"action", action}});
}

}  // namespace

void skipping(KindWith<Unreadable::skip> of, std::string_view key) {
  log_unreadable(of.name, key, "skipped");
}

void removing(KindWith<Unreadable::remove> of, std::string_view key) {
  log_unreadable(of.name, key, "removed");
}

}  // namespace ph::stored
