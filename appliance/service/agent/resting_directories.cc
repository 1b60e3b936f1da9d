#include "service/agent/resting_directories.h"

#include "service/agent/agent_source.h"

namespace ph::agent {
namespace {

constexpr size_t kWaitingPerScan = 512;  // listed on average
constexpr size_t kYoungestChecked = 64;
constexpr size_t kCheckedMax = 1024;  // more: the directory is listed

}  // namespace

std::optional<int64_t> RestingDirectories::modified_ns(const std::string& directory) {
  const auto opened = tree_.directory(directory);
  const auto stat = opened ? (*opened)->stat() : std::unexpected(opened.error());
  return stat ? std::optional(stat->modified_ns) : std::nullopt;
}

/// Returns null for an entry that a scan has to handle or report.
const Generation* RestingDirectories::unchanged(const std::string& name,
                                                const std::optional<port::FileStat>& stat) const {
  const Generation* const g = stat ? table_.by_inode(stat->device, stat->inode) : nullptr;
  const bool same = g && g->name == name && g->identity == identity_of(*stat) && g->size == stat->size;
  return same && g->seen.verified && !g->seen.unreadable && !g->cursors.empty() ? g : nullptr;
}

RestingDirectories::Listing RestingDirectories::begin_listing(const std::string& directory) {
  resting_.erase(directory);
  return {run_.running && table_.size() >= kWaitingPerScan ? modified_ns(directory) : std::nullopt};
}

void RestingDirectories::add(Listing& listing, const std::string& name,
                             const std::optional<port::FileStat>& stat) const {
  if (!listing.modified_ns || listing.others.size() > kCheckedMax) return;
  const Generation* const g = unchanged(name, stat);
  if (!g || (all_acknowledged(*g) && !(g->in_hidden() && may_resend(*g)))) {
    listing.others.insert(name);
    return;
  }
  ++listing.waiting;
  listing.youngest.emplace(stat->modified_ns, name);
  if (listing.youngest.size() > kYoungestChecked) listing.youngest.erase(listing.youngest.begin());
}

void RestingDirectories::end_listing(const std::string& directory, Listing listing) {
  if (listing.waiting < kWaitingPerScan || listing.others.size() > kCheckedMax) return;
  for (const auto& [time, name] : listing.youngest) listing.others.insert(name);
  resting_[directory] = {listing.modified_ns, listing.waiting / kWaitingPerScan, std::move(listing.others)};
}

void RestingDirectories::notified(const std::string& directory, const std::string& name) {
  const auto found = resting_.find(directory);
  if (found == resting_.end()) return;
  if (found->second.names.insert(name).second) found->second.modified_ns.reset();
  if (name.empty() || found->second.names.size() > kCheckedMax) resting_.erase(found);
}

std::optional<std::map<std::string, port::FileStat>> RestingDirectories::instead_of_listing(
    const std::string& directory) {
  const auto found = resting_.find(directory);
  if (found == resting_.end() || found->second.scans_left == 0) return std::nullopt;
  Rest& rest = found->second;
  const auto modified = modified_ns(directory);
  if (!modified || rest.modified_ns.value_or(*modified) != *modified) return std::nullopt;
  std::map<std::string, port::FileStat> files;
  for (const std::string& name : rest.names) {
    const auto stat = tree_.stat(directory, name).value_or(std::nullopt);
    if (!unchanged(name, stat)) return std::nullopt;
    files[name] = *stat;
  }
  rest.modified_ns = modified;
  --rest.scans_left;
  return files;
}

}  // namespace ph::agent
