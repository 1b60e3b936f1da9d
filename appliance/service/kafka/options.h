// Opens an upstream with protocol = "kafka" from its settings.
#pragma once

#include "service/events/output_context.h"

namespace ph::relay {

/// Errors: net.bad_address, kafka.no_producer.
Result<std::unique_ptr<UpstreamOutput>> open_kafka_output(const OutputContext& context);

}  // namespace ph::relay
