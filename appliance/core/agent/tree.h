// The table [[agent.directory]]: a tree of log files that other programs own.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "core/agent/line_rules.h"

namespace ph::agent {

struct Tree {
  std::string dir;  // absolute, without a slash at its end
  std::vector<std::string> include{"*.log"};
  std::vector<std::string> exclude;
  std::string category = "{dir}_{path}";
  std::string path_regex;
  std::vector<std::string> links_into;  // like `dir`
  std::optional<Encoding> encoding;     // nullopt: that of the category
  std::optional<LogFormat> format;
  bool operator==(const Tree&) const = default;
};

}  // namespace ph::agent
