#include "codec/http/url.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/ascii.h"
#include "base/hex.h"

namespace ph::http {

std::string percent_encode(ByteView text) {
  std::string out;
  for (const unsigned char c : text) {
    if (is_alnum_or(static_cast<char>(c), "-._~"))
      out.push_back(static_cast<char>(c));
    else
      fmt::format_to(std::back_inserter(out), "%{:02X}", c);
  }
  return out;
}

std::optional<std::string> percent_decode(ByteView text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '%') {
      out.push_back(text[i]);
      continue;
    }
    const auto byte = from_hex(text.substr(i + 1, 2));
    if (!byte || byte->empty()) return std::nullopt;
    out += *byte;
    i += 2;
  }
  return out;
}

std::optional<Query> Query::of_target(ByteView target) {
  Query out;
  const size_t mark = target.find('?');
  ByteView rest = mark == target.npos ? ByteView() : target.substr(mark + 1);
  while (!rest.empty()) {
    std::string pair(rest.substr(0, rest.find('&')));
    rest.remove_prefix(std::min(rest.size(), pair.size() + 1));
    if (pair.empty()) continue;
    std::ranges::replace(pair, '+', ' ');
    const size_t equals = std::min(pair.find('='), pair.size());
    auto name = percent_decode(ByteView(pair).substr(0, equals));
    auto value = percent_decode(ByteView(pair).substr(std::min(equals + 1, pair.size())));
    if (!name || !value) return std::nullopt;
    out.pairs_.emplace_back(std::move(*name), std::move(*value));
  }
  return out;
}

const std::string* Query::find(ByteView name) const {
  const auto found = std::ranges::find(pairs_, name, [](const auto& pair) { return ByteView(pair.first); });
  return found == pairs_.end() ? nullptr : &found->second;
}

}  // namespace ph::http
