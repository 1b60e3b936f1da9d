#include "store/spool/segment_log.h"

#include <algorithm>

#include "base/coding.h"
#include "base/log.h"
#include "codec/event/block.h"
#include "port/displaced_file.h"
#include "store/commit/deferred_syncs.h"
#include "store/spool/cleanup.h"
#include "store/spool/segment_log_impl.h"

namespace ph::spool {
namespace {
constexpr size_t kWriteSize = 4 << 20;       // bytes gathered for one write
constexpr size_t kDamageKeysMax = 10'000;    // damaged places remembered one by one; more are only counted
constexpr uint64_t kDrainedBytes = 1 << 20;  // an active segment longer than this goes as soon as all of it is released
constexpr uint64_t kUnwrittenBytesMax = 256 << 10;  // more are written without waiting for a sync

std::unexpected<Error> directory_gone(const SegmentLogOptions& options) {
  return fail(port::file_errors::failed,
              options.directory + ": the directory is gone; is its file system mounted? If it is, restart the node");
}

void prune_damaged(const SegmentLogOptions& options, port::Files& files, port::KeyedStore& store) {
  auto entries = files.list(options.directory);
  if (!entries) return;
  std::vector<std::string> kept;
  for (const auto& e : *entries)
    if (e.name.ends_with(".seg.damaged") || e.name.ends_with(".seg.rescued")) kept.push_back(e.name);
  if (kept.size() <= SegmentLog::kDamagedKept) return;
  std::sort(kept.begin(), kept.end());
  port::WriteBatch forget;
  for (size_t i = 0; i + SegmentLog::kDamagedKept < kept.size(); ++i) {
    log_warn("spool_damaged_segment_dropped", {{"spool", options.name}, {"segment", kept[i]}});
    log_failed_cleanup(files.unlink(options.directory + "/" + kept[i]));
    std::string places = store_prefix(options.name) + "q/";
    put_key(places, parse_segment_name(ByteView(kept[i]).substr(0, kept[i].rfind('.'))).value_or(0));
    log_failed_cleanup(store.scan(places, [&](ByteView place, ByteView) {
      forget.remove(std::string(place));
      return true;
    }));
  }
  if (!forget.empty())
    log_failed_cleanup(store.write(forget, false));  // an entry that stays names a segment that is gone
}

}  // namespace

Result<std::unique_ptr<SegmentLog>> SegmentLog::open(SegmentLogOptions options, port::Files& files,
                                                     port::KeyedStore& store, Random& random) {
  PH_ASSIGN(auto recovered, recover(options, files, store, random));
  auto log = std::make_unique<LogImpl>(std::move(options), files, store, std::move(recovered));
  PH_TRY(log->skip_reserved());
  return log;
}

LogImpl::LogImpl(SegmentLogOptions options, port::Files& files, port::KeyedStore& store, Recovered recovered)
    : options_(std::move(options)),
      files_(files),
      store_(store),
      end_(recovered.end),
      tail_(end_.end, end_.events, end_.next),
      floor_(std::min(recovered.floor, recovered.end.end)),
      released_(std::move(recovered.released)),
      quarantined_{recovered.quarantined, recovered.looked_after},
      directory_(recovered.directory),
      active_(std::move(recovered.active)) {
  uint64_t base = 0;
  for (const auto& s : recovered.segments) {
    segments_[s.first] = {s.bytes, base, 0, {}};
    base += s.bytes;
  }
  end_byte_ = base;
  for (const Damage& d : recovered.known_damage) damage_.insert({d.segment, d.offset});
  retire_released();  // a power cut may bring deleted names back
}

uint64_t LogImpl::append(Slice block, uint64_t events, WallTime accepted_at) {
  PH_ASSERT(block.size() <= limits::kRecordMax, "a record fits a frame");
  if (options_.record_per_line && events > 1)
    if (const auto lines = event::decode(block); lines && !lines->atomic()) {
      for (const event::Block& line : event::cut_into_lines(*lines)) append(Slice(event::encode(line)), 1, accepted_at);
      return tail_.next() - 1;
    }
  // The filler tells a link that its receiver may have other events at the lost positions. It cannot follow a record
  // that was appended during the failure; the link then renews its stream.
  if (std::exchange(owes_filler_, false) && tail_.pending_bytes() == 0)
    tail_.append(filler_block(end_.epoch, end_.end, tail_.next() + 1), 0, accepted_at);
  if (options_.on_append) options_.on_append(block.view());
  return tail_.append(std::move(block), events, accepted_at);
}

/// Near the reserve of the disk, a group may be refused. Its records must not have been shown then.
bool LogImpl::show_pending() {
  if (options_.reserve && !options_.reserve->ample()) return false;
  tail_.show(reserved_.synced_end());
  return options_.write_may_wait && tail_.next() <= reserved_.synced_end() &&
         tail_.pending_bytes() < kUnwrittenBytesMax;
}

/// The sequences of lost records stay reserved until a later record is written, so that no run uses them again.
void LogImpl::release_sequences(port::WriteBatch& entries) {
  if (tail_.decided_end() == end_.end) reserved_.release(entries);
}

Result<> LogImpl::skip_reserved() {
  PH_ASSIGN(const auto stored, store_.get(reserved_.key()));
  if (!stored) return {};
  const uint64_t reserved = ReservedSequences::end_of(*stored);
  port::WriteBatch entries;
  entries.remove(reserved_.key());
  if (reserved <= end_.end) return store_.write(entries, true);
  tail_.skip_to(reserved);
  append(filler_block(end_.epoch, end_.end, tail_.next() + 1), 0, options_.opened_at);
  begin(entries);
  PH_TRY(flush());
  add_flushed(entries);
  PH_TRY(store_.write(entries, true));
  finished({});
  return {};
}

// --- group commit

void LogImpl::begin(port::WriteBatch& entries) {
  if (group_) {
    PH_ASSERT(!doomed_, "at most one group fails together with the one before it");
    doomed_ = true;
    return tail_.drop_open();
  }
  group_ = std::make_unique<Group>();
  Group& group = *group_;
  tail_.begin_write();
  group.end = end_;
  group.end.next = tail_.next();
  group.active = active_;
  group.segment_bytes =
      std::min(options_.segment_bytes, options_.segment_limit ? options_.segment_limit() : UINT64_MAX);
  if (!tail_.writing().rows.empty()) group.leftovers = leftovers_.stage(options_.name, entries);
}

/// Shown records can no longer be refused. There was ample room for them a moment ago, so they may use the reserve.
commit::Growth LogImpl::growth() const {
  const LogTail::Run& run = tail_.writing();
  uint64_t bytes = 0;
  for (uint64_t sequence = std::max(run.first, tail_.shown_end()); sequence < run.end(); ++sequence)
    bytes += batch_room(run.rows[sequence - run.first].block.size());
  if (bytes > 0) bytes += kBatchRoom + (active_ ? 0 : kRecordsOffset);
  return {options_.reserve, bytes};
}

// --- on the disk thread

/// The segment that the next batch goes to. Those before it are finished.
Result<LogImpl::Part*> LogImpl::part_for(Group& group, size_t row) {
  const LogTail::Run& run = tail_.writing();
  auto fits = [&](uint64_t end) {
    return end + kBatchRoom + batch_room(run.rows[row].block.size()) <= group.segment_bytes || end <= kRecordsOffset;
  };
  if (!group.parts.empty() && fits(group.parts.back().end)) return &group.parts.back();
  if (!group.parts.empty()) PH_TRY(finish(group.parts.back()));
  bool appends = group.parts.empty() && group.active && fits(group.end.offset);
  if (appends && port::is_displaced(files_, path(group.end.segment), *group.active, group.end.offset)) {
    log_warn("spool_segment_vanished", {{"spool", options_.name}, {"segment", segment_name(group.end.segment)}});
    appends = false;
  }
  if (!appends) {  // the next mount would hide a segment in an empty mount point
    PH_ASSIGN(const auto directory, files_.stat(options_.directory));
    if (!directory || directory->device != directory_.device) return directory_gone(options_);
  }
  Part& part = group.parts.emplace_back();
  if (appends) {
    part.segment = group.end.segment;
    part.offset = part.end = group.end.offset;
    part.file = group.active;
    return &part;
  }
  part.segment = run.first + row;
  part.is_new = true;
  part.begins = group.end.end;
  part.offset = part.end = kRecordsOffset;
  part.buffer = encode(
      SegmentHeader{group.end.epoch, part.segment, group.end.end, group.end.events, run.rows.front().accepted_at});
  PH_ASSIGN(part.file, files_.open(path(part.segment), port::OpenMode::write_new));
  return &part;
}

/// One batch of the group's records from `from` on: as many as it and the segment take. Gives their number.
size_t LogImpl::encode_into(Part& part, Group& group, size_t from) {
  const LogTail::Run& run = tail_.writing();
  std::vector<BatchInput> batch;
  batch.reserve(std::min(run.rows.size() - from, kBatchTarget / batch_room(0)));
  uint64_t bytes = kBatchRoom;
  for (size_t i = from; i < run.rows.size(); ++i) {
    const LogTail::Row& p = run.rows[i];
    bytes += batch_room(p.block.size());
    if (i > from && (bytes > kBatchTarget || part.end + bytes > group.segment_bytes)) break;
    batch.push_back({p.events, p.accepted_at, p.block.view()});
  }
  const uint64_t first = run.first + from;
  if (part.marks.empty() || part.end >= part.marks.back().offset + SegmentReader::kReadSize)
    part.marks.push_back({first, part.end, group.end.events});
  const auto skipped = static_cast<uint32_t>(std::min<uint64_t>(first - group.end.end, UINT32_MAX));
  const size_t before = part.buffer.size();
  if (before == 0) part.buffer.reserve(bytes);
  part.record_ends.reserve(run.rows.size());
  encode_batch(batch, {part.end, first, skipped, group.end.events}, {group.end.epoch, part.segment}, part.buffer,
               part.record_ends);
  part.end += part.buffer.size() - before;
  for (const BatchInput& b : batch) group.end.events += b.events;
  group.end.segment = part.segment;
  group.end.offset = part.end;
  group.end.end = first + batch.size();
  return batch.size();
}

Result<> LogImpl::Part::write_out() {
  if (buffer.empty()) return {};
  PH_TRY(file->write_at(end - buffer.size(), buffer));
  buffer.clear();
  return {};
}

Result<> LogImpl::finish(Part& part) {
  commit::DeferredSyncs* const deferred = part.is_new ? nullptr : deferred_syncs();
  std::string last_write =
      deferred && part.buffer.size() <= commit::DeferredSyncs::kAppendMax ? part.buffer : std::string();
  PH_TRY(part.write_out());
  if (deferred && deferred->defer(path(part.segment), *part.file, part.offset, part.end, std::move(last_write)))
    return {};
  PH_TRY(part.file->sync());
  if (part.is_new) PH_TRY(files_.sync_directory(options_.directory));
  return {};
}

Result<> LogImpl::write_group(Group& group) {
  for (size_t at = 0; at < tail_.writing().rows.size();) {
    PH_ASSIGN(Part* const part, part_for(group, at));
    at += encode_into(*part, group, at);
    if (part->buffer.size() >= kWriteSize) PH_TRY(part->write_out());
  }
  return group.parts.empty() ? Result<>() : finish(group.parts.back());
}

Result<> LogImpl::flush() {
  Group& group = *group_;
  group.touched = true;
  group.cleaned = clean_leftovers(files_, options_.directory, group.leftovers).has_value();
  auto written = write_group(group);
  if (written) return {};
  // No entry of the group reaches the store, so its bytes can go at once; on a full disk they must. That it may fail
  // does not matter: they are leftovers.
  for (Part& part : group.parts)
    if (part.file)
      log_failed_cleanup(part.is_new ? files_.unlink(path(part.segment)) : part.file->truncate(part.offset));
  return written;
}

void LogImpl::add_flushed(port::WriteBatch& entries) {
  if (!group_->parts.empty()) entries.put(store_prefix(options_.name) + "end", encode(group_->end));
}

void LogImpl::finished(const Result<>& outcome) {
  reserved_.group_ended(outcome.has_value());
  if (!group_) {
    PH_ASSERT(doomed_ && !outcome, "finished() follows begin()");
    doomed_ = false;
    return;
  }
  auto group = std::move(group_);
  const bool has_records = !tail_.writing().rows.empty();
  if (!outcome && tail_.failed()) {
    owes_filler_ = true;
    watchers_.run();
  }
  if (!has_records) return;
  if (!outcome) {
    log_error("spool_write_failed", {{"spool", options_.name}, {"error", outcome.error().to_string()}});
    if (!group->touched) return;
    active_.reset();
    for (const Part& part : group->parts) leftovers_.add(part.segment, part.is_new ? 0 : part.offset);
    return;
  }
  leftovers_.committed(group->cleaned ? group->leftovers : Leftovers::Sizes());
  std::vector<LogTail::Extent> extents;
  extents.reserve(tail_.writing().rows.size());
  for (Part& part : group->parts) {
    auto [it, fresh] = segments_.try_emplace(part.segment);
    if (fresh) it->second = {0, end_byte_, part.begins, {}};
    it->second.bytes = part.end;
    end_byte_ = it->second.base + part.end;
    for (const Mark& m : part.marks) it->second.mark(m);
    for (uint64_t begin = part.offset; const uint64_t end : part.record_ends)
      extents.push_back({end - std::exchange(begin, end), it->second.base + end});
  }
  end_ = group->end;
  active_ = std::exchange(seal_, false) ? nullptr : group->parts.back().file;
  tail_.written(std::move(extents));
  watchers_.run();
  free_tail();
}

/// Keeps the written records that a cursor within the tail has not passed.
void LogImpl::free_tail() {
  uint64_t needed = UINT64_MAX;
  for (const LogCursor* cursor : *cursors_)
    if (options_.readable_unsynced && tail_.has(cursor->position())) needed = std::min(needed, cursor->position());
  tail_.free_below(std::max(needed, floor_));
}

// --- reading

std::unique_ptr<SegmentLog::Cursor> LogImpl::read_from(uint64_t sequence, std::optional<uint64_t> events_before,
                                                       std::optional<Place> end) {
  sequence = std::min(std::max(sequence, kFirstSequence), tail_.shown_end());
  return std::make_unique<LogCursor>(*this, sequence, events_before, end);
}

std::unexpected<Error> LogImpl::unreadable(uint64_t segment, uint64_t position, const Error& error) {
  auto [it, fresh] = unreadable_.try_emplace(segment);
  it->second = {position, error.to_string()};
  if (fresh)
    log_error("spool_unreadable",
              {{"spool", options_.name}, {"segment", segment_name(segment)}, {"error", it->second.text}});
  return std::unexpected(error);
}

void LogImpl::readable(uint64_t segment, uint64_t position) {
  if (unreadable_.empty()) return;
  auto it = unreadable_.find(segment);
  if (it == unreadable_.end() || position <= it->second.position) return;
  unreadable_.erase(it);
  log_info("spool_readable", {{"spool", options_.name}, {"segment", segment_name(segment)}});
}

Result<> LogImpl::check_directory() {
  PH_ASSIGN(auto found, files_.stat(options_.directory));
  if (found && found->device == directory_.device && found->inode == directory_.inode) return {};
  return directory_gone(options_);
}

void LogImpl::seal() {
  if (group_)
    seal_ = true;
  else
    active_.reset();
}

uint64_t LogImpl::begins(Segments::iterator segment) {
  uint64_t& known = segment->second.begins;
  if (known != 0) return known;
  auto opened = open_segment(files_, path(segment->first));
  if (!opened) return segment->first;
  return known = opened->header.header ? opened->header.header->begins : segment->first;
}

void LogImpl::found(const Damage& d) {
  if (damage_.contains({d.segment, d.offset})) return;
  if (damage_.size() < kDamageKeysMax) damage_.insert({d.segment, d.offset});
  quarantined_.records += d.last - d.first;
  log_error("spool_record_damaged", {{"spool", options_.name},
                                     {"segment", segment_name(d.segment)},
                                     {"offset", d.offset},
                                     {"bytes", d.bytes},
                                     {"records", d.last - d.first},
                                     {"events", d.events},
                                     {"reason", d.reason}});
  port::WriteBatch batch;
  std::string number, place = store_prefix(options_.name) + "q/";
  put_key(number, quarantined_.records);
  put_key(place, d.segment);
  put_key(place, d.offset);
  batch.put(store_prefix(options_.name) + "quarantined", number);
  batch.put(place, encode(d));
  // Ordered before the cursor that passes it; if this is lost, the place is found again.
  if (auto written = store_.write(batch, false); !written)
    log_error("spool_store_write_failed", {{"spool", options_.name}, {"error", written.error().to_string()}});
}

// --- retirement

void LogImpl::release_below(uint64_t sequence) {
  sequence = std::min(sequence, end_.end);
  if (sequence <= floor_) return;
  floor_ = sequence;
  free_tail();
  port::WriteBatch batch;
  std::string number;
  put_key(number, floor_);
  batch.put(store_prefix(options_.name) + "floor", number);
  while (!released_.empty() && released_.begin()->second <= floor_) {
    batch.remove(released_key(options_.name, released_.begin()->first));
    released_.erase(released_.begin());
  }
  if (auto written = store_.write(batch, false); !written) return;  // nothing is deleted on a store that fails
  retire_released();
}

void LogImpl::retire_released() {
  while (segments_.size() > 1 && std::next(segments_.begin())->first <= floor_) retire(segments_.begin());
  // Drained: the disk is given back, and the next record begins a new segment.
  if (segments_.size() == 1 && !group_ && floor_ == end_.end &&
      segments_.begin()->second.bytes >= std::min(kDrainedBytes, options_.segment_bytes / 2)) {
    active_.reset();
    retire(segments_.begin());
  }
}

void LogImpl::release_range(uint64_t first, uint64_t last) {
  last = std::min(last, end_.end);
  if (first >= last || released(first, last)) return;
  Ranges before = released_;
  add(released_, first, last);
  port::WriteBatch batch;
  for (const auto& [old_first, old_last] : before)
    if (!released_.contains(old_first)) batch.remove(released_key(options_.name, old_first));
  auto merged = std::prev(released_.upper_bound(first));
  std::string number;
  put_key(number, merged->second);
  batch.put(released_key(options_.name, merged->first), number);
  if (auto written = store_.write(batch, false); !written) {
    released_ = std::move(before);
    return;
  }
  auto segment = segments_.lower_bound(merged->first);
  while (segment != segments_.end()) {
    auto following = std::next(segment);
    if (following == segments_.end() || following->first > merged->second) return;
    retire(std::exchange(segment, following));
  }
}

void LogImpl::retire(Segments::iterator segment) {
  uint64_t first = segment->first;
  auto from = damage_.lower_bound({first, 0});
  auto until = damage_.upper_bound({first, UINT64_MAX});
  bool damaged = from != until;
  const auto reader = files_.open(path(first), port::OpenMode::read);  // so unlink() need not free the file on the loop
  auto gone = damaged ? files_.rename(path(first), path(first) + ".damaged") : files_.unlink(path(first));
  if (!gone && gone.error().code != port::file_errors::not_found)
    log_warn("spool_segment_not_deleted",
             {{"spool", options_.name}, {"segment", segment_name(first)}, {"error", gone.error().to_string()}});
  if (deferred_syncs()) deferred_syncs()->checkpoint();  // its descriptor would keep the space
  auto following = segments_.erase(segment);
  unreadable_.erase(first);
  for (LogCursor* cursor : *cursors_) cursor->let_go(first, following == segments_.end() ? end_.end : following->first);
  if (!damaged) return;
  damage_.erase(from, until);  // the store keeps the lost ranges, for a rescue (spool_rescue.h)
  prune_damaged(options_, files_, store_);
}

// --- figures

SpoolStats LogImpl::stats() const {
  SpoolStats s;
  s.first_sequence = floor_;
  s.next_sequence = end_.end;
  for (const auto& [first, segment] : segments_) s.bytes += segment.bytes;
  s.segments = segments_.size();
  s.quarantined = quarantined_.records;
  s.unrepaired = quarantined_.records - std::min(quarantined_.looked_after, quarantined_.records);
  s.unreadable = unreadable_.size();
  if (!unreadable_.empty()) s.read_error = unreadable_.begin()->second.text;
  return s;
}

uint64_t LogImpl::bytes_in(uint64_t first, uint64_t last) const {
  auto segment = segments_.upper_bound(first);
  if (segment != segments_.begin()) --segment;
  uint64_t sum = 0;
  for (; segment != segments_.end() && segment->first < last; ++segment) sum += segment->second.bytes;
  return sum;
}

uint64_t LogImpl::bytes_from(uint64_t sequence) const {
  if (sequence >= end_.end || segments_.empty()) return 0;
  auto segment = segments_.upper_bound(sequence);
  if (segment != segments_.begin()) --segment;
  uint64_t offset = kRecordsOffset;
  for (const Mark& m : segment->second.marks)
    if (m.sequence <= sequence) offset = m.offset;
  return end_byte_ - segment->second.base - std::min(offset, segment->second.bytes);
}

}  // namespace ph::spool
