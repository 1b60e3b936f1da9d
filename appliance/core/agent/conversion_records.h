// Records of the agent about the conversion of lines (service/agent/conversions.h). Pure.
//
//   a/d/ <8 id, big-endian>    rules, version 1. The id is the hash of the value; the id 0 stands for LineRules{}
//     u8 version; u8 encoding; u8 format; varint number of filters, each: sized keep, drop and mask; u8 1 and the sized
//     replacement, or u8 0
//   a/r/ <8 generation id>     reading, version 1. A generation without this record has LineRules{}
//     u8 version; sized path; u64 id of the rules; u8 1 if the pins are complete; varint number of pins, each: sized
//     target, varint until, u64 id of its rules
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
