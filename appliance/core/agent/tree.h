// The table [[agent.directory]]: a tree of log files that other programs own.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"
#include "core/agent/line_rules.h"

namespace ph::agent {

/// Start position in the files that a directory has when it is tailed for the first time.
enum class StartAt : uint8_t { beginning, end };

struct Tree {
  std::string dir;  // absolute, without a slash at its end
  std::vector<std::string> include{"*.log"};
  std::vector<std::string> exclude;
  std::string category = "{dir}_{path}";
  std::string path_regex;
  std::vector<std::string> links_into;  // like `dir`
  std::optional<Encoding> encoding;     // nullopt: that of the category
  std::optional<LogFormat> format;
  std::optional<StartAt> start_at;  // nullopt: that of the agent
  std::optional<Duration> ignore_older;
  std::vector<std::string> trusted_owners;  // names or numbers, besides those of the agent
  bool operator==(const Tree&) const = default;
};

}  // namespace ph::agent
