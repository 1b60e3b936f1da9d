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

/// Replaces each word by its value, which write(out, value) appends. A word inside a value is not replaced.
std::string fill_template(std::string_view text, std::initializer_list<TemplateWord> words, const auto& write) {
  std::string out;
  while (!text.empty()) {
    const auto begins = [text](const TemplateWord& one) { return text.starts_with(one.word); };
    const auto* const found = text.front() == '{' ? std::ranges::find_if(words, begins) : words.end();
    if (found == words.end())
      out.push_back(text.front());
    else
      write(out, found->value);
    text.remove_prefix(found == words.end() ? 1 : found->word.size());
  }
  return out;
}

inline std::string fill_template(std::string_view text, std::initializer_list<TemplateWord> words) {
  return fill_template(text, words, [](std::string& out, std::string_view value) { out.append(value); });
}

}  // namespace ph
