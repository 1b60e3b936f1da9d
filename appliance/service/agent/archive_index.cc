#include "service/agent/archive_index.h"

#include "service/agent/source_options.h"

#include <algorithm>
#include <functional>
#include <tuple>
#include <utility>

#include "base/mask.h"
#include "core/agent/tree_rule.h"

namespace ph::agent {
namespace {

constexpr size_t kNamedArchivesMax = 1000;  // of one log; older ones are not read
constexpr size_t kUnnamedArchivesMax = 64;
constexpr size_t kSearchedGroupMax = 1000;  // files of a category's directory
constexpr size_t kDirectoriesBelowMax = 64;
constexpr size_t kLogsComparedMax = 1000;  // of one directory
constexpr size_t kLearnedMax = 1000;
constexpr int kLevelsBelow = 2;  // log4j2 suggests logs/2027-01/app-01-02-2027-1.log.gz
constexpr size_t kDateSizeMin = 6;

/// Numbers of logrotate rise with age. Dates, and the indexes of most other programs, fall.
auto age_order(const Archive& a) {
  const RotatedName name = rotated(a.plain_name);
  return std::tuple(a.stat.modified_ns, name.certain ? UINT64_MAX - name.number : 0, a.name.size(),
                    std::string_view(a.name));
}

/// Returns the same text for app.1.log, app_0002.log and app3.log.
std::string without_digits(std::string name) {
  std::erase_if(name, [](char c) { return std::string_view("0123456789-_.").contains(c); });
  return name;
}

}  // namespace

std::optional<Archive> Archive::named(const std::string& directory, const std::string& name) {
  if (name.starts_with('.') || skip_reason(name).empty()) return std::nullopt;
  Archive out{directory, name, name.substr(0, name.rfind('.')), std::nullopt};
  if (name.ends_with(".gz")) out.how = chunk::Compression::gzip;
  if (name.ends_with(".zst")) out.how = chunk::Compression::zstd;
  return out;
}

/// "web-2.log.1" is a rotation of web-2.log, and never of web.log.
std::vector<std::string> ArchiveIndex::originals_of(const std::string& name) {
  const RotatedName split = rotated(name);
  if (split.number > 0 && split.certain) return {std::string(split.original)};
  std::vector<std::string> out = shorter_names(name);
  if (split.number > 0 && std::ranges::count(out, split.original) == 0) out.emplace(out.begin(), split.original);
  out.insert(out.begin(), name);
  return out;
}

void ArchiveIndex::keep_for_turn() {
  if (std::exchange(kept_, true)) return;
  post_if_alive(parts_.loop, parts_.run, [this] {
    kept_ = false;
    listings_.clear();
    latest_.clear();
    logs_.reset();
  });
}

const Generation* ArchiveIndex::latest_of(const LogName& log) {
  keep_for_turn();
  if (const auto known = latest_.find(log); known != latest_.end()) return parts_.table.find(known->second);
  const std::string group = group_of(log.directory, log.original);
  const Generation* latest = nullptr;
  if (!group.ends_with('/') || parts_.table.group_size(group) <= kSearchedGroupMax)
    parts_.table.each_in_group(group, [&](const Generation& g) {
      if (is_tailed(parts_.options, g) && !g.cursors.empty() && log_of(g) == log) latest = &g;
    });
  if (latest) latest_[log] = latest->id;
  return latest;
}

const Generation* ArchiveIndex::named_owner(const Archive& archive) {
  const std::vector<std::string> originals = originals_of(archive.plain_name);
  std::string directory = archive.directory;
  for (int level = 0; level <= kLevelsBelow; ++level) {
    for (const std::string& original : originals)
      if (const Generation* const g = latest_of({directory, original})) return g;
    if (!in_tree(directory)) break;
    directory.resize(directory.rfind('/'));
    if (directory.empty()) break;
  }
  const auto learned = learned_.find({archive.directory, base_name(archive.plain_name)});
  return learned == learned_.end() ? nullptr : latest_of(learned->second);
}

bool ArchiveIndex::excluded(const std::string& directory, const std::string& name) const {
  const auto tree = tree_of(parts_.options.directories, directory);
  const std::string path = source_path(parts_.options, directory, name);
  const std::string_view top = tree ? parts_.options.directories[*tree].dir : parts_.options.dir;
  return std::ranges::any_of(
      tree ? parts_.options.directories[*tree].exclude : parts_.options.exclude, [&](const std::string& mask) {
        return mask_matches(mask, name) || mask_matches(mask, path_below(top, path).value_or(""));
      });
}

const ArchiveIndex::Logs& ArchiveIndex::logs_of(const std::string& directory) {
  keep_for_turn();
  if (logs_) return (*logs_)[directory];
  logs_.emplace();
  parts_.table.each([this](const Generation& g) {
    if (!is_tailed(parts_.options, g) || g.cursors.empty()) return;
    const LogName log = log_of(g);
    Logs& logs = (*logs_)[log.directory];
    if (logs.all.size() < kLogsComparedMax) logs.all.insert(log);
    if (const std::string base = base_name(log.original); base.size() + kDateSizeMin <= log.original.size())
      logs.dated[base] = g.id;
    logs.numbered[without_digits(log.original)] = g.id;
  });
  return (*logs_)[directory];
}

std::set<LogName> ArchiveIndex::logs_in(const std::string& directory) {
  return logs_of(directory).all;
}

/// app-2.log.gz is no rotation of app.log if the operator has excluded app-2.log, or if that is a log of its own which
/// the agent does not read. A log with a date in each of its names, as Tomcat's, has none without it. Neither has one
/// with an index, but worker-1.log and worker-2.log may as well be the logs of two programs, with different routes.
ArchiveIndex::Owner ArchiveIndex::owner_of(const Archive& archive) {
  const auto among = [this](const std::map<std::string, StreamId>& logs, const std::string& key) {
    const auto log = logs.find(key);
    return log == logs.end() ? nullptr : parts_.table.find(log->second);
  };
  const Generation* owner = named_owner(archive);
  const std::string base = base_name(archive.plain_name);
  if (!owner && base.size() + kDateSizeMin <= archive.plain_name.size() && rotated(archive.plain_name).number == 0)
    owner = among(logs_of(archive.directory).dated, base);
  const bool sibling = !owner;
  if (sibling) owner = among(logs_of(archive.directory).numbered, without_digits(archive.plain_name));
  if (!owner) return {};
  for (const std::string& original : originals_of(archive.plain_name)) {
    if (LogName{archive.directory, original} == log_of(*owner)) break;
    const bool exists =
        original != archive.plain_name && parts_.tree.stat(archive.directory, original).value_or(std::nullopt);
    if (exists || excluded(archive.directory, original)) return {};
  }
  return {owner, sibling};
}

void ArchiveIndex::learn(const Archive& archive, const LogName& log) {
  if (named_owner(archive) || learned_.size() >= kLearnedMax) return;
  learned_[{archive.directory, base_name(archive.plain_name)}] = log;
  listings_.erase(archive.directory);
}

const ArchiveIndex::Listing& ArchiveIndex::listing_of(const std::string& directory) {
  keep_for_turn();
  const auto [entry, added] = listings_.try_emplace(directory);
  Listing& listing = entry->second;
  const auto opened = added ? parts_.tree.directory(directory).value_or(nullptr) : nullptr;
  if (!opened) return listing;
  (void)port::each_entry(*opened, [&](const port::DirectoryEntry& file) {
    if (file.kind == port::FileKind::directory && in_tree(directory) && !file.name.starts_with('.'))
      listing.directories.push_back(directory + "/" + file.name);
    auto archive = file.kind == port::FileKind::regular ? Archive::named(directory, file.name) : std::nullopt;
    if (!archive || !archive->how) return;
    const Generation* const owner = named_owner(*archive);
    listing.archives[owner ? log_of(*owner) : LogName{}].push_back(std::move(*archive));
  });
  std::ranges::sort(listing.directories, std::greater());  // the latest dates first
  return listing;
}

std::vector<Archive> ArchiveIndex::of(const LogName& log, const std::string& directory, bool unnamed) {
  const Listing& listing = listing_of(directory);
  std::vector<Archive> out;
  const auto add = [&](const LogName& name, size_t count) {
    const auto archives = listing.archives.find(name);
    const auto opened =
        archives == listing.archives.end() ? nullptr : parts_.tree.directory(directory).value_or(nullptr);
    if (!opened) return;
    std::vector<Archive> found;
    for (const Archive& archive : archives->second)
      if (const auto stat = opened->stat(archive.name).value_or(std::nullopt)) found.emplace_back(archive).stat = *stat;
    std::ranges::sort(found, {}, age_order);
    out.insert(out.end(), found.end() - static_cast<ptrdiff_t>(std::min(count, found.size())), found.end());
  };
  add(log, kNamedArchivesMax);
  if (unnamed) add({}, kUnnamedArchivesMax);
  return out;
}

std::vector<std::string> ArchiveIndex::directories_below(const std::string& directory) {
  std::vector<std::string> out;
  const auto add = [&](const std::string& above) {
    for (const std::string& inner : listing_of(above).directories)
      if (out.size() < kDirectoriesBelowMax) out.push_back(inner);
  };
  add(directory);
  for (const std::string& inner : std::vector(out)) add(inner);
  return out;
}

}  // namespace ph::agent
