// The place of the context of chunks (context_files.h). That of clicks/clicks-2026-12-26_000001.zst is the file
// <context directory>/clicks/2026-12-26_000001.zst.context.
#pragma once

#include <string>
#include <string_view>

#include "port/files.h"

namespace ph::chunk {

inline constexpr std::string_view kContextSuffix = ".context";

inline std::string context_directory(const std::string& data_dir) {
  return data_dir + "/files/context";
}

/// Returns the path of the context of a chunk with the name `file`.
inline std::string context_path(const std::string& directory, const std::string& category, const std::string& file) {
  return (directory + "/" + category + "/" + file.substr(category.size() + 1)).append(kContextSuffix);
}

struct ContextPlace {
  port::Files* files = nullptr;  // null: no context is stored
  std::string directory;         // of all categories
  bool in_limits = false;        // its bytes count for retention and quotas
};

}  // namespace ph::chunk
