// A child process whose output the loop reads. The end of the output is the end of the process.
#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <ranges>

#include "io/cluster_host.h"
#include "io/input_watch.h"

namespace ph::io {
namespace {

constexpr ErrorCode kNotStarted{"process.not_started"};

class ChildProcess final : public port::Process {
 public:
  ChildProcess(IoLoop& loop, pid_t pid, Descriptor output, port::ProcessOptions options)
      : pid_(pid), options_(std::move(options)), output_(loop.state(), std::move(output), [this] { read(); }) {}
  ~ChildProcess() override {
    if (pid_ != 0) reap();
  }
  void terminate() override {
    if (pid_ != 0) ::kill(pid_, SIGTERM);
  }
  int watch() { return output_.start(); }

 private:
  static constexpr size_t kLineMax = 1024;  // the rest of a line is dropped

  void read() {
    std::array<char, 4096> buffer{};
    const ssize_t size = ::read(output_.descriptor(), buffer.data(), buffer.size());
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (size <= 0) {
      output_.close();
      return std::exchange(options_.on_exit, nullptr)(reap());
    }
    for (const char c : ByteView(buffer.data(), static_cast<size_t>(size))) {
      if (c == '\n')
        options_.on_line(std::exchange(line_, {}));
      else if (line_.size() < kLineMax)
        line_ += c;
    }
  }

  int reap() {
    ::kill(pid_, SIGKILL);
    int status = 0;
    while (::waitpid(pid_, &status, 0) < 0 && errno == EINTR) continue;
    pid_ = 0;
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
  }

  pid_t pid_;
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

std::vector<char*> child_environment(std::vector<std::string>& added) {
  const auto name_of = [](ByteView variable) { return variable.substr(0, variable.find('=')); };
  std::vector<char*> out;
  for (char** variable = environ; *variable; ++variable)
    if (std::ranges::find(added, name_of(*variable), name_of) == added.end()) out.push_back(*variable);
  for (std::string& variable : added) out.push_back(variable.data());
  out.push_back(nullptr);
  return out;
}
// NOLINTEND(concurrency-mt-unsafe)

struct ChildStart {
  const char* program;
  char* const* arguments;
  char* const* environment;
  const char* directory;
  int output;
  pid_t parent;
};

/// Runs in the child, on the memory of its parent, so it makes only system calls.
[[noreturn]] void become_child(const ChildStart& start) {
  ::prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0L, 0L, 0L);
  if (::prctl(PR_SET_PDEATHSIG, long{SIGKILL}) == 0 && ::getppid() == start.parent && ::chdir(start.directory) == 0 &&
      ::dup2(start.output, STDOUT_FILENO) >= 0 && ::dup2(start.output, STDERR_FILENO) >= 0) {
    ::close_range(STDERR_FILENO + 1, ~0U, 0);
    ::execve(start.program, start.arguments, start.environment);
  }
  ::_exit(127);
}

// posix_spawn() cannot set the signal for the parent's death, and fork() would copy the page tables of a large broker.
[[gnu::noinline]] pid_t start_child(const ChildStart& start) {
  const pid_t pid = ::vfork();        // NOLINT(*vfork*,*unsafe-functions)
  if (pid == 0) become_child(start);  // NOLINT(*Vfork)
  return pid;
}

}  // namespace

Result<std::unique_ptr<port::Process>> spawn_child(IoLoop& loop, port::ProcessOptions options) {
  PH_ASSIGN(const std::string program, find_program(options.arguments.front()));
  std::vector<char*> arguments(options.arguments.size() + 1);
  for (size_t i = 0; i < options.arguments.size(); ++i) arguments[i] = options.arguments[i].data();
  const std::vector<char*> environment = child_environment(options.environment);
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return fail_errno(kNotStarted, program, errno);
  Descriptor input(ends[0]);
  const Descriptor output(ends[1]);
  ::fcntl(input.get(), F_SETFL, O_NONBLOCK);
  const pid_t pid = start_child(
      {program.c_str(), arguments.data(), environment.data(), options.directory.c_str(), output.get(), ::getpid()});
  if (pid < 0) return fail_errno(kNotStarted, program, errno);
  auto child = std::make_unique<ChildProcess>(loop, pid, std::move(input), std::move(options));
  if (const int os_error = child->watch(); os_error != 0) return fail_errno(kNotStarted, program, os_error);
  return child;
}

}  // namespace ph::io
