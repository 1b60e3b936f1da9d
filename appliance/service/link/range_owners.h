// RangeOwners: the durable records of a strict sender: the only receiver that may publish each range. A record exists
// from before the receiver gets DECIDE until the source's cursor has passed the range. One object per upstream, on the
// event plane's loop.
//
// In the store:
//   o/<upstream>/s                         this upstream was strict when the node last ran: u8 version 1
//   o/<upstream>/p<8 stream>               lower positions are published: u8 version 1, varint position
//   o/<upstream>/r<8 stream><8 first>      u8 version 1, varint length, u64 attempt, sized address of the receiver,
//                                          then optionally u8 1: an operator gave it up
// Records below `p` are removed in the batch that moves it, so a source with an older cursor finds no hole.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "core/link/sender.h"
#include "port/keyed_store.h"
#include "store/commit/committer.h"

namespace ph::relay {

class RangeOwners {
 public:
  RangeOwners(std::string upstream, port::KeyedStore& store, commit::Committer& committer);

  /// Reads the records of earlier runs, and records that this run is strict. Errors: of the store, link.malformed (with
  /// the key).
  Result<> load();
  /// Deletes all records of an upstream that is no longer strict.
  static Result<> forget_all(const std::string& upstream, port::KeyedStore& store);
  /// Moves the records of one upstream to another one, which continues its streams.
  static Result<> rename(const std::string& from, const std::string& to, port::KeyedStore& store);

  bool strict_before() const { return strict_before_; }
  std::vector<link::SenderOwned> owned(StreamId stream) const;
  uint64_t published(StreamId stream) const;

  /// Records an owner, replacing earlier records of these positions. `durable` runs when it is on disk.
  void own(StreamId stream, const link::SenderOwned& owner, port::Task durable);
  /// Positions below `settled` are published. Written with the next owner.
  void passed(StreamId stream, uint64_t settled);
  /// Records that the sender no longer waits for this receiver. `durable` runs when it is on disk.
  void give_up(const std::string& receiver, port::Task durable);
  /// Deletes the stream, because it is closed or continues under another id.
  void forget(StreamId stream);

 private:
  struct Stream {
    uint64_t published = 0;
    std::map<uint64_t, link::SenderOwned> owned;  // by first
    bool moved = false;                           // `published` changed since the last write
  };
  std::string key(char kind, StreamId stream) const;
  std::string owner_key(StreamId stream, uint64_t first) const;
  static std::string encode_owner(const link::SenderOwned& owner);
  void put_passed(StreamId id, Stream& stream, port::WriteBatch& entries);

  std::string prefix_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  std::map<StreamId, Stream> streams_;
  bool strict_before_ = false;
};

}  // namespace ph::relay
