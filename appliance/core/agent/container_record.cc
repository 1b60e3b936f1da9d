#include "core/agent/container_record.h"

#include <algorithm>
#include <array>
#include <optional>

#include "codec/event/event_time.h"
#include "codec/json/scan.h"

namespace ph::agent {
namespace {

std::optional<ContainerRecord> read_cri(ByteView line) {
  // "stdout F " and the like have one size, so only the time needs a search.
  constexpr size_t kTag = 8;
  const ByteView time = line.substr(0, line.find(' '));
  line.remove_prefix(time.size());
  if (line.size() <= kTag || line[kTag - 1] != ' ') return std::nullopt;
  const ContainerRecord::Stream stream = stream_named(line.substr(1, kTag - 2));
  const char tag = line[kTag];
  line.remove_prefix(kTag + 1);
  if (line.starts_with(':')) line.remove_prefix(std::min(line.find(' '), line.size()));  // further tags
  if (stream == ContainerRecord::none || (tag != 'P' && tag != 'F') || (!line.empty() && line[0] != ' '))
    return std::nullopt;
  const std::optional<int64_t> time_ns = event::parse_time(time);
  if (!time_ns && !time.contains('T')) return std::nullopt;
  return ContainerRecord{stream, tag == 'P', time_ns, line.substr(line.empty() ? 0 : 1)};
}

std::optional<ContainerRecord> read_docker(ByteView line, std::string& buffer) {
  std::array<JsonMember, 3> members{{{"log"}, {"stream"}, {"time"}}};
  const auto& [log, stream, time] = members;
  if (scan_json(line, members) != JsonCheck::valid || !log.value.starts_with('"')) return std::nullopt;
  ContainerRecord out{.stream = stream_named(between_quotes(stream.value)),
                      .time_ns = event::parse_time(between_quotes(time.value))};
  if (out.stream == ContainerRecord::none) return std::nullopt;
  // Most records have no escape but their newline, and need no copy.
  if (const ByteView text = between_quotes(log.value); text.ends_with("\\n") && text.find('\\') == text.size() - 2) {
    out.text = text.substr(0, text.size() - 2);
    return out;
  }
  buffer.clear();
  append_unescaped(buffer, between_quotes(log.value));
  out.continues = !buffer.ends_with('\n');
  out.text = ByteView(buffer).substr(0, buffer.size() - (out.continues ? 0 : 1));
  return out;
}

}  // namespace

ContainerRecord::Stream stream_named(ByteView name) {
  return name == "stdout" ? ContainerRecord::out : name == "stderr" ? ContainerRecord::err : ContainerRecord::none;
}

ContainerRecord read_container_record(ByteView line, LogFormat format, std::string& buffer) {
  const auto record = format == LogFormat::cri      ? read_cri(line)
                      : format == LogFormat::docker ? read_docker(line, buffer)
                                                    : std::nullopt;
  return record ? *record : ContainerRecord{.text = line};
}

}  // namespace ph::agent
