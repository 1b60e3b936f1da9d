// The table [agent]. agent::AgentOptions extends it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/ids.h"
#include "base/limits.h"
#include "base/time.h"
#include "core/agent/tree.h"

namespace ph::settings {

/// Handling of lines longer than line_max.
enum class Oversize : uint8_t {
  split,        // delivered as pieces of line_max bytes, each with a newline added and flagged
  truncate,     // its first line_max bytes are delivered, flagged; the rest is dropped, counted in bytes
  dead_letter,  // its first line_max bytes go to the dead letters with the reason; nothing is delivered
};

enum class AgentMode : uint8_t { spool, tail };
struct AgentCategory {
  std::vector<std::string> match;
  std::optional<AgentMode> mode;
  std::string multiline_start;  // regular expression; empty: each line is an event
  uint32_t multiline_lines = 1000;
  Bytes multiline_bytes{64 * 1024};
  Duration multiline_timeout = 1s;
  ph::agent::Encoding encoding = ph::agent::Encoding::raw;
  ph::agent::LogFormat format = ph::agent::LogFormat::lines;
  bool operator==(const AgentCategory&) const = default;
};
struct Agent {
  std::string dir;  // empty: the agent reads only `directories`
  Bytes line_max{limits::kLineMaxDefault};
  Oversize on_oversize = Oversize::split;
  Bytes rotate_size{1'000'000};
  Duration rotate_age = 60s;
  Duration rescan_interval = 30s;
  Duration delete_grace = 1s;
  Duration sync = 1s;  // 0: never
  AgentMode mode = AgentMode::spool;
  bool mode_set = false;             // the configuration contains agent.mode
  std::vector<std::string> include;  // empty: all
  std::vector<std::string> exclude;
  ph::agent::StartAt start_at = ph::agent::StartAt::beginning;
  std::optional<Duration> ignore_older;
  std::vector<std::string> trusted_owners;  // names or numbers
  uint32_t owner_categories_max = 2000;
  std::optional<bool> journal;
  std::vector<AgentCategory> categories;
  std::vector<ph::agent::Tree> directories;
  bool operator==(const Agent&) const = default;
};

}  // namespace ph::settings
