#include "io/clock.h"

#include <sys/timex.h>
#include <unistd.h>

#include <chrono>
#include <ctime>

namespace ph::io {

Instant steady_now() {
  return Instant(std::chrono::duration_cast<Duration>(std::chrono::steady_clock::now().time_since_epoch()));
}

WallTime wall_now() {
  return std::chrono::floor<std::chrono::milliseconds>(std::chrono::system_clock::now());
}

Duration thread_cpu_time() {
  timespec time{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return std::chrono::duration_cast<Duration>(std::chrono::seconds(time.tv_sec) +
                                              std::chrono::nanoseconds(time.tv_nsec));
}

bool clock_synchronized() {
  timex state{};  // modes = 0: reads
  if (const int result = ::adjtimex(&state); result >= 0)
    return result != TIME_ERROR && (state.status & STA_UNSYNC) == 0;
  // ProtectClock= of the unit forbids even this call. Only systemd-timesyncd has a file with the answer.
  return ::access("/run/systemd/timesync", F_OK) != 0 || ::access("/run/systemd/timesync/synchronized", F_OK) == 0;
}

std::optional<WallTime> synchronized_now() {
  timex state{};
  if (const int result = ::adjtimex(&state); result < 0 || result == TIME_ERROR) return std::nullopt;
  return from_unix_ms(int64_t{state.time.tv_sec} * 1000);
}

}  // namespace ph::io
