#include "host/bucket/category_reader.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "codec/event/event_time.h"
#include "store/chunk/decompressor.h"

namespace ph::bucket {
namespace {

/// Returns the first day that can get an object at this time.
Day first_open_day(WallTime time) {
  return day_of(time - kReadersLookUntil + 24h);
}

/// Returns false if the object is damaged.
Result<bool> unpack_object(const ObjectName& name, ByteView body, std::string& lines) {
  if (name.suffix.empty()) return lines.assign(body).ends_with('\n');
  PH_ASSIGN(const auto decompressor, chunk::Decompressor::make(chunk::compression_of(name.text())));
  while (lines.size() <= s3::kObjectBytesMax) {
    const auto step = decompressor->step(body, lines);
    if (!step) break;
    body.remove_prefix(step->consumed);
    if (step->member_ended && body.empty()) return lines.ends_with('\n');
    if (step->consumed + step->produced == 0) break;
  }
  return false;
}

}  // namespace

CategoryReader::CategoryReader(Session& session, const std::string& category, Position from, Range range)
    : session_(session),
      folder_(category_folder(category)),
      range_(range),
      position_(std::move(from)),
      unplaced_(position_ == Position()) {}

Result<> CategoryReader::begin_round() {
  PH_ASSERT(objects_.empty() && days_.empty(), "the previous round has ended");
  // Servers disagree about a `start-after` that names a folder, so this one is a text just before it.
  const std::string after = day_folder(position_.first_day()).substr(0, ByteView("date=2026-12-3").size());
  PH_ASSIGN(const s3::Listing listing, session_.list(folder_, after));
  open_ = first_open_day(session_.server_time());
  position_.close_before(std::min(first_open_day(range_.since), open_));
  for (const std::string& name : listing.folders)
    if (const auto day = parse_day_folder(name); day && *day >= position_.first_day()) days_.insert(*day);
  oldest_ = days_.empty() ? open_ : *days_.begin();
  return {};
}

Result<> CategoryReader::place() {
  while (unplaced_ && !days_.empty()) PH_TRY(list_day(days_.extract(days_.begin()).value()));
  if (std::exchange(unplaced_, false)) position_.close_before(open_);
  return {};
}

Result<> CategoryReader::list_day(Day day) {
  current_ = day;
  if (unplaced_) {
    placed_.emplace();
    position_.close_before(std::min(day, open_));
  }
  PH_ASSIGN(const s3::Listing listing, session_.list(folder_ + day_folder(day)));
  for (const std::string& writer : std::set(listing.folders.begin(), listing.folders.end()))
    PH_TRY(list_series(day, day_folder(day) + writer));
  unplaced_ = unplaced_ && objects_.empty() && !position_.last_day();
  std::ranges::sort(objects_, {}, [](const Listed& o) { return std::tie(o.stored, o.name.writer, o.name.sequence); });
  return {};
}

Result<> CategoryReader::list_series(Day day, const std::string& folder) {
  auto read = parse_object_name(folder + "0000000001.ndjson");
  if (!read) return {};  // of another program
  read->sequence = position_.sequence(day, read->writer);
  PH_ASSIGN(const s3::Listing listing, session_.list(folder_ + folder, read->text().substr(folder.size())));
  WallTime stored{};
  bool first = range_.since == WallTime();  // otherwise the missing beginning of a series may be within the range
  for (const auto& [key, modified] : listing.objects) {
    const auto name = parse_object_name(folder + key);
    if (!name || position_.covers(*name)) continue;
    if (std::exchange(first, false) && unplaced_) position_.pass({day, name->writer, name->sequence - 1});
    stored = std::max(stored, from_unix_ms(event::parse_time(modified).value_or(0) / 1'000'000));
    if (stored > range_.until)
      open_ = std::min(open_, day);
    else if (stored < range_.since)
      position_.pass(*name);
    else
      objects_.push_back({*name, stored});
  }
  return {};
}

Result<bool> CategoryReader::exists(const ObjectName& name) {
  const std::string key = folder_ + name.text();
  PH_ASSIGN(const s3::Listing listing, session_.list(key));
  return !listing.objects.empty();
}

/// Finds the end of an earlier series, and whole days, that were deleted before the first object of a series.
Result<> CategoryReader::check_beginning(const ObjectName& name, const http::Response& object, Step& step) {
  const auto previous = parse_object_name(object.fields.single(kPreviousField));
  if (!previous) {  // of a new node
    if (position_.last_day().value_or(oldest_) < oldest_) step.gaps.push_back({.last = name, .certain = false});
    return {};
  }
  if (position_.covers(*previous) || (placed_ && !placed_->contains(name.node()))) return {};
  PH_ASSIGN(const bool there, exists(*previous));
  if (!there) step.gaps.push_back({*previous, position_.sequence(previous->day, previous->writer)});
  return {};
}

Result<std::optional<CategoryReader::Step>> CategoryReader::next(std::string& lines) {
  lines.clear();
  while (objects_.empty()) {
    // The position keeps the series of its last day, which the first objects of later days refer to.
    if (const auto done = std::exchange(current_, {}))
      position_.close_before(std::min({*done, position_.last_day().value_or(Day()), open_}));
    placed_.reset();
    if (days_.empty()) {
      if (std::exchange(unplaced_, false)) position_.close_before(open_);
      return std::nullopt;
    }
    PH_TRY(list_day(days_.extract(days_.begin()).value()));
  }
  // A listing is no snapshot, so only a request for the next number proves that it is missing.
  ObjectName name = objects_.front().name;
  const uint64_t read = position_.sequence(name.day, name.writer), listed = std::exchange(name.sequence, read + 1);
  Step step;
  if (listed <= name.sequence) objects_.pop_front();
  if (listed <= read) return step;  // a copy with another suffix
  PH_ASSIGN(const auto object, session_.get(folder_ + name.text(), s3::kObjectBytesMax));
  if (object) {
    if (read == 0) PH_TRY(check_beginning(name, *object, step));
    PH_ASSIGN(const bool whole, unpack_object(name, object->body, lines));
    if (!whole) {
      lines.clear();
      step.damaged = session_.path_of(folder_ + name.text());
    }
  } else {
    name.sequence = std::max(name.sequence, listed - 1);
    step.gaps.push_back({name, read});
  }
  if (placed_) placed_->insert(name.node());
  position_.pass(name);
  return step;
}

}  // namespace ph::bucket
