#include "service/fleet/piece_log.h"

namespace ph::fleet {
namespace {

std::string log_name(const std::string& digest) {
  return digest + ".pieces";
}

}  // namespace

std::string PieceLog::find(const UpdateFiles& files, const PieceRequest& piece) {
  const auto log = logs_.find(piece.digest);
  if (log == logs_.end()) return {};
  const auto place = log->second.places.find({piece.offset, piece.bytes});
  if (place == log->second.places.end()) return {};
  std::string bytes = files.read(UpdateFiles::partial(log_name(piece.digest)), place->second, piece.bytes).value_or("");
  if (bytes.size() == piece.bytes) return bytes;
  drop(files, piece.digest);  // the file was evicted
  return {};
}

size_t PieceLog::make_room(const UpdateFiles& files) {
  const size_t before = pieces_;
  while (pieces_ >= kPiecesMax) drop(files, std::string(logs_.begin()->first));
  return before - pieces_;
}

Result<> PieceLog::keep(const UpdateFiles& files, const PieceRequest& piece, ByteView bytes) {
  if (bytes.size() < piece.bytes) return {};
  const std::string name = log_name(piece.digest);
  if (const auto log = logs_.find(piece.digest);
      log != logs_.end() && log->second.end != files.size(UpdateFiles::partial(name)))
    drop(files, piece.digest);
  const uint64_t end = logs_.contains(piece.digest) ? logs_[piece.digest].end : 0;
  PH_TRY(files.append(name, end, bytes.substr(0, piece.bytes)));
  Log& log = logs_[piece.digest];
  log.end = end + piece.bytes;
  if (log.places.insert_or_assign({piece.offset, piece.bytes}, end).second) ++pieces_;
  return {};
}

void PieceLog::drop(const UpdateFiles& files, const std::string& digest) {
  files.remove(UpdateFiles::partial(log_name(digest)));
  if (const auto log = logs_.extract(digest)) pieces_ -= log.mapped().places.size();
}

}  // namespace ph::fleet
