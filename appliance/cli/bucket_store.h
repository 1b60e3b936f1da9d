// The EventStore of `posthouse events --bucket`: a category in the bucket of an S3 upstream. Each object is one batch.
#pragma once

#include <memory>
#include <string>

#include "cli/events_read.h"
#include "cli/events_store.h"
#include "core/settings/settings.h"

namespace ph::cli {

struct BucketSettings {
  settings::Settings all;
  settings::Upstream upstream;  // that --bucket names
};

/// Reads the configuration, and checks the name of the consumer. Errors: events.invalid.
Result<BucketSettings> bucket_settings(const EventsReadOptions& options);
/// `options` must outlive the store. Errors: events.invalid, tls.*.
Result<std::unique_ptr<EventStore>> open_bucket_store(const EventsReadOptions& options);

}  // namespace ph::cli
