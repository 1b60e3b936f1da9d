#include "io/upload_end.h"

#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <string>

namespace ph::io {
namespace {

constexpr ErrorCode kUploadCut{"ssh.upload_cut"};
// If sshd exits, the kernel closes its pipes in any order. Ctrl-C can also end the client's input just before the
// client.
constexpr int kOutputClosesWithinMs = 250;

/// sshd makes each command a session leader. The pipes within a remote script are not its input.
bool is_ssh_input(int descriptor) {
  struct stat own{}, leader{};
  if (!std::getenv("SSH_CONNECTION") || ::fstat(descriptor, &own) != 0) return false;
  if (!S_ISFIFO(own.st_mode) && !S_ISSOCK(own.st_mode)) return false;
  const std::string input = "/proc/" + std::to_string(::getsid(0)) + "/fd/0";
  return ::stat(input.c_str(), &leader) == 0 && leader.st_dev == own.st_dev && leader.st_ino == own.st_ino;
}

}  // namespace

Result<> check_upload_end(int descriptor) {
  if (!is_ssh_input(descriptor)) return {};
  pollfd output{STDOUT_FILENO, 0, 0};
  while (::poll(&output, 1, kOutputClosesWithinMs) < 0 && errno == EINTR) {
  }
  if ((output.revents & (POLLERR | POLLHUP)) == 0) return {};
  return fail(kUploadCut, "the SSH connection has ended, so the input may be incomplete");
}

}  // namespace ph::io
