#include "host/archive/output_file.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>

#include "io/write_all.h"
#include "port/files.h"

namespace ph::host {
namespace {

std::unexpected<Error> output_failure(const std::string& path) {
  const int reason = errno;
  return fail_errno(reason == ENOSPC ? port::file_errors::no_space : port::file_errors::failed,
                    path.empty() ? "standard output" : path, reason);
}

}  // namespace

Result<std::unique_ptr<OutputFile>> OutputFile::open(const std::string& path) {
  std::unique_ptr<OutputFile> out(new OutputFile);
  if (path == "-") return out;
  out->path_ = path;
  // A file that is there already may belong to another user, and it would keep its owner and its mode.
  const std::string fresh = path + ".new";
  ::unlink(fresh.c_str());
  out->file_ = Descriptor(::open(fresh.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!out->file_.open()) return output_failure(path);
  return out;
}

OutputFile::~OutputFile() {
  if (file_.open()) ::unlink((path_ + ".new").c_str());
}

Result<> OutputFile::write(std::string_view bytes) {
  const int to = path_.empty() ? STDOUT_FILENO : file_.get();
  if (!io::write_all(to, bytes)) return output_failure(path_);
  return {};
}

Result<> OutputFile::finish() {
  if (path_.empty()) return {};
  if (::fsync(file_.get()) != 0 || ::rename((path_ + ".new").c_str(), path_.c_str()) != 0) return output_failure(path_);
  file_ = Descriptor();
  return {};
}

}  // namespace ph::host
