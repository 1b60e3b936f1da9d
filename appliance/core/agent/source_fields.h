// The trees in which runtimes keep the logs of containers, and the fields of their events: the stream, the names that
// the kubelet writes into the path, and those that Docker writes into a file beside the log. Pure.
//
//   /var/log/pods/NAMESPACE_POD_UID/CONTAINER/0.log
//   /var/log/containers/POD_NAMESPACE_CONTAINER-ID.log
//   /var/lib/docker/containers/ID/ID-json.log
#pragma once

#include <array>
#include <string>

#include "base/bytes.h"
#include "core/agent/line_rules.h"
#include "core/filter/filter.h"

namespace ph::agent {

/// Sets of event::put_field(), by ContainerRecord::Stream.
using SourceFields = std::array<std::string, 3>;

/// Returns the format of a file, or of its rotation, that has one of these paths; otherwise LogFormat::lines. The
/// content never decides, because any program can write a line that looks like a record.
LogFormat format_of_path(ByteView path);

inline constexpr ByteView kDockerConfig = "config.v2.json";
/// Returns the fields `container` and `image` from the text of that file.
std::string docker_fields(ByteView config);

/// `of_docker`: the result of docker_fields(). The masks of `filter`, which may be null, also apply to the values.
SourceFields container_fields(ByteView path, const filter::Filter* filter, ByteView of_docker = {});

/// Returns the sets for lines whose escapes the outputs reverse (codec/event/original_text.h).
SourceFields with_escapes(SourceFields fields);

}  // namespace ph::agent
