#include "core/agent/conversion_records.h"

#include "base/coding.h"
#include "base/hash.h"
#include "base/stored_records.h"
#include "core/agent/records.h"

namespace ph::agent {

constinit const std::string_view kRulesPrefix = stored::prefix("agent_conversion");
constinit const std::string_view kReadingPrefix = stored::prefix("agent_reading");

namespace {

constexpr char kConversionVersion = stored::version("agent_conversion");

Result<> take_conversion_version(Reader& in) {
  const auto version = in.fixed<uint8_t>();
  if (version == kConversionVersion) return {};
  return fail(version == 0 ? errors::malformed : errors::newer_version, "conversion record");
}

}  // namespace

std::string rules_key(uint64_t id) {
  std::string key(kRulesPrefix);
  put_key(key, id);
  return key;
}

std::string reading_key(StreamId generation) {
  std::string key(kReadingPrefix);
  put_key(key, generation.value);
  return key;
}

uint64_t id_of(const LineRules& rules) {
  return rules == LineRules{} ? 0 : fnv1a(encode(rules));
}

std::string encode(const LineRules& rules) {
  std::string out{kConversionVersion, static_cast<char>(rules.encoding), static_cast<char>(rules.format)};
  put_varint(out, rules.filters.size());
  for (const filter::Rule& rule : rules.filters) {
    for (const std::string* pattern : {&rule.keep, &rule.drop, &rule.mask}) put_sized(out, *pattern);
    put_fixed<uint8_t>(out, rule.replace.has_value());
    if (rule.replace) put_sized(out, *rule.replace);
  }
  return out;
}

std::string encode(const ReadingRecord& record) {
  std::string out(1, kConversionVersion);
  put_sized(out, record.path);
  put_fixed<uint64_t>(out, record.rules);
  put_fixed<uint8_t>(out, record.complete);
  std::vector<ReadingRecord::Pin> pins = record.pins;
  if (const FileFacts& facts = record.facts; facts != FileFacts{})
    pins.push_back({'\0' + facts.fields, facts.old_end, static_cast<uint64_t>(facts.old_time_ns)});
  put_varint(out, pins.size());
  for (const ReadingRecord::Pin& pin : pins) {
    put_sized(out, pin.target);
    put_varint(out, pin.until);
    put_fixed<uint64_t>(out, pin.rules);
  }
  return out;
}

Result<LineRules> decode_rules(ByteView value) {
  Reader in(value);
  PH_TRY(take_conversion_version(in));
  LineRules out;
  out.encoding = static_cast<Encoding>(in.fixed<uint8_t>());
  out.format = static_cast<LogFormat>(in.fixed<uint8_t>());
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    filter::Rule& rule = out.filters.emplace_back();
    for (std::string* pattern : {&rule.keep, &rule.drop, &rule.mask}) *pattern = in.sized();
    if (in.fixed<uint8_t>() != 0) rule.replace = in.sized();
  }
  if (!in.ok() || !in.at_end() || out.encoding > Encoding::utf16be || out.format > LogFormat::docker)
    return fail(errors::malformed, "rules record");
  return out;
}

Result<ReadingRecord> decode_reading(ByteView value) {
  Reader in(value);
  PH_TRY(take_conversion_version(in));
  ReadingRecord out;
  out.path = in.sized();
  out.rules = in.fixed<uint64_t>();
  out.complete = in.fixed<uint8_t>() != 0;
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left)
    out.pins.push_back({std::string(in.sized()), in.varint(), in.fixed<uint64_t>()});
  if (!in.ok() || !in.at_end()) return fail(errors::malformed, "reading record");
  if (!out.pins.empty() && out.pins.back().target.starts_with('\0')) {
    const ReadingRecord::Pin& last = out.pins.back();
    out.facts = {last.target.substr(1), last.until, static_cast<int64_t>(last.rules)};
    out.pins.pop_back();
  }
  return out;
}

}  // namespace ph::agent
