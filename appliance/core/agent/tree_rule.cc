#include "core/agent/tree_rule.h"

#include <fmt/format.h>
#include <re2/re2.h>

#include <algorithm>
#include <array>

#include "base/hash.h"
#include "base/limits.h"
#include "base/mask.h"
#include "base/utf8.h"
#include "core/agent/source_name.h"

namespace ph::agent {
namespace {

constexpr size_t kNumberedFields = 9;
constexpr size_t kNamedFields = 4;
constexpr std::array<std::string_view, kNamedFields + kNumberedFields> kPathFields = {
    "dir", "path", "name", "base", "1", "2", "3", "4", "5", "6", "7", "8", "9"};

std::string_view without_log(std::string_view name) {
  return name.size() > 4 && name.ends_with(".log") ? name.substr(0, name.size() - 4) : name;
}

/// Returns a path without its dates, so that a log has one category, and not one for each day. A time and an index go
/// too if they follow a date at the end. Other numbers stay, because web-1 and web-2 are different logs.
std::string without_dates(std::string_view path) {
  static const std::string year = R"((?:19[7-9]\d|20\d\d))", month = "(?:0[1-9]|1[0-2])",
                           day = R"((?:0[1-9]|[12]\d|3[01]))";
  static const std::string end = R"((?:[-_.T]?\d\d(?:[-_.:]?\d\d){0,2}(?:\.\d{3,9})?Z?)?(?:[-_.]\d{1,4})?$)";
  // The groups: the bytes before the date, and the separator behind it.
  const auto pattern = [](const std::string& date) {
    return R"((^|[-_./]|[^\d]))" + date + "(?:" + end + R"(|(?:T[\d:]+Z?)?([-_./])))";
  };
  static const std::array<RE2, 3> forms = {
      RE2(pattern(year + "[-_./]?" + month + "[-_./]?" + day), RE2::Latin1),
      RE2(pattern(day + "[-_.]" + day + "[-_.]" + year), RE2::Latin1),
      RE2(pattern(year + "[-/]" + month), RE2::Latin1),
  };
  std::string out(path);
  for (const RE2& form : forms)
    for (std::array<re2::StringPiece, 3> found; form.Match(out, 0, out.size(), RE2::UNANCHORED, found.data(), 3);) {
      const std::string_view before(found[1].data(), found[1].size()), behind(found[2].data(), found[2].size());
      std::string rest(before.find_first_of("-_./") == 0 ? "" : before);
      if (!before.empty() && !behind.empty()) rest += before == "/" ? before : behind;
      out.replace(static_cast<size_t>(found[0].data() - out.data()), found[0].size(), rest);
    }
  return out;
}

/// A name that is too long ends with its hash, so that two files do not share it.
std::string valid_category(std::string text) {
  const uint64_t hash = fnv1a(text);
  std::ranges::replace_if(text, [](unsigned char c) { return c == '/' || c < 0x20 || c == 0x7F; }, '_');
  if (text.starts_with('.')) text.front() = '_';
  if (text.size() <= limits::kCategoryMax) return text;
  return fmt::format("{}_{:016x}", beginning(text, limits::kCategoryMax - 17), hash);
}

}  // namespace

std::optional<std::string_view> path_below(std::string_view directory, std::string_view path) {
  if (directory.empty() || !path.starts_with(directory)) return std::nullopt;
  path.remove_prefix(directory.size());
  if (path.empty()) return path;
  return path.starts_with('/') ? std::optional(path.substr(1)) : std::nullopt;
}

std::optional<size_t> tree_of(std::span<const Tree> trees, std::string_view path) {
  std::optional<size_t> found;
  for (size_t i = 0; i < trees.size(); ++i)
    if (path_below(trees[i].dir, path) && (!found || trees[i].dir.size() > trees[*found].dir.size())) found = i;
  return found;
}

std::expected<TreeRule, TreeRule::Fault> TreeRule::make(const Tree& tree) {
  TreeRule out;
  out.tree_ = tree;
  size_t numbered = kNumberedFields;
  if (!tree.path_regex.empty()) {
    out.pattern_ = std::make_shared<const RE2>(tree.path_regex, RE2::Quiet);
    if (!out.pattern_->ok())
      return std::unexpected(Fault{"path_regex", "is no regular expression: " + out.pattern_->error()});
    numbered = std::min(numbered, static_cast<size_t>(out.pattern_->NumberOfCapturingGroups()));
  }
  auto category =
      event::CategoryTemplate::parse(tree.category, std::span(kPathFields).first(kNamedFields + numbered), 1);
  if (!category) return std::unexpected(Fault{"category", "is invalid: " + category.error()});
  out.category_ = std::move(*category);
  return out;
}

std::expected<std::string, std::string_view> TreeRule::category_of(std::string_view directory, std::string_view name,
                                                                   std::string_view original) const {
  const std::string prefix = directory.empty() ? "" : std::string(directory) + "/";
  const std::string path = prefix + std::string(original), rotation = prefix + std::string(name);
  const auto fits = [&](const std::string& mask) {
    return std::ranges::any_of(std::array<std::string_view, 4>{name, original, path, rotation},
                               [&mask](std::string_view text) { return mask_matches(mask, text); });
  };
  if (std::ranges::none_of(tree_.include, fits)) return std::unexpected("no pattern of `include` matches it");
  if (std::ranges::any_of(tree_.exclude, fits)) return std::unexpected("a pattern of `exclude` matches it");

  const std::string base = base_name(original), undated = without_dates(without_log(path));
  std::array<std::string_view, kPathFields.size()> values{
      std::string_view(tree_.dir).substr(tree_.dir.rfind('/') + 1),
      undated == without_log(path) ? std::string_view(undated) : without_log(undated), without_log(original),
      without_log(base)};
  if (pattern_) {
    std::array<re2::StringPiece, 1 + kNumberedFields> groups;
    if (!pattern_->Match(path, 0, path.size(), RE2::UNANCHORED, groups.data(), groups.size()))
      return std::unexpected("`path_regex` does not match it");
    for (size_t i = 1; i < groups.size(); ++i) values[kNamedFields - 1 + i] = {groups[i].data(), groups[i].size()};
  } else {
    std::string_view rest = without_log(path);
    for (size_t i = kNamedFields; i < values.size() && !rest.empty(); ++i) {
      values[i] = rest.substr(0, rest.find('/'));
      rest.remove_prefix(std::min(values[i].size() + 1, rest.size()));
    }
  }
  std::string category = category_.join(values);
  // If the path was only a date, the default template gives "app", and not "app_unknown".
  if (undated.empty() && tree_.category == Tree{}.category) category = values[0];
  return valid_category(std::move(category));
}

bool TreeRule::excludes_directory(std::string_view directory) const {
  const std::string prefix = std::string(directory) + "/";
  return std::ranges::any_of(
      tree_.exclude, [&](const std::string& mask) { return mask.ends_with('*') && mask_matches(mask, prefix); });
}

}  // namespace ph::agent
