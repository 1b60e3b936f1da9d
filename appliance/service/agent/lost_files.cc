#include "service/agent/lost_files.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <ranges>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "core/agent/tree_rule.h"
#include "port/read_range.h"
#include "service/agent/agent_source.h"
#include "service/agent/file_checks.h"
#include "service/agent/ledger.h"
#include "service/agent/retirement.h"
#include "service/agent/scan.h"
#include "service/agent/source_reader.h"

namespace ph::agent {
namespace {

using ArchiveEnd = UnpackedFile::End;

constexpr std::string_view kTailedKey = stored::prefix("agent_tailed");
// An archive is measured on the loop, at some 500 MB a second.
constexpr uint64_t kArchiveBytesAtStart = uint64_t{8} << 30;
constexpr uint64_t kArchiveBytesRunning = uint64_t{512} << 20;
constexpr uint64_t kComparedBytesRunning = uint64_t{4} << 20;  // each usual rotation costs this
constexpr Duration kCompressorPause = 200ms;  // to finish, and to delete the original; else a scan looks again
constexpr auto kCompressorGone = std::chrono::seconds(10);  // without a write: an incomplete archive stays so
constexpr Duration kCompressorLook = 1s;
constexpr auto kArchiveNewFor = std::chrono::minutes(10);
constexpr auto kMountedWithin = std::chrono::hours(1);       // after the start
constexpr auto kServerClockAhead = std::chrono::minutes(1);  // is still taken for the difference of two machines
constexpr size_t kExaminedMax = 20'000;                      // more: compared again
constexpr size_t kMissedPathsMax = 20;                       // further ones share an alarm

int64_t in_file_time(WallTime time) {
  return (to_unix_ms(time) + 1) * 1'000'000;
}

bool made_before(const port::FileStat& stat, int64_t time_ns) {
  return (stat.birth_ns != 0 ? stat.birth_ns : stat.modified_ns) < time_ns;
}

/// A compressor may keep only the seconds of the original's time.
bool written_before(const port::FileStat& stat, int64_t time_ns) {
  constexpr int64_t kSecondNs = 1'000'000'000;
  return stat.modified_ns < (stat.modified_ns % kSecondNs == 0 ? time_ns - kSecondNs : time_ns);
}

uint64_t state_of(const Archive& archive) {
  const port::FileStat& s = archive.stat;
  return content_hash(
      fmt::format("{} {} {} {}", s.device, s.inode, s.birth_ns != 0 ? s.birth_ns : s.modified_ns, s.size));
}

/// Returns true if both files have the same bytes before this position.
bool same_before(port::File& a, port::File& b, uint64_t end) {
  const uint64_t length = std::min<uint64_t>(end, kWindowMax);
  const std::string bytes = port::read_range(a, end - length, length).value_or("");
  return bytes.size() == length && bytes == port::read_range(b, end - length, length).value_or("");
}

CursorFingerprint window_at(port::File& file, uint64_t end) {
  const uint64_t length = std::min<uint64_t>(end, kWindowMax);
  return CursorFingerprint::of(end, port::read_range(file, end - length, length).value_or(""));
}

}  // namespace

Result<> LostFiles::load(Selection selection) {
  selection_ = std::move(selection);
  started_ns_ = changed_ns_ = in_file_time(parts_.loop.wall_now());
  PH_ASSIGN(auto changed, parts_.store.get(std::string(kTailedKey) + parts_.options.run.part.suffix));
  if (!changed && !parts_.options.run.part.suffix.empty()) {  // its files were those of the first agent
    PH_ASSIGN(changed, parts_.store.get(kTailedKey));
  }
  if (changed && changed->size() == sizeof(int64_t)) changed_ns_ = load_fixed<int64_t>(changed->data());
  const HeldFiles held = parts_.options.tail.held ? *parts_.options.tail.held : HeldFiles();
  std::vector<Generation*> tailed;
  parts_.table.each([&](Generation& g) {
    if (g.readable() && is_tailed(parts_.options, g) && !g.cursors.empty()) tailed.push_back(&g);
  });
  std::ranges::sort(tailed, {}, &Generation::order);
  for (Generation* g : tailed) {
    read_before_.insert(tree_of(parts_.options.directories, g->settings.shown_path));
    read_before_.insert(tree_of(parts_.options.directories, g->directory));
    if (ArchivePlaceholders::is_placeholder(*g)) {
      placeholders_.load(*g);
      continue;
    }
    if (const auto file = held.find(g->id); file != held.end()) {
      if (const auto stat = file->second->stat()) adopt(*g, file->second, *stat);
      continue;
    }
    const bool moved = !in_place(*g), current = !g->in_archive() && g->name == log_of(*g).original;
    outrun_.load(*g, moved && current);
    if (moved && current) displaced_[log_of(*g)] = g->id;
    if (moved) resume(*g, false);
  }
  examine_made_in_stop();
  if (!changed && !tailed.empty()) store_time();
  return {};
}

/// An empty file may have been filled, copied and truncated, which leaves no trace in it.
bool LostFiles::in_place(Generation& g) {
  const auto stat = parts_.tree.stat(g.directory, g.name).value_or(std::nullopt);
  return stat && identity_of(*stat) == g.identity && g.prefix.length() > 0 &&
         parts_.reader.inspect(g, *stat, false).value_or(Verdict::same) != Verdict::replaced;
}

/// Suppose that the clock is set back. The known archives then lie in its future, and the next start would send them
/// again as new ones. So the stored time stays above them, as it does for a file server whose clock is ahead.
int64_t LostFiles::store_time() {
  std::string time;
  const int64_t now = std::max(in_file_time(parts_.loop.wall_now()), newest_archive_ns_);
  put_fixed<int64_t>(time, now);
  parts_.ledger.put(std::string(kTailedKey) + parts_.options.run.part.suffix, std::move(time));
  return now;
}

void LostFiles::note_begin(const Generation& g) {
  if (!is_tailed(parts_.options, g)) return;
  store_time();
  if (!written_before({.modified_ns = g.seen.modified_ns}, changed_ns_) && g.seen.modified_ns < started_ns_)
    outrun_.note_unseen(g);
}

void LostFiles::note_end(const Generation& g, bool read_to_end) {
  if (!is_tailed(parts_.options, g)) return;
  awaited_.erase(g.id);
  outrun_.note_end(g);
  past_.add(g, read_to_end, parts_.loop.now(), store_time());
  if (g.tail.written_unseen)
    report(source_path(parts_.options, g),
           "it was written to and deleted before the agent could open it again after an idle time");
}

void LostFiles::hand_over() {
  if (!parts_.options.tail.held) return;
  parts_.table.each([this](const Generation& g) {
    if (g.open.pinned && is_tailed(parts_.options, g) && g.tail.copied.end() < g.size)
      (*parts_.options.tail.held)[g.id] = g.open.file;
  });
}

// --- the archive of a known file

/// Returns null after an error, and while the uncompressed rotation exists, because the scan reads that.
std::shared_ptr<UnpackedFile> LostFiles::open(const Archive& archive) {
  auto packed = parts_.tree.open_file(archive.directory, archive.name);
  if (!packed) return nullptr;
  auto file = UnpackedFile::open(std::move(*packed), *archive.how, lanes_).value_or(nullptr);
  const auto plain = parts_.tree.open_file(archive.directory, archive.plain_name);
  if (!file || !plain) return file;
  std::string first(file->prefix().size(), '\0');
  return (*plain)->read_at(0, first.data(), first.size()) && first != file->prefix() ? file : nullptr;
}

uint64_t LostFiles::bytes_max() const {
  return parts_.run.running ? kArchiveBytesRunning : kArchiveBytesAtStart;
}

bool LostFiles::resume(Generation& g, bool is_gone) {
  if (ArchivePlaceholders::is_placeholder(g)) return follow_placeholder(g);
  return !g.open.pinned && parts_.reader.can_pin(g) && resume_in_any(g, is_gone);
}

/// An open deleted file would take the space that its rotation was meant to free. Its archive is on the disk anyway.
bool LostFiles::keep_as_spare(Generation& g) {
  PH_ASSERT(g.open.pinned, "the generation is draining");
  if (!parts_.reader.can_pin_spare(g)) return false;
  if (!g.in_archive()) return resume_in_any(g, false);
  return static_cast<UnpackedFile&>(*g.open.file).packed().stat().value_or(port::FileStat{}).links > 0;
}

/// Rotations of one log may begin with the same banner, and a short file has nothing else. So archives that another
/// generation has are left out, and those made since the last run come first.
bool LostFiles::resume_in_any(Generation& g, bool is_gone) {
  if (!is_tailed(parts_.options, g) || g.cursors.empty() || g.prefix.length() == 0) return false;
  const auto resumes_in = [&](const std::string& directory) {
    std::vector<Archive> archives = index_.of(log_of(g), directory, true);
    std::ranges::stable_partition(archives, [&](const Archive& archive) {
      if (const auto awaited = awaited_.find(g.id); awaited != awaited_.end())
        return awaited->second.archive == identity_of(archive.stat);
      return g.in_archive() ? archive.plain_name == g.name : !made_before(archive.stat, changed_ns_);
    });
    return std::ranges::any_of(archives, [&](const Archive& archive) { return resume_in(g, archive, is_gone); });
  };
  return resumes_in(g.directory) || std::ranges::any_of(index_.directories_below(g.directory), resumes_in);
}

/// Unless the file is known to be gone, an incomplete archive may be one that is still being written from it.
bool LostFiles::resume_in(Generation& g, const Archive& archive, bool is_gone) {
  const auto examined = examined_.find(state_of(archive));
  // If the file seems to come from the future, the clock was set back since, and its archive may look older than it.
  // The archive of a copy has the time of the original, which is older than the copy.
  const bool older = (g.copy ? made_before : written_before)(archive.stat, g.identity.birth_ns) &&
                     g.identity.birth_ns <= in_file_time(parts_.loop.wall_now() + kServerClockAhead);
  if ((examined != examined_.end() && examined->second) || older) return false;
  const bool may_grow = written_within(archive, kCompressorGone);
  const auto awaited = awaited_.find(g.id);
  const bool was_awaited = awaited != awaited_.end() && awaited->second.archive == identity_of(archive.stat);
  // A large archive is not decompressed at each look.
  if (was_awaited && may_grow &&
      (awaited->second.state == state_of(archive) || written_within(archive, kCompressorPause)))
    return true;
  const auto file = open(archive);
  if (!file) return false;
  const bool begins = KnownContent::of(g).begins(file->prefix());
  if (!begins && (!may_grow || g.prefix.match(file->prefix()) != Match::unknowable)) return false;
  const auto end = file->measure(bytes_max());
  if (!end || (*end == ArchiveEnd::damaged && !is_gone && !g.in_archive())) return false;
  if (*end == ArchiveEnd::damaged && may_grow) {
    await(g, archive);
    return true;
  }
  if (!begins) return false;
  const port::FileStat stat = *file->stat();
  if ((*end == ArchiveEnd::whole && g.prefix.match(file->prefix()) != Match::same) ||
      !SourceReader::windows_match(g, *file, stat.size).value_or(false))
    return false;
  if (!g.in_archive() || was_awaited || stat.size != g.size) report_rest(archive, *end, *file);
  const auto reaches = [&stat](const auto& c) { return c->read <= stat.size; };
  if (stat.size == 0 || stat.size < g.tail.copied.end() || !std::ranges::all_of(g.cursors, reaches)) return false;
  log_info("compressed_rotation_resumed", {{"path", source_path(parts_.options, archive.directory, archive.name)}});
  ++parts_.tail_stats.archives;
  index_.learn(archive, log_of(g));
  note_examined(archive, true);
  store_time();  // a reload keeps the open archive without examining it, and must not take it for a new one
  if (const auto displaced = displaced_.find(log_of(g)); displaced != displaced_.end() && displaced->second == g.id)
    compressed_in_stop_[displaced->first] = {archive.stat.birth_ns, rotated(archive.plain_name).number};
  g.prefix = Prefix::of(file->prefix());
  adopt(g, file, stat);
  return true;
}

void LostFiles::adopt(Generation& g, std::shared_ptr<port::File> file, const port::FileStat& stat) {
  g.tail.written_unseen = false;
  awaited_.erase(g.id);
  note_verified(g);
  parts_.reader.close(g);
  parts_.table.move_to_nameless(g, stat);
  parts_.reader.adopt(g, std::move(file));
  parts_.retirement.drain(g);
  g.seen.verified ? parts_.table.wake(g) : void(parts_.scanner.verify(g, stat));
}

// --- archives that are still being written

bool LostFiles::written_within(const Archive& archive, Duration time) const {
  return std::chrono::nanoseconds(std::abs(in_file_time(parts_.loop.wall_now()) - archive.stat.modified_ns)) < time;
}

/// The generation gives up its inode, which a new log may have by now. Its record keeps the position for a restart.
void LostFiles::await(Generation& g, const Archive& archive) {
  parts_.reader.close(g);
  parts_.table.move_to_nameless(g, {.size = g.proven});
  parts_.ledger.touch(g);
  g.seen.unreadable = true;
  awaited_[g.id] = {identity_of(archive.stat), state_of(archive)};
  look_again_soon();
}

/// No scan finds a placeholder, so the scanner asks for it until it has ended. Returns false if its archive is gone.
bool LostFiles::follow_placeholder(const Generation& g) {
  const auto name = placeholders_.archive_of(g);
  if (!name) return true;
  if (*name)
    examine_later(*Archive::named(g.directory, **name));
  else
    report(source_path(parts_.options, g), "a compressed rotation was gone before the agent could read it");
  return name->has_value();
}

void LostFiles::examine_later(const Archive& archive) {
  if (unfinished_.size() < kExaminedMax) unfinished_.emplace(archive.directory, archive.name);
  look_again_soon();
}

void LostFiles::look_again_soon() {
  if (!look_timer_->pending()) look_timer_->start(kCompressorLook, [this] { look_again(); });
}

void LostFiles::look_again() {
  for (const auto& [id, awaited] : std::map(awaited_)) {
    Generation* const g = parts_.table.find(id);
    if (!g)
      awaited_.erase(id);
    else if (parts_.reader.can_pin(*g) && !resume(*g))
      parts_.table.end(*g);
  }
  noticed_.merge(std::exchange(unfinished_, {}));
  examine_noticed();
  if (!awaited_.empty()) look_again_soon();
}

/// Returns the size that an archive had when it was given up as cut, if its compressor has gone on since.
uint64_t LostFiles::read_before_cut(const Archive& archive, UnpackedFile& file) const {
  const auto cut = cuts_.find({archive.stat.device, archive.stat.inode});
  return cut != cuts_.end() && window_at(file, cut->second.end) == cut->second ? cut->second.end : 0;
}

// --- archives of files that the agent has never seen

bool LostFiles::is_new(const std::string& directory, const port::FileStat& stat) const {
  const bool read_before = read_before_.contains(tree_of(parts_.options.directories, directory));
  const int64_t since = std::max(read_before ? changed_ns_ : started_ns_, past_.complete_since_ns());
  return !made_before(stat, since) && !written_before(stat, since);
}

void LostFiles::noticed(const std::string& directory, const std::string& name, const port::FileStat& stat) {
  auto archive = Archive::named(directory, name);
  if (!archive) return;
  const WallTime now = parts_.loop.wall_now();
  if (stat.birth_ns >= newest_archive_ns_) {
    newest_archive_ns_ = stat.birth_ns + 1;
    if (stat.birth_ns >= in_file_time(now)) {
      if (!parts_.run.running) started_ns_ = newest_archive_ns_;
      store_time();
    }
  }
  archive->stat = stat;
  const bool of_stop = made_before(stat, started_ns_) && in_file_time(now - kMountedWithin) < started_ns_;
  if (!is_new(directory, stat) || (!of_stop && made_before(stat, in_file_time(now - kArchiveNewFor))) ||
      examined_.contains(state_of(*archive)) || noticed_.size() >= kExaminedMax)
    return;
  noticed_.emplace(directory, name);
  if (!timer_->pending()) timer_->start(kCompressorPause, [this] { examine_noticed(); });
}

void LostFiles::examine_noticed() {
  std::vector<Archive> archives;
  for (const auto& [directory, name] : std::exchange(noticed_, {}))
    if (const auto stat = parts_.tree.stat(directory, name).value_or(std::nullopt))
      archives.emplace_back(*Archive::named(directory, name)).stat = *stat;
  std::ranges::stable_sort(archives, {}, [](const Archive& archive) { return archive.stat.modified_ns; });
  for (const Archive& archive : archives) examine(archive);
}

/// The first scan would find these archives too, but their lines are older than those of the files that it finds.
///
/// After the clock was set back, an archive of the stop can be older than the stored time. But the file that was
/// current before the stop was compressed by the same clock, and all that followed it are new. An earlier rotation
/// has a higher number, also if it was compressed later.
void LostFiles::examine_made_in_stop() {
  const auto follows_current = [this](const LogName& log, const Archive& archive) {
    const auto found = compressed_in_stop_.find(log);
    if (found == compressed_in_stop_.end()) return false;
    const auto [birth_ns, number] = found->second;
    return birth_ns != 0 && archive.stat.birth_ns > birth_ns && archive.stat.birth_ns < started_ns_ &&
           rotated(archive.plain_name).number <= number;
  };
  std::vector<Archive> archives;
  const auto add = [&](const LogName& log, const std::string& directory) {
    for (Archive& archive : index_.of(log, directory, false))
      if (is_new(directory, archive.stat) || follows_current(log, archive)) archives.push_back(std::move(archive));
  };
  std::map<std::string, std::vector<std::string>> entered;  // below the directory of a log
  for (const LogName& log : displaced_ | std::views::keys) {
    const auto [below, first] = entered.try_emplace(log.directory);
    if (first) {
      add({}, log.directory);
      for (const std::string& inner : index_.directories_below(log.directory))
        if (selection_.enters(inner) && selection_.enters(inner.substr(0, inner.rfind('/'))))
          below->second.push_back(inner);
    }
    add(log, log.directory);
    for (const std::string& inner : below->second) add(log, inner);
  }
  std::ranges::stable_sort(archives, {}, [](const Archive& archive) { return archive.stat.modified_ns; });
  for (const Archive& archive : archives) examine(archive);
}

void LostFiles::note_examined(const Archive& archive, bool taken) {
  if (examined_.size() >= kExaminedMax) examined_.clear();
  examined_[state_of(archive)] = taken;
}

void LostFiles::examine(const Archive& archive) {
  if (examined_.contains(state_of(archive)) || settle(archive)) placeholders_.remove(archive);
}

/// Begins a generation for the unknown lines of an archive. Returns false if the archive needs another look.
bool LostFiles::settle(const Archive& archive) {
  const auto awaits_it = [&](const Awaited& awaited) { return awaited.archive == identity_of(archive.stat); };
  if (std::ranges::any_of(awaited_ | std::views::values, awaits_it)) {
    examine_later(archive);
    return false;
  }
  const auto [owner, sibling] = index_.owner_of(archive);
  if (!owner) return true;
  auto place =
      sibling ? selection_.admit(archive)
              : Place{archive.directory, archive.plain_name, owner->group, owner->category, owner->settings.shown_path};
  if (!place) return true;
  const LogName log = log_of(*owner);
  const auto file = archive.how ? open(archive) : nullptr;
  if (!file) {
    report_unreadable(archive, log);
    return parts_.tree.stat(archive.directory, archive.plain_name).value_or(std::nullopt).has_value();
  }
  const Overlap overlap = overlap_of(archive, log, sibling, *file);
  if (overlap.whole) {
    note_examined(archive, overlap.ended && continue_truncated(*overlap.ended, archive, file));
    return true;
  }
  if (overlap.undecided || !parts_.table.admits(archive.stat.owner)) return false;
  const auto end = file->measure(bytes_max());
  if (!end) return false;
  const uint64_t size = file->stat()->size, start = std::max(overlap.bytes, read_before_cut(archive, *file));
  if (*end == ArchiveEnd::damaged && written_within(archive, kCompressorGone)) {
    if (size > start && file->prefix().size() >= kPrefixMax) {
      await(begin_unseen(std::move(*place), archive, *file, start), archive);
      return true;
    }
    placeholders_.add(archive, *owner);
    examine_later(archive);
    return false;
  }
  // After a restart, report_unreadable() no longer knows that the log has lost its file.
  const bool from_last_run = placeholders_.has(archive) && made_before(archive.stat, changed_ns_);
  if (size == 0 && *end != ArchiveEnd::whole && !from_last_run) {
    report_unreadable(archive, log);
    return true;
  }
  report_rest(archive, *end, *file);
  note_examined(archive, false);
  if (size <= start) return true;
  Generation& g = begin_unseen(std::move(*place), archive, *file, start);
  if (!parts_.reader.can_pin(g)) return true;  // a scan resumes it later
  ++parts_.tail_stats.archives;
  note_examined(archive, true);
  adopt(g, file, *file->stat());
  return true;
}

/// The first bytes do not decide, because each rotation of a log may begin with the same banner. An archive is known
/// only if it also ends like a file that the agent has read. It can be shorter if it is the copy of a growing file.
/// The archive of a sibling may be any log of the directory that was renamed, but none that is still in its place.
LostFiles::Overlap LostFiles::overlap_of(const Archive& archive, const LogName& owner, bool sibling,
                                         UnpackedFile& file) {
  std::set<LogName> named;
  if (!sibling) named.insert(owner);
  for (std::string& name : ArchiveIndex::originals_of(archive.plain_name))
    named.insert({archive.directory, std::move(name)});
  std::set<LogName> logs = sibling ? index_.logs_in(archive.directory) : named;
  logs.insert(named.begin(), named.end());
  std::vector<Generation*> present;
  std::vector<const KnownContent*> past;
  for (const LogName& log : logs) {
    parts_.table.each_in_group(group_of(log.directory, log.original), [&](Generation& g) {
      if (!g.readable() || g.in_archive() || log_of(g) != log) return;
      if (g.open.file && g.seen.verified && g.prefix.length() == 0) (void)parts_.reader.learn(g);
      if (KnownContent::of(g).begins(file.prefix()) && (named.contains(log) || !leads_to(parts_.tree, g)))
        present.push_back(&g);
    });
    for (const KnownContent* const known : past_.of(log, SIZE_MAX))
      if (known->begins(file.prefix())) past.push_back(known);
  }
  if (present.empty() && past.empty()) return {};
  const auto end = file.measure(parts_.run.running ? kComparedBytesRunning : kArchiveBytesAtStart);
  if (!end) return {.undecided = true};
  const uint64_t size = file.stat()->size;
  Overlap out;
  for (Generation* const g : present) {
    const auto own = parts_.reader.file(*g);
    if (own && same_before(**own, file, size)) return {.whole = true};
    const KnownContent known = KnownContent::of(*g);
    const bool has_its_bytes = own && known.begins(port::read_range(**own, 0, kPrefixMax).value_or("")) &&
                               (*own)->stat().value_or(port::FileStat{}).size >= known.size &&
                               known.windows_fit(**own, known.size);
    out.undecided |= !has_its_bytes && known.windows_fit(file, size);
  }
  for (const KnownContent* const known : past) {
    if (!known->windows_fit(file, size)) continue;
    outrun_.note_found(owner, known->id);
    if (size == known->size || (size < known->size && (known->truncated || *end != ArchiveEnd::whole)))
      return {.whole = true, .ended = parts_.table.find(known->id)};
    if (size < known->size || known->read_to_end) continue;
    const auto slowest = std::ranges::min_element(known->targets, {}, [](const auto& t) { return t.window.end; });
    out.bytes = std::max(out.bytes, slowest->window.end);
  }
  return out;
}

/// The copy of a small log can be compressed before the agent has seen it, and is still a spare copy of its lines.
bool LostFiles::continue_truncated(Generation& g, const Archive& archive, const std::shared_ptr<UnpackedFile>& file) {
  const port::FileStat stat = *file->stat();
  if (!may_resend(g) || awaits_far(g) || !parts_.table.can_move(g, stat) || !parts_.reader.can_pin_spare(g))
    return false;
  parts_.table.move_to_copy(g, {archive.directory, archive.plain_name, g.group, g.category, {}}, stat);
  adopt(g, file, stat);
  return true;
}

Generation& LostFiles::begin_unseen(Place place, const Archive& archive, UnpackedFile& file, uint64_t start) {
  Generation& g = parts_.table.create(std::move(place), *file.stat(), start);
  g.prefix = Prefix::of(file.prefix());
  log_info("compressed_rotation_begun", {{"path", source_path(parts_.options, g.directory, archive.name)}});
  return g;
}

// --- lines that cannot be read

void LostFiles::report_rest(const Archive& archive, UnpackedFile::End end, UnpackedFile& file) {
  if (end == ArchiveEnd::whole) return;
  const uint64_t size = file.stat()->size;
  if (cuts_.size() >= kExaminedMax) cuts_.clear();
  if (end == ArchiveEnd::damaged) cuts_[{archive.stat.device, archive.stat.inode}] = window_at(file, size);
  report(source_path(parts_.options, archive.directory, archive.name),
         fmt::format("only the first {} bytes of its content can be read, because it is {}", size,
                     end == ArchiveEnd::damaged ? "cut or damaged" : "too large"));
}

/// Nothing shows which lines such an archive has. With `delaycompress`, it has those of an older file, which the agent
/// knows. So it is reported only if the log's current file has vanished during the stop, which the first scan decides.
void LostFiles::report_unreadable(const Archive& archive, const LogName& owner) {
  const auto displaced = displaced_.find(owner);
  if (displaced == displaced_.end() || !made_before(archive.stat, started_ns_)) return;
  const Generation* const g = parts_.table.find(displaced->second);
  if (!parts_.run.running || (g && g->readable() && !g->in_archive() && leads_to(parts_.tree, *g)) ||
      parts_.tree.stat(archive.directory, archive.plain_name).value_or(std::nullopt))
    return;
  note_examined(archive, false);
  report(source_path(parts_.options, archive.directory, archive.name),
         archive.how ? "it was made while the agent was stopped, and cannot be read"
                     : "it was made while the agent was stopped, and only gzip and zstd can be read");
}

void LostFiles::report(const std::string& path, std::string text) {
  log_error("source_lines_missed", {{"path", path}, {"reason", text}});
  const bool own = missed_.size() < kMissedPathsMax || missed_.contains(path);
  const std::string about = own ? path : "others";
  AgentAlarm& alarm = missed_.try_emplace(about, AgentAlarm{.count = 0}).first->second;
  alarm.text = "lines may be lost: " + (own ? "" : path + ": ") + text;
  ++alarm.count;
}

void LostFiles::add_alarms(std::vector<AgentAlarm>& to) const {
  for (const auto& [path, alarm] : missed_) to.push_back({"source_lines_missed", path, alarm.text, alarm.count});
}

}  // namespace ph::agent
