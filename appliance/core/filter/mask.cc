#include "core/filter/mask.h"

#include <algorithm>
#include <iterator>

#include "base/base64.h"
#include "core/filter/json_strings.h"

namespace ph::filter {
namespace {

class MaskSearch {
 public:
  MaskSearch(const RulePattern& rule, const Pattern& pattern, const Replacement& replacement, LineViews& views,
             MaskState& state)
      : rule_(rule), pattern_(pattern), replacement_(replacement), views_(views), line_(views.line()), state_(state) {}

  std::vector<Secret> run(uint64_t share) && {
    const bool hidden = std::ranges::any_of(views_.levels(), [this](const Unescaped& level) { return hides(level); });
    const std::optional<Extent> first = pattern_.prefilter.find(line_, {0, line_.size()});
    const bool only_bytes = !hidden && !views_.may_have_base64();
    if (only_bytes && !first) return {};
    state_.budget.left += share;
    const size_t from = only_bytes ? search_while_plain(*first) : 0;
    if (from == line_.size()) return std::move(secrets_);
    search_strings(from);
    join_overlaps(secrets_);
    state_.budget.left += share;
    if (first) search_line(std::max(from, first->begin));
    const bool whole_levels = hidden && (views_.strings().empty() || has_escaped_key());
    if (whole_levels) search_levels();
    for (size_t level = 0; hidden && level < views_.levels().size(); ++level)
      search_with_escaped_quotes(level, whole_levels);
    join_overlaps(secrets_);
    return std::move(secrets_);
  }

 private:
  /// Returns false if the level has no match that its source lacks.
  bool hides(const Unescaped& level) const {
    const ByteView text = level.text();
    Extent range = pattern_.prefilter.widen(text, level.escaped_part(), {0, text.size()});
    while (const auto candidate = pattern_.prefilter.find(text, range)) {
      const bool same_end =
          candidate->end < text.size() && pattern_.prefilter.ends_like_backslash(text[candidate->end]);
      if (level.touches_escape({candidate->begin, candidate->end - (same_end ? 1 : 0)})) return true;
      range.begin = candidate->end;
    }
    return false;
  }

  void add(Extent secret, const std::string& replacement) {
    if (secret.begin < secret.end) secrets_.push_back({secret.begin, secret.end, replacement});
  }
  void overrun_at(size_t place) { state_.unsearched = std::min(state_.unsearched, place); }

  /// The fast path: a candidate without quote and escape has the same secrets in JSON as in any other text. Returns the
  /// place of the first other candidate, or the end of the line.
  size_t search_while_plain(Extent first) {
    for (std::optional<Extent> candidate = first; candidate && candidate->begin < state_.unsearched;
         candidate = pattern_.prefilter.find(line_, {candidate->end, line_.size()})) {
      if (!is_plain(*candidate) && !views_.strings().empty()) return candidate->begin;
      search(line_, *candidate, replacement_.text, std::identity());
    }
    return line_.size();
  }

  bool is_plain(Extent candidate) const {
    if (replacement_.text.size() != replacement_.in_json.size() || candidate.of(line_).contains('"')) return false;
    if (views_.levels().empty()) return true;
    const Unescaped& level = views_.levels().front();
    return !level.touches_escape({level.from_source(candidate.begin), level.from_source(candidate.end - 1)});
  }

  /// Adds the secrets in a range of a text. `in_line` returns the place of an extent in the line.
  template <class InLine>
  void search(ByteView text, Extent range, const std::string& replacement, const InLine& in_line) {
    SecretSearch matches(pattern_, text, range, state_.budget);
    while (const auto found = matches.next()) {
      const Extent secret = in_line(*found);
      if (secret.begin >= state_.unsearched) break;
      add(secret, replacement);
    }
    if (matches.exhausted()) overrun_at(in_line(Extent{matches.position(), range.end}).begin);
  }

  void search_strings(size_t from) {
    const std::vector<Extent>& strings = views_.strings();
    for (size_t i = 0; i < strings.size() && strings[i].begin < state_.unsearched; ++i) {
      if (strings[i].end <= from) continue;
      const bool base64 =
          searches_base64() && views_.is_base64(i) && !(state_.skip_last_base64 && i + 1 == strings.size());
      if (!base64 || !search_base64(strings[i])) search_string({std::max(from, strings[i].begin), strings[i].end});
    }
  }

