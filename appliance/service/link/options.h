// Opens an upstream of the link with the options that the settings define.
#pragma once

#include <cstdint>
#include <memory>
#include <set>
#include <string>

#include "service/events/output_context.h"
#include "service/link/remote_interest.h"
#include "service/link/upstream.h"

namespace ph::relay {

/// `incarnation`: a random number that differs in each run of the event plane. `interest` and `asks` are as in
/// UpstreamOptions. Errors: of the store, net.bad_address.
Result<std::unique_ptr<Upstream>> open_link_output(const OutputContext& context, uint64_t incarnation,
                                                   RemoteInterest& interest, std::set<std::string> asks,
                                                   LetterCopies::Options letters);

}  // namespace ph::relay
