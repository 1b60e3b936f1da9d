#include "core/filter/filter.h"

#include <algorithm>

#include "base/base64.h"
#include "base/json_text.h"
#include "core/filter/json_strings.h"
#include "core/filter/secret_search.h"

namespace ph::filter {
namespace {

enum class Action : uint8_t { keep, drop, mask };

/// A line, and the piece of it that is the event.
struct Piece {
  ByteView line;
  size_t first = 0;
  size_t last = 0;
  /// The place of the first overrun. The bytes behind it stay until all rules have run: without them, a later rule
  /// would miss a secret that begins before this place, or that needs valid JSON.
  size_t unsearched = SIZE_MAX;
  ByteView text() const { return line.substr(first, last - first); }
};

/// Bytes of a line that a mask replaces.
struct Secret {
  size_t begin = 0;
  size_t end = 0;
  std::string replacement;
};

/// The member in which an input for syslog repeats a message that is no UTF-8.
constexpr ByteView kBase64Key = R"("base64")";

/// Returns false if no string of the line can differ from its bytes.
bool may_hide_text(ByteView line) {
  return line.contains('"') && (line.contains('\\') || line.contains(kBase64Key));
}

/// Returns the place of the quote that closes the string in which a secret begins.
std::optional<size_t> closing_quote(const std::vector<JsonString>& strings, Extent secret) {
  const auto string = std::ranges::lower_bound(strings, secret.begin, {}, &JsonString::closing_quote);
  if (string == strings.end() || string->place(0) >= secret.begin) return std::nullopt;
  return string->closing_quote();
}

/// In {"a":"pw=","b":1}, the pattern `pw=(?P<secret>\S+)` takes the closing quote and all further members for the
/// secret, and likewise if an escaped space follows. Returns true for such a secret.
bool is_empty_value(ByteView line, Extent secret, size_t quote) {
  if (secret.end <= quote || (secret.begin != quote && line[secret.begin] != '\\')) return false;
  const size_t next = line.find_first_not_of(" \t\r\n", quote + 1);
  return next == ByteView::npos || line[next] != ':';  // not a key
}

/// Returns true if `bytes` stop behind the backslash of an escape. They must not begin at such a place.
bool cuts_escape(ByteView bytes) {
  return (bytes.size() - (bytes.find_last_not_of('\\') + 1)) % 2 == 1;
}

/// Returns the line without its secrets, and moves the ends of `piece` to their places in it. `secrets` is sorted.
std::string replace(Piece& piece, const std::vector<Secret>& secrets, size_t size_max) {
  const Piece before = piece;
  std::string out;
  size_t copied = 0;
  for (auto secret = secrets.begin(); secret != secrets.end();) {
    const size_t begin = secret->begin;
    const std::string& replacement = secret->replacement;
    size_t end = secret->end;
    for (++secret; secret != secrets.end() && secret->begin < end; ++secret) end = std::max(end, secret->end);
    out.append(before.line.substr(copied, begin - copied));
    const size_t place = out.size();
    const bool fits = place + replacement.size() + before.line.size() - end <= size_max;
    out.append(replacement, 0, fits ? replacement.size() : end - begin);
    if (before.first > begin) piece.first = before.first < end ? place : out.size() + before.first - end;
    if (before.last > begin) piece.last = out.size() + std::max(before.last, end) - end;
    if (before.unsearched > begin && before.unsearched != SIZE_MAX)
      piece.unsearched = before.unsearched < end ? place : out.size() + before.unsearched - end;
    copied = end;
  }
  return std::move(out.append(before.line.substr(copied)));
}

/// Returns the line with one replacement for all bytes behind an overrun.
std::string replace_unsearched(Piece& piece, size_t size_max) {
  size_t begin = piece.unsearched;
  // A character of UTF-8 has up to three continuation bytes, and must not be cut.
  while (begin > 0 && piece.unsearched - begin < 3 && (piece.line[begin] & 0xC0) == 0x80) --begin;
  return replace(piece, {{begin, piece.line.size(), std::string(kReplacement)}}, size_max);
}

}  // namespace

struct Filter::Step {
  Step(Action what, const std::string& text) : action(what), pattern(text, what == Action::mask) {}

