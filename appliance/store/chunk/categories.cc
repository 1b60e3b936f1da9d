#include "store/chunk/categories.h"

#include <algorithm>
#include <utility>

#include "base/backoff.h"
#include "base/limits.h"
#include "base/log.h"
#include "codec/event/block.h"
#include "store/chunk/empty_category.h"

namespace ph::chunk {
namespace {

constexpr Backoff kReadBackoff{1s, 30s};
constexpr Duration kLookForEmpty = 5s;  // after a scan that has left no empty category
constexpr Duration kChunksIdle = 5s;    // an accepted event may not be appended yet
constexpr Duration kPlainIdle = 1h;     // a plain log is empty after each rotation
constexpr size_t kExpiredPart = 10;     // a tenth expires at once, so that scans are rare
constexpr size_t kRemovedPerGroup = 64;
constexpr Duration kRefusalShown = std::chrono::minutes(10);  // as an alarm, after the last one
constexpr std::string_view kUnread = "the store cannot read which of its lines are committed";
constexpr std::string_view kFailed = "its files cannot be written, for the reason in the node's log";
constexpr std::string_view kTooMany = "too many categories";

}  // namespace

Result<> Categories::load() {
  Result<> outcome;
  // The files are examined after the scan, which holds a lock of the store: a share may answer late.
  std::vector<std::pair<std::string, bool>> entries;  // with true if the names of its chunks are old
  port::WriteBatch old;
  PH_TRY(store_.scan(kCategoryKeys, [&](ByteView key, ByteView value) {
    const std::string name(key.substr(kCategoryKeys.size()));
    const auto entry = decode_entry(value);
    if (!entry && entry.error().code == errors::newer_version) {
      outcome = std::unexpected(entry.error());
      return false;
    }
    entries.emplace_back(name, entry && names_are_old(*entry));
    return true;
  }));
  PH_TRY(outcome);
  std::vector<std::string> forgotten;
  for (const auto& [name, is_old] : entries) {
    if (!gone(name))
      get(name);
    else if (is_old)
      forgotten.push_back(name);
  }
  for (const std::string& name : forgotten) {
    old.remove(category_key(name));
    const ChunkRecords records(store_, name);
    std::vector<ChunkName> chunks;
    PH_TRY(records.scan({}, [&chunks](const ChunkRecord& record) {
      chunks.push_back(record.name);
      return true;
    }));
    for (const ChunkName chunk : chunks) PH_TRY(records.remove(chunk, old));
  }
  return old.empty() ? Result<>() : store_.write(old, false);
}

Result<bool> Categories::all_gone() const {
  std::vector<std::string> names;
  PH_TRY(store_.scan(kCategoryKeys, [&](ByteView key, ByteView) {
    names.emplace_back(key.substr(kCategoryKeys.size()));
    return true;
  }));
  return !names.empty() && std::ranges::all_of(names, [this](const std::string& name) { return gone(name); });
}

/// Returns whether nothing is left of the category's files.
bool Categories::gone(const std::string& name) const {
  const CategoryOptions& options = options_of(name);
  const std::string path = options_.dir + "/" + name;
  const auto exists = [this](const std::string& at) {
    const auto found = files_.stat(at);
    return !found || found->has_value();  // an error proves nothing
  };
  if (exists(path)) return false;
  return options.mode != FileMode::plain || !exists(path + std::string(suffix_of(options.compress)));
}

/// Returns whether no new chunk can get a name that the entry used: names begin with the date.
bool Categories::names_are_old(const CategoryEntry& entry) const {
  const auto* chunks = std::get_if<ChunkEntry>(&entry);
  return chunks && std::max(chunks->last.name, chunks->reserved_last).date <
                       date_of(loop_.wall_now() - std::chrono::days(2), options_.utc());
}

Category& Categories::get(std::string_view name) {
  auto [it, fresh] = by_name_.try_emplace(std::string(name));
  if (!fresh) return *it->second;
  it->second = std::make_unique<Category>();
  Category& c = *it->second;
  c.options = &options_of(name);
  c.chunks.name = c.plain.name = name;
  c.chunks.path = c.plain.base = options_.dir + "/" + c.chunks.name;
  c.chunks.compression = c.plain.compression = c.options->compress;
  c.chunks.chunk_max = c.options->chunk_max.value;
  c.chunks.interval = c.options->chunk_interval;
  if (!options_.context_directory.empty()) c.chunks.context = {&files_, options_.context_directory};
  // "x" compressed and "x.gz" as it is would be one file.
  if (c.options->mode == FileMode::plain && !plain_paths_.insert(c.plain.path()).second)
    c.fault = "its file is that of another category";
  restore(c);
  return c;
}

/// Reads the state of a category from the store. After an error the category stays `unread` until an attempt succeeds:
/// without its entry, chunk names would be used twice and committed sizes would be lost.
void Categories::restore(Category& c) {
  const auto value = store_.get(category_key(c.chunks.name));
  if (!value) {
    if (!c.unread)
      log_error("category_entry_unreadable", {{"category", c.chunks.name}, {"error", value.error().to_string()}});
    const unsigned failures = c.unread ? c.unread->failures + 1 : 1;
    c.unread = {value.error(), loop_.now() + kReadBackoff.delay(failures, loop_.random()), failures};
    return;
  }
  c.unread.reset();
  if (!*value) return;
  auto entry = decode_entry(**value);
  if (!entry) {
    ++damaged_;
    log_error("category_entry_damaged", {{"category", c.chunks.name}});
  } else if (auto* chunks = std::get_if<ChunkEntry>(&*entry)) {
    c.chunks.stored = std::move(*chunks);
    to_recover_.push_back(&c);
  } else {
    c.plain.stored = std::get<PlainEntry>(*entry);
  }
}

std::vector<Category*> Categories::take_unrecovered(size_t max) {
  const auto end = to_recover_.begin() + static_cast<ptrdiff_t>(std::min(max, to_recover_.size()));
  std::vector<Category*> out(to_recover_.begin(), end);
  to_recover_.erase(to_recover_.begin(), end);
  return out;
}

// --- expiry

Category& Categories::use(std::string_view name) {
  Category& c = get(name);
  c.used_at = loop_.now();
  expired_.erase(c.chunks.name);
  return c;
}

void Categories::make_room() {
  if (loop_.now() < look_for_empty_at_) return;
  std::vector<std::string> names;
  for (const auto& [name, c] : by_name_) names.push_back(name);
  bool more = true;
  while (more && count() >= options_.categories_max) more = expire_empty(names);
  if (!more) look_for_empty_at_ = loop_.now() + kLookForEmpty;
}

std::optional<int64_t> Categories::idle_and_empty_since(const Category& c) const {
  const bool plain = c.options->mode == FileMode::plain;
  if (c.used_at && loop_.now() - *c.used_at < (plain ? kPlainIdle : kChunksIdle)) return std::nullopt;
  if (c.promised_bytes > 0 || c.unread || !c.block_reason.empty()) return std::nullopt;
  if (!plain) return empty_since(files_, options_.dir, c.chunks.name);
  const auto file = files_.stat(c.plain.path());
  if (!file || (*file && (*file)->size > 0)) return std::nullopt;
  return *file ? (*file)->modified_ns : 0;
}

bool Categories::expire_empty(const std::vector<std::string>& names) {
  if (expired_.size() >= options_.categories_max) return false;
  std::vector<std::pair<int64_t, std::string_view>> empty;
  for (const std::string& name : names)
    if (const auto since = counts(name) ? idle_and_empty_since(get(name)) : std::nullopt)
      empty.emplace_back(*since, name);
  std::ranges::sort(empty);
  const size_t taken = std::min(empty.size(), names.size() / kExpiredPart + 1);
  for (size_t i = 0; i < taken; ++i) expired_.emplace(empty[i].second);
  if (taken > 0) log_info("categories_forgotten", {{"categories", taken}});
  return taken < empty.size();
}

bool Categories::removable(const Category& c) const {
  const ChunkCategory& chunks = c.chunks;
  const bool referred = c.queued || c.scheduled || !c.block_reason.empty() || chunks.link_owed || chunks.stuck ||
                        chunks.removal_owed || !chunks.pieces.empty();
  // A consumer may have the position of the empty chunk. Without the link, only the store determines the next name.
  return !referred && chunks.linked <= next_name(std::max(chunks.stored.last.name, chunks.stored.reserved_last),
                                                 date_of(loop_.wall_now(), options_.utc()));
}

Categories::Removal Categories::remove_expired(bool plain) {
  Removal out;
  size_t left = kRemovedPerGroup;
  std::erase_if(expired_, [&](const std::string& name) {
    const Category& c = *by_name_.at(name);
    const bool is_plain = c.options->mode == FileMode::plain;
    if (left == 0 || (is_plain && !plain) || !removable(c)) return false;
    --left;
    if (is_plain) {  // its file stays, because a program may follow it
      if (c.fault.empty()) plain_paths_.erase(c.plain.path());
    } else if (const Result<> removed = remove_empty(files_, options_.dir, name); !removed) {
      log_warn("category_not_removed", {{"category", name}, {"error", removed.error().to_string()}});
      return true;  // it counts again
    }
    out.stored_bytes += c.stored_bytes;
    ++removed_;
    by_name_.erase(name);
    return true;
  });
  out.more = left == 0;
  return out;
}

// --- reasons why a category cannot be written

std::string_view Categories::refuses(std::string_view name) {
  const std::string_view fault = fault_of(name);
  if (fault == kTooMany) full_at_ = loop_.now();
  return fault.empty() ? use(name).fault : fault;
}

std::string_view Categories::fault_of(std::string_view name) {
  if (auto fault = event::category_fault(name); !fault.empty()) return fault;
  if (count() < options_.categories_max || counts(std::string(name))) return {};
  make_room();
  return count() < options_.categories_max ? std::string_view() : kTooMany;
}

Category* Categories::checked(std::string_view name) {
  if (!contains(name)) {
    const CategoryOptions& options = options_of(name);
    std::string path = options_.dir + "/" + std::string(name);
    if (options.mode == FileMode::plain) path += suffix_of(options.compress);
    if (in_place_of(path, options.mode).empty() && store_.get(category_key(name))) return nullptr;
  }
  Category& c = get(name);
  if (c.fault.empty() && !c.checked) check(c);
  return &c;
}

/// Returns the obstacle in the place of a category's file or directory; empty: none.
std::string_view Categories::in_place_of(const std::string& path, FileMode mode) const {
  // An error here proves nothing: the group will meet it, and fail for now.
  const auto there = files_.stat(path);
  if (!there || !*there) return {};
  const port::FileKind kind = (*there)->kind;
  const auto denied = [](const auto& tried) { return !tried && tried.error().code == port::file_errors::denied; };
  if (mode == FileMode::plain) {
    if (kind != port::FileKind::regular) return "no plain file stands where the category's belongs";
    if ((*there)->links > 1) return "the file in the category's place has other names (hard links), too";
    return denied(files_.open(path, port::OpenMode::write_create)) ? "the node has no right to write to the file" : "";
  }
  if (kind != port::FileKind::directory) return "no directory stands where the category's belongs";
  return denied(files_.make_directories(path)) ? "the node has no right to make files in the directory" : "";
}

void Categories::check(Category& c) {
  if (c.unread && c.unread->again <= loop_.now()) restore(c);
  std::string_view found = c.unread ? kUnread : in_place_of(c.path(), c.options->mode);
  if (found.empty() && c.setback && loop_.now() < c.setback->until) found = kFailed;
  std::string_view before = std::exchange(c.block_reason, found);
  c.checked = found.empty();
  if (found.empty() == before.empty()) return;
  if (found.empty()) {
    std::erase(blocked_, &c);
    log_info("category_free", {{"path", c.path()}});
  } else {
    blocked_.push_back(&c);
    log_error("category_blocked", {{"path", c.path()}, {"reason", found}});
  }
}

Category& Categories::place_of(std::string_view name) {
  constexpr int kAttempts = 1000;  // other users may have taken some names
  Category& c = use(name);
  if (c.options->mode == FileMode::plain || c.unread) return c;  // the lines of a plain log have a journal
  if (!c.checked) check(c);
  if (c.block_reason.empty()) return c;
  for (int n = 1; n <= kAttempts; ++n) {
    const std::string other =
        std::string(name.substr(0, limits::kCategoryMax - 20)) + ".displaced-" + std::to_string(n);
    if (!event::category_fault(other).empty()) break;
    const bool fresh = !contains(other);
    if (fresh && !in_place_of(options_.dir + "/" + other, options_of(other).mode).empty()) continue;
    Category& beside = use(other);
    if (!beside.checked) check(beside);
    if (!beside.fault.empty() || !beside.block_reason.empty()) continue;
    if (fresh) log_error("category_displaced", {{"path", c.path()}, {"lines_in", beside.path()}});
    return beside;
  }
  return c;
}

std::vector<BlockedCategory> Categories::blocked() {
  for (Category* c : std::vector(blocked_)) check(*c);
  std::vector<BlockedCategory> out;
  for (const Category* c : blocked_)
    out.push_back({"category_blocked", c->path(),
                   std::string(c->block_reason) + ": until that is gone, its events wait or go beside it"});
  if (full_at_ && loop_.now() - *full_at_ < kRefusalShown)
    out.push_back({"categories_full", options_.dir,
                   "events of new categories go to their senders' dead letters, because there are " +
                       std::to_string(count()) +
                       " categories; remove directories of old ones, or raise receiver.categories_max"});
  return out;
}

}  // namespace ph::chunk
