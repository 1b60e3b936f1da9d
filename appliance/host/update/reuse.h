// Finds the blocks of an update that an older version, the base, already has (docs/small_updates.md).
//
// Nothing here is trusted: the installer verifies each assembled chunk against the signed manifest.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <vector>

#include "host/update/machine.h"
#include "host/update/update_file.h"

namespace ph::update {

struct BasePart {
  uint64_t bytes = 0;
  std::function<Result<>(uint64_t offset, std::span<char> into)> read;
};
/// In the order of Manifest::parts().
using Base = std::array<BasePart, 3>;

/// Returns the running version. A part that cannot be opened is empty.
Base running_base(const Machine& machine);

/// A whole update file on this machine.
struct LocalUpdate {
  UpdateHeader header;
  Base content;

  static Result<LocalUpdate> open(const std::string& path);
};

/// Bytes of the payload, which is all chunks of the update file, that the base has.
struct Copy {
  uint64_t part = 0, from = 0;  // in the base
  uint64_t to = 0;              // in the payload
  uint64_t bytes = 0;
};
/// Ordered by `to`, without overlaps.
using Copies = std::vector<Copy>;

/// Searches the base for the payload behind its first `resume` bytes. Unreadable areas of the base are left out.
Copies find_copies(const Manifest& update, const Base& base, uint64_t resume = 0);

/// Returns the ranges of the update file that are still needed behind the first `resume` bytes of its payload.
std::vector<Range> missing_ranges(const UpdateHeader& header, const Copies& copies, uint64_t resume = 0);
uint64_t bytes_in(const std::vector<Range>& ranges);

std::string encode_copies(const Copies& copies);
/// Reads the output of encode_copies(). Refuses copies that are out of order or outside of the payload.
Result<Copies> read_copies(const ReadBytes& read, const Manifest& update);

/// Returns a reader of the payload behind its first `resume` bytes. `missing` reads the bytes of missing_ranges(), and
/// is never asked for more than the rest of one range. A base that cannot be read gives "update.damaged".
ReadBytes assemble(Copies copies, Base base, uint64_t resume, ReadBytes missing);

}  // namespace ph::update
