#include "host/helper/command.h"

#include <poll.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "host/helper/descriptor.h"
#include "io/child_process.h"
#include "io/clock.h"

namespace ph::host {
namespace {

/// Returns a file in memory with the bytes, positioned at its beginning.
Result<Descriptor> file_of(std::string_view bytes) {
  if (bytes.size() > kCommandInputMax) return fail(command_errors::not_started, "the input is too long");
  Descriptor file(::memfd_create("posthouse-input", MFD_CLOEXEC));
  if (!file.open()) return fail_errno(command_errors::not_started, "memfd_create", errno);
  for (size_t at = 0; at < bytes.size();) {
    const ssize_t n = ::pwrite(file.get(), bytes.data() + at, bytes.size() - at, static_cast<off_t>(at));
    if (n < 0 && errno != EINTR) return fail_errno(command_errors::not_started, "input", errno);
    if (n > 0) at += static_cast<size_t>(n);
  }
  return file;
}

/// Reads the available bytes into `text`, drops those above the maximum, and closes the descriptor at its end.
void drain(Descriptor& from, std::string& text) {
  std::array<char, 16384> piece{};
  const ssize_t n = ::read(from.get(), piece.data(), piece.size());
  if (n > 0) text.append(piece.data(), std::min(static_cast<size_t>(n), kCommandOutputMax - text.size()));
  if (n == 0 || (n < 0 && errno != EINTR)) from.close();
}

}  // namespace

Result<CommandOutcome> run_command(const std::vector<std::string>& arguments, const CommandOptions& options) {
  PH_ASSIGN(const Descriptor input, file_of(options.input));
  PH_ASSIGN(io::Pipe output, io::make_pipe(command_errors::not_started));
  PH_ASSIGN(io::Pipe errors, io::make_pipe(command_errors::not_started));
  const io::ChildOptions how{
      .input = input.get(), .output = output.in.get(), .errors = errors.in.get(), .own_group = true};
  PH_ASSIGN(auto child, io::ChildProcess::start(arguments, how, command_errors::not_started));
  output.in.close();
  errors.in.close();
  const Descriptor process(static_cast<int>(::syscall(SYS_pidfd_open, child.pid(), 0)));
  CommandOutcome outcome;
  const Instant deadline = io::steady_now() + options.timeout;
  for (bool ended = false;;) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - io::steady_now()).count();
    if (left <= 0 && ended) break;
    if (left <= 0) {
      ::kill(-child.pid(), SIGKILL);
      return fail(command_errors::timed_out, arguments[0]);
    }
    std::array<pollfd, 3> events{
        {{output.out.get(), POLLIN, 0}, {errors.out.get(), POLLIN, 0}, {ended ? -1 : process.get(), POLLIN, 0}}};
    const int ready = ::poll(events.data(), events.size(), ended ? 0 : static_cast<int>(std::min(left, 60'000L)));
    if (ready <= 0 && ended) break;  // a background process of the program may keep the streams open
    if (ready <= 0) continue;
    if (events[0].revents != 0) drain(output.out, outcome.output);
    if (events[1].revents != 0) drain(errors.out, outcome.errors);
    if (events[2].revents != 0) ended = true;
  }
  outcome.exit = child.wait().code;
  return outcome;
}

Result<std::string> run_checked(const std::vector<std::string>& arguments, const CommandOptions& options) {
  PH_ASSIGN(CommandOutcome outcome, run_command(arguments, options));
  if (outcome.exit == 0) return std::move(outcome.output);
  std::string name;
  for (const std::string& a : arguments) name += (name.empty() ? "" : " ") + a;
  while (!outcome.errors.empty() && outcome.errors.back() == '\n') outcome.errors.pop_back();
  return fail(command_errors::failed, name + ": exit code " + std::to_string(outcome.exit) +
                                          (outcome.errors.empty() ? "" : ": ") + outcome.errors);
}

}  // namespace ph::host
