#include "host/helper/stopped_node.h"

#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>

#include "host/helper/body.h"
#include "host/helper/descriptor.h"
#include "io/stopped_store.h"

namespace ph::host {

Result<std::string> read_stopped_store(const std::string& data_dir, uint64_t bytes_max,
                                       const std::function<Result<std::string>(port::KeyedStore&)>& read) {
  const Descriptor result(::memfd_create("posthouse", MFD_CLOEXEC));
  const pid_t child = ::fork();
  if (child < 0) return fail_errno(io::store_errors::failed, "fork", errno);
  if (child == 0) {
    const auto bytes = [&]() -> Result<std::string> {
      PH_ASSIGN(const auto store, io::open_stopped_store(data_dir));
      return read(*store);
    }();
    const std::string text = bytes ? *bytes : bytes.error().to_string();
    const bool written = ::pwrite(result.get(), text.data(), text.size(), 0) == static_cast<ssize_t>(text.size());
    ::_exit(bytes && written ? 0 : 1);
  }
  int status = 0;
  while (::waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  PH_ASSIGN(std::string text, BodyReader::of_file(result.get(), bytes_max).read_all());
  if (status != 0)
    return fail(io::store_errors::failed, "the node does not answer, and its data cannot be read: " + text);
  return text;
}

}  // namespace ph::host
