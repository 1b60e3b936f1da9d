#include "core/filter/filter.h"

#include <re2/re2.h>

#include <algorithm>

namespace ph::filter {
namespace {

enum class Action : uint8_t { keep, drop, mask };

RE2::Options on_bytes() {
  RE2::Options options(RE2::Latin1);
  options.set_log_errors(false);
  return options;
}

/// A line, and the piece of it that is the event.
struct Piece {
  ByteView line;
  size_t first = 0;
  size_t last = 0;
  ByteView text() const { return line.substr(first, last - first); }
};

}  // namespace

struct Filter::Step {
  Step(Action what, const std::string& text) : action(what), pattern(text, on_bytes()) {}

  bool matches(ByteView text) const {
    return pattern.Match({text.data(), text.size()}, 0, text.size(), RE2::UNANCHORED, nullptr, 0);
  }

  /// Returns the next bytes to replace, and moves `at` behind their match. Returns no bytes at the end of the line.
  ByteView next_secret(ByteView line, size_t& at) const {
    std::vector<re2::StringPiece> groups(group + 1);
    while (at < line.size() && pattern.Match({line.data(), line.size()}, at, line.size(), RE2::UNANCHORED,
                                             groups.data(), static_cast<int>(groups.size()))) {
      at = static_cast<size_t>(groups[0].data() - line.data()) + std::max<size_t>(groups[0].size(), 1);
      // In `a=(?P<secret>.)|b=.`, the second alternative matches without the group.
      const re2::StringPiece& secret = groups[group].data() ? groups[group] : groups[0];
      if (!secret.empty()) return {secret.data(), secret.size()};
    }
    return {};
  }

  /// Returns the masked line, and moves the ends of `piece` to their places in it. Returns nullopt without a match.
  std::optional<std::string> mask(Piece& piece, size_t size_max) const {
    const Piece before = piece;
    std::string out;
    size_t copied = 0;
    for (size_t at = 0;;) {
      const ByteView secret = next_secret(before.line, at);
      if (secret.empty()) break;
      const auto begin = static_cast<size_t>(secret.data() - before.line.data());
      const size_t end = begin + secret.size();
      out.append(before.line.substr(copied, begin - copied));
      const size_t place = out.size();
      const bool fits = place + replacement.size() + before.line.size() - end <= size_max;
      out.append(replacement, 0, fits ? replacement.size() : secret.size());
      if (before.first > begin) piece.first = before.first < end ? place : out.size() + before.first - end;
      if (before.last > begin) piece.last = out.size() + std::max(before.last, end) - end;
      copied = end;
    }
    if (copied == 0) return std::nullopt;
    return std::move(out.append(before.line.substr(copied)));
  }

  Action action;
  RE2 pattern;
  size_t rule = 0;
  size_t group = 0;  // of a mask; 0: the whole match
  std::string replacement;
};

Filter::Filter() = default;
Filter::~Filter() = default;

std::expected<std::shared_ptr<const Filter>, std::string> Filter::make(const std::vector<Rule>& rules) {
  auto out = std::make_shared<Filter>();
  for (size_t index = 0; index < rules.size(); ++index) {
    const Rule& rule = rules[index];
    if (rule.keep.empty() && rule.drop.empty() && rule.mask.empty())
      return std::unexpected("a filter needs `keep`, `drop` or `mask`, with a pattern");
    if (rule.replace && rule.mask.empty()) return std::unexpected("`replace` is for a filter with `mask`");
    const std::string replacement = rule.replace.value_or(std::string(kReplacement));
    if (replacement.size() > kReplacementMax || replacement.contains('\n'))
      return std::unexpected("`replace` must be one line of at most " + std::to_string(kReplacementMax) + " bytes");
    for (const auto& [action, text] :
         {std::pair(Action::keep, &rule.keep), {Action::drop, &rule.drop}, {Action::mask, &rule.mask}}) {
      if (text->empty()) continue;
      if (text->size() > kPatternMax)
        return std::unexpected("the pattern is longer than " + std::to_string(kPatternMax) + " bytes");
      Step& step = *out->steps_.emplace_back(std::make_unique<Step>(action, *text));
      if (!step.pattern.ok()) return std::unexpected("the pattern is no regular expression: " + step.pattern.error());
      step.rule = index;
      step.replacement = replacement;
      const auto& names = step.pattern.NamedCapturingGroups();
      if (const auto secret = names.find("secret"); secret != names.end())
        step.group = static_cast<size_t>(secret->second);
    }
  }
  return out;
}

Filter::Outcome Filter::apply(ByteView line, size_t first, size_t last) const {
  Piece piece{line, first, last};
  std::optional<std::string> masked;
  for (const auto& each : steps_) {
    const Step& step = *each;
    if (step.action != Action::mask) {
      if (step.matches(piece.text()) == (step.action == Action::drop)) return {.dropped_by = step.rule};
    } else if (auto changed = step.matches(piece.line) ? step.mask(piece, line.size() + kGrowthMax) : std::nullopt) {
      masked = std::move(changed);
      piece.line = *masked;
    }
  }
  if (!masked) return {};
  return {.masked = std::string(piece.text())};
}

uint64_t Filter::apply_to_lines(Slice& lines) const {
  const ByteView text = lines.view();
  std::string out;
  size_t copied = 0;  // unchanged lines are copied together
  uint64_t dropped = 0;
  for (size_t at = 0, end = 0; at < text.size(); at = end + 1) {
    end = text.find('\n', at);
    const Outcome outcome = apply(text.substr(at, end - at));
    if (!outcome.dropped_by && !outcome.masked) continue;
    out.append(text.substr(copied, at - copied));
    copied = end + 1;
    if (outcome.masked) out.append(*outcome.masked).push_back('\n');
    dropped += outcome.dropped_by.has_value();
  }
  if (copied > 0) lines = Slice(std::move(out.append(text.substr(copied))));
  return dropped;
}

}  // namespace ph::filter
