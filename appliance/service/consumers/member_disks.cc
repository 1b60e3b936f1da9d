#include "service/consumers/member_disks.h"

#include <utility>

#include "base/log.h"
#include "base/stored_records.h"

namespace ph::consumers {
namespace {

constexpr char kMemberDiskVersion = stored::version("member_disk");
constexpr std::string_view kMemberDiskPrefix = stored::prefix("member_disk");
constexpr Duration kMemberDiskInterval = 1s;

}  // namespace

MemberDisks::MemberDisks(port::Loop& loop, port::KeyedStore& store, commit::Committer& committer,
                         const port::Peers* peers)
    : loop_(loop), committer_(committer), peers_(peers), timer_(loop.make_timer()) {
  if (!peers_) return;
  const Result<> scanned = store.scan(kMemberDiskPrefix, [this](ByteView key, ByteView value) {
    if (auto record = value.starts_with(kMemberDiskVersion) ? peer::unpack<Record>(value.substr(1)) : std::nullopt)
      records_.emplace(key.substr(kMemberDiskPrefix.size()), std::move(*record));
    else
      stored::skipping("member_disk", key);
    return true;
  });
  if (!scanned) log_warn("member_disks_unreadable", {{"error", scanned.error().to_string()}});
  timer_->start(kMemberDiskInterval, [this] { watch(); });
}

void MemberDisks::watch() {
  compare();
  timer_->start(kMemberDiskInterval, [this] { watch(); });
}

void MemberDisks::compare() {
  if (!peers_) return;
  port::WriteBatch changes;
  for (const port::Peers::Node& member : peers_->nodes()) {
    if (member.id.is_zero()) continue;
    Record& record = records_[member.name];
    if (record.node == member.id.bytes()) continue;
    record = {std::string(member.id.bytes()),
              record.node.empty() ? 0 : static_cast<uint64_t>(to_unix_ms(loop_.wall_now()))};
    changes.put(std::string(kMemberDiskPrefix) + member.name, kMemberDiskVersion + peer::pack(record));
  }
  if (records_.size() > kMembersMax)
    std::erase_if(records_, [&](const auto& each) {
      if (peers_->find(each.first)) return false;
      changes.remove(std::string(kMemberDiskPrefix) + each.first);
      return true;
    });
  if (!changes.empty()) committer_.request_alone(std::move(changes), [] {});
}

std::vector<LostDisk> MemberDisks::lost() {
  compare();
  std::vector<LostDisk> out;
  for (const auto& [name, record] : records_)
    if (record.lost_ms > 0) out.push_back({name, record.lost_ms});
  return out;
}

}  // namespace ph::consumers
