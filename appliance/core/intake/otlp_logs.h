// The logs of OpenTelemetry (OTLP): each record of an ExportLogsServiceRequest becomes one line of JSON, together with
// its resource and scope. docs/reference/formats.md lists the members. Pure.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "codec/event/line_table.h"
#include "core/intake/errors.h"

namespace ph::intake {

enum class OtlpEncoding : uint8_t { protobuf, json };

struct OtlpLogs {
  struct Resource {
    std::string service;  // the attributes service.name and host.name
    std::string host;
    std::string lines{};
    event::LineTable table{};  // the time of each record, and the field of codec/event/otlp_hints.h
    std::string bad_lines{};   // of records that are too long, and the readable members of malformed ones
    event::LineTable bad_table{};
    uint64_t number = 0;  // in the request, from 1; its parts share it
  };
  std::vector<Resource> resources;  // those with lines of either kind; a large one in several parts
  uint64_t too_long = 0;            // records that are not in `lines`
  uint64_t malformed = 0;           // likewise; also those of a malformed resource or scope
  std::string fault;                // of the first malformed record
};

struct OtlpLimits {
  size_t line_max = 0;
  size_t bytes_max = 0;  // of all lines: each repeats its resource, so a small request can make many bytes
};

/// Returns a value of a resource's records without its secrets; nullopt if it has none. It gets the values that a
/// filter cannot read in the line: bytes, and strings that are no UTF-8.
using OtlpMask = std::function<std::optional<std::string>(const OtlpLogs::Resource&, ByteView value)>;

/// Errors: intake.malformed, intake.too_large.
Result<OtlpLogs> read_otlp_logs(ByteView body, OtlpEncoding encoding, OtlpLimits limits, const OtlpMask& mask = {});

/// Returns an ExportLogsServiceResponse. With `rejected` records it is a partial success.
std::string otlp_response(OtlpEncoding encoding, uint64_t rejected, ByteView reason);
/// Returns a google.rpc.Status, which is the body of a refusal.
std::string otlp_status(OtlpEncoding encoding, ByteView message);

}  // namespace ph::intake
