#include "core/agent/container_record.h"

#include <algorithm>
#include <array>
#include <boost/json.hpp>
#include <optional>

namespace ph::agent {
namespace {

ContainerRecord::Stream stream_named(ByteView name) {
  return name == "stdout" ? ContainerRecord::out : name == "stderr" ? ContainerRecord::err : ContainerRecord::none;
}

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
  return ContainerRecord{stream, tag == "P", std::string(line)};
}

std::optional<ContainerRecord> read_docker(ByteView line) {
  std::array<unsigned char, 4096> buffer;
  boost::json::monotonic_resource memory(buffer.data(), buffer.size());
  boost::system::error_code failed;
  const boost::json::value parsed = boost::json::parse(line, failed, &memory);
  if (failed || !parsed.is_object()) return std::nullopt;
  const boost::json::value* const log = parsed.get_object().if_contains("log");
  const boost::json::value* const stream = parsed.get_object().if_contains("stream");
  if (!log || !log->is_string() || !stream || !stream->is_string()) return std::nullopt;
  ByteView text = log->get_string();
  ContainerRecord out{stream_named(stream->get_string()), !text.ends_with('\n'), {}};
  if (out.stream == ContainerRecord::none) return std::nullopt;
  if (!out.continues) text.remove_suffix(1);
  for (size_t at = text.find('\n'); at != ByteView::npos; at = text.find('\n')) {
    out.text.append(text.substr(0, at)).append("\\n");
    text.remove_prefix(at + 1);
  }
  out.text.append(text);
  return out;
}

}  // namespace

ContainerRecord read_container_record(ByteView line, LogFormat format) {
  auto record = format == LogFormat::cri ? read_cri(line) : read_docker(line);
  return record ? std::move(*record) : ContainerRecord{.text = std::string(line)};
}

}  // namespace ph::agent
