// Writer: commits the transactions of a node in a cluster. Owned by the TableStore.
//
// Each transaction also creates the row "!request/<random id>", on the condition that this row does not exist. The
// writer can therefore send it again after any error, and the engine commits it at most once. The write has succeeded
// when this row is in the copy, even if all responses were lost. Request rows are deleted after 5 minutes or more.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>

#include "store/table/copy.h"

namespace ph::table {

class Writer {
 public:
  Writer(port::Loop& loop, const TableStore& tables, const Copy& copy, Counters& counters)
      : loop_(loop), tables_(tables), copy_(copy), counters_(counters), sweeper_(loop.make_timer()) {}

  /// Begins a write. `replan`: as TableStore::update().
  void add(Plan plan, bool replan, Done done);
  /// Continues all writes, after the copy has changed or was confirmed.
  void advance();
  /// Forgets the calls to an engine that was detached.
  void forget_calls();

 private:
  /// One transaction with its request id.
  struct Attempt {
    Transaction transaction;
    std::string request_key;
    std::string history;
    bool barrier = false;  // the plan has refused; this empty transaction only brings the copy up to date
    bool sent = false;
    std::shared_ptr<void> call;  // null: no call is open
    std::optional<port::TableOutcome> outcome;
  };
  struct Write {
    Plan plan;
    bool replan = false;
    Done done;
    std::unique_ptr<port::Timer> deadline, pause;
    std::optional<Attempt> attempt;
    bool synced = false;  // the copy has all writes that were committed before this one began
    std::string error;    // of the last call
  };
  void step(uint64_t id);
  Result<> prepare(Write& write);
  void send(uint64_t id, Write& write, port::TableEngine& engine);
  void expire(uint64_t id);
  void finish(uint64_t id, Result<> result);
  void sweep(uint64_t up_to, const std::string& from);

  port::Loop& loop_;
  const TableStore& tables_;
  const Copy& copy_;
  Counters& counters_;
  size_t calls_ = 0;  // number of Attempt::call tokens
  std::map<uint64_t, Write> writes_;
  uint64_t last_id_ = 0;
  std::unique_ptr<port::Timer> sweeper_;
};

}  // namespace ph::table
