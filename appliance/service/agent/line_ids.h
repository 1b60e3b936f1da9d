// LineIds: gives the lines of source files their event ids. A line keeps its id over a start only if its content is
// proved to be the same. All other lines get the epoch of the present run, so a restored disk uses no id twice
// (service/events/docs/event_identity.md).
//
//   store  a/e/<8 id, big-endian>  u8 version 1, then IdHistory; written at a start and at an orderly stop
//   file   RunOptions::ids_file  the progress of the present run; never synced. A slot of 64 bytes for each file:
//          u8 version 1; u64 generation, first position and epoch of the run; u64 end, u32 length and u64 hash of the
//          proof; u32 CRC-32C of these bytes
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <unordered_map>
#include <vector>

#include "core/agent/id_history.h"
#include "port/event_source.h"
#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class Ledger;
class SourceReader;

class LineIds {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::KeyedStore& store;
    GenerationTable& table;
    Ledger& ledger;
    SourceReader& reader;
  };

  LineIds(const Parts& parts, port::Files& files) : parts_(parts), files_(files) {}

  /// Call it after the generations are loaded, and before the first scan. Errors: of the store.
  Result<> load();
  /// Call it when the writes of load() are durable.
  void start();
  /// Adds the histories to the last write of the ledger.
  void stop();
  /// Removes the record of a generation with the next write of the ledger.
  void forget(const Generation& g);

  /// Returns true if the file of a stored generation has the content that got ids. Errors: file.*.
  Result<bool> verify(Generation& g, uint64_t size);
  /// The bytes from `size` on may be others than those that got ids.
  void shorten(const Generation& g, uint64_t size);

  /// Returns the stream in the id of an event that ends directly behind this position.
  StreamId stream_at(const Cursor& c, uint64_t position) const;
  /// Returns the next position at which stream_at() changes; UINT64_MAX: there is none.
  uint64_t next_change(const Generation& g, uint64_t position) const;
  /// Completes the ids of a batch whose blocks have the stream of its first position. Call it before the batch leaves.
  void assign(const Cursor& c, port::Batch& batch, const CursorFingerprint& window);
  /// Fixes the ids of waiting lines. A target may get them after a snapshot, and again after its restore.
  void cover(Generation& g, uint64_t size);

 private:
  struct State {
    IdHistory history;
    std::optional<uint32_t> slot;  // exists if this run has extended the proof
  };
  bool enabled() const;
  Result<> load_records();
  void load_slots();
  void extend(const Generation& g, const CursorFingerprint& proof);
  void store(StreamId id, const IdHistory& history);

  const Parts parts_;
  port::Files& files_;
  std::unordered_map<StreamId, State> states_;
  std::unique_ptr<port::File> slots_;  // null before start(), and while the file cannot be opened
  std::vector<uint32_t> free_slots_;
  uint32_t slots_used_ = 0;
  bool failure_logged_ = false;
};

}  // namespace ph::agent
