// A YAML document as a tree whose nodes have their places in the file. libyaml parses the text; it also accepts the
// JSON that OpenStack writes. Scalars stay text, because YAML 1.1 would make a number of the MAC address
// 52:54:00:12:34:56. Aliases and merge keys (`<<`) are expanded.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"

namespace ph::host {

inline constexpr ErrorCode kInvalidDocument{"system.invalid_document"};

/// Limits of a document with its aliases expanded. A larger document is an error.
inline constexpr size_t kYamlDepthMax = 32;
inline constexpr size_t kYamlNodesMax = 20'000;
inline constexpr size_t kYamlBytesMax = 1 << 20;

struct TextPlace {
  size_t line = 1;
  size_t column = 1;
  /// Returns "LINE:COLUMN: text".
  std::string with(std::string_view text) const;
};

struct YamlNode {
  enum class Kind : uint8_t { null, scalar, list, map };
  Kind kind = Kind::null;
  std::string text;                // of a scalar
  std::vector<YamlNode> children;  // items of a list, or values of a map
  std::string key;                 // of a value in a map
  TextPlace place;                 // of the key, if there is one

  explicit operator bool() const { return kind != Kind::null; }
  /// Returns the value of a key; a null node if this node is no map or lacks the key.
  const YamlNode& operator[](std::string_view name) const;
};

/// Returns the only document of a text in UTF-8; a null node if the text has none. The detail of an error begins with
/// "LINE:COLUMN: ", and contains no value of the document, which may be a password.
Result<YamlNode> parse_yaml(std::string_view text);

/// Returns the beginning of a user's text for a message: in backticks, and without control characters.
std::string excerpt(std::string_view text);

}  // namespace ph::host
