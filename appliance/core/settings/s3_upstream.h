// Keys of [[upstream]] with protocol = "s3".
#pragma once

#include <string>

namespace ph::settings {

struct S3Upstream {
  std::string bucket;
  bool operator==(const S3Upstream&) const = default;
};

}  // namespace ph::settings
