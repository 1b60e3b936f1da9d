#include "node/storage.h"

#include "base/log.h"
#include "base/release_features.h"
#include "base/stored_records.h"
#include "node/node_id_key.h"

namespace ph::node {

constinit const std::string_view kNodeIdKey = stored::prefix("node_id");

Storage::Storage(const settings::Node& settings, const Ports& ports)
    : loop_(ports.loop),
      files_(ports.files),
      store_(ports.store),
      crypto_(ports.crypto),
      reserve_bytes_(settings.disk_reserve.value),
      data_level_(ports.data_level) {}

Result<std::unique_ptr<Storage>> Storage::open(const settings::Node& settings, const Ports& ports) {
  std::unique_ptr<Storage> out(new Storage(settings, ports));
  const std::string& dir = settings.data_dir;
  PH_ASSIGN(commit::DiskReserve * reserve, out->reserve_of(dir, ports.files));
  out->data_reserve_ = reserve;
  out->deferred_ = std::make_unique<commit::DeferredSyncs>(ports.loop, ports.disk, ports.files, ports.store, dir,
                                                           ports.machine.descriptor_share);
  PH_TRY(out->deferred_->recover());
  out->set_data_level(ports.data_level);
  out->committer_ =
      std::make_unique<commit::Committer>(ports.loop, ports.disk, ports.store, reserve, out->deferred_.get());
  out->committer_->set_sync_interval(settings.sync_interval);
  out->dead_letters_ =
      std::make_unique<dead_letter::DeadLetterFiles>(dir + "/dead-letters", ports.files, dead_letter::kFileBytes,
                                                     [reserve](uint64_t bytes) { return reserve->admit_spare(bytes); });
  PH_TRY(out->load_id(dir));
  PH_ASSIGN(out->clock_, ClockKeeper::open(out->id_, ports, *out->committer_));
  out->consumers_ = std::make_unique<chunk::Consumers>(ports.loop, *out->committer_);
  PH_TRY(out->consumers_->load(ports.store));
  out->tables_ = std::make_unique<table::TableStore>(ports.loop, ports.disk, ports.store);
  PH_TRY(out->tables_->load());
  out->remote_wills_ = std::make_unique<relay::RemoteWills>(ports.loop, *out->committer_);
  PH_TRY(out->remote_wills_->load(ports.store));
  return out;
}

Result<> Storage::load_id(const std::string& directory) {
  PH_ASSIGN(auto stored, store_.get(kNodeIdKey));
  if (auto id = stored ? NodeId::from_bytes(*stored) : std::nullopt) {
    id_ = *id;
    return {};
  }
  if (stored) stored::skipping("node_id", kNodeIdKey);
  // Random and made with the data directory: a node whose data was deleted is another node to its peers.
  id_ = *NodeId::from_bytes(crypto_.random(16));
  port::WriteBatch batch;
  batch.put(std::string(kNodeIdKey), std::string(id_.bytes()));
  PH_TRY(store_.write(batch, true));
  PH_TRY(files_.sync_directory(directory));
  log_info("node_id_made", {{"node_id", id_.hex()}, {"data_dir", directory}});
  return {};
}

void Storage::set_data_level(DataLevel level) {
  data_level_ = level;
  deferred_->permit_compression(level_has(level, ReleaseFeature::compressed_write_copies));
  for (auto& [device, of_disk] : reserves_)
    of_disk->set_full_inode_reserve(level_has(level, ReleaseFeature::inode_reserve));
}

void Storage::set_disk_reserve(Bytes reserve) {
  reserve_bytes_ = reserve.value;
  for (auto& [device, of_disk] : reserves_) of_disk->set_reserve(reserve_bytes_);
}

Result<commit::DiskReserve*> Storage::reserve_of(const std::string& directory, port::Files& files) {
  PH_ASSIGN(auto there, files.stat(directory));
  if (!there) return fail(port::file_errors::not_found, directory);
  return &reserve_at(there->device, directory, files);
}

commit::DiskReserve& Storage::reserve_on_share(const std::string& directory, port::Files& files) {
  constexpr uint64_t kNoDevice = uint64_t{1} << 63;
  return reserve_at(kNoDevice | std::hash<std::string>()(directory), directory, files);
}

commit::DiskReserve& Storage::reserve_at(uint64_t device, const std::string& directory, port::Files& files) {
  auto& reserve = reserves_[device];
  if (!reserve) reserve = std::make_unique<commit::DiskReserve>(loop_, files, directory, reserve_bytes_);
  reserve->set_full_inode_reserve(level_has(data_level_, ReleaseFeature::inode_reserve));
  return *reserve;
}

}  // namespace ph::node
