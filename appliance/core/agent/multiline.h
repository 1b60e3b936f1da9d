// Events of several lines: a line that matches a pattern begins an event, and the following lines belong to it, like in
// a stack trace. Pure. The pattern (RE2 syntax, on bytes) is matched at the beginning of a line, in its first kLookMax
// bytes, in linear time.
//
// An event is complete when the next one begins, when a limit is reached, or when the caller reports that nothing
// follows. It is sent as one line, with newlines as "\n" and backslashes as "\\", as in LSD's files. A single line of
// JSON is sent unchanged. Each stream of a container is joined alone (service/agent/docs/reading.md).
#pragma once

#include <cstddef>
#include <memory>
#include <string>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"
#include "core/agent/line_decoder.h"

namespace ph::agent {

struct MultilineOptions {
  std::string start;
  size_t lines_max = 1000;
  size_t bytes_max = 64 * 1024;  // at most limits::kBlockBytesMax
  Duration timeout = std::chrono::seconds(1);
};

class Multiline {
 public:
  static constexpr size_t kLookMax = 512;

  ~Multiline();
  /// Errors: agent.bad_pattern.
  static Result<std::shared_ptr<const Multiline>> make(MultilineOptions options);

  /// Replaces the lines, which were decoded from `source`, by their complete events, in the order of their last lines.
  /// `last`: no further line belongs to any event. `overdue`: nor to one for which complete events wait. Returns true
  /// if complete events wait for an open one of another stream.
  bool join(DecodedLines& decoded, const SourceBytes& source, bool last, bool overdue = false) const;
  const MultilineOptions& options() const { return options_; }

 private:
  struct Pattern;
  class Joiner;
  Multiline(MultilineOptions options, std::unique_ptr<Pattern> start);
  bool begins(ByteView line) const;
  MultilineOptions options_;
  std::unique_ptr<Pattern> start_;
};

/// Returns false if the event is sent as it is.
bool needs_escapes(ByteView event);
void append_escaped(std::string& out, ByteView bytes);
/// Returns the event that was sent as this line.
std::string unescaped(ByteView line);

}  // namespace ph::agent
