// ObjectLines: the lines of one object, in batches. Envelopes and compression let a small object hold gigabytes, so
// neither the object nor its lines are in memory as a whole.
//
// Memory: one part of the object, and one batch. A batch ends with a line, so it may exceed its limit by one line.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "base/limits.h"
#include "host/bucket/session.h"
#include "store/chunk/compressor.h"

namespace ph::bucket {

class ObjectLines {
 public:
  static constexpr size_t kPartBytes = 32UL << 20;  // a larger object is downloaded in ranges
  static constexpr size_t kBatchBytes = 8UL << 20;
  static constexpr size_t kBatchLines = 250'000;
  // No setting lets a node exceed these two, so more is damage. JSON takes six bytes for a control character.
  static constexpr size_t kLineBytesMax = 6 * limits::kRecordMax + (1UL << 20);
  static constexpr uint64_t kUnpackedBytesMax = 3ULL << 30;

  enum class Rest : uint8_t { more, none, damaged };

  /// Returns null if there is no such key. The first `skip` bytes of the lines are left out. Errors here and below:
  /// those of Session, compression.no_memory.
  static Result<std::unique_ptr<ObjectLines>> open(Session& session, const std::string& key, uint64_t skip);
  ObjectLines(Session& session, std::string key, uint64_t skip);

  /// Replaces `lines` with the next batch, which is empty if the object is damaged. A compressed object with any damage
  /// returns no line at all. Call it only while there is more.
  Result<Rest> next(std::string& lines);
  /// Returns the number of bytes up to the end of the last batch.
  uint64_t offset() const { return unpacked_ - begun_line_.size(); }
  const http::Fields& fields() const { return part_.fields; }

 private:
  Result<bool> download_first();
  Result<bool> download_range(uint64_t from);
  Result<> move_to(uint64_t from);
  Result<> restart(uint64_t skip);
  Result<> unpack(std::string& out);
  Result<Rest> fill(std::string& lines);

  Session& session_;
  const std::string key_;
  const uint64_t skip_;
  http::Response part_;
  std::string etag_;
  uint64_t size_ = 0;                                 // of the object
  uint64_t part_from_ = 0;                            // in the object
  size_t used_ = 0;                                   // of the part
  std::unique_ptr<StreamDecompressor> decompressor_;  // null: no compression
  uint64_t unpacked_ = 0;
  std::string begun_line_;  // unpacked, but in no batch yet
  Rest rest_ = Rest::more;
  bool begun_ = false;
};

}  // namespace ph::bucket
