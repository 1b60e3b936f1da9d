// TableEngine: the authority over the regular tables of a cluster: ordered keys, transactions, and one sequence of
// revisions. Cores use etcd, replicants use a core (both in service/tables), and the simulator uses a model. Services
// do not call an engine; they use table::TableStore.
//
// Each callback runs later on the loop, never inside the call and never after the engine's destructor. Do not destroy
// the engine inside a callback. Each `done` runs once, within `timeout`.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"
#include "base/time.h"

namespace ph::port {

namespace table_errors {
inline constexpr ErrorCode unavailable{"table.unavailable"};  // a transaction may be committed nevertheless, also later
inline constexpr ErrorCode compacted{"table.compacted"};      // the engine no longer has the revision
}  // namespace table_errors

/// The row whose value names the sequence of revisions. Revisions of different histories are not comparable.
inline constexpr ByteView kHistoryKey = "!history";

struct TableRow {
  std::string value;
  uint64_t revision = 0;  // of the last put; never 0
  bool operator==(const TableRow&) const = default;
};

struct TableChange {
  std::string key;
  std::optional<std::string> value;  // nullopt: delete
};

/// Changes that are applied together if all conditions hold. A key occurs in at most one change.
struct TableTransaction {
  struct Condition {
    std::string key;
    uint64_t revision = 0;  // 0: the row does not exist
  };
  std::vector<Condition> conditions;
  std::vector<TableChange> changes;

  TableTransaction& expect(std::string key, uint64_t revision) {
    conditions.push_back({std::move(key), revision});
    return *this;
  }
  TableTransaction& put(std::string key, std::string value) {
    changes.push_back({std::move(key), std::move(value)});
    return *this;
  }
  TableTransaction& remove(std::string key) {
    changes.push_back({std::move(key), std::nullopt});
    return *this;
  }
};

/// All changes of one transaction.
struct TableRevision {
  uint64_t number = 0;
  std::vector<TableChange> changes;
};

struct TableHead {
  std::string history;    // value of kHistoryKey; empty: the engine has no tables
  uint64_t revision = 0;  // of the engine, which other applications may use too
  uint64_t changed = 0;   // revision of the last transaction on the tables
};

struct TableOutcome {
  bool committed = false;  // false: a condition did not hold
  uint64_t changed = 0;    // as in TableHead, after the transaction
};

struct TablePage {
  uint64_t revision = 0;
  std::vector<std::pair<std::string, TableRow>> rows;  // in the order of their keys
  bool more = false;                                   // if set, `rows` is not empty
};

class TableEngine {
 public:
  template <class T>
  using Done = std::move_only_function<void(Result<T>)>;
  using OnRevisions = std::function<void(Result<std::vector<TableRevision>>)>;

  virtual ~TableEngine() = default;
  /// Reads the head. The read is linearizable, so it fails without a quorum.
  virtual void head(Duration timeout, Done<TableHead> done) = 0;
  virtual void commit(const TableTransaction& transaction, Duration timeout, Done<TableOutcome> done) = 0;
  /// Reads rows from the key `from` on, as they were at `revision`. Revision 0 is the newest one, linearizable.
  virtual void page(const std::string& from, uint64_t revision, Duration timeout, Done<TablePage> done) = 0;
  /// Replaces the engine's only watch. Delivers the revisions after `after`, whole and in order; it may repeat older
  /// ones. An error ends the watch. A watch can also become silent without an error. Do not call this inside `deliver`.
  virtual void watch(const std::string& history, uint64_t after, OnRevisions deliver) = 0;
  /// Returns the name of the server in use, for operators.
  virtual std::string source() const = 0;
};

}  // namespace ph::port
