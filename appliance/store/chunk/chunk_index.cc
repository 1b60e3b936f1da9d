#include "store/chunk/chunk_index.h"

#include <algorithm>

namespace ph::chunk {
namespace {

constexpr size_t kListedAtOnce = 2048;
constexpr size_t kListedPerStat = 4;  // entries that cost as much as one stat
constexpr size_t kSumsMax = 64;

/// An error must not stop the retention of the chunk.
Usage usage_of_context(const ContextPlace& place, const std::string& category, const std::string& file,
                       uint64_t device) {
  const auto stat = place.files->stat(context_path(place.directory, category, file)).value_or(std::nullopt);
  if (!stat) return {};
  return {0, place.in_limits ? stat->size : 0, stat->device == device ? std::max(stat->size, stat->allocated) : 0};
}

}  // namespace

Usage& Usage::operator+=(const Usage& more) {
  chunks += more.chunks;
  bytes += more.bytes;
  disk += more.disk;
  return *this;
}

Usage& Usage::operator-=(const Usage& less) {
  chunks -= std::min(chunks, less.chunks);
  bytes -= std::min(bytes, less.bytes);
  disk -= std::min(disk, less.disk);
  return *this;
}

Result<std::optional<ChunkFile>> ChunkDirectory::find(ChunkName name) {
  for (size_t tried = 0; tried < std::size(kCompressions); ++tried) {
    std::string file = to_file_name(category_, name, kCompressions[likely_]);
    PH_ASSIGN(const auto stat, directory_.stat(file));
    if (stat && stat->kind == port::FileKind::regular) {
      Usage usage{1, stat->size, std::max(stat->size, stat->allocated)};
      if (context_.files) usage += usage_of_context(context_, category_, file, stat->device);
      return ChunkFile{name, std::move(file), usage, stat->modified_ns, stat->size};
    }
    likely_ = (likely_ + 1) % std::size(kCompressions);
  }
  return std::nullopt;
}

Result<> ChunkDirectory::remove(const ChunkFile& chunk) {
  PH_TRY(directory_.unlink(chunk.file));
  // After an error, the sweep tries again.
  if (context_.files) (void)context_.files->unlink(context_path(context_.directory, category_, chunk.file));
  return {};
}

Result<bool> ChunkIndex::update(ChunkDirectory& directory, ChunkName open, int64_t& budget, uint64_t recounted) {
  if (!listing_ && !stale_from_) PH_TRY(begin_update(directory, open, budget, recounted));
  while (unlisted_ && budget > 0) PH_TRY(list_more(directory, budget));
  while (!unlisted_ && stale_from_ && budget > 0) {
    const auto span =
        std::find_if(spans_.lower_bound(*stale_from_), spans_.end(), [](const auto& s) { return s.second.stale; });
    stale_from_ = span == spans_.end() ? std::nullopt : std::optional(span->first);
    if (stale_from_) PH_TRY(measure(directory, span, budget));
  }
  return !unlisted_ && !stale_from_;
}

Result<> ChunkIndex::begin_update(ChunkDirectory& directory, ChunkName open, int64_t& budget, uint64_t recounted) {
  saved_ += recounted;
  if (saved_ >= total_.chunks) {
    saved_ = 0;
    unlisted_ = true;
    for (auto span = spans_.begin(); span != spans_.end(); ++span) mark_stale(span);
  }
  if (open > open_ && (open.date != open_.date || open.counter - open_.counter > kSpan)) unlisted_ = true;
  if (!unlisted_) PH_TRY(add_closed(directory, open, budget));
  open_ = std::max(open_, open);
  PH_TRY(check(directory, spans_.begin()));
  for (size_t n = 1; n <= kChecks && n < spans_.size(); ++n, --budget) {
    const auto span = spans_.upper_bound(checked_);
    checked_ = span == spans_.end() ? spans_.begin()->first : span->first;
    PH_TRY(check(directory, span));
  }
  return {};
}

Result<> ChunkIndex::add_closed(ChunkDirectory& directory, ChunkName open, int64_t& budget) {
  for (; open_ < open; ++open_.counter, --budget) {
    PH_ASSIGN(const auto found, directory.find(open_));
    if (!found) continue;
    Span& span = spans_.try_emplace(key_of(open_), Span{.first = open_.counter}).first->second;
    span.last = open_.counter;
    span.usage += found->usage;
    total_ += found->usage;
    for (auto& [name, sum] : sums_)
      if (name <= open_) sum += found->usage;
  }
  return {};
}

/// Marks a span as stale if its first chunk is gone.
Result<> ChunkIndex::check(ChunkDirectory& directory, Spans::iterator span) {
  if (span == spans_.end() || span->second.stale) return {};
  PH_ASSIGN(const auto found, directory.find({span->first.date, span->second.first}));
  if (!found) mark_stale(span);
  return {};
}

void ChunkIndex::mark_stale(Spans::iterator span) {
  span->second.stale = true;
  stale_from_ = std::min(stale_from_.value_or(span->first), span->first);
}

Result<> ChunkIndex::list_more(const ChunkDirectory& directory, int64_t& budget) {
  std::unique_ptr<port::Listing> listing = std::move(listing_);  // after an error the listing begins again
  if (!listing) {
    PH_ASSIGN(listing, directory.files().begin_listing());
  }
  PH_ASSIGN(const auto entries, listing->next(kListedAtOnce));
  budget -= static_cast<int64_t>(entries.size() / kListedPerStat);
  for (const port::DirectoryEntry& entry : entries) {
    const auto name = parse_file_name(directory.category(), entry.name);
    if (!name || *name >= open_) continue;
    const auto [at, added] = spans_.try_emplace(key_of(*name), Span{.first = name->counter});
    Span& span = at->second;
    if (added || name->counter < span.first || name->counter > span.last) mark_stale(at);
    span.first = std::min(span.first, name->counter);
    span.last = std::max(span.last, name->counter);
  }
  unlisted_ = entries.size() == kListedAtOnce;
  if (unlisted_) listing_ = std::move(listing);
  return {};
}

Result<> ChunkIndex::measure(ChunkDirectory& directory, Spans::iterator span, int64_t& budget) {
  const Span before = span->second;
  Span now;
  for (uint32_t counter = before.first; counter <= before.last; ++counter, --budget) {
    PH_ASSIGN(const auto found, directory.find({span->first.date, counter}));
    if (!found) continue;
    if (now.usage.chunks == 0) now.first = counter;
    now.last = counter;
    now.usage += found->usage;
  }
  total_ -= before.usage;
  total_ += now.usage;
  span->second = now;
  if (now.usage != before.usage) sums_.clear();
  // A series of deleted chunks may go on in both neighbours.
  const bool lost = now.usage.chunks < before.usage.chunks;
  if (lost && now.first != before.first && span != spans_.begin()) mark_stale(std::prev(span));
  if (lost && now.last != before.last && std::next(span) != spans_.end()) mark_stale(std::next(span));
  if (now.usage.chunks == 0) spans_.erase(span);
  return {};
}

Result<Usage> ChunkIndex::from(ChunkDirectory& directory, ChunkName name) {
  if (const auto known = sums_.find(name); known != sums_.end()) return known->second;
  Usage sum;
  auto span = spans_.lower_bound(key_of(name));
  if (span != spans_.end() && span->first == key_of(name) && span->second.first < name.counter) {
    for (uint32_t counter = name.counter; counter <= span->second.last; ++counter) {
      PH_ASSIGN(const auto found, directory.find({name.date, counter}));
      if (found) sum += found->usage;
    }
    ++span;
  }
  for (; span != spans_.end(); ++span) sum += span->second.usage;
  if (sums_.size() == kSumsMax) sums_.clear();
  return sums_[name] = sum;
}

Result<std::optional<ChunkFile>> ChunkIndex::first_from(ChunkDirectory& directory, ChunkName name) const {
  for (auto span = spans_.lower_bound(key_of(name)); span != spans_.end(); ++span) {
    ChunkName at = std::max(name, ChunkName{span->first.date, span->second.first});
    for (; at.counter <= span->second.last; ++at.counter) {
      PH_ASSIGN(auto found, directory.find(at));
      if (found) return found;
    }
  }
  return std::nullopt;
}

Result<std::optional<ChunkFile>> ChunkIndex::oldest(ChunkDirectory& directory) const {
  if (spans_.empty()) return std::nullopt;
  return directory.find({spans_.begin()->first.date, spans_.begin()->second.first});
}

Result<> ChunkIndex::remove_oldest(ChunkDirectory& directory, const ChunkFile& chunk) {
  PH_ASSERT(!spans_.empty() && spans_.begin()->first == key_of(chunk.name), "chunks are deleted in their order");
  Span& span = spans_.begin()->second;
  total_ -= span.usage;
  span.usage -= chunk.usage;
  for (auto& [name, sum] : sums_)
    if (name <= chunk.name) sum -= chunk.usage;
  if (span.first == span.last) {
    spans_.erase(spans_.begin());
    return {};
  }
  total_ += span.usage;
  ++span.first;
  // Steps over the gaps that were there when the span was measured.
  for (; span.first < span.last && span.usage.chunks <= span.last - span.first; ++span.first) {
    PH_ASSIGN(const auto found, directory.find({chunk.name.date, span.first}));
    if (found) break;
  }
  return {};
}

}  // namespace ph::chunk
