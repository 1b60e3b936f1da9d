#include "host/helper/stopped_node.h"

#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>

#include "host/helper/body.h"
#include "host/helper/descriptor.h"
#include "io/stopped_store.h"
#include "port/files.h"

namespace ph::host {
namespace {

constexpr int kChildFailed = 1, kChildLacksSpace = 2;

int exit_code_of_child(const Error& why) {
  const bool full =
      why.code == io::store_errors::no_space || why.code == port::file_errors::no_space || why.os_error == ENOSPC;
  return full ? kChildLacksSpace : kChildFailed;
}

}  // namespace

Result<std::string> run_as_node(const std::string& data_dir, uint64_t bytes_max,
                                const std::function<Result<std::string>()>& work) {
  const Descriptor result(::memfd_create("posthouse", MFD_CLOEXEC));
  const pid_t child = ::fork();
  if (child < 0) return fail_errno(io::store_errors::failed, "fork", errno);
  if (child == 0) {
    const auto bytes = [&]() -> Result<std::string> {
      PH_TRY(io::continue_as_owner(data_dir));
      return work();
    }();
    const std::string text = bytes ? *bytes : bytes.error().to_string();
    const bool written = ::pwrite(result.get(), text.data(), text.size(), 0) == static_cast<ssize_t>(text.size());
    ::_exit(!bytes ? exit_code_of_child(bytes.error()) : written ? 0 : kChildFailed);
  }
  int status = 0;
  while (::waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  PH_ASSIGN(std::string text, BodyReader::of_file(result.get(), bytes_max).read_all());
  if (status == 0) return text;
  const bool full = WIFEXITED(status) && WEXITSTATUS(status) == kChildLacksSpace;
  return fail(full ? io::store_errors::no_space : io::store_errors::failed, std::move(text));
}

Result<std::string> read_stopped_store(const std::string& data_dir, uint64_t bytes_max,
                                       const std::function<Result<std::string>(port::KeyedStore&)>& read) {
  auto bytes = run_as_node(data_dir, bytes_max, [&]() -> Result<std::string> {
    PH_ASSIGN(const auto store, io::open_stopped_store(data_dir));
    return read(*store);
  });
  if (!bytes) bytes.error().detail.insert(0, "the node does not answer, and its data cannot be read: ");
  return bytes;
}

}  // namespace ph::host
