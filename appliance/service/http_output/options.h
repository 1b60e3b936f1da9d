// Opens an HttpUpstream with the options that the settings define.
#pragma once

#include <memory>

#include "service/events/output_context.h"

namespace ph::relay {

Result<std::unique_ptr<UpstreamOutput>> open_http_output(const OutputContext& context);

}  // namespace ph::relay