  /// Needs no budget, because each rule calls it only once for each of its patterns.
  bool matches(ByteView text, ScanBudget& budget) const {
    budget.scanned += text.size();
    return pattern.whole.Match({text.data(), text.size()}, 0, text.size(), RE2::UNANCHORED, nullptr, 0);
  }

  /// Returns a string of base64 without its secrets, if it has any.
  std::optional<Secret> secret_in_base64(const JsonString& string, Piece& event, size_t size_max,
                                         ScanBudget& budget) const {
    const size_t last = string.text().size() - 1;
    const std::string bytes = security::base64_decode(string.text().substr(1, last - 1)).value_or("");
    std::vector<Secret> secrets;
    SecretSearch search(pattern, bytes, {0, bytes.size()}, budget);
    while (const auto secret = search.next()) secrets.push_back({secret->begin, secret->end, replacement});
    if (search.exhausted()) event.unsearched = std::min(event.unsearched, string.place(1));
    if (secrets.empty()) return std::nullopt;
    Piece piece{bytes, 0, bytes.size()};
    return Secret{string.place(1), string.place(last), security::base64_encode(replace(piece, secrets, size_max))};
  }

  /// Returns the secrets that lie in one string of a JSON event, sorted.
  std::vector<Secret> secrets_in_strings(const std::vector<JsonString>& strings, Piece& piece, size_t size_max,
                                         ScanBudget& budget) const {
    std::vector<Secret> out;
    bool base64 = false;
    for (const JsonString& string : strings) {
      if (string.place(1) >= piece.unsearched) break;
      const ByteView text = string.text();
      if (auto encoded = base64 ? secret_in_base64(string, piece, size_max, budget) : std::nullopt) {
        out.push_back(std::move(*encoded));
      } else {
        SecretSearch search(pattern, text, {1, text.size() - 1}, budget);
        while (const auto secret = search.next()) {
          if (string.place(secret->begin) >= piece.unsearched) break;
          out.push_back({string.place(secret->begin), string.place(secret->end), replacement_in_json});
        }
        if (search.exhausted()) piece.unsearched = std::min(piece.unsearched, string.place(search.position()));
      }
      base64 = text == kBase64Key;
    }
    return out;
  }

  /// Returns `in_strings` and the further secrets in the bytes of the line.
  std::vector<Secret> secrets_in_line(const std::vector<JsonString>& strings, const std::vector<Secret>& in_strings,
                                      Piece& piece, ScanBudget& budget) const {
    const auto known = [&](Extent secret) {
      const auto inner = std::ranges::upper_bound(in_strings, secret.begin, {}, &Secret::end);
      return inner != in_strings.end() && inner->begin <= secret.begin ? &*inner : nullptr;
    };
    const auto empty_value = [&](Extent secret) {
      const auto quote = closing_quote(strings, secret);
      return quote && pattern.group > 0 && is_empty_value(piece.line, secret, *quote);
    };
    // In compact JSON these matches run to the end of the line. To follow each of them would take quadratic time.
    SecretSearch::EndIgnored end_ignored;
    if (!strings.empty()) end_ignored = [&](Extent secret) { return known(secret) || empty_value(secret); };

    std::vector<Secret> out = in_strings;
    SecretSearch search(pattern, piece.line, {0, piece.line.size()}, budget);
    size_t whole_escapes = 0;  // end of the previous secret in a string, so that each backslash is counted once
    while (auto secret = search.next(end_ignored)) {
      if (secret->begin >= piece.unsearched) break;
      if (const Secret* inner = known(*secret)) {
        search.move_to(inner->end);  // the match in the line would continue into the next members
        continue;
      }
      const auto quote = closing_quote(strings, *secret);
      if (quote && empty_value(*secret)) {
        secret->end = *quote;
        search.move_to(*quote + 1);
      }
      const bool in_string = quote && secret->end <= *quote;
      if (in_string) {
        if (cuts_escape(piece.line.substr(whole_escapes, secret->end - whole_escapes))) ++secret->end;
        whole_escapes = secret->end;
      }
      if (secret->begin < secret->end)
        out.push_back({secret->begin, secret->end, in_string ? replacement_in_json : replacement});
    }
    if (search.exhausted()) piece.unsearched = std::min(piece.unsearched, search.position());
    return out;
  }

