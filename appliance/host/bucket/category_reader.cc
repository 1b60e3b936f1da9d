#include "host/bucket/category_reader.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "codec/event/event_time.h"

namespace ph::bucket {
namespace {

/// Returns the first day that can get an object at this time.
Day first_open_day(WallTime time) {
  return day_of(time - kReadersLookUntil + 24h);
}

}  // namespace

CategoryReader::CategoryReader(Session& session, const std::string& category, Position from, Range range)
    : session_(session),
      category_(category),
      range_(range),
      position_(std::move(from)),
      unplaced_(position_ == Position()) {}

Result<> CategoryReader::begin_round() {
  PH_ASSERT(objects_.empty() && days_.empty() && !object_, "the previous round has ended");
  for (const Layout layout : kLayouts) PH_TRY(list_days(layout));
  open_ = first_open_day(session_.server_time());
  first_series_.clear();
  series_vanished_ = false;
  position_.close_before(std::min(first_open_day(range_.since), open_));
  days_.erase(days_.begin(), days_.lower_bound(position_.first_day()));
  oldest_ = days_.empty() ? open_ : days_.begin()->first;
  return {};
}

Result<> CategoryReader::list_days(Layout layout) {
  // Servers disagree about a `start-after` that names a folder, so this one is a text just before it.
  const std::string first = day_folder(position_.first_day(), layout), folder = category_folder(category_, layout);
  const auto listing = session_.list(folder, first.substr(0, first.size() - ByteView("1/").size()));
  // A policy that was written for the classic layout may permit only its folders, and its readers must keep working.
  if (!listing && session_.denied() && layout == Layout::sql && session_.settings().layout == Layout::classic) {
    denied_folder_ = session_.path_of(folder);
    return {};
  }
  if (!listing) return std::unexpected(listing.error());
  found_nothing_ = found_nothing_ && listing->folders.empty();
  for (const std::string& name : listing->folders)
    if (const auto day = parse_day_folder(name, layout)) days_[*day].insert(layout);
  return {};
}

Result<> CategoryReader::place() {
  while (unplaced_ && !days_.empty()) PH_TRY(list_next_day());
  if (std::exchange(unplaced_, false)) position_.close_before(open_);
  return {};
}

Result<> CategoryReader::list_next_day() {
  PH_ASSERT(objects_.empty(), "nothing refers to the series of the previous day");
  series_.clear();
  const auto next = days_.extract(days_.begin());
  const Day day = next.key();
  current_ = day;
  if (unplaced_) {
    placed_.emplace();
    position_.close_before(std::min(day, open_));
  }
  std::set<std::string> all;
  for (const Layout layout : next.mapped()) {
    PH_ASSIGN(std::set<std::string> writers, list_writers(day, layout));
    for (const std::string& writer : writers) PH_TRY(list_series({.day = day, .writer = writer, .layout = layout}));
    all.merge(writers);
  }
  for (const std::string& writer : all) first_series_.try_emplace(ObjectName{.writer = writer}.node(), day, writer);
  series_vanished_ = series_vanished_ || (!placed_ && position_.has_other_writer(day, all));
  unplaced_ = unplaced_ && objects_.empty() && !position_.last_day();
  std::ranges::sort(objects_, {}, [](const Listed& o) { return std::tie(o.stored, o.series->writer, o.sequence); });
  return {};
}

std::unexpected<Error> CategoryReader::too_many(Day day, Layout layout) const {
  return fail(kResponseTooLong,
              session_.path_of(category_folder(category_, layout) + day_folder(day, layout)) + " has too many objects");
}

/// Without a folder for each writer, a listing returns all objects of the day. A follower would pay for these pages
/// every few seconds, so the listing begins again behind each series that fills a page.
Result<std::set<std::string>> CategoryReader::list_writers(Day day, Layout layout) {
  constexpr size_t kPageKeys = 100;
  const std::string prefix = writers_prefix(day, layout);
  std::set<std::string> out;
  std::string behind;
  const auto visit = [&](const s3::Listing& page) {
    for (const std::string& folder : page.folders)
      if (const auto name = parse_object_name(prefix + folder + "0000000001.ndjson")) out.insert(name->writer);
    std::string end;
    for (const s3::Listing::Object& object : page.objects)
      if (const auto name = parse_object_name(prefix + object.key)) {
        out.insert(name->writer);
        end = name->series_text().substr(prefix.size()) + ':';  // follows the digits
      }
    const bool skips = !page.next.empty() && end > behind;
    if (skips) behind = end;
    return !skips && out.size() <= kSeriesMax;
  };
  for (std::optional<std::string> after; after != behind && out.size() <= kSeriesMax;) {
    after = behind;
    PH_TRY(session_.list_pages(category_folder(category_, layout) + prefix, *after, kPageKeys, visit));
  }
  if (out.size() > kSeriesMax) return too_many(day, layout);
  return out;
}

Result<> CategoryReader::list_series(ObjectName read) {
  const std::string series = read.series_text();
  read.sequence = position_.sequence(read.day, read.writer);
  WallTime stored{};
  bool first = range_.since == WallTime();  // otherwise the missing beginning of a series may be within the range
  const auto fits = [this] { return objects_.size() <= Session::kListedMax && series_.size() <= kSeriesMax; };
  const auto visit = [&](const s3::Listing& page) {
    for (const auto& [key, modified] : page.objects) {
      const auto name = parse_object_name(series + key);
      if (!name || name->writer != read.writer || position_.covers(*name)) continue;
      if (std::exchange(first, false) && unplaced_) position_.pass({read.day, read.writer, name->sequence - 1});
      stored = std::max(stored, from_unix_ms(event::parse_time(modified).value_or(0) / 1'000'000));
      if (stored > range_.until) {
        open_ = std::min(open_, read.day);
      } else if (stored < range_.since) {
        position_.pass(*name);
      } else {
        ObjectName shared = *name;
        shared.sequence = 0;
        if (series_.empty() || series_.back() != shared) series_.push_back(std::move(shared));
        objects_.push_back({&series_.back(), name->sequence, stored});
      }
    }
    return fits();
  };
  PH_TRY(session_.list_pages(category_folder(category_, read.layout) + series, read.text().substr(series.size()), 0,
                             visit));
  if (!fits()) return too_many(read.day, read.layout);
  return {};
}

Result<bool> CategoryReader::exists(const ObjectName& name) {
  PH_ASSIGN(const s3::Listing listing, session_.list(name.key(category_)));
  return !listing.objects.empty();
}

/// Finds the end of an earlier series, and whole days, that were deleted before the first object of a series.
Result<> CategoryReader::check_beginning(const ObjectName& name, Step& step) {
  const auto previous = parse_object_name(object_->fields().single(kPreviousField));
  if (!previous) {
    // A node with a new disk cannot name its last object, so nothing shows whether its earlier series is complete.
    const bool has_new_disk = first_series_.at(name.node()) < std::pair(name.day, name.writer);
    if (has_new_disk || series_vanished_ || position_.last_day().value_or(oldest_) < oldest_)
      step.gaps.push_back({.last = name, .certain = false});
    return {};
  }
  if (position_.covers(*previous) || (placed_ && !placed_->contains(name.node()))) return {};
  PH_ASSIGN(const bool there, exists(*previous));
  if (!there) step.gaps.push_back({*previous, position_.sequence(previous->day, previous->writer)});
  return {};
}

Result<std::optional<CategoryReader::Step>> CategoryReader::next(std::string& lines) {
  lines.clear();
  while (!object_ && objects_.empty()) {
    // The position keeps the series of its last day, which the first objects of later days refer to.
    if (const auto done = std::exchange(current_, {}))
      position_.close_before(std::min({*done, position_.last_day().value_or(Day()), open_}));
    placed_.reset();
    if (days_.empty()) {
      if (std::exchange(unplaced_, false)) position_.close_before(open_);
      return std::nullopt;
    }
    PH_TRY(list_next_day());
  }
  Step step;
  if (!object_) PH_TRY(open_next(step));
  if (!object_) return step;
  PH_ASSIGN(const ObjectLines::Rest rest, object_->next(lines));
  if (rest == ObjectLines::Rest::more) {
    position_.pass_part(reading_, object_->offset());
    return step;
  }
  if (rest == ObjectLines::Rest::damaged) step.damaged = session_.path_of(reading_.key(category_));
  position_.pass(reading_);
  object_.reset();
  return step;
}

/// Leaves `object_` null if there is nothing to read.
Result<> CategoryReader::open_next(Step& step) {
  // A listing is no snapshot, so only a request for the next number proves that it is missing.
  ObjectName name = *objects_.front().series;
  const uint64_t read = position_.sequence(name.day, name.writer), listed = objects_.front().sequence;
  name.sequence = read + 1;
  if (listed <= name.sequence) objects_.pop_front();
  if (listed <= read) return {};  // a copy with another suffix
  const uint64_t offset = position_.offset(name);
  PH_ASSIGN(object_, ObjectLines::open(session_, name.key(category_), offset));
  if (object_) {
    if (read == 0 && offset == 0) PH_TRY(check_beginning(name, step));
    reading_ = name;
  } else {
    if (session_.archived())
      step.archived = session_.path_of(name.key(category_));
    else
      name.sequence = std::max(name.sequence, listed - 1);
    step.gaps.push_back({name, read});
    position_.pass(name);
  }
  if (placed_) placed_->insert(name.node());
  return {};
}

}  // namespace ph::bucket
