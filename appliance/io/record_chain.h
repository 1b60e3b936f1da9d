// RecordChain: the records of the store's journal between two syncs. At a trickle they repeat the same keys, paths and
// headers, so each one is compressed against those before it, and the batches of a second fit into one page. The
// writer and the reader of a journal each have one, and add the same bodies (store_journal.h).
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "base/bytes.h"

namespace ph::io {

class RecordChain {
 public:
  RecordChain();
  ~RecordChain();

  void add(ByteView body);
  void clear();
  /// Returns a zstd frame; nullopt if that saves too little.
  std::optional<std::string> compress(ByteView body);
  /// Returns nullopt if the frame is invalid.
  std::optional<std::string> expand(ByteView frame);

 private:
  struct Contexts;
  std::unique_ptr<Contexts> contexts_;
  std::string history_;  // the end of the bodies
  size_t bytes_ = 0;     // of all bodies
};

}  // namespace ph::io
