#include "io/child_process.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#include <algorithm>
#include <cerrno>
#include <csignal>

namespace ph::io {
namespace {

std::vector<char*> child_environment(std::vector<std::string>& added) {
  const auto name_of = [](std::string_view variable) { return variable.substr(0, variable.find('=')); };
  std::vector<char*> out;
  for (char** variable = environ; *variable; ++variable)
    if (std::ranges::find(added, name_of(*variable), name_of) == added.end()) out.push_back(*variable);
  for (std::string& variable : added) out.push_back(variable.data());
  out.push_back(nullptr);
  return out;
}

struct ChildStart {
  const ChildOptions& options;
  std::vector<char*> arguments, environment;
  pid_t parent = ::getpid();
  sigset_t blocked{};         // signals of the parent
  volatile int os_error = 0;  // set by the child
};

/// Runs in the child, on the memory of its parent, so it makes only system calls. Returns after an error.
void become_child(const ChildStart& start) {
  const ChildOptions& o = start.options;
  for (int number = 1; number < NSIG; ++number)
    if (std::signal(number, SIG_DFL) == SIG_IGN && !o.own_group) std::signal(number, SIG_IGN);
  if (o.own_group && ::setpgid(0, 0) != 0) return;
  if (o.supervised) ::prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0L, 0L, 0L);
  if (o.supervised || o.ends_with_parent) {
    if (::prctl(PR_SET_PDEATHSIG, long{o.supervised ? SIGKILL : SIGTERM}) != 0 || ::getppid() != start.parent) return;
  }
  if (!o.directory.empty() && ::chdir(o.directory.c_str()) != 0) return;
  const int streams[] = {o.input, o.output, o.errors};
  for (int to = 0; to <= STDERR_FILENO; ++to)  // dup2() to the same number would keep FD_CLOEXEC
    if (streams[to] >= 0 && (streams[to] == to ? ::fcntl(to, F_SETFD, 0) : ::dup2(streams[to], to)) < 0) return;
  if (!o.inherits_descriptors) ::closefrom(STDERR_FILENO + 1);
  const sigset_t none{};
  ::pthread_sigmask(SIG_SETMASK, o.own_group ? &none : &start.blocked, nullptr);
  ::execvpe(start.arguments[0], start.arguments.data(), start.environment.data());
}

// posix_spawn() cannot set the signal for the parent's death, and fork() would copy the page tables of a large broker.
// NOLINTBEGIN(*vfork*,*Vfork,*unsafe-functions)
[[gnu::noinline]] pid_t start_child(ChildStart& start) {
  const pid_t pid = ::vfork();
  if (pid == 0) become_child(start);
  if (pid <= 0) start.os_error = errno;
  if (pid == 0) ::_exit(127);
  return pid;
}
// NOLINTEND(*vfork*,*Vfork,*unsafe-functions)

}  // namespace

Result<Pipe> make_pipe(ErrorCode failure) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return fail_errno(failure, "pipe", errno);
  return Pipe{Descriptor(ends[0]), Descriptor(ends[1])};
}

Result<ChildProcess> ChildProcess::start(std::vector<std::string> arguments, ChildOptions options, ErrorCode failure) {
  if (arguments.empty()) return fail(failure, "no program");
  ChildStart start{options, std::vector<char*>(arguments.size() + 1), child_environment(options.environment)};
  for (size_t i = 0; i < arguments.size(); ++i) start.arguments[i] = arguments[i].data();
  std::signal(SIGCHLD, SIG_DFL);  // if our parent left it ignored, the kernel would discard the exit code
  sigset_t all;
  sigfillset(&all);
  ::pthread_sigmask(SIG_SETMASK, &all, &start.blocked);  // no handler of ours may run in the child
  ChildProcess child(start_child(start));
  ::pthread_sigmask(SIG_SETMASK, &start.blocked, nullptr);
  if (start.os_error != 0) return fail_errno(failure, arguments[0], start.os_error);
  return child;
}

ChildProcess::~ChildProcess() {
  kill(SIGKILL);
  if (pid_ > 0) wait();
}

void ChildProcess::kill(int signal) const {
  if (pid_ > 0) ::kill(pid_, signal);
}

ChildProcess::Exit ChildProcess::wait() {
  PH_ASSERT(pid_ > 0, "a child is awaited once");
  int status = W_EXITCODE(127, 0);  // an unknown outcome is no success
  while (::waitpid(pid_, &status, 0) < 0 && errno == EINTR) continue;
  pid_ = 0;
  return WIFEXITED(status) ? Exit{WEXITSTATUS(status)} : Exit{128 + WTERMSIG(status), WTERMSIG(status)};
}

}  // namespace ph::io
