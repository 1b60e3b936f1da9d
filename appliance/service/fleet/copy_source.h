// CopySource: sends the rows below x/f/ of a manager to the datacenters that can take over from it, in the order of
// their changes (core/fleet/docs/takeover.md). It keeps a request open until a row changes. Event plane's loop.
//
// Bounds: a number for each row, from the first request on; kRemovedMax for removed ones, after which all datacenters
// begin again; kWaitingMax open requests.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "core/fleet/takeover.h"
#include "port/loop.h"
#include "service/fleet/records.h"

namespace ph::fleet {

extern const ByteView kFleetRows;
/// x/f/managers/<name> is a ManagerRow.
extern const char* const kManagerPrefix;

/// The settings of a manager that must not end with it.
struct ManagerRow {
  struct Watch {
    std::string name;
    uint64_t silent_after_ms = 0;
    PH_FIELDS(name, silent_after_ms)
  };
  /// The commands of one [[receiver.peer]].
  struct Grant {
    std::string name;
    std::vector<std::string> commands;
    uint64_t expiry_ms = 0;
    PH_FIELDS(name, commands, expiry_ms)
  };
  uint64_t takeover = 0;  // the serial under which the node has managed
  std::vector<Watch> watches;
  std::vector<Grant> grants;
  PH_FIELDS(takeover, watches, grants)
};

/// Returns the row of the latest manager; an empty one if there is none.
ManagerRow latest_manager(const table::TableStore& tables);

class CopySource {
 public:
  static constexpr size_t kRemovedMax = 100'000;
  static constexpr size_t kWaitingMax = 16;
  static constexpr Duration kWaitMax = 20s;  // less than the timeout of a request

  CopySource(table::TableStore& tables, port::Loop& loop);

  /// Answers a request of the kind kCopyAsk. Requires that the node manages, under the takeover with this serial.
  void serve(const link::Ask& ask, uint64_t takeover, const link::OnAnswer& done);
  /// Call it once a second on a manager. `own` runs only if a datacenter copies.
  void tick(const std::string& name, const std::function<ManagerRow()>& own);
  /// Ends the open requests, and forgets the numbers.
  void reset();

 private:
  struct Change {
    uint64_t number = 0;
    bool removed = false;
  };
  struct Waiting {
    CopyRequest request;
    link::OnAnswer done;
    Instant until;
  };

  /// Returns the names of the link upstreams in the signed templates.
  const std::set<std::string>& planned_upstreams();
  bool may_copy(const std::string& name);
  void begin_run();
  void note(const std::string& key);
  void changed(const table::Keys& keys);
  CopyAnswer changes_after(const CopyRequest& request) const;
  void answer_waiting(Instant until);

  table::TableStore& tables_;
  port::Loop& loop_;
  uint64_t run_ = 0;  // 0: no datacenter has asked
  uint64_t last_ = 0;
  size_t removed_ = 0;
  std::map<std::string, Change> changes_;
  std::map<uint64_t, const std::string*> order_;  // the keys of changes_
  std::vector<Waiting> waiting_;
  std::optional<std::set<std::string>> planned_;  // nullopt: a template has changed
  bool publishing_ = false;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::fleet
