#include "core/filter/pattern_facts.h"

#include <re2/re2.h>

#include <algorithm>
#include <charconv>
#include <limits>
#include <map>
#include <span>

#include "core/filter/byte_regex.h"
#include "core/filter/pattern_tokens.h"

namespace ph::filter {
namespace {

constexpr size_t kClueSizeMax = 12;
constexpr size_t kCluesMax = 16;

/// Facts about the matches of a part of a pattern. The default is the empty pattern.
struct PartFacts {
  ClassSequence head, tail;  // each match begins and ends with them
  bool complete = true;      // each match has the size of `head`, which equals `tail`
  std::vector<ClassSequence> clues;
  size_t size_min = 0;
};

/// Each clue costs a pass over the text, and each occurrence a search of RE2.
double cost_of(const std::vector<ClassSequence>& clues) {
  constexpr double kPass = 0.0005;  // for each byte, in searches
  double cost = clues.empty() ? std::numeric_limits<double>::infinity() : 0;
  for (const ClassSequence& clue : clues) {
    double chance = 1;
    for (const ByteClass& bytes : clue) chance *= frequency(bytes);
    cost += kPass + chance;
  }
  return cost;
}

PartFacts in_sequence(PartFacts first, const PartFacts& second) {
  ClassSequence joint = first.tail;
  joint.insert(joint.end(), second.head.begin(), second.head.end());
  const auto kept = static_cast<ptrdiff_t>(std::min(joint.size(), kClueSizeMax));
  const ClassSequence front(joint.begin(), joint.begin() + kept), back(joint.end() - kept, joint.end());
  if (cost_of(second.clues) < cost_of(first.clues)) first.clues = second.clues;
  if (!back.empty() && cost_of({back}) < cost_of(first.clues)) first.clues = {back};
  if (first.complete) first.head = front;
  first.tail = second.complete ? back : second.tail;
  first.complete = first.complete && second.complete && joint.size() <= kClueSizeMax;
  first.size_min += second.size_min;
  return first;
}

PartFacts either(const PartFacts& one, const PartFacts& other) {
  PartFacts out;
  out.complete = one.complete && other.complete && one.head.size() == other.head.size();
  out.size_min = std::min(one.size_min, other.size_min);
  for (size_t i = 0; i < std::min(one.head.size(), other.head.size()); ++i)
    out.head.push_back(one.head[i] | other.head[i]);
  for (size_t i = std::min(one.tail.size(), other.tail.size()); i > 0; --i)
    out.tail.push_back(one.tail[one.tail.size() - i] | other.tail[other.tail.size() - i]);
  if (!one.clues.empty() && !other.clues.empty() && one.clues.size() + other.clues.size() <= kCluesMax) {
    out.clues = one.clues;
    out.clues.insert(out.clues.end(), other.clues.begin(), other.clues.end());
  }
  return out;
}

/// `count` is "*", "+", "?" or a count in braces.
PartFacts repetition(const PartFacts& part, ByteView count) {
  size_t least = count == "+" ? 1 : 0;
  if (count.starts_with('{')) std::from_chars(count.data() + 1, count.data() + count.size(), least);
  PartFacts out;
  for (size_t i = 0; i < std::min(least, kClueSizeMax); ++i) out = in_sequence(std::move(out), part);
  out.complete = out.complete && count.starts_with('{') && !count.contains(',') && least <= kClueSizeMax;
  out.size_min = least * part.size_min;
  return out;
}

class FactReader {
 public:
  FactReader(std::span<const Token> tokens, Alphabet alphabet)
      : rest_(tokens),
        unicode_(alphabet == Alphabet::unicode),
        may_fold_(std::ranges::any_of(tokens, [](const Token& token) {
          return !token.atom && !token.text.contains('<') && token.text.contains('i');
        })) {}

  PatternFacts read() {
    PartFacts all = alternatives();
    PatternFacts out{std::move(all.clues), {}, all.size_min};
    for (const auto& [atom, bytes] : classes_) out.bytes |= bytes;
    return out;
  }

 private:
  bool at_operator(ByteView first_bytes) const {
    return !rest_.empty() && !rest_[0].atom && first_bytes.contains(rest_[0].text[0]);
  }
  const Token& take() {
    const Token& token = rest_[0];
    rest_ = rest_.subspan(1);
    return token;
  }

  /// Also takes the parenthesis that ends them.
  PartFacts alternatives() {
    PartFacts out = sequence();
    while (!rest_.empty() && take().text == "|") out = either(out, sequence());
    return out;
  }

  PartFacts sequence() {
    PartFacts out, last;
    while (!rest_.empty() && !at_operator("|)")) {
      if (at_operator("*+?{")) {
        last = repetition(last, take().text);
        if (at_operator("?")) take();  // makes the repetition lazy
      } else if (const Token& token = take(); !token.sets_flags()) {
        out = in_sequence(std::move(out), last);
        last = token.atom ? atom(token.text) : alternatives();
      }
    }
    return in_sequence(std::move(out), last);
  }

  PartFacts atom(const std::string& text) {
    for (const ByteView assertion : {"^", "$", "\\b", "\\B", "\\A", "\\z"})
      if (text == assertion) return {};
    const auto [known, is_new] = classes_.try_emplace(text);
    // The class covers all flags, so their scope does not matter.
    if (is_new) known->second = class_of("(?s)" + text) | (may_fold_ ? class_of("(?i)" + text) : ByteClass());
    const ClassSequence one = {known->second};
    const bool may_be_longer = unicode_ && known->second[0x80];
    return {one, one, !may_be_longer, {one}, 1};
  }

  /// An atom that can match any character of several bytes gets all bytes above ASCII.
  ByteClass class_of(const std::string& atom) const {
    const RE2 pattern(atom, unicode_ ? on_characters() : on_bytes());
    std::string least, greatest;
    const bool multibyte = unicode_ && (!pattern.PossibleMatchRange(&least, &greatest, 8) || greatest.empty() ||
                                        static_cast<uint8_t>(greatest[0]) >= 0x80);
    ByteClass out;
    for (size_t value = 0; value < out.size(); ++value) {
      const auto byte = static_cast<char>(value);
      out[value] = !pattern.ok() || (unicode_ && value >= 0x80 ? multibyte : RE2::FullMatch({&byte, 1}, pattern));
    }
    return out;
  }

  std::span<const Token> rest_;
  bool unicode_;
  bool may_fold_;
  std::map<std::string, ByteClass> classes_;
};

}  // namespace

PatternFacts facts_of(ByteView pattern, Alphabet alphabet) {
  if (pattern.contains(R"(\Q\E)")) return {};  // it has no token, so `a+\Q\E?` would look like `a+?`
  const std::vector<Token> tokens = tokens_of(pattern);
  return FactReader(tokens, alphabet).read();
}

double frequency(const ByteClass& bytes) {
  const auto class_with = [](ByteView members) {
    ByteClass out;
    for (const char c : members) out.set(static_cast<uint8_t>(c));
    return out;
  };
  static const ByteClass kOften = class_with(" \"012aeinorst"), kSometimes = class_with(".:-/=,3456789cdlmpu");
  const size_t per_mille = 4 * bytes.count() + 36 * (bytes & kOften).count() + 14 * (bytes & kSometimes).count();
  return std::min(1.0, static_cast<double>(per_mille) / 1000);
}

}  // namespace ph::filter
