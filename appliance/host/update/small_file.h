// Small update files: the part of an update that one older build lacks, for a pipe, which cannot leave anything out.
//
//   bytes  field
//   8      "PHSMALL1"
//   64     root hash of the older build, in hex
//          header of the update file, with its signature
//          encode_copies() of the blocks in the older build
//          the bytes of missing_ranges()
#pragma once

#include <functional>
#include <string>

#include "host/update/reuse.h"

namespace ph::update {

struct UpdateStart {
  UpdateHeader header;
  std::string base_hash;  // empty: a whole file
  Copies copies;
};

/// Reads a whole or a small file up to the first byte of its chunks.
Result<UpdateStart> read_start(const ReadBytes& read);

/// Writes the small file that leads from one whole update file to another.
Result<> write_small_file(const std::string& older, const std::string& newer,
                          const std::function<Result<>(ByteView)>& write);

}  // namespace ph::update
