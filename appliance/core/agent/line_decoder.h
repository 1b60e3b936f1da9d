// Decodes bytes of a source file to lines in UTF-8, each with the end of its bytes in the file. Pure.
//
// A container can write to stderr between the parts of a line on stdout. The lines of such records are decoded only
// when both streams are at a line end, and each one ends at its last record. The first parts of a line can therefore
// lie before the end of the previous line. A read that begins there needs the bytes before it. So does the beginning of
// a file, because a rotation can come between two parts. Such a line belongs to the file of its first part.
#pragma once

#include <array>
#include <cstdint>
#include <list>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/agent/container_record.h"
#include "core/agent/line_rules.h"

namespace ph::agent {

struct SourceBytes {
  ByteView bytes;
  uint64_t position = 0;  // of `bytes` in the file
  Encoding encoding = Encoding::raw;
  LogFormat format = LogFormat::lines;
  size_t line_max = 0;
  ByteView before{};         // ends at `position`; needed if the previous line has `parts_before`, or is unknown
  bool ends = false;         // the file has no further bytes, so a last line needs no newline
  bool hurry = false;        // if the first line is split and its last part is missing, its first parts are a line
  bool has_filters = false;  // the rest of such a line then needs those parts, because a secret may span both
  ByteView next{};           // the beginning of the next file of the log, if `bytes` reach the end of this one
  std::array<uint64_t, 2> joined_until{};  // by stream: the previous file has made a line of the records up to here
};

/// Texts that are no part of the source. They keep their addresses when the object moves.
class KeptTexts {
 public:
  ByteView keep(ByteView text);

 private:
  std::list<std::vector<char>> chunks_;
};

struct DecodedLines {
  struct Line {
    ByteView text;                     // without the newline at its end; a part of the source, or of `kept`
    size_t source_end = 0;             // in SourceBytes::bytes
    std::optional<int64_t> time_ns{};  // of its first record
    ContainerRecord::Stream stream = ContainerRecord::none;
    bool parts_before = false;  // a later line has parts before this end
    bool open = false;          // its last part is missing
    ByteView earlier{};         // with `has_filters`: the text of the open lines that it continues
  };
  KeptTexts kept;
  std::vector<Line> lines;
  bool oversize = false;                   // the line of the file behind them is longer than line_max
  bool waits = false;                      // the line behind them is split, and its last part is missing
  size_t passed = 0;                       // bytes at the beginning that have only records of SourceBytes::joined_until
  std::array<uint64_t, 2> joined_until{};  // by stream: a line has the records of `next` up to here
};

/// Returns true if these last bytes of a file end within a split line.
bool ends_within_line(ByteView last_bytes, LogFormat format);

DecodedLines decode_lines(const SourceBytes& source);
/// Returns the lines of this file that end in `before`, with their ends in it.
DecodedLines decode_lines_before(const SourceBytes& source);

}  // namespace ph::agent
