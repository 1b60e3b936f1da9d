// Storage: the parts that all others need first: the node id, the group commit, the reserve of each file system, the
// regular tables, the named consumers, and the files of dead letters. It is destroyed last. Event plane's loop.
//
// Store key n/id: the 16 bytes of the node id.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>

#include "base/drop_ledger.h"
#include "base/ids.h"
#include "core/fleet/registry.h"
#include "core/link/reports.h"
#include "core/settings/settings.h"
#include "node/clock_keeper.h"
#include "node/ports.h"
#include "service/events/remote_wills.h"
#include "service/link/request_desk.h"
#include "service/mirror/status.h"
#include "store/chunk/consumers.h"
#include "store/commit/committer.h"
#include "store/commit/deferred_syncs.h"
#include "store/commit/disk_reserve.h"
#include "store/dead_letter/dead_letters.h"
#include "store/table/table_store.h"

namespace ph::node {

class Storage {
 public:
  using Reserves = std::map<uint64_t, std::unique_ptr<commit::DiskReserve>>;  // by device

  /// Makes a node id if the store has none. Requires the directory `settings.data_dir`. Errors: file.*, of the store.
  static Result<std::unique_ptr<Storage>> open(const settings::Node& settings, const Ports& ports);

  const NodeId& id() const { return id_; }
  DataLevel data_level() const { return data_level_; }
  /// Only for Assembly::use_data_level().
  void set_data_level(DataLevel level);
  commit::Committer& committer() const { return *committer_; }
  const ElapsedClock& clock() const { return clock_->clock(); }
  ClockKeeper& clock_keeper() const { return *clock_; }
  commit::DeferredSyncs& deferred_syncs() const { return *deferred_; }
  dead_letter::DeadLetterFiles& dead_letters() const { return *dead_letters_; }
  chunk::Consumers& consumers() const { return *consumers_; }
  table::TableStore& tables() const { return *tables_; }
  /// Returns the reserve of the file system with the data directory.
  commit::DiskReserve& data_reserve() const { return *data_reserve_; }
  /// Returns the reserve of the file system with `directory`. Directories of one file system share it.
  Result<commit::DiskReserve*> reserve_of(const std::string& directory, port::Files& files);
  /// The same for a directory on a file share, which is not asked for its device.
  commit::DiskReserve& reserve_on_share(const std::string& directory, port::Files& files);
  const Reserves& reserves() const { return reserves_; }
  /// Changes the size of all reserves.
  void set_disk_reserve(Bytes reserve);
  /// Returns the reports of links. They are only in memory, but outlive a change of the settings.
  link::Reports& reports() { return reports_; }
  /// Returns the gateways of the fleet, which daemon/fleet.h keeps on disk.
  fleet::Registry& gateways() { return gateways_; }
  relay::RemoteWills& remote_wills() const { return *remote_wills_; }
  relay::RequestDesk& desk() { return desk_; }
  /// Returns the totals of mirrored spools, which are kept like the reports.
  mirror::Counters& mirror_totals() { return mirror_totals_; }
  /// Returns the ledger of drops, which is kept like the reports. Any thread may use it.
  DropLedger& drops() { return drops_; }
  /// Returns the deleted source files that an agent leaves to the next one at a change of the settings.
  agent::HeldFiles& held_files() { return held_files_; }
  /// Returns the upstreams whose links get no sources, because LostQueues drops their events.
  std::set<std::string>& abandoned_links() { return abandoned_links_; }

 private:
  Storage(const settings::Node& settings, const Ports& ports);
  commit::DiskReserve& reserve_at(uint64_t device, const std::string& directory, port::Files& files);
  Result<> load_id(const std::string& directory);

  port::Loop& loop_;
  port::Files& files_;
  port::KeyedStore& store_;
  const port::Crypto& crypto_;
  uint64_t reserve_bytes_;
  DataLevel data_level_;
  NodeId id_;
  DropLedger drops_;
  link::Reports reports_;
  fleet::Registry gateways_;
  relay::RequestDesk desk_;
  mirror::Counters mirror_totals_;
  agent::HeldFiles held_files_;
  std::set<std::string> abandoned_links_;
  Reserves reserves_;
  commit::DiskReserve* data_reserve_ = nullptr;
  std::unique_ptr<commit::DeferredSyncs> deferred_;
  std::unique_ptr<commit::Committer> committer_;
  std::unique_ptr<ClockKeeper> clock_;
  std::unique_ptr<dead_letter::DeadLetterFiles> dead_letters_;
  std::unique_ptr<chunk::Consumers> consumers_;
  std::unique_ptr<table::TableStore> tables_;
  std::unique_ptr<relay::RemoteWills> remote_wills_;
};

}  // namespace ph::node
