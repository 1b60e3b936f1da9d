// InputLines: the lines of standard input as they arrive, for a command at the end of a pipe.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"

namespace ph::io {

class InputLines {
 public:
  explicit InputLines(size_t line_max) : line_max_(line_max) {}

  /// Waits up to `wait`, and returns the lines that are complete, without their CR LF or LF. They are valid until the
  /// next call. A byte order mark is dropped, and UTF-16 is converted. Returns nullopt at the end. Errors: file.*
  Result<std::optional<std::vector<ByteView>>> next(Duration wait);

 private:
  Result<> read_more();

  size_t line_max_;
  std::string buffer_;
  size_t returned_ = 0;  // bytes of buffer_
  size_t lines_ = 0;
  bool ended_ = false;
};

}  // namespace ph::io