  /// Returns the masked line, and moves the places of `piece` to those in it. Returns nullopt without a match.
  /// Each of the two passes adds `share` to the budget, so an overrun does not cause another one.
  std::optional<std::string> mask(Piece& piece, size_t size_max, uint64_t share, ScanBudget& budget) const {
    if (!matches(piece.line, budget) && !may_hide_text(piece.line)) return std::nullopt;
    const std::vector<JsonString> strings = json_strings(piece.line);
    budget.left += share;
    const std::vector<Secret> in_strings = secrets_in_strings(strings, piece, size_max, budget);
    budget.left += share;
    std::vector<Secret> secrets = secrets_in_line(strings, in_strings, piece, budget);
    if (secrets.empty()) return std::nullopt;
    std::ranges::sort(secrets, {}, &Secret::begin);
    return replace(piece, secrets, size_max);
  }

  Action action;
  Pattern pattern;
  size_t rule = 0;
  std::string replacement;
  std::string replacement_in_json;  // with escapes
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
      if (!step.pattern.whole.ok())
        return std::unexpected("the pattern is no regular expression: " + step.pattern.whole.error());
      step.rule = index;
      step.replacement = replacement;
      std::string quoted;
      append_json_string(quoted, replacement);
      step.replacement_in_json = quoted.substr(1, quoted.size() - 2);
    }
  }
  return out;
}

Filter::Outcome Filter::apply(ByteView line, size_t first, size_t last) const {
  Piece piece{line, first, last};
  std::optional<std::string> masked;
  const size_t size_max = line.size() + kGrowthMax;
  const uint64_t reserve = std::max(kScansReserve * line.size(), kReserveBytesMin);
  ScanBudget budget{.left = reserve};
  for (const auto& each : steps_) {
    const Step& step = *each;
    constexpr uint64_t kScansPerPass = (kScansPerRule - 3) / 2;  // `keep`, `drop` and `mask` each call matches()
    budget.left = std::min(budget.left, reserve);  // one pattern must not get the unused shares of all others
    if (step.action != Action::mask) {
      if (step.matches(piece.text(), budget) == (step.action == Action::drop))
        return {.dropped_by = step.rule, .scanned_bytes = budget.scanned};
    } else if (auto changed = step.mask(piece, size_max, kScansPerPass * piece.line.size(), budget)) {
      masked = std::move(changed);
      piece.line = *masked;
    }
  }
  const bool overrun = piece.unsearched < piece.last;
  if (overrun) piece.line = masked.emplace(replace_unsearched(piece, size_max));
  if (!masked) return {.scanned_bytes = budget.scanned};
  return {.masked = std::string(piece.text()), .overrun = overrun, .scanned_bytes = budget.scanned};
}

Filter::LineCounts Filter::apply_to_lines(Slice& lines) const {
  const ByteView text = lines.view();
  std::string out;
  size_t copied = 0;  // unchanged lines are copied together
  LineCounts counts;
  for (size_t at = 0, end = 0; at < text.size(); at = end + 1) {
    end = text.find('\n', at);
    const Outcome outcome = apply(text.substr(at, end - at));
    if (!outcome.dropped_by && !outcome.masked) continue;
    out.append(text.substr(copied, at - copied));
    copied = end + 1;
    if (outcome.masked) out.append(*outcome.masked).push_back('\n');
    counts.dropped += outcome.dropped_by.has_value();
    counts.overruns += outcome.overrun;
  }
  if (copied > 0) lines = Slice(std::move(out.append(text.substr(copied))));
  return counts;
}

}  // namespace ph::filter