  void search_string(Extent string) {
    if (string.size() < pattern_.prefilter.size_min()) return;
    const auto& levels = views_.levels();
    if (levels.empty()) search(line_, string, replacement_.in_json, std::identity());
    Extent range = string;
    for (size_t level = 0; level < levels.size(); ++level) {
      range = {levels[level].from_source(range.begin), levels[level].from_source(range.end)};
      if (level > 0 && !levels[level].touches_escape(range)) break;
      search(levels[level].text(), range, replacement_.in_json, [&](Extent part) {
        // In a deeper level, a backslash at the end of the string escapes the closing quote.
        const Extent place = views_.in_line(level, part);
        return Extent{place.begin, std::min(place.end, string.end)};
      });
    }
  }

  /// search_base64() tries both alphabets, so only the search for the first one calls it.
  bool searches_base64() const { return pattern_.alphabet == Alphabet::bytes || !views_.readings_of(rule_)[0]; }

  /// Returns true if the bytes of the string have a secret.
  bool search_base64(Extent string) {
    const std::string bytes = views_.base64_bytes(string);
    LineViews views(bytes, views_.clues());
    MaskState state{.budget = state_.budget, .size_max = state_.size_max};
    std::vector<Secret> secrets = find_secrets(rule_, replacement_, views, state, 0);
    state_.budget = state.budget;
    if (state.unsearched != SIZE_MAX) overrun_at(string.begin);
    if (!secrets.empty()) add(string, security::base64_encode(replace(bytes, secrets, state_.size_max)));
    return !secrets.empty();
  }

  /// Returns the string in which a secret begins, with its closing quote; or null.
  const Extent* string_of(Extent secret) {
    const std::vector<Extent>& strings = views_.strings();
    const auto string = std::ranges::lower_bound(strings, secret.begin, {}, &Extent::end);
    return string != strings.end() && string->begin <= secret.begin ? &*string : nullptr;
  }

  /// In {"a":"pw=","b":1}, the pattern `pw=(?P<secret>\S+)` takes the closing quote and all further members for the
  /// secret, and likewise if an escaped space follows. Returns true for such a secret.
  bool is_empty_value(Extent secret) {
    const Extent* const string = string_of(secret);
    return string && pattern_.group > 0 && secret.end > string->end &&
           (secret.begin == string->end || line_[secret.begin] == '\\') && !is_key(line_, *string);
  }

  /// Moves the ends of a secret in JSON out of escapes. In "a\nbob", `\w+` must not take the "n".
  Extent with_whole_escapes(Extent secret) {
    if (views_.levels().empty() || views_.strings().empty()) return secret;
    const Unescaped& level = views_.levels().front();
    return level.to_source({level.from_source(secret.begin), level.from_source(secret.end)});
  }

  /// Adds the secrets in the bytes of the line that no string has.
  void search_line(size_t from) {
    const auto known = [this, count = static_cast<ptrdiff_t>(secrets_.size())](Extent secret) {
      const size_t begin = with_whole_escapes(secret).begin;
      const auto end = secrets_.begin() + count;
      const auto inner = std::ranges::upper_bound(secrets_.begin(), end, begin, {}, &Secret::end);
      return inner != end && inner->begin <= begin ? &*inner : nullptr;
    };
    // In compact JSON these matches run to the end of the line. To follow each of them would take quadratic time.
    SecretSearch::EndIgnored end_ignored;
    if (!views_.strings().empty()) end_ignored = [&](Extent secret) { return known(secret) || is_empty_value(secret); };

    SecretSearch matches(pattern_, line_, {from, line_.size()}, state_.budget);
    while (auto secret = matches.next(end_ignored)) {
      if (secret->begin >= state_.unsearched) break;
      if (const Secret* inner = known(*secret)) {
        matches.move_to(inner->end);  // the match in the line would continue into the next members
        continue;
      }
      const Extent* const string = string_of(*secret);
      if (string && is_empty_value(*secret)) {
        secret->end = string->end;
        matches.move_to(string->end + 1);
      }
      add(with_whole_escapes(*secret), string && secret->end <= string->end ? replacement_.in_json : replacement_.text);
    }
    if (matches.exhausted()) overrun_at(matches.position());
  }

