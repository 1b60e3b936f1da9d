// LetterStore: the stored events of LetterCopies, as batches with the positions of their source. Event plane's loop.
//
// Store: u/letter/<upstream>/<u64 letter_stream()><u64 first>, big-endian: u8 version 1, sized route, varint end of the
// letters, varint end of the batch, varint events, then port::Batch::packed. It is not synced: the cursor that frees
// the spare copy is written later.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "core/link/range_set.h"
#include "port/event_source.h"
#include "port/keyed_store.h"

namespace ph::relay {

class LetterStore {
 public:
  /// Without load(), it stores nothing. Calls `found` for each batch. Errors: of reading the store.
  using Found = std::function<void(StreamId letters, const std::string& route, link::Range positions)>;
  Result<> load(const std::string& upstream, port::KeyedStore& store, const Found& found);

  /// Stores the batch for its positions below `last`. Returns false if the write has failed.
  bool put(StreamId letters, const std::string& route, const port::Batch& batch, uint64_t last);
  /// Returns the end of the stored positions at `position`; `position` itself if it is not stored.
  uint64_t end_at(StreamId letters, uint64_t position) const;
  /// Returns the events from `from` on, which must be stored; nullopt if the store cannot be read now.
  std::optional<port::Batch> read(StreamId letters, uint64_t from) const;
  /// Removes the batches within `range` that have none of the positions `needed`.
  void remove(StreamId letters, link::Range range, const link::RangeSet& needed);
  /// Returns the positions of some batch. Requires that there is one.
  std::pair<StreamId, link::Range> any() const;

  size_t batches() const { return parts_.size(); }
  uint64_t bytes() const { return bytes_; }

  /// Moves the batches of each upstream to the one that `heir` returns for it and their route. An empty name removes
  /// them. Errors: of the store.
  using Heir = std::function<std::string(const std::string& upstream, const std::string& route)>;
  static Result<> hand_over(port::KeyedStore& store, const Heir& heir);

 private:
  struct Part {
    uint64_t first = 0;
    uint64_t bytes = 0;
  };
  using Parts = std::map<std::pair<StreamId, uint64_t>, Part>;  // by the end of their letters
  std::string key(StreamId letters, uint64_t first) const;

  port::KeyedStore* store_ = nullptr;
  std::string prefix_;
  Parts parts_;
  uint64_t bytes_ = 0;
};

}  // namespace ph::relay
