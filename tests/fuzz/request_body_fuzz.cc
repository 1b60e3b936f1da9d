// The body of a request to the inputs http and otlp, in each of their formats: an accepted body gives whole lines
// within the limits, and those of a JSON format are JSON.
#include <boost/json.hpp>
#include <cstdint>
#include <cstdlib>
#include <string>

#include "core/intake/body_lines.h"
#include "core/intake/content_encoding.h"
#include "core/intake/json_parts.h"
#include "core/intake/msgpack_lines.h"
#include "core/intake/otlp_logs.h"

namespace {

void need(bool holds) {
  if (!holds) std::abort();
}

constexpr size_t kLineMax = 2000;

void check(ph::ByteView lines, bool json, bool original_strings = false) {
  boost::json::parse_options options;
  options.max_depth = kLineMax;
  options.allow_invalid_utf8 = original_strings;
  const auto repaired = original_strings ? ph::intake::without_half_pairs(lines) : std::nullopt;
  if (repaired) lines = *repaired;
  while (!lines.empty()) {
    const size_t end = lines.find('\n');
    need(end <= kLineMax);
    boost::system::error_code failed;
    if (json) (void)boost::json::parse(lines.substr(0, end), failed, {}, options);
    need(!failed);
    lines.remove_prefix(end + 1);
  }
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using ph::intake::BodyFormat, ph::intake::OtlpEncoding;
  const ph::ByteView body(reinterpret_cast<const char*>(data), size);
  for (const char* encoding : {"deflate", "zstd", "snappy", "lz4"})
    if (const auto plain = ph::intake::find_encoding(encoding)->decode(body, kLineMax)) need(plain->size() <= kLineMax);
  ph::intake::BadRecords records;
  for (const BodyFormat format : {BodyFormat::lines, BodyFormat::ndjson, BodyFormat::json})
    if (const auto lines = ph::intake::body_lines(ph::Slice(nullptr, body), format, kLineMax, records))
      check(lines->view(), format != BodyFormat::lines, true);
  if (const auto lines = ph::intake::msgpack_lines(body, {kLineMax, 100'000}, records)) check(lines->text.view(), true);
  static const auto kNoMatch = ph::filter::Filter::make({{.mask = R"(\b\B)"}}).value();
  const auto plain = ph::intake::body_lines(ph::Slice(nullptr, body), BodyFormat::json, kLineMax, records);
  const auto filtered = ph::intake::filtered_json_lines(ph::Slice(nullptr, body), kLineMax, *kNoMatch, records);
  need(plain.has_value() == filtered.has_value() && (!plain || plain->view() == filtered->text.view()));
  need(ph::count_newlines(records.lines) == records.count - records.lost);
  for (const OtlpEncoding encoding : {OtlpEncoding::protobuf, OtlpEncoding::json})
    if (const auto logs = ph::intake::read_otlp_logs(body, encoding, {kLineMax, 100'000}))
      for (const auto& resource : logs->resources) check(resource.lines, true);
  return 0;
}
