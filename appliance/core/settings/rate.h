// RateSchedule: the value of upstream.rate in bytes per second, by the local time of day.
//   rate = "8MiB/s"
//   rate = { "08:00-18:00" = "1MiB/s", "18:00-20:00" = "off", default = "unlimited" }
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace ph::settings {

struct Field;
struct Value;

struct RateSchedule {
  struct Hours {  // minutes of the day [from, until); spans midnight if from >= until
    uint32_t from = 0;
    uint32_t until = 0;
    std::optional<uint64_t> rate;  // nullopt: unlimited; 0: send nothing
    bool holds(uint32_t minute) const;
    bool operator==(const Hours&) const = default;
  };
  std::vector<Hours> hours;           // without overlaps
  std::optional<uint64_t> otherwise;  // at all other times
  bool in_messages = false;           // the unit of all rates: "100msg/s"

  bool bounded() const { return otherwise || !hours.empty(); }
  std::optional<uint64_t> at(uint32_t minute) const;
  bool operator==(const RateSchedule&) const = default;
};

/// Reads "HH:MM-HH:MM". Returns nullopt for another text, and for an empty period.
std::optional<RateSchedule::Hours> parse_hours(std::string_view text);

/// Reads a rate or a table of rates. Reports errors through `field`.
/// Returns the value as TOML; empty if there is no limit.
std::string write_rate_schedule(const RateSchedule& from);
void read_rate_schedule(const Value& value, const Field& field, RateSchedule& into);

}  // namespace ph::settings
