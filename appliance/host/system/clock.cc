// Format of the file: seconds since 1970 as a decimal number and a newline, then the line "earliest". Releases up to
// 0.2.0 wrote a reading of the clock without that line. Anything else counts as no saved time.
#include "host/system/clock.h"

#include <fcntl.h>
#include <linux/rtc.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/time.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <ctime>
#include <optional>

#include "base/json_text.h"
#include "host/helper/descriptor.h"
#include "host/helper/durable_file.h"
#include "io/clock.h"
#include "port/files.h"

namespace ph::host {
namespace {

using ClockTime = std::chrono::seconds;

constexpr size_t kClockFileMax = 64;
constexpr size_t kSysfsFileMax = 64UL * 1024;  // such a file has the size of a page
constexpr const char* kEarliestMark = "\nearliest\n";
constexpr const char* kEarliestBoot = "/run/posthouse-system/earliest-boot";
constexpr const char* kClockWasSet = "/run/posthouse-system/clock-set";
constexpr const char* kTimesyncdStamp = "/var/lib/systemd/timesync/clock";

ClockReading read_clock() {
  struct stat release{};
  return {.now = std::chrono::floor<ClockTime>(io::wall_now().time_since_epoch()),
          .built = ClockTime(::stat("/usr/lib/os-release", &release) == 0 ? release.st_mtim.tv_sec : 0),
          .uptime = std::chrono::floor<ClockTime>(io::steady_now().time_since_epoch()),
          .synchronized = io::clock_synchronized()};
}

std::optional<ClockTime> time_in(std::string_view text) {
  int64_t value = 0;
  const auto [end, status] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (status != std::errc() || end == text.data() + text.size() || *end != '\n') return std::nullopt;
  return ClockTime(value);
}

Result<> write_time(const std::string& file, ClockTime time) {
  return replace_file(file, std::to_string(time.count()) + kEarliestMark, {0644, 0, 0});
}

/// Only an appliance has the directory. Without the note, the build time stands for the boot.
Result<> note_boot(ClockTime earliest) {
  const Result<> written = write_time(kEarliestBoot, earliest);
  return !written && written.error().os_error == ENOENT ? Result<>() : written;
}

Result<> set_system_clock(ClockTime time) {
  const timeval value{time.count(), 0};
  if (::settimeofday(&value, nullptr) != 0) return fail_errno(port::file_errors::failed, "the clock", errno);
  return {};
}

/// The kernel does this only while a time server answers.
Result<> set_hardware_clock(ClockTime time) {
  const Descriptor device(::open("/dev/rtc0", O_RDONLY | O_CLOEXEC));
  if (!device.open() && errno == ENOENT) return {};
  const time_t seconds = time.count();
  tm utc{};
  ::gmtime_r(&seconds, &utc);
  const rtc_time value{utc.tm_sec,  utc.tm_min, utc.tm_hour, utc.tm_mday, utc.tm_mon, utc.tm_year, utc.tm_wday,
                       utc.tm_yday, 0};
  if (!device.open() || ::ioctl(device.get(), RTC_SET_TIME, &value) != 0)
    return fail_errno(port::file_errors::failed, "the time is set, but not in the hardware clock", errno);
  return {};
}

}  // namespace

ClockTime earliest_time(std::string_view saved, const ClockReading& clock) {
  const ClockTime least = std::min(clock.built, clock.now);
  const ClockTime time = std::max(time_in(saved).value_or(least), least);
  if (saved.ends_with(kEarliestMark)) return time;
  // A reading of an older release may never have been synchronized. It is still the best time of a machine without a
  // battery, which systemd starts at the build time.
  const bool no_battery = clock.now - clock.uptime <= clock.built + 1min;
  return no_battery && time < clock.built + std::chrono::years(1) ? time : least;
}

ClockTime time_to_save(ClockTime boot, const ClockReading& clock) {
  return clock.synchronized ? clock.now : std::min(clock.now, boot + clock.uptime);
}

Result<> raise_clock(const std::string& file) {
  const auto text = read_file(file, kClockFileMax);
  const ClockReading clock = read_clock();
  const ClockTime earliest = earliest_time(text.value_or(""), clock);
  if (earliest > clock.now) PH_TRY(set_system_clock(earliest));
  PH_TRY(note_boot(earliest - clock.uptime));
  return text || text.error().code == port::file_errors::not_found ? Result<>() : std::unexpected(text.error());
}

Result<> save_clock(const std::string& file) {
  const ClockReading clock = read_clock();
  const auto boot = time_in(read_file(kEarliestBoot, kClockFileMax).value_or(""));
  const ClockTime time = time_to_save(boot.value_or(clock.built), clock);
  if (clock.synchronized) PH_TRY(note_boot(time - clock.uptime));
  return write_time(file, time);
}

Result<> set_clock(const std::string& file, ClockTime time) {
  const ClockReading clock = read_clock();
  if (time < clock.built)
    return fail(kImpossibleTime, "this time is before the build of the image, " + to_rfc3339(WallTime(clock.built)));
  PH_TRY(set_system_clock(time));
  Result<> hardware = set_hardware_clock(time);
  ::unlink(kTimesyncdStamp);  // a restart of systemd-timesyncd would raise the clock to the time of this file
  PH_TRY(note_boot(time - clock.uptime));
  PH_TRY(replace_file(kClockWasSet, "", {0644, 0, 0}));
  PH_TRY(write_time(file, time));
  return hardware;
}

std::optional<ClockTime> time_after_pause(ClockTime hardware, const ClockReading& clock) {
  // Both readings are whole seconds, so equal clocks can differ by one.
  if (clock.synchronized || hardware <= clock.now + 1s) return std::nullopt;
  return hardware;
}

Result<ClockTime> follow_hardware_clock() {
  PH_ASSIGN(const auto text, read_if_present("/sys/class/rtc/rtc0/since_epoch", kSysfsFileMax));
  const auto hardware = time_in(text.value_or(""));
  const ClockReading clock = read_clock();
  const auto time = hardware ? time_after_pause(*hardware, clock) : std::nullopt;
  if (!time) return ClockTime::zero();
  PH_TRY(set_system_clock(*time));
  return *time - clock.now;
}

bool clock_was_set() {
  return ::access(kClockWasSet, F_OK) == 0;
}

}  // namespace ph::host
