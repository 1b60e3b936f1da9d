// Fills the templates of topics, keys and addresses, such as "events/{category}".
#pragma once

#include <algorithm>
#include <initializer_list>
#include <string>
#include <string_view>

namespace ph {

struct TemplateWord {
  std::string_view word;  // with its braces
  std::string_view value;
};

/// Appends the text to `out`, but calls write(TemplateWord) in the place of each word. A word inside a value is not
/// replaced.
void append_template(auto& out, std::string_view text, std::initializer_list<TemplateWord> words, const auto& write) {
  while (!text.empty()) {
    const auto* const found =
        std::ranges::find_if(words, [text](const auto& one) { return text.starts_with(one.word); });
    const std::string_view part = found == words.end() ? text.substr(0, text.find('{', 1)) : found->word;
    if (found == words.end())
      out.append(part);
    else
      write(*found);
    text.remove_prefix(part.size());
  }
}

/// Replaces each word by its value, which write(out, value) appends.
std::string fill_template(std::string_view text, std::initializer_list<TemplateWord> words, const auto& write) {
  std::string out;
  append_template(out, text, words, [&](const TemplateWord& found) { write(out, found.value); });
  return out;
}

inline std::string fill_template(std::string_view text, std::initializer_list<TemplateWord> words) {
  return fill_template(text, words, [](std::string& out, std::string_view value) { out.append(value); });
}

}  // namespace ph
