// Decodes bytes of a source file to lines in UTF-8, each with the end of its bytes in the file. Pure.
//
// A container can write to stderr between the parts of a line on stdout. The lines of such records are decoded only
// when both streams are at a line end, and each one ends at its last record. The first parts of a line can therefore
// lie before the end of the previous line. A read that begins there needs the bytes before it. So does the beginning of
// a file, because a rotation can come between two parts.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/agent/line_rules.h"

namespace ph::agent {

struct SourceBytes {
  ByteView bytes;
  uint64_t position = 0;  // of `bytes` in the file
  Encoding encoding = Encoding::raw;
  LogFormat format = LogFormat::lines;
  size_t line_max = 0;
  ByteView before{};   // ends at `position`; needed if the previous line has `parts_before`, or is unknown
  bool ends = false;   // the file has no further bytes, so a last line needs no newline
  bool hurry = false;  // if the first line is split and its last part is missing, its first parts are a line
};

struct DecodedLines {
  struct Line {
    size_t text_end = 0;        // behind its newline
    size_t source_end = 0;      // in SourceBytes::bytes
    bool parts_before = false;  // a later line has parts before this end
  };
  std::string text;  // each line has a newline
  std::vector<Line> lines;
  bool oversize = false;  // the line of the file behind them is longer than line_max
  bool waits = false;     // the line behind them is split, and its last part is missing
};

DecodedLines decode_lines(const SourceBytes& source);

}  // namespace ph::agent
