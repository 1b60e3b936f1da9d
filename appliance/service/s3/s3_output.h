// The output for protocol = "s3": each request of the delivery driver becomes one object (core/bucket/docs).
#pragma once

#include "service/events/output_context.h"

namespace ph::s3 {

Result<std::unique_ptr<relay::UpstreamOutput>> open_output(const relay::OutputContext& context);

}  // namespace ph::s3
