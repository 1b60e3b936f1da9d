// Ledger: generations, cursors and counters on disk. Changes are written in one synced batch on the disk thread, at
// most AgentOptions::flush after the first one, or twice that at a trickle. when_durable() writes at once.
//
// The stored records may be older than the delivered events, but never newer. If a dead letter of a target is not on
// disk yet, neither its cursor nor its counters are stored. Targets whose sink commits the cursor with its data
// (AgentSource::advance_entries) are excluded.
#pragma once

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/arrivals.h"
#include "service/agent/generation_table.h"
#include "service/agent/line_ids.h"

namespace ph::agent {

class SourceReader;

class Ledger {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    port::DiskQueue& disk;
    port::KeyedStore& store;
    AgentStats& stats;
    GenerationTable& table;
    SourceReader& reader;
  };

  Ledger(const Parts& parts, port::Files& files);

  /// The times of the lines, which have writes of their own.
  Arrivals& arrivals() { return arrivals_; }
  LineIds& ids() { return ids_; }

  void touch(Generation& g);
  void touch(Cursor& c);
  void touch(AgentSource& source);
  /// The dropped bytes of a target have changed. A sink of this node stores its counters only with its next event,
  /// which may never come, so its number has a record of its own.
  void touch_loss(const AgentSource& source);
  /// The store has such a record of an earlier run.
  void keep_loss_apart(const AgentSource& source) { losses_apart_.insert(&source); }
  /// Runs once everything that was touched before is on disk. Writes at once; a failed write is tried again for ever.
  void when_durable(port::Task task);
  /// Removes all records of a generation; `done` runs once that is on disk.
  void forget(Generation& g, port::Task done);
  /// Writes one key with everything else that is touched by now.
  void put(std::string key, std::string value) {
    extra_.put(std::move(key), std::move(value));
    arm();
  }
  /// Removes one key with the next write.
  void remove(std::string key) {
    extra_.remove(std::move(key));
    arm();
  }
  /// Writes the marker of a clean stop together with everything else.
  void finish(port::Task done);
  /// Whether the stored cursor stands at or behind `position`.
  bool settled_at(const Cursor& c, uint64_t position) const;
  /// Like settled_at(), and also for the far position if the target requires it: determines when the bytes of the
  /// source file may be deleted.
  bool released_at(const Cursor& c, uint64_t position) const;
  /// Forgets pointers to a generation that is about to go.
  void drop(Generation& g);

  static GenerationRecord record_of(const Generation& g);
  static CursorRecord record_of(const Cursor& c);

 private:
  struct Flush;
  struct Stored {
    uint64_t settled = 0;
    uint64_t far = 0;
  };
  Stored stored(const Cursor& c) const;
  template <class Item>
  static void list(std::vector<Item*>& to, Item& item);
  void arm();
  void flush();
  void build(Flush& flush);
  void completed(std::shared_ptr<Flush> flush);

  const Parts parts_;
  Arrivals arrivals_{
      {parts_.options, parts_.run, parts_.loop, parts_.disk, parts_.store, parts_.stats, parts_.table, *this}};
  LineIds ids_;
  std::unique_ptr<port::Timer> timer_;
  std::vector<Generation*> generations_;  // null: dropped
  std::vector<Cursor*> cursors_;          // likewise
  std::vector<AgentSource*> sources_;
  std::set<const AgentSource*> losses_apart_;
  port::WriteBatch extra_;  // removals and markers
  std::vector<port::Task> waiters_;
  bool writing_ = false;
  bool again_ = false;
};

}  // namespace ph::agent
