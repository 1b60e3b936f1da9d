#include "core/agent/source_fields.h"

#include <re2/re2.h>

#include "codec/event/line_table.h"
#include "codec/event/original_text.h"
#include "codec/json/scan.h"
#include "core/agent/container_record.h"

namespace ph::agent {

LogFormat format_of_path(ByteView path) {
  // A pod may mount a tree anywhere, so either its directory has the usual name, or its ids have their whole length.
  static const RE2 of_kubelet(
      R"((?:/pods/[^/_]+_[^/_]+_[^/_]+|/[^/_]+_[^/_]+_[0-9a-f-]{32,36})/[^/_]+/\d+\.log[^/]*$|)"
      R"((?:/containers/[^/_]+_[^/_]+_[^/_]+-[0-9a-f]{12,}|/[^/_]+_[^/_]+_[^/_]+-[0-9a-f]{64})\.log[^/]*$)",
      RE2::Latin1);
  static const RE2 of_docker(R"(/([0-9a-f]+)/([0-9a-f]+)-json\.log[^/]*$)", RE2::Latin1);
  const re2::StringPiece text(path.data(), path.size());
  if (std::string directory, id; RE2::PartialMatch(text, of_docker, &directory, &id) && directory == id)
    return LogFormat::docker;
  return RE2::PartialMatch(text, of_kubelet) ? LogFormat::cri : LogFormat::lines;
}

std::string docker_fields(ByteView config) {
  constexpr size_t kValueMax = 512;
  std::array<JsonMember, 2> outer{{{"Name"}, {"Config"}}};
  std::array<JsonMember, 1> inner{{{"Image"}}};
  if (scan_json(config, outer) != JsonCheck::valid) return {};
  if (scan_json(outer[1].value, inner) != JsonCheck::valid) inner[0].value = {};
  std::string name, image, out;
  append_unescaped(name, between_quotes(outer[0].value));
  append_unescaped(image, between_quotes(inner[0].value));
  event::put_field(out, "container", ByteView(name).substr(name.starts_with('/') ? 1 : 0, kValueMax));
  event::put_field(out, "image", ByteView(image).substr(0, kValueMax));
  return out;
}

SourceFields container_fields(ByteView path, const filter::Filter* filter, ByteView of_docker) {
  // Names in Kubernetes have no underscore. The directory above is free, because a pod may mount it anywhere.
  static const RE2 in_pods(R"((?:^|/)([^/_]+)_([^/_]+)_[^/_]+/([^/_]+)/\d+\.log[^/]*$)", RE2::Latin1);
  static const RE2 in_containers(R"((?:^|/)([^/_]+)_([^/_]+)_([^/_]+)-[0-9a-f]+\.log[^/]*$)", RE2::Latin1);
  const auto put = [filter](std::string& to, ByteView name, ByteView value) {
    const auto masked = filter && !value.empty() ? filter->mask(value).masked : std::nullopt;
    event::put_field(to, name, masked ? *masked : value);
  };
  const re2::StringPiece text(path.data(), path.size());
  std::string name_space, pod, container, shared;
  if (RE2::PartialMatch(text, in_pods, &name_space, &pod, &container) ||
      RE2::PartialMatch(text, in_containers, &pod, &name_space, &container)) {
    put(shared, "namespace", name_space);
    put(shared, "pod", pod);
    put(shared, "container", container);
  }
  event::for_each_field(of_docker, [&](ByteView name, ByteView value) {
    if (name != "container" || container.empty()) put(shared, name, value);
  });
  SourceFields out{shared, shared, shared};
  for (size_t stream = 0; stream < out.size(); ++stream) put(out[stream], kStreamField, kStreamNames[stream]);
  return out;
}

SourceFields with_escapes(SourceFields fields) {
  for (std::string& set : fields) event::put_field(set, event::kEscapedField, event::kBackslashEscapes);
  return fields;
}

}  // namespace ph::agent
