// Opens the input and the upstreams of the LSD protocol with the options that the settings define.
#pragma once

#include <memory>

#include "service/events/input.h"
#include "service/events/output_context.h"

namespace ph::relay {

Result<> open_lsd_input(const InputContext& context, Inputs& to);
Result<std::unique_ptr<UpstreamOutput>> open_lsd_output(const OutputContext& context);

}  // namespace ph::relay
