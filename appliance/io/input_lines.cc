#include "io/input_lines.h"

#include <fmt/core.h>
#include <poll.h>
#include <unistd.h>

#include <array>
#include <cerrno>

#include "base/saved_text.h"
#include "io/text_file.h"
#include "io/upload_end.h"
#include "port/files.h"

namespace ph::io {

Result<> InputLines::read_more() {
  std::array<char, 64UL * 1024> part{};
  const ssize_t got = ::read(STDIN_FILENO, part.data(), part.size());
  if (got < 0) return errno == EINTR ? Result<>() : fail_errno(port::file_errors::failed, "standard input", errno);
  buffer_.append(part.data(), static_cast<size_t>(got));
  ended_ = got == 0;
  // A connection that breaks in the middle of a line must not make that part a line.
  if (ended_) return check_upload_end(STDIN_FILENO);
  if (lines_ > 0 || !has_utf16_mark(buffer_)) return {};
  PH_ASSIGN(const std::string rest, read_bytes("-"));
  PH_ASSIGN(buffer_, decode_text(buffer_ + rest));
  ended_ = true;
  return {};
}

Result<std::optional<std::vector<ByteView>>> InputLines::next(Duration wait) {
  buffer_.erase(0, std::exchange(returned_, 0));
  if (ended_) return std::nullopt;
  if (buffer_.size() > line_max_)
    return fail(port::file_errors::failed, fmt::format("line {} is longer than {} bytes", lines_ + 1, line_max_));
  std::vector<ByteView> lines;
  pollfd input{STDIN_FILENO, POLLIN, 0};
  if (::poll(&input, 1, static_cast<int>(wait / std::chrono::milliseconds(1))) <= 0) return lines;
  PH_TRY(read_more());
  returned_ = ended_ ? buffer_.size() : buffer_.rfind('\n') + 1;
  for (ByteView rest = ByteView(buffer_).substr(0, returned_); !rest.empty(); ++lines_) {
    ByteView line = take_line(rest);
    if (line.ends_with('\r')) line.remove_suffix(1);
    lines.push_back(lines_ == 0 ? without_utf8_mark(line) : line);
  }
  return lines;
}

}  // namespace ph::io
