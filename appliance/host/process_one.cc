#include "host/process_one.h"

#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <string>
#include <string_view>

namespace ph::host {
namespace {

constexpr ErrorCode kNoChild{"process.not_started"};

[[noreturn]] void serve_child(pid_t child, const sigset_t& signals) {
  for (;;) {
    const int number = ::sigwaitinfo(&signals, nullptr);
    if (number > 0 && number != SIGCHLD) ::kill(child, number);
    int status = 0;
    for (pid_t ended = 0; (ended = ::waitpid(-1, &status, WNOHANG)) > 0;)
      if (ended == child) ::_exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
  }
}

/// Lets this process use the sockets that were passed to process 1 (sd_listen_fds(3)).
void inherit_sockets() {
  // NOLINTBEGIN(concurrency-mt-unsafe): the process has one thread
  const char* const owner = std::getenv("LISTEN_PID");
  if (owner && std::string_view(owner) == "1") ::setenv("LISTEN_PID", std::to_string(::getpid()).c_str(), 1);
  // NOLINTEND(concurrency-mt-unsafe)
}

}  // namespace

Result<bool> leave_process_one() {
  if (::getpid() != 1) return false;
  sigset_t signals{};
  sigset_t before{};
  sigemptyset(&signals);
  for (const int number : {SIGTERM, SIGINT, SIGHUP, SIGQUIT, SIGCHLD}) sigaddset(&signals, number);
  ::pthread_sigmask(SIG_BLOCK, &signals, &before);
  static_cast<void>(std::signal(SIGCHLD, SIG_DFL));  // if it is ignored, the kernel discards the exit status
  const pid_t child = ::fork();
  if (child < 0) return fail_errno(kNoChild, "fork", errno);
  if (child > 0) serve_child(child, signals);
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  inherit_sockets();
  return true;
}

}  // namespace ph::host
