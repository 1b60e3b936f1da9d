// PieceLog: a relay's copy of the scattered pieces of small updates. Gateways with the same version ask for the same
// pieces. They are appended to one file for each update, and their places are only in memory, so a restart begins the
// copy again. All functions wait for the disk; run them as jobs of one queue.
#pragma once

#include <map>
#include <string>

#include "core/fleet/messages.h"
#include "service/fleet/update_files.h"

namespace ph::fleet {

class PieceLog {
 public:
  static constexpr size_t kPiecesMax = 65'536;  // of all updates; one more begins the copy again

  /// Returns an empty text if the piece is not in the copy.
  std::string find(const UpdateFiles& files, const PieceRequest& piece);
  /// Drops whole updates until one more piece is within kPiecesMax. Returns the number of their pieces.
  size_t make_room(const UpdateFiles& files);
  /// Call make_room() first.
  Result<> keep(const UpdateFiles& files, const PieceRequest& piece, ByteView bytes);
  void drop(const UpdateFiles& files, const std::string& digest);

 private:
  struct Log {
    uint64_t end = 0;
    std::map<std::pair<uint64_t, uint64_t>, uint64_t> places;  // by the offset and length of the piece
  };

  std::map<std::string, Log> logs_;  // by digest
  size_t pieces_ = 0;
};

}  // namespace ph::fleet
