#include "service/agent/scan.h"

#include <algorithm>
#include <cerrno>
#include <expected>
#include <ranges>
#include <utility>

#include "base/log.h"
#include "base/mask.h"
#include "codec/event/block.h"
#include "service/agent/agent_source.h"
#include "service/agent/file_checks.h"
#include "service/agent/file_marks.h"
#include "service/agent/fresh_order.h"
#include "service/agent/ledger.h"
#include "service/agent/lost_files.h"
#include "service/agent/retirement.h"
#include "service/agent/share_delays.h"
#include "service/agent/source_options.h"
#include "service/agent/tail_copier.h"

namespace ph::agent {
namespace {

constexpr size_t kTreeDirectoriesMax = 50'000;                // more: reported, and not entered
constexpr auto kWrittenBackAfter = std::chrono::minutes(10);  // by the kernel
constexpr int kListingsAtStartMax = 4;                        // each can find another truncation

Identity identity_or_none(port::Directory& directory) {
  return identity_of(directory.stat().value_or(port::FileStat{}));
}

/// Returns true after a call on a file share that does not answer.
bool hangs(const auto& outcome) {
  return !outcome && outcome.error().os_error == ETIMEDOUT;
}

/// Returns app.log for a rotation such as app.log.2027-01-02.0, and else an empty name. Earlier releases did not select
/// such files, so an old one is read only if it continues a known file.
std::string original_of_numbered(const Scanner::Parts& parts, Successors& successors, const std::string& directory,
                                 const std::string& name, const port::FileStat& stat) {
  std::string base = base_name(name);
  if (!name.starts_with(base + ".")) return "";
  const bool has_log =
      parts.table.group_size(group_of(directory, base)) > 0 || parts.tree.stat(directory, base).value_or(std::nullopt);
  return (has_log && parts.lost_files.is_new(directory, stat)) || successors.find(directory, name, stat) ? base : "";
}

/// Returns true if the patterns accept a new file, by its name or the name of the original of a rotation. Known files
/// are always read to their end.
bool wanted(const AgentOptions& o, const std::string& directory, const std::string& name, const SourceName& source) {
  if (o.include.empty() && o.exclude.empty()) return true;
  std::vector<std::string> names = {name, source.original};
  if (!directory.empty()) names.insert(names.end(), {directory + "/" + name, directory + "/" + source.original});
  const auto fits = [&](const std::string& mask) {
    return std::ranges::any_of(names, [&](const std::string& n) { return mask_matches(mask, n); });
  };
  return (o.include.empty() || std::ranges::any_of(o.include, fits)) && std::ranges::none_of(o.exclude, fits);
}

/// Gives a new file its category and shown path. Returns the reason if the patterns do not select it; it is empty if
/// the file lies in no tree.
std::expected<void, std::string_view> select_file(const Scanner::Parts& parts, Successors& successors,
                                                  const TreeSelection& trees, FreshFile& f) {
  if (!in_tree(f.directory)) {
    f.shown_path = source_path(parts.options, f.directory, f.source.original);
    if (wanted(parts.options, f.directory, f.name, f.source)) return {};
    return std::unexpected("agent.include and agent.exclude");
  }
  auto selected = trees.select(f.directory, f.name, f.source.original, f.stat.owner);
  if (const std::string base = selected ? "" : original_of_numbered(parts, successors, f.directory, f.name, f.stat);
      !base.empty()) {
    f.source = {"", base, 1};
    selected = trees.select(f.directory, f.name, base, f.stat.owner);
  }
  if (!selected) return std::unexpected(selected.error());
  f.source.category = std::move(selected->category);
  f.shown_path = std::move(selected->shown_path);
  return {};
}

struct FileRefusal {
  bool alarm = false;
  std::string_view reason;
};

/// Returns the place of a selected file, or the reason why it gets no generation. `around`: its directory.
std::expected<Place, FileRefusal> admit_file(const Scanner::Parts& parts, CategoryQuota& quota, const FreshFile& f,
                                             const port::FileStat& around) {
  const auto refused = [](bool alarm, std::string_view reason) { return std::unexpected(FileRefusal{alarm, reason}); };
  if (const auto fault = event::category_fault(f.source.category); !fault.empty()) return refused(true, fault);
  if (const auto reason = parts.tree.distrust(f.directory, around, f.stat); !reason.empty())
    return refused(true, reason);
  if (!parts.options.route_of(f.source.category)) return refused(false, "its category has no route");
  if (!parts.table.admits(f.stat.owner)) return refused(false, "its user has too many files");
  const uint32_t owner = f.directory.empty() ? f.stat.owner : around.owner;
  if (f.directory != kHiddenDirectory && !quota.admit(owner, f.source.category, parts.loop.now()))
    return refused(false, "its user has too many categories");
  return Place{f.directory, f.name, group_of(f.directory, f.source.original), f.source.category, f.shown_path, f.order};
}

bool will_be_tailed(const AgentOptions& options, const FreshFile& f) {
  const CategoryOptions* const category = category_options(options, f.source.category);
  return in_tree(f.directory) || (category ? category->tail : options.tails());
}

/// Gives a rotation in an `olddir` the order of its log, if that lies above it and has its category. A log
/// beside it is another program's, as with the 0.log of each pod.
void join_log(GenerationTable& table, const std::vector<LogName>& logs, Place& place) {
  if (!in_tree(place.directory) || logs.size() != 2 || !in_tree(logs[1].directory) ||
      logs[1].original != logs[0].original)
    return;
  if (!place.directory.starts_with(logs[1].directory + "/")) return;
  for (const Generation* const g : table.logs_named(logs[1].original, logs.size()))
    if (log_of(*g) == logs[1] && g->category == place.category) place.group = g->group;
}

}  // namespace

Scanner::Scanner(const Parts& parts, WatcherFactory make_watcher)
    : parts_(parts),
      make_watcher_(std::move(make_watcher)),
      rescan_timer_(parts.loop.make_timer()),
      poll_timer_(parts.loop.make_timer()),
      copies_({parts.options, parts.loop, parts.tree, parts.table, parts.reader}),
      quota_(parts.options.owner_categories_max),
      trees_(parts.options, parts.tree),
      reports_(parts.options) {
  parts.backlogs.set_scan({.list =
                               [this](const std::string& directory) {
                                 scan_listed(directory);
                                 create_fresh();
                               },
                           .create =
                               [this](const auto& directory, const auto& name, const auto& stat, uint64_t order) {
                                 Fresh fresh{directory, name, stat, source_of(directory, name),
                                             source_path(parts_.options, directory, name)};
                                 fresh.order = order;
                                 create(fresh);
                               }});
}

void Scanner::start() {
  started_ = true;
  if (make_watcher_) {
    auto made = make_watcher_([this](const std::vector<port::Watcher::Event>& events) { on_events(events); });
    if (made)
      watcher_ = std::move(*made);
    else
      log_warn("watch_unavailable", {{"error", made.error().to_string()}});
  }
  for (const std::string& directory : directories_) watch(directory);
  rescan(false);  // changes before the watches existed
  parts_.reader.idle().start();
}

void Scanner::stop() {
  started_ = false;
  check_open(parts_.options, parts_.tree, parts_.table, parts_.reader, parts_.retirement);
  parts_.lost_files.examine_noticed();
  watcher_.reset();
  parts_.reader.idle().stop();
  rescan_timer_->cancel();
  poll_timer_->cancel();
}

void Scanner::rescan(bool complete) {
  if (complete) {
    resting_.clear();
    parts_.backlogs.omit_none();
  }
  if (auto scanned = scan_all(); !scanned)
    log_error("source_directory_unreadable", {{"error", scanned.error().to_string()}});
  rescan_within(parts_.options.rescan_interval);
}

void Scanner::rescan_within(Duration delay) {
  if (!started_) return;
  Instant at = parts_.loop.now() + delay;
  if (rescan_timer_->pending() && rescan_at_ <= at) return;
  rescan_at_ = at;
  rescan_timer_->start(delay, [this] { rescan(false); });
}

Result<> Scanner::load() {
  const bool first = scan_ == 0;
  if (first) PH_TRY(trees_.load());
  // A known file is read to its end, also if its link is gone.
  parts_.table.each([this](const Generation& g) {
    if (in_tree(g.directory) && parts_.tree.contains(g.directory)) add_directory(g.directory);
  });
  const auto enters = [this](const std::string& directory) {
    return trees_.lists(directory) && trees_.directory_fault(directory).empty();
  };
  const auto admit = [this](const Archive& archive) {
    return admit_unpacked(archive.directory, archive.plain_name, archive.stat);
  };
  if (first) PH_TRY(parts_.lost_files.load({enters, admit}));
  if (first) PH_TRY(starts_.load());
  PH_TRY(scan_all());
  starts_.end_first_scan();
  // A file can be copied and truncated after its directory was listed. Such a copy must be found before the agent runs:
  // later it gets a new stream, in which receivers do not recognize the lines that were in flight.
  for (int i = 0; i < kListingsAtStartMax && !around_.empty(); ++i) {
    added_.merge(std::exchange(around_, {}));
    scan_added();
    create_fresh();
    find_what_was_in_flight();
  }
  parts_.table.each([this](Generation& g) {
    if (g.seen.absences == 0) read_copy_instead(parts_.table, g);
  });
  return {};
}

Result<> Scanner::scan_all() {
  ++scan_;
  ++parts_.stats.scans;
  quota_.begin_scan();
  unlisted_.clear();
  const bool has_root = !parts_.options.dir.empty();
  if (has_root) add_directory("");
  for (const Tree& tree : parts_.options.directories) add_directory(tree.dir);
  reports_.begin_scan();
  Result<> scanned = parts_.tree.open();
  if (scanned && has_root) scanned = scan_directory("");
  if (hangs(scanned) && started_) {  // the trees go on
    unlisted_.insert("");
    reports_.unreadable("", "", scanned.error());
    scanned = {};
  }
  std::set<std::string> resting;
  if (scanned) {
    added_ = directories_;
    added_.erase("");
    for (const std::string& directory : watched_ | std::views::keys) {
      auto known = resting_.instead_of_listing(directory);
      if (known)
        resting.insert(directory);
      else if (parts_.backlogs.omits_listing(directory))
        known = files_in_place(parts_.tree, parts_.table, directory);
      if (!known) continue;
      added_.erase(directory);
      for (const auto& [name, stat] : *known) found_named(directory, name, stat);
    }
    scan_added();
  }
  reports_.end_scan();
  if (!scanned) return scanned;
  trees_.end_scan();
  create_fresh();
  if (!parts_.run.running) find_what_was_in_flight();
  check_absent(resting);
  return {};
}

/// Lists the added directories, and those that they add.
void Scanner::scan_added() {
  while (!added_.empty()) scan_listed(added_.extract(added_.begin()).value());
}

void Scanner::scan_listed(const std::string& directory) {
  const auto scanned = scan_directory(directory);
  if (scanned) return;
  if (scanned.error().code == port::file_errors::not_found) return drop_directory(directory);
  unlisted_.insert(directory);
  if (scanned.error().code == errors::foreign_directory)
    reports_.refuse(directory, "", scanned.error().to_string());
  else
    reports_.unreadable(directory, "", scanned.error());
}

void Scanner::found_directory(port::Directory& opened, const std::string& directory, const std::string& name) {
  std::string path = name;
  if (in_tree(directory)) {
    path = source_path(parts_.options, directory, name);
    if (directories_.contains(path) || !trees_.lists(directory)) return;
    const std::string_view fault =
        directories_.size() < kTreeDirectoriesMax ? trees_.directory_fault(path) : "one of too many directories";
    if (!fault.empty()) return reports_.skip(directory, name, fault);
  } else if (!directory.empty()) {
    return reports_.skip_nested(opened, directory, name);
  } else if (name != kHiddenDirectory && !skip_reason(name).empty()) {
    return reports_.skip(directory, name, "a directory with the name of " + std::string(skip_reason(name)));
  }
  if (!directories_.contains(path)) added_.insert(path);
  add_directory(path);
}

void Scanner::add_directory(const std::string& directory) {
  if (directories_.insert(directory).second && started_) watch(directory);
}

void Scanner::drop_directory(const std::string& directory) {
  directories_.erase(directory);
  if (watched_.erase(directory) && watcher_) watcher_->remove(source_path(parts_.options, directory, ""));
}

void Scanner::watch(const std::string& directory) {
  if (watched_.contains(directory)) return;
  const auto opened = parts_.tree.directory(directory);
  if (watcher_ && !hangs(opened)) {  // a watch would wait for the share without a limit
    auto added = watcher_->add(source_path(parts_.options, directory, ""));
    if (added) {
      watched_[directory] = opened ? identity_or_none(**opened) : Identity{};
      return;
    }
    reports_.log_once("directory_not_watched", source_path(parts_.options, directory, ""), added.error().to_string());
  }
  if (!poll_timer_->pending())
    poll_timer_->start(parts_.options.poll, [this] {
      std::vector<std::string> polled;
      std::ranges::set_difference(directories_, watched_ | std::views::keys, std::back_inserter(polled));
      for (const std::string& d : polled) {
        if (auto scanned = scan_directory(d);
            !scanned && scanned.error().code == port::file_errors::not_found && !d.empty())
          drop_directory(d);
      }
      scan_added();
      create_fresh();
      for (const std::string& d : polled)
        if (directories_.contains(d)) watch(d);  // tries again; a failure keeps the timer going
    });
}

Result<> Scanner::scan_directory(const std::string& directory) {
  if (parts_.backlogs.has(directory)) {
    parts_.backlogs.take(fresh_, 0, fresh_inodes_, false);
    parts_.backlogs.begin_listing(directory);
  }
  size_t from = fresh_.size();
  const auto opened = parts_.tree.directory(directory);
  // A mount hides the watched directory without a notification, and the changes of its files would go unnoticed.
  if (const auto watched = watched_.find(directory);
      started_ && opened && watched != watched_.end() && watched->second != identity_or_none(**opened)) {
    watched_.erase(watched);
    watch(directory);
  }
  RestingDirectories::Listing listing = resting_.begin_listing(directory);
  const auto visit = [&](const port::DirectoryEntry& entry) {
    std::optional<port::FileStat> stat;
    if (entry.kind == port::FileKind::directory)
      found_directory(**opened, directory, entry.name);
    else if (entry.kind == port::FileKind::regular)
      stat = scan_entry(**opened, directory, entry.name);
    else
      found_other(directory, entry.name, entry.kind);
    resting_.add(listing, entry.name, stat);
    if (fresh_.size() <= from + Backlogs::kWindow) return;
    parts_.backlogs.take(fresh_, from, fresh_inodes_, true);
    from = fresh_.size();
  };
  Result<> listed = opened ? port::each_entry(**opened, visit) : std::unexpected(opened.error());
  parts_.backlogs.take(fresh_, std::min(from, fresh_.size()), fresh_inodes_, true);
  const bool removed = !listed && listed.error().code == port::file_errors::not_found;
  parts_.backlogs.end_listing(directory, removed || (listed && !unlisted_.contains(directory)));
  if (listed && !directory.empty()) resting_.end_listing(directory, std::move(listing));
  return listed;
}

std::optional<port::FileStat> Scanner::scan_entry(port::Directory& opened, const std::string& directory,
                                                  const std::string& name) {
  auto stat = opened.stat(name);
  if (!stat) {
    unlisted_.insert(directory);  // an entry that cannot be read is not absent
    reports_.unreadable(directory, name, stat.error());
    return std::nullopt;
  }
  if (*stat && (*stat)->kind == port::FileKind::regular) found_named(directory, name, **stat);
  return *stat;
}

/// Passes a regular file on to found(), unless its name excludes it. A known file is followed under any name, because
/// its writer may still hold it: an NFS client renames a file that is deleted while it is open to ".nfs...".
void Scanner::found_named(const std::string& directory, const std::string& name, const port::FileStat& stat) {
  const std::string_view reason = skip_reason(name);
  if (reason.empty()) return found(directory, name, stat);
  Generation* g = parts_.table.by_inode(stat.device, stat.inode);
  if (!g || g->identity != identity_of(stat)) {
    if (!in_tree(directory) || trees_.lists(directory)) reports_.skip(directory, name, reason);
    return parts_.lost_files.noticed(directory, name, stat);
  }
  const StreamId id = g->id;
  found(directory, name, stat);
  // The agent's own descriptor must not keep such a file alive.
  g = parts_.table.find(id);
  if (g && !g->open.pinned && !has_tail(*g)) parts_.reader.close(*g);
}

/// Handles an entry that is neither a file nor a directory. It is never opened.
void Scanner::found_other(const std::string& directory, const std::string& name, port::FileKind kind) {
  if (in_tree(directory)) {
    if (!trees_.lists(directory)) return;
    if (kind != port::FileKind::symlink) return reports_.skip(directory, name, "not a regular file");
    if (!skip_reason(name).empty()) return reports_.skip(directory, name, skip_reason(name));
    const auto target = trees_.follow(directory, name);
    if (!target) return reports_.skip(directory, name, target.error());
    // The target may lie beside the link, so a directory is added once for each new link.
    if (!target->empty()) add_directory(*added_.insert(*target).first);
    return;
  }
  const std::string_view reason =
      kind == port::FileKind::symlink ? "a symbolic link, which is never followed in agent.dir" : "not a regular file";
  const bool hidden = directory.empty() && name == kHiddenDirectory;
  const bool begun = skip_reason(name).empty() && wanted(parts_.options, directory, name, source_of(directory, name));
  if (hidden || (begun && !parts_.options.tails())) return reports_.refuse(directory, name, reason);
  reports_.skip(directory, name, reason);
}

void Scanner::on_events(const std::vector<port::Watcher::Event>& events) {
  if (!started_) return;
  std::set<std::pair<std::string, std::string>> looked;
  std::vector<std::pair<std::string, std::string>> closed;
  for (const auto& e : events) {
    if (e.overflow) {
      ++parts_.stats.overflows;
      log_warn("notifications_lost", {{"directory", parts_.options.dir}});
      resting_.clear();
      rescan(false);
      return;
    }
    const std::string& root = parts_.options.dir;
    const std::string directory(path_below(root, e.directory).value_or(e.directory));
    if (parts_.reader.idle().notified(directory, e.name, e.written)) closed.emplace_back(directory, e.name);
    if (looked.emplace(directory, e.name).second) look(directory, e.name);
  }
  // No descriptor shows that such a file is gone, and its compressed rotation may not stay until the next scan.
  for (const auto& [directory, name] : closed)
    if (displaced_.contains(directory) && displaced_[directory].contains(name) &&
        parts_.reader.idle().notified(directory, name, false))
      rescan_within(parts_.options.delete_grace);
  check_displaced();
  scan_added();
  create_fresh();
}

void Scanner::look(const std::string& directory, const std::string& name) {
  resting_.notified(directory, name);
  if (name.empty()) {  // the directory itself went or was moved, and its watch with it; another may have its name now
    watched_.erase(directory);
    // Add the watch before listing the directory, so that no new file is missed.
    watch(directory);
    if (directory.empty()) return rescan_within(Duration::zero());
    if (auto scanned = scan_directory(directory); !scanned && scanned.error().code == port::file_errors::not_found)
      drop_directory(directory);
    return;
  }
  auto stat = parts_.tree.stat(directory, name);
  const Generation* const known = stat && *stat ? parts_.table.by_inode((*stat)->device, (*stat)->inode) : nullptr;
  if (!known || known->name != name) displaced_[directory].insert(name);
  if (!stat || !*stat) return;
  if ((*stat)->kind == port::FileKind::directory) {
    if (auto opened = parts_.tree.directory(directory)) found_directory(**opened, directory, name);
    return;
  }
  if ((*stat)->kind != port::FileKind::regular) return found_other(directory, name, (*stat)->kind);
  found_named(directory, name, **stat);
}

void Scanner::found(const std::string& directory, const std::string& name, const port::FileStat& stat) {
  Generation* g = parts_.table.by_inode(stat.device, stat.inode);
  if (g && g->identity.birth_ns != 0 && stat.birth_ns != 0 && g->identity.birth_ns != stat.birth_ns) {
    ++parts_.stats.replaced;
    log_info("inode_reused",
             {{"path", source_path(parts_.options, directory, name)}, {"before", source_path(parts_.options, *g)}});
    if (!parts_.lost_files.resume(*g)) parts_.table.end(*g);
    g = nullptr;
  }
  if (!g) g = successors_.follow_device(directory, name, stat);
  if (g) return update(*g, directory, name, stat);
  if (!fresh_inodes_.emplace(stat.device, stat.inode).second) return;
  Fresh fresh{directory, name, stat, {}};
  if (directory == kHiddenDirectory) {
    auto category = category_of_hidden(name);
    if (!category) return reports_.stays(directory, name, "not one of the agent's own files");
    fresh.source = {std::string(*category), std::string(*category), 0};
    fresh.shown_path = source_path(parts_.options, *category, "");
  } else {
    fresh.source = source_of(directory, name);
    if (const auto selected = select_file(parts_, successors_, trees_, fresh); !selected) {
      fresh_inodes_.erase({stat.device, stat.inode});
      return selected.error().empty() ? void() : reports_.skip(directory, name, selected.error());
    }
  }
  fresh_.push_back(std::move(fresh));
}

SourceName Scanner::source_of(const std::string& directory, const std::string& name) const {
  return source_name(directory, name, [&](std::string_view original) {
    if (parts_.table.group_size(group_of(directory, original)) > 0) return true;
    auto sibling = parts_.tree.stat(directory, std::string(original));
    return sibling && sibling->has_value();
  });
}

bool Scanner::is_rotation(const Generation& g) const {
  return !g.in_hidden() && source_of(g.directory, g.name).rotation > 0;
}

/// Returns the place that a compressed file would have got under its uncompressed name; nullopt if it would not be
/// tailed.
std::optional<Place> Scanner::admit_unpacked(const std::string& directory, const std::string& name,
                                             const port::FileStat& stat) {
  Fresh fresh{directory, name, stat, source_of(directory, name)};
  if (!select_file(parts_, successors_, trees_, fresh) || !will_be_tailed(parts_.options, fresh)) return std::nullopt;
  const auto opened = parts_.tree.directory(directory);
  const auto around = opened ? (*opened)->stat() : std::unexpected(opened.error());
  if (!around) return std::nullopt;
  auto place = admit_file(parts_, quota_, fresh, *around);
  return place ? std::optional(std::move(*place)) : std::nullopt;
}

/// Creates generations for new files in the probable order of their lines.
void Scanner::create_fresh() {
  for (const auto& [id, stat] : std::exchange(grown_copies_, {})) {
    Generation* g = parts_.table.find(id);
    if (g && g->readable() && stat.size > g->size && grows(*g, stat)) grow(*g, stat);
  }
  parts_.backlogs.take(fresh_, 0, fresh_inodes_, false);
  if (fresh_.empty()) return parts_.backlogs.refill();
  sort_fresh(parts_.loop, parts_.tree, fresh_);
  std::vector<Fresh> fresh;
  fresh.swap(fresh_);
  fresh_inodes_.clear();
  for (Fresh& f : fresh) create(f);
  parts_.backlogs.refill();
}

void Scanner::create(Fresh& f) {
  starts_.found(f);
  auto opened = parts_.tree.directory(f.directory);
  if (!opened) return reports_.unreadable(f.directory, f.name, opened.error());
  // If the file was rotated since it was listed, another notification follows.
  const auto now = (*opened)->stat(f.name).value_or(std::nullopt);
  if (now && identity_of(*now) != identity_of(f.stat)) return;
  auto around = (*opened)->stat();
  if (!around) return reports_.unreadable(f.directory, f.name, around.error());
  auto admitted = admit_file(parts_, quota_, f, *around);
  if (!admitted) {
    const auto [alarm, reason] = admitted.error();
    return alarm ? reports_.refuse(f.directory, f.name, reason) : reports_.stays(f.directory, f.name, reason);
  }
  Place& place = *admitted;
  if (f.directory == kHiddenDirectory) {
    parts_.table.create(std::move(place), f.stat).seen.in_scan = scan_;
    return;
  }
  auto copy = copies_.judge(f.directory, f.name, f.source, f.stat);
  if (copy.verdict == CopyWatch::Verdict::wait) {
    if (copy.again) rescan_within(kAbsentRescan + kAbsentRescan);
  } else if (copy.verdict == CopyWatch::Verdict::unrelated) {
    if (will_be_tailed(parts_.options, f))
      join_log(parts_.table, copies_.logs_of(f.directory, f.name, f.source), place);
    const auto predecessor =
        will_be_tailed(parts_.options, f) ? successors_.find(f.directory, f.name, copy.stat) : std::nullopt;
    if (predecessor && !predecessor->complete) return rescan_within(kAbsentRescan);
    Generation& g = predecessor ? successors_.take_over(*predecessor, std::move(place), copy.stat)
                                : parts_.table.create(std::move(place), copy.stat, starts_.take(f));
    g.seen.in_scan = scan_;
    learn(g);
    if (predecessor) update(g, f.directory, f.name, copy.stat);
  } else if (++parts_.stats.copies; parts_.table.can_move(*copy.original, copy.stat)) {
    copy.original->seen.in_scan = scan_;
    copy.original->seen.absences = 0;
    parts_.table.move_to_copy(*copy.original, std::move(place), copy.stat);
  } else {
    place.group = copy.original->group;
    place.category = copy.original->category;
    if (!copy.original->settings.shown_path.empty()) place.shown_path = copy.original->settings.shown_path;
    parts_.table.create_copy(std::move(place), copy.stat, *copy.original).seen.in_scan = scan_;
  }
}

void Scanner::update(Generation& g, const std::string& directory, const std::string& name, const port::FileStat& stat) {
  g.seen.in_scan = scan_;
  g.seen.absences = 0;
  g.tail.written_unseen = false;
  parts_.table.set_owner(g, stat.owner);
  if ((g.directory != directory || g.name != name) && (directory == kHiddenDirectory || !leads_to(parts_.tree, g))) {
    if (g.seen.verified) ++parts_.stats.renamed;
    g.directory = directory;
    g.name = name;
    parts_.reader.idle().renamed(g);
    if (!g.in_hidden()) g.open.big = is_big(name);
    if (g.state != GenerationState::draining)
      g.state = g.in_hidden() ? GenerationState::retiring : GenerationState::live;
    parts_.ledger.touch(g);
    parts_.retirement.consider(g);
  }
  if (g.directory != directory || g.name != name)
    reports_.skip(directory, name, "another name of " + source_path(parts_.options, g));
  if (g.cursors.empty()) {
    g.seen.verified = true;
    g.size = stat.size;
    return reports_.stays(directory, name, "its category has no route");
  }
  if (!g.seen.verified && !verify(g, stat)) return;
  if (g.seen.unreadable && !readable_again(g)) return;
  if (stat.size < g.size) return replaced(g, stat);
  if (stat.size == g.size && stat.modified_ns != g.seen.modified_ns && stat.size > 0) {
    auto same = parts_.reader.unchanged(g);
    if (same && !*same) return replaced(g, stat);
    if (same) g.seen.modified_ns = stat.modified_ns;
  }
  if (stat.size > g.size) {
    // A file that is copied into its place, or over itself, is empty at first.
    if (g.size == 0 && is_tailed(parts_.options, g) && !is_rotation(g) && successors_.find(directory, name, stat))
      return begin_anew(g, stat);
    if (g.copy || (g.size == 0 && is_rotation(g)))
      grown_copies_.emplace_back(g.id, stat);  // judged when everything beside it was looked at
    else if (grows(g, stat))
      grow(g, stat);
    else
      return;
  }
  if (!g.seen.unreadable) g.tail.shorter_since.reset();
  if (std::exchange(g.tail.zeros.block_reader, false)) readable_again(g);  // their text changes no size
  // Idle empty files become due by age alone; a held one may have been closed.
  if (stat.size == 0 || g.state == GenerationState::retiring) parts_.retirement.consider(g);
}

bool Scanner::verify(Generation& g, const port::FileStat& stat) {
  bool in_flight = false;
  for (const auto& c : g.cursors)
    in_flight |= !c->receivers.empty() && (!parts_.run.last.stopped_cleanly || c->read > c->settled);
  auto verdict = parts_.reader.inspect(g, stat, in_flight);
  const auto intact =
      verdict ? recover_marks(parts_.run, parts_.store, parts_.reader, g, stat.size) : std::unexpected(verdict.error());
  const auto has_ids = intact ? parts_.ledger.ids().verify(g, stat.size) : std::unexpected(intact.error());
  if (!has_ids) {
    ++parts_.stats.read_failures;
    reports_.unreadable(g.directory, g.name, has_ids.error());
    return false;
  }
  // The file is older than the store, as after a restore of only one of them. Receivers may have other lines.
  if (!*has_ids && *verdict == Verdict::same) verdict = Verdict::power_cut;
  if (intact->value_or(0) > 0) verdict = Verdict::power_cut;
  // If lines were in flight, the copy of a truncated file must be found before the agent runs.
  if (*verdict == Verdict::replaced && !in_flight &&
      may_be_stale(parts_.options, parts_.loop, parts_.reader, g, stat)) {
    rescan_within(kAbsentRescan);
    return false;
  }
  g.seen.verified = true;
  g.seen.modified_ns = stat.modified_ns;
  if (*verdict == Verdict::replaced) {
    g.seen.verified = false;  // ends like a generation whose bytes in flight cannot be read again
    replaced(g, stat);
    return false;
  }
  if (*verdict == Verdict::power_cut && intact->value_or(stat.size) < g.tail.copied.end()) {
    outlived_by_copy(parts_.stats, parts_.table, parts_.reader, g, stat, intact->value_or(stat.size)).seen.in_scan =
        scan_;
    return false;
  }
  if (*verdict == Verdict::power_cut) {
    uint64_t size_before = g.size;
    if (auto renewed = parts_.table.renew_all(g, stat.size, intact->value_or(stat.size)); !renewed) {
      ++parts_.stats.read_failures;
      g.seen.verified = false;
      reports_.unreadable(g.directory, g.name, renewed.error());
      return false;
    }
    ++parts_.stats.power_cuts;
    log_warn("generation_continued_after_power_cut",
             {{"path", source_path(parts_.options, g)}, {"size", stat.size}, {"size_before", size_before}});
    g.prefix = {};
  }
  if (g.boot != parts_.run.boot) {
    g.boot = parts_.run.boot;
    parts_.ledger.touch(g);
  }
  // A start does not sync the files of a long outage again.
  if (stat.size == g.size && parts_.loop.wall_now() - from_unix_ms(stat.modified_ns / 1'000'000) > kWrittenBackAfter)
    g.sync.size = stat.size;
  // New bytes of a copy are compared first.
  g.size = g.proven = g.copy ? std::min(g.size, stat.size) : stat.size;
  g.arrivals.times.truncate(stat.size);
  parts_.ledger.arrivals().note(g, true);
  for (auto& c : g.cursors) {
    c->read = c->settled;
    c->read_window = c->window.end == c->read ? c->window : CursorFingerprint{};
    c->in_oversize.reset();
    if (auto lines = parts_.reader.lines(g, c->read, std::min(c->sent_before, g.size)); lines && *lines > 0)
      c->source->count({.maybe_duplicate = *lines}, nullptr);
    c->sent_before = 0;
  }
  parts_.lost_files.note_verified(g);
  parts_.table.keep_for_former(g);
  parts_.copier.watch(g);
  learn(g);
  parts_.table.wake(g);
  parts_.retirement.consider(g);
  return true;
}

void Scanner::add_alarms(std::vector<AgentAlarm>& to) const {
  reports_.add_alarms(to);
  quota_.add_alarms(to);
}

void Scanner::status(AgentStats& stats) const {
  reports_.status(stats);
  parts_.backlogs.each(nullptr, [&](const std::string& category, const Backlogs::Sum& sum) {
    stats.staying_total += sum.files;
    if (stats.staying.size() < kStayingMax)
      stats.staying.push_back(
          {source_path(parts_.options, category, ""), "files behind older ones: " + std::to_string(sum.files)});
  });
  stats.over_quota = quota_.refused();
  stats.directories_watched = watched_.size();
  stats.directories_polled = started_ ? directories_.size() - watched_.size() : 0;
}

}  // namespace ph::agent
