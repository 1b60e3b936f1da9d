// LetterDebts: the positions of senders whose events have become dead letters on this node. Such a letter ends the path
// of its event, but is on one disk only. So the far acknowledgement names these positions, and their sender keeps a
// copy (letter_copies.h) until this node reports that the letters have ended (core/link/docs/far_owed.md). Owned by
// the Intake.
//
// Store: u/debt/<16 sender><u64 letter_stream(), big-endian><route>: u8 version 1, RangeSet of the waiting positions,
// RangeSet of the ended ones, varint time of the last end in milliseconds. It is not synced: the cursor that passes
// the letter is written later.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "codec/link/frames.h"
#include "core/link/range_set.h"
#include "port/keyed_store.h"
#include "port/loop.h"

namespace ph::relay {

/// Returns the name under which a sender asks for the dead letters of a hop stream. That stream itself may be closed.
StreamId letter_stream(StreamId hop_stream);

class LetterDebts {
 public:
  static constexpr size_t kStreamsMax = 100'000;  // the letters of further ones get no copy
  static constexpr size_t kRangesMax = 256;       // of a stream; then the oldest range also has the positions between
  static constexpr Duration kLookEvery = std::chrono::seconds(2);

  /// Returns true while the route has dead letters, or retried ones that are not at the end of their path.
  using LettersWait = std::function<bool(const std::string& route)>;
  /// Senders can ask for ended letters during `keep_ended`. Afterwards they take them for lost, and send them again.
  LetterDebts(port::Loop& loop, port::KeyedStore& store, LettersWait letters_wait, Duration keep_ended);
  /// Errors: of reading the store.
  Result<> load();

  void add(const std::string& route, const NodeId& sender, StreamId hop_stream, link::Range positions);
  /// Returns the parts of `spans` that are dead letters.
  std::vector<link::Span> within(const NodeId& sender, StreamId hop_stream, const std::vector<link::Span>& spans) const;
  /// Fills the answer for a letter_stream(): waiting letters are owed, and ended ones are far.
  void answer(const NodeId& sender, link::Resumed::Stream& to) const;
  /// Forgets the letters that have ended before `keep_ended`.
  void sweep();
  /// Returns the number of letters since the start whose sender was not told.
  uint64_t untold() const { return untold_; }

 private:
  struct Debt {
    link::RangeSet waiting;
    link::RangeSet ended;
    WallTime ended_at{};
  };
  void end_routes();
  void write(const port::WriteBatch& batch);
  static std::string encode(const Debt& debt);

  port::Loop& loop_;
  port::KeyedStore& store_;
  const LettersWait letters_wait_;
  const Duration keep_ended_;
  std::map<std::string, Debt> debts_;                        // by store key
  std::map<std::string, std::vector<std::string>> waiting_;  // keys with waiting positions, by route
  uint64_t untold_ = 0;
  const std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::relay
