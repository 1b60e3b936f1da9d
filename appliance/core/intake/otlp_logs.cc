// The numbers of fields are those of logs.proto, resource.proto and common.proto in opentelemetry-proto.
#include "core/intake/otlp_logs.h"

#include <fmt/core.h>

#include <cmath>
#include <protozero/pbf_reader.hpp>
#include <protozero/pbf_writer.hpp>
#include <utility>

#include "base/base64.h"
#include "base/json_text.h"
#include "base/utf8.h"
#include "codec/event/event_time.h"
#include "codec/event/otlp_hints.h"
#include "core/intake/bad_records.h"
#include "core/intake/line_parts.h"
#include "core/intake/otlp_json.h"

namespace ph::intake {
namespace {

using Wire = protozero::pbf_wire_type;
using event::OtlpType;

constexpr uint32_t sized_field(uint32_t number) {
  return protozero::tag_and_type(number, Wire::length_delimited);
}
constexpr uint32_t varint_field(uint32_t number) {
  return protozero::tag_and_type(number, Wire::varint);
}
constexpr uint32_t fixed64_field(uint32_t number) {
  return protozero::tag_and_type(number, Wire::fixed64);
}

struct TooDeep : protozero::exception {
  const char* what() const noexcept override { return "values are nested too deeply"; }
};

/// A record, scope or resource whose text exceeds kTextMax. Its conversion ends there.
struct TooLong : protozero::exception {};
constexpr size_t kTextMax = BadRecords::kRecordBytesMax;

ByteView within_bound(ByteView bytes) {
  if (bytes.size() > kTextMax) throw TooLong();
  return bytes;
}

void append_text(std::string& out, ByteView text) {
  if (!append_json_string_within(out, text, kTextMax)) throw TooLong();
}

ByteView bytes_of(protozero::pbf_reader& in) {
  const protozero::data_view view = in.get_view();
  return {view.data(), view.size()};
}

/// Visits each text or message with this number. Other fields are skipped, as newer versions of the protocol require.
template <class Visit>
void for_each_field(ByteView message, uint32_t number, const Visit& visit) {
  for (protozero::pbf_reader in(message.data(), message.size()); in.next(number, Wire::length_delimited);)
    visit(bytes_of(in));
}

ByteView last_field(ByteView message, uint32_t number) {
  ByteView out;
  for_each_field(message, number, [&](ByteView value) { out = value; });
  return out;
}

void begin_json_member(std::string& out, ByteView name) {
  if (out.back() != '{') out.push_back(',');
  append_text(out, name);
  out.push_back(':');
}

void append_text_member(std::string& out, ByteView name, ByteView text) {
  if (text.empty()) return;
  begin_json_member(out, name);
  append_text(out, text);
}

void append_number_member(std::string& out, ByteView name, uint64_t number) {
  if (number == 0) return;
  begin_json_member(out, name);
  out += std::to_string(number);
}

void append_time_member(std::string& out, ByteView name, uint64_t nanoseconds) {
  constexpr uint64_t kOfSecond = 1'000'000'000;
  if (nanoseconds == 0) return;
  begin_json_member(out, name);
  append_rfc3339(out += '"', std::chrono::sys_seconds(std::chrono::seconds(nanoseconds / kOfSecond)),
                 static_cast<uint32_t>(nanoseconds % kOfSecond), 9);
  out.push_back('"');
}

/// Accompanies the values of one record, scope or resource.
struct ValueContext {
  const OtlpMask& mask;
  const OtlpLogs::Resource& resource;
  std::string types{};