  /// Python writes the key "clé" as "cl\u00e9", which a pattern for a key and its value would miss.
  bool has_escaped_key() {
    return std::ranges::any_of(
        views_.strings(), [this](Extent string) { return is_key(line_, string) && string.of(line_).contains('\\'); });
  }

  const std::string& level_replacement() { return views_.strings().empty() ? replacement_.text : replacement_.in_json; }

  /// Returns the place in the line of a secret in a level. It ends with its string.
  Extent level_secret(size_t level, Extent part) {
    Extent secret = views_.in_line(level, part);
    const Extent* const string = string_of(secret);
    const bool spans_member = string && pattern_.group == 0 && is_key(line_, *string);
    if (string && !spans_member) secret.end = std::min(secret.end, string->end);
    return secret;
  }

  /// Adds the secrets of the whole line without its escapes.
  void search_levels() {
    for (size_t level = 0; level < views_.levels().size(); ++level) {
      const ByteView text = views_.levels()[level].text();
      search(text, {0, text.size()}, level_replacement(), [&](Extent part) { return level_secret(level, part); });
    }
  }

  /// For patterns that span a key and its value. In {"k":"\u00e9\"b"}, the source of a level hides the letter, and in
  /// the level the value ends before "b". So this searches a form between the two.
  void search_with_escaped_quotes(size_t level, bool level_searched) {
    const Unescaped& plain = views_.levels()[level];
    const Unescaped& quoted = views_.with_escaped_quotes()[level];
    if (!quoted.has_escapes() || (level_searched && quoted.text().size() == plain.text().size())) return;
    search(quoted.text(), {0, quoted.text().size()}, level_replacement(), [&](Extent found) {
      const Extent in_source = quoted.to_source(found);
      Extent part{plain.from_source(in_source.begin), plain.from_source(in_source.end)};
      // A pattern that stops inside an escape, as `[^"]*` does, is not written for this form.
      if (plain.to_source(part) != in_source) part.end = part.begin;
      return level_secret(level, part);
    });
  }

  const RulePattern& rule_;
  const Pattern& pattern_;
  const Replacement& replacement_;
  LineViews& views_;
  ByteView line_;
  MaskState& state_;
  std::vector<Secret> secrets_;
};

void add_secrets(std::vector<Secret>& to, std::vector<Secret> more) {
  if (more.empty()) return;
  if (to.empty()) return to.swap(more);
  std::ranges::move(more, std::back_inserter(to));
  join_overlaps(to);
}

/// A line is cut in the middle of a card number. `\d{16}` does not match its first digits, so they would be sent.
void add_open_secrets(const Pattern& pattern, const Replacement& replacement, const LineViews& views,
                      std::vector<Secret>& to) {
  if (const auto secret = pattern.open_secret(views.line()))
    add_secrets(to, {{secret->begin, secret->end, replacement.text}});
  for (size_t level = 0; level < views.levels().size(); ++level) {
    const auto secret = pattern.open_secret(views.levels()[level].text());
    const Extent place = secret ? views.in_line(level, *secret) : Extent{};
    if (secret) add_secrets(to, {{place.begin, place.end, replacement.in_json}});
  }
}

}  // namespace

std::vector<Secret> find_secrets(const RulePattern& pattern, const Replacement& replacement, LineViews& views,
                                 MaskState& state, uint64_t share) {
  std::vector<Secret> secrets;
  for (const Pattern* const compiled : views.readings_of(pattern)) {
    if (!compiled) continue;
    add_secrets(secrets, MaskSearch(pattern, *compiled, replacement, views, state).run(share));
    if (state.open) add_open_secrets(*compiled, replacement, views, secrets);
  }
  for (const auto& spelling : views.spellings()) {
    MaskState inner = state;
    inner.unsearched = SIZE_MAX;
    std::vector<Secret> found = find_secrets(pattern, replacement, spelling->views, inner, share);
    state.budget = inner.budget;
    if (inner.unsearched != SIZE_MAX)
      state.unsearched = std::min(state.unsearched, spelling->decoded.to_source(inner.unsearched));
    for (Secret& secret : found) secret = spelling->decoded.to_source(std::move(secret));
    join_overlaps(found);  // two secrets may have parts of one character
    add_secrets(secrets, std::move(found));
  }
  return secrets;
}

}  // namespace ph::filter
