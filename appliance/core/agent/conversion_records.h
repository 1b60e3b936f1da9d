// Records of the agent about the conversion of lines (service/agent/conversions.h). Pure.
//
//   a/d/ <8 id, big-endian>    rules, version 1. The id is the hash of the value; the id 0 stands for LineRules{}
//     u8 version; u8 encoding; u8 format; varint number of filters, each: sized keep, drop and mask; u8 1 and the sized
//     replacement, or u8 0
//   a/r/ <8 generation id>     reading, version 1. A generation without this record has LineRules{}
//     u8 version; sized path; u64 id of the rules; u8 1 if the pins are complete; varint number of pins, each: sized
//     target, varint until, u64 id of its rules.
//     FileFacts have the form of a last pin, with a name that no target has: a zero byte
//     and the fields in place of the target, old_end, and old_time_ns
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "base/result.h"
#include "core/agent/line_rules.h"

namespace ph::agent {

extern const std::string_view kRulesPrefix;
extern const std::string_view kReadingPrefix;

/// The facts that the agent has learned when it first saw a file. They become parts of events, so they must be the
/// same when a line is read again, although the file may have changed and its container may be gone.
struct FileFacts {
  std::string fields;       // of docker_fields()
  uint64_t old_end = 0;     // the lines up to here are much older than the agent,
  int64_t old_time_ns = 0;  // and have this modification time as their own time
  bool operator==(const FileFacts&) const = default;
};

struct ReadingRecord {
  /// A target may have got the lines below `until`, converted by these rules.
  struct Pin {
    std::string target;
    uint64_t until = 0;
    uint64_t rules = 0;
    bool operator==(const Pin&) const = default;
  };
  std::string path;       // by which the file was selected, without the suffix of a rotation
  uint64_t rules = 0;     // of the run that wrote the record
  bool complete = false;  // written at a stop: no target has lines behind its pins
  std::vector<Pin> pins;  // ascending for each target
  FileFacts facts{};
  bool operator==(const ReadingRecord&) const = default;
};

std::string rules_key(uint64_t id);
std::string reading_key(StreamId generation);
uint64_t id_of(const LineRules& rules);
std::string encode(const LineRules& rules);
std::string encode(const ReadingRecord& record);
/// Errors of both: agent.malformed, agent.newer_version.
Result<LineRules> decode_rules(ByteView value);
Result<ReadingRecord> decode_reading(ByteView value);

}  // namespace ph::agent
