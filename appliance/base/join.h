// Joins texts for messages.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace ph {

inline std::string join_texts(const std::vector<std::string>& texts, std::string_view separator = ", ") {
  std::string out;
  for (const std::string& text : texts) out.append(&text == texts.data() ? "" : separator).append(text);
  return out;
}

}  // namespace ph
