#include "core/filter/filter.h"

#include <re2/re2.h>

#include <algorithm>

#include "base/json_text.h"
#include "core/filter/json_strings.h"
#include "core/security/base64.h"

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
std::optional<size_t> closing_quote(const std::vector<JsonString>& strings, const Secret& secret) {
  const auto string = std::ranges::lower_bound(strings, secret.begin, {}, &JsonString::closing_quote);
  if (string == strings.end() || string->place(0) >= secret.begin) return std::nullopt;
  return string->closing_quote();
}

/// In {"a":"pw=","b":1}, the pattern `pw=(?P<secret>\S+)` takes the closing quote and all further members for the
/// secret, and likewise if an escaped space follows. Returns true for such a secret.
bool is_empty_value(ByteView line, const Secret& secret, size_t quote) {
  const size_t next = line.find_first_not_of(" \t\r\n", quote + 1);
  const bool is_key = next != ByteView::npos && line[next] == ':';
  return !is_key && secret.end > quote && (secret.begin == quote || line[secret.begin] == '\\');
}

/// Returns true if the bytes of a JSON string before `end` stop behind the backslash of an escape.
bool cuts_escape(ByteView line, size_t end) {
  return (end - 1 - line.find_last_not_of('\\', end - 1)) % 2 == 1;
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
    copied = end;
  }
  return std::move(out.append(before.line.substr(copied)));
}

}  // namespace

struct Filter::Step {
  Step(Action what, const std::string& text) : action(what), pattern(text, on_bytes()) {}

  bool matches(ByteView text) const {
    return pattern.Match({text.data(), text.size()}, 0, text.size(), RE2::UNANCHORED, nullptr, 0);
  }

  /// Returns the next bytes to replace before `end`, and moves `at` behind their match.
  std::optional<Secret> next_secret(ByteView text, size_t& at, size_t end) const {
    std::vector<re2::StringPiece> groups(group + 1);
    while (at < end && pattern.Match({text.data(), text.size()}, at, end, RE2::UNANCHORED, groups.data(),
                                     static_cast<int>(groups.size()))) {
      at = static_cast<size_t>(groups[0].data() - text.data()) + std::max<size_t>(groups[0].size(), 1);
      // In `a=(?P<secret>.)|b=.`, the second alternative matches without the group.
      const re2::StringPiece& secret = groups[group].data() ? groups[group] : groups[0];
      const auto begin = static_cast<size_t>(secret.data() - text.data());
      if (!secret.empty()) return Secret{begin, begin + secret.size(), replacement};
    }
    return std::nullopt;
  }

  /// Returns a string of base64 without its secrets, if it has any.
  std::optional<Secret> secret_in_base64(const JsonString& string, size_t size_max) const {
    const size_t last = string.text().size() - 1;
    const std::string bytes = security::base64_decode(string.text().substr(1, last - 1)).value_or("");
    std::vector<Secret> secrets;
    for (size_t at = 0; auto secret = next_secret(bytes, at, bytes.size());) secrets.push_back(std::move(*secret));
    if (secrets.empty()) return std::nullopt;
    Piece piece{bytes, 0, bytes.size()};
    return Secret{string.place(1), string.place(last), security::base64_encode(replace(piece, secrets, size_max))};
  }

  /// Returns the secrets that lie in one string of a JSON event, sorted.
  std::vector<Secret> secrets_in_strings(const std::vector<JsonString>& strings, size_t size_max) const {
    std::vector<Secret> out;
    bool base64 = false;
    for (const JsonString& string : strings) {
      const ByteView text = string.text();
      if (auto secret = base64 ? secret_in_base64(string, size_max) : std::nullopt)
        out.push_back(std::move(*secret));
      else
        for (size_t at = 1; (secret = next_secret(text, at, text.size() - 1));)
          out.push_back({string.place(secret->begin), string.place(secret->end), replacement_in_json});
      base64 = text == kBase64Key;
    }
    return out;
  }

  /// Returns the masked line, and moves the ends of `piece` to their places in it. Returns nullopt without a match.
  std::optional<std::string> mask(Piece& piece, size_t size_max) const {
    if (!matches(piece.line) && !may_hide_text(piece.line)) return std::nullopt;
    const std::vector<JsonString> strings = json_strings(piece.line);
    const std::vector<Secret> in_strings = secrets_in_strings(strings, size_max);
    std::vector<Secret> secrets = in_strings;
    for (size_t at = 0; auto secret = next_secret(piece.line, at, piece.line.size());) {
      const auto inner = std::ranges::upper_bound(in_strings, secret->begin, {}, &Secret::end);
      if (inner != in_strings.end() && inner->begin <= secret->begin) {
        at = inner->end;  // the match in the line would continue into the next members
        continue;
      }
      const auto quote = closing_quote(strings, *secret);
      if (quote && group > 0 && is_empty_value(piece.line, *secret, *quote)) {
        secret->end = *quote;
        at = *quote + 1;
      }
      if (quote && secret->end <= *quote) {
        secret->replacement = replacement_in_json;
        if (cuts_escape(piece.line, secret->end)) ++secret->end;
      }
      if (secret->begin < secret->end) secrets.push_back(std::move(*secret));
    }
    if (secrets.empty()) return std::nullopt;
    std::ranges::sort(secrets, {}, &Secret::begin);
    return replace(piece, secrets, size_max);
  }

  Action action;
  RE2 pattern;
  size_t rule = 0;
  size_t group = 0;  // of a mask; 0: the whole match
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
      if (!step.pattern.ok()) return std::unexpected("the pattern is no regular expression: " + step.pattern.error());
      step.rule = index;
      step.replacement = replacement;
      std::string quoted;
      append_json_string(quoted, replacement);
      step.replacement_in_json = quoted.substr(1, quoted.size() - 2);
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
    } else if (auto changed = step.mask(piece, line.size() + kGrowthMax)) {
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
