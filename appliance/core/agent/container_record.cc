#include "core/agent/container_record.h"

#include <algorithm>
#include <array>
#include <optional>

#include "codec/event/event_time.h"
#include "codec/json/scan.h"

namespace ph::agent {
namespace {

std::optional<ContainerRecord> read_cri(ByteView line) {
  const auto word = [&line] {
    const ByteView first = line.substr(0, line.find(' '));
    line.remove_prefix(std::min(first.size() + 1, line.size()));
    return first;
  };
  const ByteView time = word();
  const ContainerRecord::Stream stream = stream_named(word());
  const ByteView tags = word(), tag = tags.substr(0, tags.find(':'));
  if (!time.contains('T') || stream == ContainerRecord::none || (tag != "P" && tag != "F")) return std::nullopt;
  return ContainerRecord{stream, tag == "P", event::parse_time(time), line};
}

std::optional<ContainerRecord> read_docker(ByteView line, std::string& buffer) {
  std::array<JsonMember, 3> members{{{"log"}, {"stream"}, {"time"}}};
  const auto& [log, stream, time] = members;
  if (scan_json(line, members) != JsonCheck::valid || !log.value.starts_with('"')) return std::nullopt;
  ContainerRecord out{.stream = stream_named(between_quotes(stream.value)),
                      .time_ns = event::parse_time(between_quotes(time.value))};
  if (out.stream == ContainerRecord::none) return std::nullopt;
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
