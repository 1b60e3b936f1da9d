// UploadLedger: gives each set of events a key of its own, and remembers it until the cursor of their source has passed
// them. A key never gets other events, and no run continues the series of another one (core/bucket/docs). Loop only.
//
// Store, below u/s3/<upstream>/. An entry of a newer version, or for another bucket or prefix, is removed:
//   o/<digest>    u8 version 1, u64 hash of bucket and prefix, sized name, sized previous name, u64 stream, varint end
//   l/<category>  the same for its last stored object
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "core/bucket/object_name.h"
#include "core/delivery/request.h"
#include "port/crypto.h"
#include "port/event_source.h"

namespace ph::s3 {

class UploadLedger {
 public:
  static constexpr size_t kSeriesMax = 100'000;             // more: each category begins a new one
  static constexpr std::chrono::days kLastObjectKept{400};  // of an idle category

  struct Options {
    std::string upstream;
    std::string place;  // bucket and prefix
    std::string node;
    std::string suffix;
    bucket::Layout layout = bucket::Layout::classic;
  };
  struct Upload {
    bucket::ObjectName name;
    std::string previous;  // for bucket::kPreviousField; may be empty
    StreamId stream;       // with `end`: the first block of the events
    uint64_t end = 0;
  };

  UploadLedger(Options options, port::KeyedStore& store, const port::Crypto& crypto);
  /// Reads the uploads that an earlier run has not settled. Errors: of the store.
  Result<> load(const std::vector<port::OpenStream>& open, WallTime now);

  /// Returns the identity of the events. It does not depend on their blocks, which a restart may cut differently.
  std::string digest(const post::Request& events) const;
  /// Returns the upload of an earlier attempt.
  std::optional<Upload> find(const std::string& digest) const;
  /// Returns a new key. Write take_changes() before the upload, or a crash leads to a second object.
  Upload reserve(const std::string& digest, const post::Request& events, WallTime now);
  /// Notes that the bucket has the object, so that its series can continue.
  void stored(const std::string& category, const Upload& upload);
  /// Forgets the uploads whose events the source will not return again.
  void settle(StreamId stream, uint64_t position);
  port::WriteBatch take_changes() { return std::exchange(changes_, {}); }

 private:
  struct Series {
    bucket::ObjectName reserved;  // in this run
    std::string stored;           // name of the last object
  };
  std::string encode(const Upload& upload) const;
  std::optional<Upload> decode(ByteView bytes) const;

  const Options options_;
  const std::string uploads_prefix_, last_prefix_;
  port::KeyedStore& store_;
  const port::Crypto& crypto_;
  std::map<std::string, Upload> uploads_;  // by digest; the driver limits the unsettled batches
  std::map<std::string, Series> series_;   // by category
  port::WriteBatch changes_;
};

}  // namespace ph::s3
