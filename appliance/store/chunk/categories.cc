#include "store/chunk/categories.h"

#include <algorithm>
#include <utility>

#include "base/backoff.h"
#include "base/limits.h"
#include "base/log.h"
#include "codec/event/block.h"

namespace ph::chunk {
namespace {

constexpr Backoff kReadBackoff{1s, 30s};
constexpr Duration kLookForGone = std::chrono::seconds(30);
constexpr Duration kRefusalShown = std::chrono::minutes(10);  // as an alarm, after the last one
constexpr std::string_view kUnread = "the store cannot read which of its lines are committed";
constexpr std::string_view kFailed = "its files cannot be written, for the reason in the node's log";
constexpr std::string_view kTooMany = "too many categories";

}  // namespace

Result<> Categories::load() {
  Result<> outcome;
  std::vector<std::string> names;
  port::WriteBatch old;
  PH_TRY(store_.scan(kCategoryKeys, [&](ByteView key, ByteView value) {
    const std::string name(key.substr(kCategoryKeys.size()));
    const auto entry = decode_entry(value);
    if (!entry && entry.error().code == errors::newer_version) {
      outcome = std::unexpected(entry.error());
      return false;
    }
    if (!gone(name))
      names.push_back(name);
    else if (entry && names_are_old(*entry))
      old.remove(std::string(key));
    return true;
  }));
  PH_TRY(outcome);
  for (const std::string& name : names) get(name);
  return old.empty() ? Result<>() : store_.write(old, false);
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

uint64_t Categories::forget_gone() {
  if (!full_at_ || loop_.now() < look_for_gone_at_) return 0;
  look_for_gone_at_ = loop_.now() + kLookForGone;
  uint64_t bytes = 0;
  const size_t forgotten = std::erase_if(by_name_, [&](const auto& of) {
    const Category& c = *of.second;
    if (c.options->mode == FileMode::plain) return false;  // others rotate its file, and it comes back
    if (c.scheduled || !c.block_reason.empty() || c.promised_bytes > 0 || !gone(of.first)) return false;
    bytes += c.stored_bytes;
    return true;
  });
  if (forgotten > 0) log_info("categories_forgotten", {{"categories", forgotten}});
  return bytes;
}

// --- reasons why a category cannot be written

std::string_view Categories::refuses(std::string_view name) {
  const std::string_view fault = fault_of(name);
  if (fault == kTooMany) full_at_ = loop_.now();
  return fault.empty() ? get(name).fault : fault;
}

std::string_view Categories::fault_of(std::string_view name) const {
  if (auto fault = event::category_fault(name); !fault.empty()) return fault;
  const bool room = by_name_.size() < options_.categories_max || contains(name);
  return room ? std::string_view() : kTooMany;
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
  Category& c = get(name);
  if (c.options->mode == FileMode::plain || c.unread) return c;  // the lines of a plain log have a journal
  if (!c.checked) check(c);
  if (c.block_reason.empty()) return c;
  for (int n = 1; n <= kAttempts; ++n) {
    const std::string other =
        std::string(name.substr(0, limits::kCategoryMax - 20)) + ".displaced-" + std::to_string(n);
    if (!event::category_fault(other).empty()) break;
    const bool fresh = !contains(other);
    if (fresh && !in_place_of(options_.dir + "/" + other, options_of(other).mode).empty()) continue;
    Category& beside = get(other);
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
                       std::to_string(by_name_.size()) +
                       " categories; remove directories of old ones, or raise receiver.categories_max"});
  return out;
}

}  // namespace ph::chunk
