// The clock of a machine that may have no battery and no time server.
//
// A start raises the clock to the saved time, so that time must never lie in the future. It is therefore no reading of
// the clock, which a damaged battery can set to any year. It is the last time from a time server or an administrator,
// or else the build time of the image, plus the time that the machine has run since.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"

namespace ph::host {

inline constexpr ErrorCode kImpossibleTime{"system.impossible_time"};

/// In seconds since 1970, except for `uptime`.
struct ClockReading {
  std::chrono::seconds now{};
  std::chrono::seconds built{};  // of the image
  std::chrono::seconds uptime{};
  bool synchronized = false;
};

/// Returns the earliest possible time at a start, given the text of the saved file. Pure.
std::chrono::seconds earliest_time(std::string_view saved, const ClockReading& clock);

/// Returns the time to save. `boot`: the earliest possible time of this boot. Pure.
std::chrono::seconds time_to_save(std::chrono::seconds boot, const ClockReading& clock);

/// Sets the clock to the time in `file` if it is behind that. Call this once for each boot: a time server may correct a
/// clock that was too late, and the saved time must not undo that.
Result<> raise_clock(const std::string& file);

/// Saves time_to_save(), also if it is earlier than the saved time.
Result<> save_clock(const std::string& file);

/// Sets the system's clock, the saved time and the hardware clock. Refuses a time before the build of the image.
Result<> set_clock(const std::string& file, std::chrono::seconds time);

/// Returns the time to which a virtual machine steps its clock, which stands still during a pause. A time server has
/// the last word, because some hypervisors keep the hardware clock in local time. Pure.
std::optional<std::chrono::seconds> time_after_pause(std::chrono::seconds hardware, const ClockReading& clock);

/// Sets the clock to time_after_pause(). Returns the length of the step; zero without a hardware clock.
Result<std::chrono::seconds> follow_hardware_clock();

/// Returns whether an administrator has set the clock since the boot.
bool clock_was_set();

}  // namespace ph::host
