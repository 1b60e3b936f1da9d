#include "service/agent/copy_watch.h"

#include <algorithm>
#include <memory>

#include "port/read_range.h"
#include "service/agent/archive_index.h"
#include "service/agent/source_options.h"
#include "service/agent/source_reader.h"

namespace ph::agent {
namespace {

constexpr Duration kStable = std::chrono::seconds(2);  // unchanged for so long: the copying is over
constexpr Duration kRemember = std::chrono::seconds(30);
constexpr Duration kGivenUp = std::chrono::seconds(10);           // by then its original should be known
constexpr Duration kTruncationAwaited = std::chrono::minutes(1);  // by a growing file that may be a log of its own
constexpr size_t kLogsMax = 256;                                  // of one name; further ones are not compared
constexpr size_t kGroupMax = 1000;                                // files of a group; more: copies are not recognised
constexpr size_t kWaitingMax = 1000;                              // more: not recognised, delivered like any file

/// A later look decides after such an error. After others (no such file, no permission) the comparison is over.
bool is_read_error(const Error& error) {
  return error.code == port::file_errors::failed;
}

/// The lines of a log begin alike, so a file with less than one would pass for the beginning of each later copy.
bool has_whole_line(port::File& file, uint64_t size) {
  return size >= kPrefixMax || port::read_range(file, 0, size).value_or("").contains('\n');
}

}  // namespace

std::vector<LogName> CopyWatch::logs_of(const std::string& directory, const std::string& name,
                                        const SourceName& source) const {
  std::vector<LogName> logs{{directory, source.original}};
  const auto exists = [&](const std::string& original) {
    return parts_.tree.stat(directory, original).value_or(std::nullopt).has_value();
  };
  for (const std::string& original :
       source.rotation > 0 ? std::vector{source.original} : ArchiveIndex::originals_of(name)) {
    if (original == name) continue;
    if (exists(original)) {
      if (original != source.original) logs.push_back({directory, original});
      break;
    }
    for (const Generation* const g : parts_.table.logs_named(original, kLogsMax))
      if (LogName log = log_of(*g); log != logs.front() && is_tailed(parts_.options, *g))
        logs.push_back(std::move(log));
  }
  return logs;
}

std::set<std::string> CopyWatch::directories_awaiting(const LogName& log) const {
  std::set<std::string> out;
  for (const auto& [file, waiting] : waiting_)
    if (waiting.log == log) out.insert(file.first);
  return out;
}

/// Lies in its place, under the original's name or a younger rotation's, or is a copy itself.
bool CopyWatch::may_be_original(const Generation& g, const LogName& log, const SourceName& source) {
  if (g.cursors.empty() || !g.readable() || !g.seen.verified || g.directory != log.directory) return false;
  if (g.name != log.original) {
    const RotatedName other = rotated(g.name);
    if (other.original != log.original || (other.number >= source.rotation && !g.copy)) return false;
  }
  auto there = parts_.tree.stat(g.directory, g.name);
  return there && *there && identity_of(**there) == g.identity;
}

CopyWatch::Live CopyWatch::live_original(const std::vector<LogName>& logs, const SourceName& source, port::File& copy,
                                         const port::FileStat& stat) {
  std::vector<Generation*> candidates;
  for (const LogName& log : logs)
    parts_.table.each_in_group(group_of(log.directory, log.original), [&](Generation& g) {
      if (identity_of(stat) != g.identity && may_be_original(g, log, source)) candidates.push_back(&g);
    });
  Live live;
  for (Generation* g : candidates) {
    auto copied = continues(copy, stat.size, *g);
    if (copied && *copied) return {g, false};
    auto same = parts_.reader.unchanged(*g);
    live.changes |= (!copied && is_read_error(copied.error())) || (same ? !*same : is_read_error(same.error()));
  }
  return live;
}

/// Returns the truncated generation whose bytes the copy has. If there are several, their order is unknown after a
/// restart: returns the one with the longest known match.
Result<Generation*> CopyWatch::truncated_original(const std::vector<LogName>& logs, port::File& copy, uint64_t size) {
  Generation* found = nullptr;
  Result<> outcome;
  for (const LogName& log : logs)
    parts_.table.each_in_group(group_of(log.directory, log.original), [&](Generation& g) {
      if (g.cursors.empty() || !g.truncated || g.readable()) return;
      auto copied = continues_ended(copy, size, g);
      if (!copied) outcome = std::unexpected(copied.error());
      if (copied && *copied && (!found || found->proven < g.proven)) found = &g;
    });
  if (!outcome) return std::unexpected(outcome.error());
  return found;
}

/// Returns true if the file with the original's name was found at the same time as this one, so that neither is known.
/// Two files can have the same beginning without being copies; but a copy is created later, and a renamed file earlier.
bool CopyWatch::unknown_original(const std::string& directory, const SourceName& source, port::File& copy,
                                 const port::FileStat& stat) {
  auto there = parts_.tree.stat(directory, source.original);
  if (!there || !*there || (*there)->kind != port::FileKind::regular) return false;
  const port::FileStat& original = **there;
  if (original.birth_ns == 0 || stat.birth_ns <= original.birth_ns || original.size < stat.size) return false;
  if (parts_.table.by_inode(original.device, original.inode)) return false;
  auto file = parts_.tree.open_file(directory, source.original);
  return file && same_bytes(copy, **file, stat.size).value_or(true);
}

Result<bool> CopyWatch::continues(port::File& copy, uint64_t size, Generation& live) {
  PH_ASSIGN(port::File * original, parts_.reader.file(live));
  PH_ASSIGN(port::FileStat stat, original->stat());
  if (stat.size < size) return false;
  return same_bytes(copy, *original, size);
}

/// The copy's first, middle and last 4 KiB are the original's at the same places.
Result<bool> CopyWatch::same_bytes(port::File& copy, port::File& original, uint64_t size) {
  const uint64_t length = std::min<uint64_t>(size, kWindowMax);
  for (uint64_t at : {uint64_t{0}, (size - length) / 2, size - length}) {
    PH_ASSIGN(const std::string a, port::read_range(copy, at, length));
    PH_ASSIGN(const std::string b, port::read_range(original, at, length));
    if (a.size() != length || a != b) return false;
  }
  return true;
}

Result<bool> CopyWatch::continues_ended(port::File& copy, uint64_t size, const Generation& ended) {
  if (ended.prefix.length() == 0) return false;
  PH_ASSIGN(const std::string first, port::read_range(copy, 0, std::min<uint64_t>(size, kPrefixMax)));
  Match match = ended.prefix.match(first);
  if (match != Match::same && match != Match::shorter) return false;
  for (const auto& c : ended.cursors) {
    for (const CursorFingerprint& w : {c->read_window, c->window}) {
      if (w.length == 0 || w.end > size) continue;
      PH_ASSIGN(const std::string bytes, port::read_range(copy, w.end - w.length, w.length));
      if (CursorFingerprint::of(w.end, bytes) != w) return false;
    }
  }
  return true;
}

/// Returns true if the compared file was truncated, overwritten or deleted since the comparison. Appended bytes do not
/// matter.
bool CopyWatch::gone_meanwhile(port::File& copy, const port::FileStat& compared) {
  auto now = copy.stat();
  if (!now || now->links == 0 || now->size < compared.size) return true;
  return now->size == compared.size && now->modified_ns != compared.modified_ns;
}

/// Returns the time since the last write to the file.
Duration CopyWatch::unchanged_for(const std::pair<std::string, std::string>& key, const port::FileStat& stat) {
  const Instant now = parts_.loop.now();
  Waiting& w = waiting_.try_emplace(key, Waiting{stat.size, stat.modified_ns, now, now}).first->second;
  if (w.size != stat.size || w.modified_ns != stat.modified_ns) w = {stat.size, stat.modified_ns, now, w.first_seen};
  return now - w.since;
}

/// Forgets those that are not there any more.
void CopyWatch::make_room() {
  std::erase_if(waiting_, [this](const auto& waiting) {
    auto there = parts_.tree.stat(waiting.first.first, waiting.first.second);
    return there && !*there;
  });
}

CopyWatch::Decision CopyWatch::judge(const std::string& directory, const std::string& name, const SourceName& source,
                                     const port::FileStat& seen) {
  const auto key = std::pair(directory, name);
  Decision out{Verdict::unrelated, nullptr, seen};
  const CategoryOptions* options = category_options(parts_.options, source.category);
  const bool tail = in_tree(directory) || (options ? options->tail : parts_.options.tails());
  const bool certain = source.rotation > 0;
  std::vector<LogName> logs;
  if (tail)
    logs = logs_of(directory, name, source);
  else
    logs.push_back({directory, source.original});
  if (!certain) logs.erase(logs.begin());
  std::erase_if(logs, [this](const LogName& log) {
    return parts_.table.group_size(group_of(log.directory, log.original)) > kGroupMax;
  });
  if (logs.empty()) return out;
  auto decided = [&](Verdict verdict, Generation* original) {
    waiting_.erase(key);
    out.verdict = verdict;
    out.original = original;
    return out;
  };
  auto file = parts_.tree.open_file(directory, name);
  if (!file)
    return decided(file.error().code == port::file_errors::not_found ? Verdict::wait : Verdict::unrelated, nullptr);
  // The present state: the original was truncated after it was copied completely.
  auto now = (*file)->stat();
  if (!now || identity_of(*now) != identity_of(seen)) return decided(Verdict::wait, nullptr);  // there is another event
  out.stat = *now;
  const port::FileStat& stat = out.stat;
  if (!waiting_.contains(key) && waiting_.size() >= kWaitingMax) make_room();
  if (waiting_.size() >= kWaitingMax) return decided(Verdict::unrelated, nullptr);
  if (stat.size == 0) {
    if (tail || unchanged_for(key, stat) >= kStable) return decided(tail ? Verdict::wait : Verdict::unrelated, nullptr);
    out.verdict = Verdict::wait;
    out.again = true;
    return out;
  }
  auto truncated = truncated_original(logs, **file, stat.size);
  if (!truncated) {  // a read error
    out.verdict = Verdict::wait;
    out.again = true;
    return out;
  }
  Generation* original = *truncated;
  bool covered = false;
  if (original) {
    covered = std::ranges::all_of(original->cursors, [&](const auto& c) { return handed_out(*c) <= stat.size; });
    if (covered) return decided(Verdict::copy, original);  // has all that was handed out
    covered = true;                                        // or less, unless it is still being written
    original->retirement.kept_until = std::max(original->retirement.kept_until, parts_.loop.now() + kRemember);
  } else {
    Live live = live_original(logs, source, **file, stat);
    original = live.original;
    // Truncated since this scan looked at it: the next one ends it, and then this is its copy.
    if (!original && !live.changes && !gone_meanwhile(**file, stat) &&
        (unchanged_for(key, stat) >= kGivenUp || !certain || !unknown_original(directory, source, **file, stat)))
      return decided(Verdict::unrelated, nullptr);
    covered = original && std::ranges::all_of(original->cursors, [&](const auto& c) { return c->read >= stat.size; });
  }
  const Duration unchanged = unchanged_for(key, stat);
  if (original) waiting_[key].log = log_of(*original);
  if (original ? original->readable() && (!certain || original->directory != directory) : !certain) {
    if (unchanged >= kGivenUp || parts_.loop.now() - waiting_[key].first_seen >= kTruncationAwaited)
      return decided(Verdict::unrelated, nullptr);
    covered = false;
  }
  if (unchanged >= kStable && covered && has_whole_line(**file, stat.size)) return decided(Verdict::copy, original);
  out.verdict = Verdict::wait;
  out.again = !covered || unchanged < kGivenUp;
  return out;
}

bool CopyWatch::still_copied(Generation& copy, const SourceName& source) {
  auto file = parts_.tree.open_file(copy.directory, copy.name);  // the reader may close its own meanwhile
  if (!file) return false;
  auto stat = (*file)->stat();
  if (!stat || stat->size == 0 || identity_of(*stat) != copy.identity) return false;
  if (parts_.table.group_size(copy.group) > kGroupMax) return false;
  const std::vector<LogName> logs{{log_of(copy).directory, source.original}};
  auto truncated = truncated_original(logs, **file, stat->size);
  if (!truncated || *truncated) return true;  // after a read error it is looked at again
  const Live live = live_original(logs, source, **file, *stat);
  return live.original || live.changes;
}

Generation* CopyWatch::holder_of(Generation& truncated) {
  if (truncated.readable() || !truncated.truncated) return nullptr;
  if (std::ranges::none_of(truncated.cursors, [](const auto& c) { return c->lost != nullptr; })) return nullptr;
  std::vector<Generation*> copies;
  parts_.table.each_in_group(truncated.group, [&](Generation& g) {
    if (g.copy && g.readable() && g.seen.verified && all_settled(g) && !has_tail(g)) copies.push_back(&g);
  });
  for (Generation* copy : copies) {
    auto file = parts_.reader.file(*copy);
    if (!file) continue;
    auto stat = (*file)->stat();
    if (stat && parts_.table.can_move(truncated, *stat) &&
        continues_ended(**file, stat->size, truncated).value_or(false))
      return copy;
  }
  return nullptr;
}

}  // namespace ph::agent
