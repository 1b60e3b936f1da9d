// StandbyCopy: keeps the rows below x/f/ of a further datacenter equal to those of the manager, and returns the
// revocations that a former manager has made alone (core/fleet/docs/takeover.md). Event plane's loop.
//
// The row x/m/copy is a CopyMark, in the encoding of records.h.
// Bound: changes wait in memory until the manager has no later one; above table::kTableBytesMax, the copy begins again.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "core/fleet/devices.h"
#include "core/fleet/receipts.h"
#include "service/admin/alarms.h"
#include "service/fleet/copy_source.h"
#include "service/fleet/succession.h"

namespace ph::fleet {

struct CopyMark {
  uint64_t at = 0;                     // when the copy was last complete; 0: never
  std::vector<std::string> addresses;  // of that manager
  PH_FIELDS(at, addresses)
};

class StandbyCopy {
 public:
  static constexpr int kPollsBeforeAlarm = 2;
  static constexpr Duration kMarkEvery = 10min;  // without a change

  /// Returns the seal of a receipt; empty if the node lacks the issuer's key.
  using Seal = std::function<std::string(const Receipt&)>;
  StandbyCopy(const SuccessionHost& host, Succession& succession, table::TableStore& tables, port::Loop& loop,
              Seal seal);

  /// Call it once a second.
  void tick();
  /// Call it when the manager has changed.
  void reset();
  CopyMark mark() const;
  void add_alarms(std::vector<admin::Alarm>& to) const;

 private:
  /// The state of the copy from one manager.
  struct Round {
    CopyRequest position;
    std::string partial;                                        // the beginning of a large row
    std::map<std::string, std::optional<std::string>> changes;  // that are not written yet
    size_t bytes = 0;
    std::optional<std::set<std::string>> seen;  // all keys of the manager, until the first complete answer
    std::set<std::string> unreturned;           // keys of the revocations that the manager lacks
    std::vector<ReturnedDevices> devices;       // the manager gets them before `changes` are written
    bool busy = false;
    Instant due{}, returns_at{};
  };

  void ask();
  void take(const link::Answer& answer);
  bool add(CopyPiece piece);
  void remove_unseen(const std::set<std::string>& seen);
  void return_devices();
  void write();
  void pause(const std::string& trouble);
  void return_revocations();
  std::vector<std::string> manager_addresses() const;

  const SuccessionHost& host_;
  Succession& succession_;
  table::TableStore& tables_;
  port::Loop& loop_;
  const Seal seal_;
  std::shared_ptr<Round> round_ = std::make_shared<Round>();  // also guards its callbacks
  uint64_t complete_at_ = 0;
  std::string trouble_;
  Instant trouble_since_{};
};

}  // namespace ph::fleet
