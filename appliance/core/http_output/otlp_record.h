// Makes the OTLP record that a line of the OTLP input (core/intake/otlp_logs.h) once was. Pure.
//
// The caller must know that the line is a record: any sender can write a line of this shape, and choose its resource.
//
// It reads the text of the line itself: a document of Boost.JSON rounds doubles, and merges equal keys.
#pragma once

#include <cstdint>
#include <string>

#include "base/bytes.h"

namespace ph::post {

class RestoredRecord {
 public:
  /// Returns false unless a record can hold each member of the line. `hints`: codec/event/otlp_hints.h; may be empty.
  /// Both must stay valid for as long as this object. `time_ns` replaces the record's time unless it is 0.
  bool read(ByteView line, ByteView hints, uint64_t time_ns);

  // The fields of a ResourceLogs and a ScopeLogs without their lists, and those of the LogRecord.
  std::string resource;
  std::string scope;
  std::string fields;
  bool has_uid = false;
  bool has_time = false;  // either of both

 private:
  // The end of the previous line, and its hints. The next line usually has the same scope and resource.
  ByteView shared_text_;
  ByteView shared_hints_;
  std::string scratch_;
};

}  // namespace ph::post
