// The output with protocol = "syslog": messages of RFC 5424 with octet counting, over TCP (RFC 6587) or TLS (RFC 5425).
#pragma once

#include "service/events/output_context.h"

namespace ph::relay {

Result<std::unique_ptr<UpstreamOutput>> open_syslog_output(const OutputContext& context);

}  // namespace ph::relay