  void note(OtlpType type) { types.push_back(static_cast<char>(type)); }
  std::string masked(ByteView value) const {
    std::optional<std::string> changed = mask ? mask(resource, value) : std::nullopt;
    return changed ? std::move(*changed) : std::string(value);
  }
};

void append_any_value(std::string& out, ByteView value, int depth, ValueContext& values);

/// Appends the KeyValue messages with this number as one object.
void append_pairs(std::string& out, ByteView message, uint32_t number, int depth, ValueContext& values) {
  out.push_back('{');
  for_each_field(message, number, [&](ByteView pair) {
    begin_json_member(out, last_field(pair, 1));
    append_any_value(out, last_field(pair, 2), depth + 1, values);
  });
  out.push_back('}');
}

void append_pairs_member(std::string& out, ByteView name, ByteView message, uint32_t number, ValueContext& values) {
  if (last_field(message, number).data() == nullptr) return;
  begin_json_member(out, name);
  append_pairs(out, message, number, 0, values);
}

void append_double(std::string& out, double value) {
  if (std::isfinite(value))
    out += fmt::format("{}", value);
  else
    append_json_string(out, std::isnan(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity");
}

/// Returns false, without taking the field, if it is no member of AnyValue.
bool append_value_field(std::string& out, protozero::pbf_reader& in, int depth, ValueContext& values) {
  switch (in.tag_and_type()) {
    case sized_field(1):
      if (const ByteView text = within_bound(bytes_of(in)); is_utf8(text))
        append_text(out, text);
      else
        append_text(out, values.masked(text));
      values.note(OtlpType::plain);
      return true;
    case varint_field(2):
      out += in.get_uint64() != 0 ? "true" : "false";
      values.note(OtlpType::plain);
      return true;
    case varint_field(3):
      out += std::to_string(in.get_int64());
      values.note(OtlpType::plain);
      return true;
    case fixed64_field(4):
      append_double(out, in.get_double());
      values.note(OtlpType::real);
      return true;
    case sized_field(5):
      out.push_back('[');
      for_each_field(bytes_of(in), 1, [&](ByteView element) {
        if (out.back() != '[') out.push_back(',');
        append_any_value(out, element, depth + 1, values);
      });
      out.push_back(']');
      return true;
    case sized_field(6):
      append_pairs(out, bytes_of(in), 1, depth, values);
      return true;
    case sized_field(7):
      append_text(out, security::base64_encode(values.masked(within_bound(bytes_of(in)))));
      values.note(OtlpType::bytes);
      return true;
    default:
      return false;
  }
}

void append_any_value(std::string& out, ByteView value, int depth, ValueContext& values) {
  if (depth > event::kOtlpDepthMax) throw TooDeep();
  within_bound(out);
  for (protozero::pbf_reader in(value.data(), value.size()); in.next(); in.skip())
    if (append_value_field(out, in, depth, values)) return;
  out += "null";
  const bool absent = value.data() == nullptr, body = depth == 0;
  values.note(absent == body ? OtlpType::plain : absent ? OtlpType::absent : OtlpType::empty);
}

/// The fields of a LogRecord that are numbers.
struct RecordNumbers {
  uint64_t time = 0;
  uint64_t observed_time = 0;
  uint32_t severity = 0;
  uint32_t dropped_attributes = 0;
  uint32_t flags = 0;
};

RecordNumbers numbers_of(ByteView record) {
  RecordNumbers out;
  for (protozero::pbf_reader in(record.data(), record.size()); in.next();) switch (in.tag_and_type()) {
      case fixed64_field(1):
        out.time = in.get_fixed64();
        break;
      case fixed64_field(11):
        out.observed_time = in.get_fixed64();
        break;
      case varint_field(2):
        out.severity = in.get_uint32();
        break;
      case varint_field(7):
        out.dropped_attributes = in.get_uint32();
        break;
      case protozero::tag_and_type(8, Wire::fixed32):
        out.flags = in.get_fixed32();
        break;
      default:
        in.skip();
    }
  return out;
}

/// Appends the object of a record without its closing brace. Returns its time; 0: it has none.
uint64_t append_record(std::string& out, ByteView record, ValueContext& values) {
  const RecordNumbers numbers = numbers_of(record);
  out.push_back('{');
  append_time_member(out, "time", numbers.time);
  append_time_member(out, "observed_time", numbers.observed_time);
  append_text_member(out, "severity", last_field(record, 3));
  append_number_member(out, "severity_number", numbers.severity);
  append_text_member(out, "event_name", last_field(record, 12));
  begin_json_member(out, "body");
  append_any_value(out, last_field(record, 5), 0, values);
  append_pairs_member(out, "attributes", record, 6, values);
  append_number_member(out, "dropped_attributes", numbers.dropped_attributes);
  append_text_member(out, "trace_id", to_hex(within_bound(last_field(record, 9))));
  append_text_member(out, "span_id", to_hex(within_bound(last_field(record, 10))));
  append_number_member(out, "flags", numbers.flags);
  return numbers.time != 0 ? numbers.time : numbers.observed_time;
}

/// Returns the members of a scope or resource for the end of a line, beginning with a comma; empty if it has none.
std::string scope_text(ByteView scope_logs, ValueContext& values) {
  const ByteView scope = last_field(scope_logs, 1);
  std::string out = R"(,"scope":{)";
  append_text_member(out, "name", last_field(scope, 1));
  append_text_member(out, "version", last_field(scope, 2));
  append_pairs_member(out, "attributes", scope, 3, values);
  append_text_member(out, "schema_url", last_field(scope_logs, 3));
  return out.back() == '{' ? "" : out + "}";
}

std::string resource_text(ByteView resource_logs, ValueContext& values) {
  std::string out = "}";  // stands for the members of the record
  append_pairs_member(out, "resource", last_field(resource_logs, 1), 1, values);
  append_text_member(out, "resource_schema_url", last_field(resource_logs, 3));
  return out.substr(1);
}

std::string text_attribute(ByteView resource, ByteView key) {
  ByteView out;
  for_each_field(resource, 1, [&](ByteView pair) {
    if (last_field(pair, 1) == key) out = last_field(last_field(pair, 2), 1);
  });
  return std::string(within_bound(out));
}

/// The part of each line that comes from a scope or a resource.
struct SharedPart {
  std::string text;
  std::string hints;
  std::string fault;  // empty: it is well-formed
  bool too_long = false;
};

/// `number`: of the field dropped_attributes_count.
std::string hints_of(ByteView message, uint32_t number, const ValueContext& values) {
  event::OtlpHints hints{.types = values.types};
  for (protozero::pbf_reader in(message.data(), message.size()); in.next(number, Wire::varint);)
    hints.dropped_attributes = in.get_uint32();
  std::string out;
  event::put_otlp_hints(out, hints);
  return out;
}

class LogsReader {
 public:
  LogsReader(OtlpEncoding encoding, OtlpLimits limits, const OtlpMask& mask)
      : encoding_(encoding), limits_(limits), values_{mask, current_} {}

  Result<OtlpLogs> read(ByteView request) {
    try {
      for_each_field(request, 1, [this](ByteView resource_logs) { read_resource(resource_logs); });
    } catch (const protozero::exception& fault) {
      return fail(errors::malformed, fmt::format("no valid protobuf after {} records: {}", records_, fault.what()));
    }
    if (bytes_ > limits_.bytes_max) return too_many_line_bytes(limits_.bytes_max);
    return std::move(logs_);
  }

 private:
  /// The translation from JSON leaves its reason in front of an invalid message.
  std::string take_json_fault(ByteView& message) const {
    if (encoding_ != OtlpEncoding::json || !message.starts_with('\x07')) return {};
    Reader in(message.substr(1));
    const ByteView reason = in.sized();
    message = in.rest();
    return std::string(reason);
  }

  /// Runs `convert`, which reads `message`. Returns the reason if that is malformed.
  std::string fault_of(ByteView message, ByteView kind, bool& too_long, const auto& convert) {
    too_long = false;
    if (std::string fault = take_json_fault(message); !fault.empty()) return fault;
    if (bytes_ > limits_.bytes_max) return {};
    values_.types.clear();
    try {
      convert();
      return {};
    } catch (const TooLong&) {
      too_long = true;
      return {};
    } catch (const protozero::exception& fault) {
      bytes_ += 512;  // limits their number: millions of exceptions would stall the node
      return fmt::format("{} {} is not valid: {}", kind, records_ + 1, fault.what());
    }
  }

  void read_resource(ByteView resource_logs) {
    const ByteView message = last_field(resource_logs, 1);
    current_ = {.service = {}, .host = {}, .number = current_.number + 1};
    resource_.fault = fault_of(message, "the resource of record", resource_.too_long, [&] {
      current_.service = text_attribute(message, "service.name");
      current_.host = text_attribute(message, "host.name");
      resource_.text = resource_text(resource_logs, values_);
      resource_.hints = hints_of(message, 2, values_);
    });
    for_each_field(resource_logs, 2, [this](ByteView scope_logs) { read_scope(scope_logs); });
    if (!current_.lines.empty() || !current_.bad_lines.empty()) end_part();
  }

  void end_part() {
    if (current_.lines.size() >= kPartBytes) current_.lines.shrink_to_fit();
    logs_.resources.push_back(std::exchange(
        current_, OtlpLogs::Resource{.service = current_.service, .host = current_.host, .number = current_.number}));
    bytes_ += sizeof(OtlpLogs::Resource) + current_.service.size() + current_.host.size();
  }

  void read_scope(ByteView scope_logs) {
    const ByteView message = last_field(scope_logs, 1);
    scope_.fault = fault_of(message, "the scope of record", scope_.too_long, [&] {
      scope_.text = scope_text(scope_logs, values_);
      scope_.hints = hints_of(message, 4, values_);
    });
    if (!scope_.fault.empty()) scope_ = {"", hints_of({}, 4, {values_.mask, current_}), std::move(scope_.fault)};
    for_each_field(scope_logs, 2, [this](ByteView record) { read_record(record); });
  }

  /// The resource selects the filters, so a record of a malformed one is not even kept as a bad line.
  void read_record(ByteView record) {
    if (bytes_ > limits_.bytes_max) return;
    const std::string invalid = take_json_fault(record);
    uint64_t time = 0;
    line_.clear();
    std::string fault = resource_.fault;
    bool too_long = resource_.too_long || scope_.too_long;
    if (fault.empty() && !too_long)
      fault = fault_of(record, "record", too_long, [&] { time = append_record(line_, record, values_); });
    const bool readable = fault.empty() && !too_long && (invalid.empty() || !record.empty());
    if (fault.empty()) fault = scope_.fault.empty() ? invalid : scope_.fault;
    ++records_;
    if (readable) line_.append(scope_.text).append(resource_.text).push_back('}');
    if (fault.empty() && !too_long && line_.size() <= limits_.line_max)
      return add_line(current_.lines, current_.table, time, 1);
    ++(fault.empty() ? logs_.too_long : logs_.malformed);
    if (logs_.fault.empty()) logs_.fault = std::move(fault);
    if (readable && line_.size() <= BadRecords::kRecordBytesMax)
      add_line(current_.bad_lines, current_.bad_table, time, kLetterWeight);
    else if (readable)
      bytes_ += scope_.text.size() + resource_.text.size();  // limits the work for many records of a large resource
  }

  void add_line(std::string& lines, event::LineTable& table, uint64_t time, size_t weight) {
    const size_t size = line_.size() + 1, table_before = table.memory();
    lines.append(line_).push_back('\n');
    hints_.clear();
    fields_.clear();
    event::put_otlp_hints(hints_, {.types = values_.types});
    event::put_field(fields_, event::kOtlpField, hints_.append(scope_.hints).append(resource_.hints));
    table.add(size, size, {time <= INT64_MAX ? static_cast<int64_t>(time) : 0, fields_});
    bytes_ += weight * size + table.memory() - table_before;
    if (lines.size() >= kPartBytes) end_part();
  }

  const OtlpEncoding encoding_;
  const OtlpLimits limits_;
  OtlpLogs::Resource current_;
  ValueContext values_;
  SharedPart resource_, scope_;
  std::string line_, hints_, fields_;  // keep their memory for the next record
  OtlpLogs logs_;
  size_t records_ = 0;
  size_t bytes_ = 0;
};

}  // namespace

Result<OtlpLogs> read_otlp_logs(ByteView body, OtlpEncoding encoding, OtlpLimits limits, const OtlpMask& mask) {
  if (encoding == OtlpEncoding::protobuf) return LogsReader(encoding, limits, mask).read(body);
  PH_ASSIGN(const std::string request, otlp_json_to_protobuf(body));
  return LogsReader(encoding, limits, mask).read(request);
}

std::string otlp_response(OtlpEncoding encoding, uint64_t rejected, ByteView reason) {
  std::string out;
  if (encoding == OtlpEncoding::json) {
    if (rejected == 0) return "{}";
    out = fmt::format(R"({{"partialSuccess":{{"rejectedLogRecords":"{}","errorMessage":)", rejected);
    append_json_string(out, reason);
    return out + "}}";
  }
  if (rejected == 0) return out;
  std::string partial;
  protozero::pbf_writer fields(partial);
  fields.add_uint64(1, rejected);
  fields.add_string(2, reason.data(), reason.size());
  protozero::pbf_writer(out).add_message(1, partial);
  return out;
}

std::string otlp_status(OtlpEncoding encoding, ByteView message) {
  std::string out;
  if (encoding == OtlpEncoding::protobuf) {
    protozero::pbf_writer(out).add_string(2, message.data(), message.size());
    return out;
  }
  out.push_back('{');
  append_text_member(out, "message", message);
  return out + "}";
}

}  // namespace ph::intake
