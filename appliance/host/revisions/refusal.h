// The exit codes of changes of the configuration (config_change.h).
#pragma once

#include <string>
#include <utility>

#include "host/helper/helper.h"

namespace ph::host {

inline constexpr int kFailed = 1, kInvalid = 2, kNotStarted = 3, kStaleBase = 4, kOtherPending = 5, kWouldLose = 6;

inline HelperAnswer refusal(int exit, std::string text) {
  boost::json::object document{{"schema", 1}, {"error", text}};
  return {exit, std::move(text), std::move(document)};
}

}  // namespace ph::host
