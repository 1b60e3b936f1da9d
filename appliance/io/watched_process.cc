// A child process whose output the loop reads. The end of the output is the end of the process.
#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <ranges>

#include "io/child_process.h"
#include "io/cluster_host.h"
#include "io/input_watch.h"

namespace ph::io {
namespace {

constexpr ErrorCode kNotStarted{"process.not_started"};

class WatchedProcess final : public port::Process {
 public:
  WatchedProcess(IoLoop& loop, ChildProcess child, Descriptor output, port::ProcessOptions options)
      : child_(std::move(child)),
        options_(std::move(options)),
        output_(loop.state(), std::move(output), [this] { read(); }) {}
  void terminate() override { child_.kill(SIGTERM); }
  int watch() { return output_.start(); }

 private:
  static constexpr size_t kLineMax = 1024;  // the rest of a line is dropped

  void read() {
    std::array<char, 4096> buffer{};
    const ssize_t size = ::read(output_.descriptor(), buffer.data(), buffer.size());
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (size <= 0) {
      output_.close();
      child_.kill(SIGKILL);
      return std::exchange(options_.on_exit, nullptr)(child_.wait().code);
    }
    for (const char c : ByteView(buffer.data(), static_cast<size_t>(size))) {
      if (c == '\n')
        options_.on_line(std::exchange(line_, {}));
      else if (line_.size() < kLineMax)
        line_ += c;
    }
  }

  ChildProcess child_;
  port::ProcessOptions options_;
  InputWatch output_;
  std::string line_;
};

// NOLINTBEGIN(concurrency-mt-unsafe): no thread changes the environment
Result<std::string> find_program(const std::string& name) {
  const char* const path = std::getenv("PATH");
  for (const auto directory : std::views::split(std::string_view(path ? path : "/usr/bin"), ':')) {
    std::string file = std::string(directory.begin(), directory.end()).append("/").append(name);
    if (file.starts_with('/') && ::access(file.c_str(), X_OK) == 0) return file;
  }
  return fail(kNotStarted, "the program " + name + " is not in $PATH");
}
// NOLINTEND(concurrency-mt-unsafe)

}  // namespace

Result<std::unique_ptr<port::Process>> spawn_child(IoLoop& loop, port::ProcessOptions options) {
  PH_ASSIGN(const std::string program, find_program(options.arguments.front()));
  options.arguments.front() = program;
  PH_ASSIGN(Pipe pipe, make_pipe(kNotStarted));
  ::fcntl(pipe.out.get(), F_SETFL, O_NONBLOCK);
  ChildOptions how{.environment = options.environment, .directory = options.directory, .supervised = true};
  how.output = how.errors = pipe.in.get();
  PH_ASSIGN(ChildProcess started, ChildProcess::start(options.arguments, std::move(how), kNotStarted));
  auto child = std::make_unique<WatchedProcess>(loop, std::move(started), std::move(pipe.out), std::move(options));
  if (const int os_error = child->watch(); os_error != 0) return fail_errno(kNotStarted, program, os_error);
  return child;
}

}  // namespace ph::io
