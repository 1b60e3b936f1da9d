// ObjectBody: encodes and compresses the events of one object in short steps, between which the loop serves its
// sockets. The result is one zstd frame or gzip member, because some libraries silently stop after the first one.
#pragma once

#include <memory>
#include <string>

#include "base/compression.h"
#include "core/http_output/format.h"
#include "core/settings/files.h"

namespace ph::s3 {

class ObjectBody {
 public:
  /// `events` and `options` must outlive the object.
  ObjectBody(const post::Request& events, const post::BodyOptions& options, settings::Compress how);

  /// Adds some events. Returns true if they were the last ones. `scratch` is overwritten.
  bool step(std::string& scratch);
  Slice take() { return Slice(std::move(out_)); }

 private:
  const post::Request& events_;
  const post::BodyOptions& options_;
  std::unique_ptr<StreamCompressor> stream_;  // null: no compression
  size_t next_piece_ = 0;
  std::string out_;
};

}  // namespace ph::s3
