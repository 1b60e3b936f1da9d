// The inputs that receive HTTP requests (request_server.h).
#pragma once

#include "service/events/line_server.h"

namespace ph::relay {

/// POST /events/CATEGORY, with lines or JSON.
Result<std::unique_ptr<LineServer>> open_http_input(const LineServerContext& context);
/// POST /v1/logs, with the logs of OpenTelemetry as protobuf or JSON.
Result<std::unique_ptr<LineServer>> open_otlp_input(const LineServerContext& context);

}  // namespace ph::relay
