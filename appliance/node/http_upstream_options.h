// The options of HttpUpstream, as the settings define them.
#pragma once

#include "core/settings/settings.h"
#include "node/ports.h"
#include "service/http_output/http_upstream.h"

namespace ph::node {

/// Returns the options without `tls`, which the caller sets. Errors: net.bad_address.
Result<relay::HttpUpstreamOptions> http_upstream_options(const settings::Settings& settings,
                                                         const settings::Upstream& from, const ReadSecret& read_secret);

}  // namespace ph::node
