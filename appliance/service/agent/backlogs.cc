#include "service/agent/backlogs.h"

#include <algorithm>

#include "base/log.h"
#include "codec/event/block.h"
#include "service/agent/agent_source.h"
#include "service/agent/source_options.h"

namespace ph::agent {
namespace {

constexpr size_t kYoungMax = 64;
constexpr size_t kUnsyncedMax = 1024;  // further files are left to the kernel, and counted
constexpr size_t kNextMin = 4096;      // names of one listing, while a backlog is delivered
constexpr size_t kListingsMax = 16;    // more names if the backlog would need more listings
constexpr uint64_t kOrdersOfBacklog = uint64_t{1} << 32U;

/// Returns the unread files of the fastest target, which must never wait for a slower one.
size_t unread_files(const std::vector<AgentSource*>& sources, const std::string& directory) {
  size_t least = SIZE_MAX;
  for (AgentSource* source : sources) least = std::min(least, source->groups().unread(group_of(directory, {})));
  return least;
}

}  // namespace

/// Returns null for files that the scanner has to judge now: those that it may refuse, and copies of other files.
const std::vector<AgentSource*>* Backlogs::sources_if_deferrable(const FreshFile& file) const {
  if (file.directory.empty() || file.directory == kHiddenDirectory || in_tree(file.directory)) return nullptr;
  const CategoryOptions* const options = category_options(parts_.options, file.source.category);
  if ((options ? options->tail : parts_.options.tails()) || file.source.rotation > 0 || parts_.options.begins_at)
    return nullptr;
  const auto route = parts_.options.route_of(file.source.category);
  if (!route || *route >= parts_.sources_of_route.size() || parts_.sources_of_route[*route].empty()) return nullptr;
  return event::category_fault(file.source.category).empty() ? &parts_.sources_of_route[*route] : nullptr;
}

void Backlogs::take(std::vector<FreshFile>& fresh, size_t from, Inodes& inodes, bool listed) {
  struct Listed {
    size_t files = 0;
    bool is_new = false;
    std::optional<port::FileStat> rights;
  };
  const auto first = fresh.begin() + static_cast<ptrdiff_t>(from);
  std::map<std::string, Listed> directories;
  for (auto file = first; file != fresh.end(); ++file) ++directories[file->directory].files;
  const auto taken = [&](const FreshFile& file) {
    Listed& found = directories[file.directory];
    const auto* const sources = sources_if_deferrable(file);
    if (!sources || (!has(file.directory) && unread_files(*sources, file.directory) + found.files <= kWindow))
      return false;
    if (const auto opened = found.rights ? nullptr : parts_.tree.directory(file.directory).value_or(nullptr))
      if (const auto rights = opened->stat()) found.rights = *rights;
    if (!found.rights || !parts_.tree.distrust(file.directory, *found.rights, file.stat).empty()) return false;
    if (!has(file.directory)) {
      found.is_new = true;
      by_directory_[file.directory] = {file.source.category, sources, parts_.table.reserve_orders(kOrdersOfBacklog)};
    }
    add(by_directory_[file.directory], file, listed || found.is_new);
    if (!listed && unsynced_.size() < kUnsyncedMax)
      unsynced_.emplace(file.directory, file.name);
    else if (!listed)
      ++parts_.stats.syncs_postponed;
    inodes.erase({file.stat.device, file.stat.inode});
    return true;
  };
  fresh.erase(std::remove_if(first, fresh.end(), taken), fresh.end());
}

void Backlogs::add(Backlog& backlog, const FreshFile& file, bool listed) {
  const Key key{begun_ns(file.stat), file.name};
  const auto same = [&file](const auto& each) { return each.second.inode == file.stat.inode; };
  const auto known = listed ? backlog.young.end() : std::ranges::find_if(backlog.young, same);
  if (known != backlog.young.end()) {  // it has grown, or has another name
    backlog.sum.bytes -= std::min(backlog.sum.bytes, known->second.size);
    if (known->first != key) backlog.next.erase(known->first);
    backlog.young.erase(known);
  } else if (listed || key > backlog.youngest) {
    ++backlog.sum.files;
  } else {  // it may have been counted
    backlog.inexact = backlog.more = true;
    return;
  }
  backlog.sum.bytes += file.stat.size;
  if (file.stat.size > 0) backlog.sum.oldest_ns = std::min(backlog.sum.oldest_ns, file.stat.modified_ns);
  backlog.youngest = std::max(backlog.youngest, key);
  backlog.young[key] = file.stat;
  if (backlog.young.size() > kYoungMax) backlog.young.erase(backlog.young.begin());
  if (!backlog.more || (!backlog.next.empty() && key < *backlog.next.rbegin())) backlog.next.insert(key);
  if (backlog.next.size() <= backlog.next_max) return;
  backlog.next.erase(std::prev(backlog.next.end()));
  backlog.more = true;
}

void Backlogs::begin_listing(const std::string& directory) {
  Backlog& b = by_directory_.at(directory);
  b = {.category = b.category,
       .sources = b.sources,
       .next_order = b.next_order,
       .expected = b.sum,
       .next_max = b.next_max,
       .youngest = b.youngest,
       .advanced = false};
}

void Backlogs::end_listing(const std::string& directory, bool complete) {
  const auto found = by_directory_.find(directory);
  if (found == by_directory_.end()) return;
  Backlog& b = found->second;
  if (!b.young.empty() && unsynced_.size() < kUnsyncedMax) unsynced_.emplace(directory, b.young.rbegin()->first.second);
  if (!complete) {
    b.inexact = b.more = true;
    b.sum = b.expected;
  }
  if (b.sum.files >= b.expected.files || b.sum.bytes >= b.expected.bytes) return;
  const uint64_t files = b.expected.files - b.sum.files, bytes = b.expected.bytes - b.sum.bytes;
  log_warn("source_file_vanished",
           {{"path", source_path(parts_.options, directory, "")}, {"files", files}, {"size", bytes}});
  parts_.stats.vanished += files;
  for (AgentSource* source : *b.sources) {
    parts_.stats.dropped_bytes += bytes;
    source->count({.dropped_bytes = bytes}, nullptr);
  }
}

bool Backlogs::omits_listing(const std::string& directory) {
  const auto found = by_directory_.find(directory);
  if (found == by_directory_.end()) return false;
  Backlog& b = found->second;
  // Files that the scanner refuses leave room in the window, and are reported by each scan.
  return !b.inexact && unread_files(*b.sources, directory) >= kWindow && ++b.omitted * kWindow < b.sum.files;
}

void Backlogs::omit_none() {
  for (auto& [directory, backlog] : by_directory_) backlog.omitted = backlog.sum.files;
}

void Backlogs::pulled(const std::string& group) {
  if (by_directory_.empty() || !group.ends_with('/')) return;
  if (!has(group.substr(0, group.size() - 1)) || std::exchange(refill_posted_, true)) return;
  post_if_alive(parts_.loop, parts_.run, [this] {
    refill_posted_ = false;
    if (parts_.run.running) refill();
  });
}

void Backlogs::refill() {
  if (std::exchange(refilling_, true)) return;
  for (auto at = by_directory_.begin(); at != by_directory_.end();) {
    refill(at->first, at->second);
    at = at->second.next.empty() && !at->second.more ? by_directory_.erase(at) : std::next(at);
  }
  refilling_ = false;
}

void Backlogs::refill(const std::string& directory, Backlog& backlog) {
  while (unread_files(*backlog.sources, directory) < kWindow) {
    if (backlog.next.empty() && backlog.more && backlog.advanced) {
      backlog.next_max = std::max<size_t>({backlog.next_max, kNextMin, backlog.sum.files / kListingsMax});
      scan_.list(directory);
    }
    if (backlog.next.empty()) break;
    admit(directory, backlog, *backlog.next.begin(), backlog.next_order++);
  }
}

void Backlogs::admit(const std::string& directory, Backlog& backlog, Key key, uint64_t order) {
  backlog.next.erase(key);
  backlog.young.erase(key);
  const auto stat = parts_.tree.stat(directory, key.second).value_or(std::nullopt);
  if (!stat || stat->kind != port::FileKind::regular) {
    backlog.inexact = backlog.more = true;  // the next listing finds it under another name, or counts the loss
    return;
  }
  backlog.sum.files -= std::min<uint64_t>(backlog.sum.files, 1);
  backlog.sum.bytes -= std::min(backlog.sum.bytes, stat->size);
  backlog.sum.oldest_ns = stat->modified_ns;  // the others are younger
  const size_t before = parts_.table.size();
  if (!parts_.table.by_inode(stat->device, stat->inode)) scan_.create(directory, key.second, *stat, order);
  backlog.advanced = backlog.advanced || parts_.table.size() > before;
}

std::map<std::string, Backlogs::Key> Backlogs::youngest(const AgentSource& source) const {
  std::map<std::string, Key> out;
  for (const auto& [directory, backlog] : by_directory_)
    if (std::ranges::count(*backlog.sources, &source) > 0) out[directory] = backlog.youngest;
  return out;
}

bool Backlogs::holds(const std::string& directory, const Key& file) const {
  const auto found = by_directory_.find(directory);
  if (found == by_directory_.end()) return false;
  const Backlog& b = found->second;
  return b.next.empty() ? b.more && b.sum.files > 0 : *b.next.begin() <= file;
}

void Backlogs::each(const AgentSource* source,
                    const std::function<void(const std::string& category, const Sum&)>& visit) const {
  for (const auto& [directory, backlog] : by_directory_)
    if (!source || std::ranges::count(*backlog.sources, source) > 0) visit(backlog.category, backlog.sum);
}

}  // namespace ph::agent
