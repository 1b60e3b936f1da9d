#include "service/consumers/local_store.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "service/consumers/read_api.h"
#include "store/chunk/history.h"

namespace ph::consumers {
namespace {

chunk::Consumers::Use use_of(const Call& call) {
  return {call.category, call.consumer, call.owner};
}

struct Bounds {
  std::optional<chunk::Position> asked;
  chunk::Position oldest;  // only on request, because it needs a listing
  chunk::Position end;
  uint64_t oldest_ms = 0;  // this and the next as in Batch
  bool has_older_files = false;
};

/// Runs on the thread for files.
Result<Bounds> find_bounds(const chunk::CategoryPlace& place, const NodeId& node, const std::string& asked,
                           bool with_oldest) {
  PH_ASSIGN(const auto chunks, chunk::CommittedChunks::open(place));
  Bounds out{.end = chunks.end()};
  if (!asked.empty()) {
    PH_ASSIGN(out.asked, chunk::History(place.store, node, place.category).read(asked, chunks));
  }
  if (!with_oldest || !chunks.directory()) return out;
  PH_ASSIGN(const auto oldest, chunks.first_from({}));
  out.oldest = oldest ? chunk::Position{oldest->name} : out.end;
  if (out.oldest >= out.end) return out;
  PH_ASSIGN(const auto record, chunk::ChunkRecords(place.store, place.category).find(oldest->name));
  out.oldest_ms = record ? static_cast<uint64_t>(to_unix_ms(record->earliest)) : 0;
  out.has_older_files = !record;
  return out;
}

/// The part of a read that runs on the thread for files.
class Cursor {
 public:
  Cursor(const chunk::CategoryPlace& place, const NodeId& node, const chunk::ReadRange& range)
      : category_(place.category),
        history_(place.store, node, place.category),
        reader_(place, range),
        at_(range.after) {}

  Result<Batch> next(size_t bytes) {
    PH_ASSIGN(chunk::LineBatch read, reader_.next(bytes));
    Batch out{.lines = std::move(read.lines),
              .events = read.events,
              .moved = std::exchange(at_, read.end) != read.end,
              .at_end = read.at_end,
              .damaged = std::move(read.damaged)};
    PH_ASSIGN(out.position, history_.write(read.end));
    if (const auto& last = reader_.last(); last && end_.empty()) {
      PH_ASSIGN(end_, history_.write(*last));
    }
    out.end = end_;
    if (read.gap) {
      Gap& gap = out.gaps.emplace_back(Gap{.certain = read.gap->certain});
      PH_ASSIGN(gap.after, history_.write(read.gap->after));
      PH_ASSIGN(gap.until, history_.write(read.gap->until));
    }
    if (!std::exchange(begun_, true) && read.at_end && read.end == chunk::Position{})
      out.notes.push_back("the category " + category_ + " has no stored events");
    if (read.met_bare_lines && !std::exchange(met_bare_lines_, true))
      out.notes.push_back("some lines of " + category_ +
                          " have no context: they match no origin and no topic, and their time is that of storing");
    return out;
  }

 private:
  const std::string category_;
  const chunk::History history_;
  chunk::ChunkReader reader_;
  chunk::Position at_;
  std::string end_;
  bool begun_ = false;
  bool met_bare_lines_ = false;
};

class LocalRead : public std::enable_shared_from_this<LocalRead> {
 public:
  LocalRead(const Context& context, Call call) : context_(context), call_(std::move(call)) {}

  void next(const BatchDone& done) {
    if (const Result<> begun = cursor_ ? read(done) : locate(done); !begun) context_.fail_later(done, begun.error());
  }

 private:
  bool named() const { return !call_.consumer.empty(); }
  bool leased() const { return named() && !call_.lease_of_read; }
  const chunk::Consumer* consumer() const { return context_.consumers.find(call_.category, call_.consumer); }

  Result<> locate(const BatchDone& done) {
    PH_ASSIGN(const chunk::CategoryPlace place, context_.place_of(call_.category, call_.follow));
    if (const std::string fault = call_.selection().fault(); !fault.empty()) return fail(errors::bad_request, fault);
    if (call_.form > chunk::EventForm::replay) return fail(errors::bad_request, "this version does not have the form");
    directory_ = place.directory;
    new_consumer_ = named() && !consumer();
    context_.run<Bounds>(
        call_.caller,
        std::bind_front(find_bounds, place, context_.node, call_.position, new_consumer_ || call_.asks_oldest),
        [self = shared_from_this(), place, done](const Result<Bounds>& bounds) {
          const Result<> opened = bounds ? self->open(place, *bounds, done) : std::unexpected(bounds.error());
          if (!opened) done(std::unexpected(opened.error()));
        });
    return {};
  }

  /// The first batch waits until a new consumer is on disk, so that retention keeps its events also after a crash.
  Result<> open(const chunk::CategoryPlace& place, const Bounds& bounds, const BatchDone& done) {
    auto go_on = [self = shared_from_this(), place, bounds, done] {
      if (const Result<> begun = self->begin(place, bounds, done); !begun) done(std::unexpected(begun.error()));
    };
    if (!named()) return begin(place, bounds, done);
    if (leased() && call_.lease_ms == 0) PH_TRY(context_.leases.check(call_));
    return context_.consumers.open(use_of(call_), std::move(go_on), bounds.oldest);
  }

  Result<> begin(const chunk::CategoryPlace& place, const Bounds& bounds, const BatchDone& done) {
    PH_TRY(check_place());
    if (named() && !consumer()) return fail(errors::conflict, "the consumer " + call_.consumer + " was removed");
    if (leased() && call_.lease_ms > 0) PH_TRY(context_.leases.take(call_));
    if (outdated(bounds))
      return fail(errors::lease_lost, "another run has confirmed events while this one waited, so --after is outdated");
    chunk::ReadRange range{
        .after = first_position(bounds),
        .chunk_interval = settings::options_of(*context_.files_in_use(), call_.category).chunk_interval,
        .follow = call_.follow,
        .since_reached = call_.since_reached,
        .expects_all = named() && !new_consumer_,
        .selection = call_.selection(),
        .form = call_.form};
    if (call_.since_ms > 0) range.since = from_unix_ms(static_cast<int64_t>(call_.since_ms));
    if (call_.until_ms > 0) range.until = from_unix_ms(static_cast<int64_t>(call_.until_ms));
    if (call_.asks_oldest) first_bounds_ = bounds;
    cursor_ = std::make_shared<Cursor>(place, context_.node, range);
    return read(done);
  }

  bool outdated(const Bounds& bounds) const {
    return named() && call_.waited_ms > 0 && call_.lease_ms > 0 && bounds.asked &&
           consumer()->position > *bounds.asked &&
           consumer()->confirmed_at >= context_.loop.wall_now() - std::chrono::milliseconds(call_.waited_ms);
  }

  /// Never returns a position in a chunk that is not written yet, because it would skip the next lines.
  chunk::Position first_position(const Bounds& bounds) const {
    const auto written = [&](const chunk::Position& p) { return p.chunk > bounds.end.chunk ? bounds.end : p; };
    const chunk::Consumer* const known = consumer();
    if (bounds.asked || !known) return written(bounds.asked.value_or(chunk::Position{}));
    if (known->advanced) return known->position;  // it may be newer than `bounds`
    if (chunk::Position{known->position.chunk} >= bounds.end)
      context_.consumers.rewind_behind(call_.category, {known->position.chunk});
    return written(known->position);
  }

  Result<> read(const BatchDone& done) {
    if (leased()) PH_TRY(context_.leases.check(call_));
    const size_t bytes = std::clamp<size_t>(call_.batch_bytes, 1, kBatchBytesMax);
    context_.run<Batch>(
        call_.caller, [cursor = cursor_, bytes] { return cursor->next(bytes); },
        [self = shared_from_this(), done](Result<Batch> batch) {
          const bool moved = batch && batch->moved;
          auto answer = [self, done, read = std::move(batch)]() mutable { done(self->complete(std::move(read))); };
          if (moved) return self->context_.consumers.when_synced(std::move(answer));
          answer();
        });
    return {};
  }

  /// Fails if new events go to other files, for which a follower would wait in vain.
  Result<> check_place() const {
    const auto place = context_.place_of(call_.category, call_.follow);
    if (place && place->directory == directory_) return {};
    return fail(errors::conflict, "a reload has changed the directory or mode of the category");
  }

  Result<Batch> complete(Result<Batch> batch) {
    PH_TRY(check_place());
    if (!batch) return batch;
    for (const std::string& file : batch->damaged)
      log_error("chunk_damaged", {{"category", call_.category}, {"file", file}});
    context_.consumers.counters().damaged_chunks += batch->damaged.size();
    context_.consumers.counters().read_gaps += batch->gaps.size();
    if (const chunk::Consumer* const known = consumer()) {
      batch->missed_bytes = known->recently_missed_bytes;
      batch->consumer_has_confirmed = known->advanced;
    }
    if (const auto bounds = std::exchange(first_bounds_, {})) {
      batch->lost_disks = context_.lost_disks();
      batch->oldest_ms = bounds->oldest_ms;
      batch->has_older_files = bounds->has_older_files;
    }
    batch->consumer_is_new = std::exchange(new_consumer_, false);
    if (batch->consumer_is_new)
      batch->notes.push_back("the consumer " + call_.consumer + " is new; retention keeps its events from now on");
    return batch;
  }

  const Context& context_;
  const Call call_;
  std::string directory_;
  bool new_consumer_ = false;
  std::optional<Bounds> first_bounds_;
  std::shared_ptr<Cursor> cursor_;  // used only by one job at a time
};

Result<> check_owner(const Context& context, const Call& call) {
  const chunk::Consumer* const known = context.consumers.find(call.category, call.consumer);
  if (!known || call.owner.empty() || known->owner == call.owner) return {};
  return fail(chunk::consumer_errors::foreign,
              "the consumer " + call.consumer + " belongs to another key, or to an administrator");
}

Result<> confirm_within(const Context& context, const Call& call, const Bounds& bounds, const BatchDone& done) {
  const chunk::Consumer* const known = context.consumers.find(call.category, call.consumer);
  const chunk::Position present = known ? known->position : chunk::Position{};
  const chunk::Position position = bounds.asked.value_or(bounds.end);
  if (position > std::max(bounds.end, present))
    return fail(chunk::errors::bad_position, "the position lies behind the last stored event");
  if (bounds.asked && !known)
    return fail(chunk::consumer_errors::not_found,
                "the category " + call.category + " has no consumer " + call.consumer + "; its first read makes one");
  PH_TRY(check_owner(context, call));
  if (!call.lease.empty()) PH_TRY(context.leases.renew(call));
  const chunk::History history(context.store, context.node, call.category);
  PH_ASSIGN(const std::string text, history.write(std::max(position, present)));
  return context.consumers.confirm(use_of(call), position, [done, text] { done(Batch{.position = text}); });
}

Result<> confirm_locally(const Context& context, const Call& call, const BatchDone& done) {
  PH_ASSIGN(const chunk::CategoryPlace place, context.place_of(call.category));
  const std::string asked = call.position == "end" ? "" : call.position;
  context.run<Bounds>(call.caller, std::bind_front(find_bounds, place, context.node, asked, false),
                      [&context, call, done](const Result<Bounds>& bounds) {
                        const Result<> begun =
                            bounds ? confirm_within(context, call, *bounds, done) : std::unexpected(bounds.error());
                        if (!begun) done(std::unexpected(begun.error()));
                      });
  return {};
}

/// Runs on the thread for files.
Result<Batch> names_of_categories(port::Files& files, const std::string& path) {
  Batch out;
  PH_ASSIGN(const auto directory, files.open_directory(path));
  PH_TRY(port::each_entry(*directory, [&out](const port::DirectoryEntry& entry) {
    if (entry.kind == port::FileKind::directory && event::category_fault(entry.name).empty() &&
        entry.name != "lost+found")
      out.lines.append(entry.name).push_back('\n');
  }));
  return out;
}

Result<> list_locally(const Context& context, const Call& call, const BatchDone& done) {
  const settings::Files* const in_use = context.files_in_use();
  if (!in_use) return fail(errors::no_files, "this node stores no events: receiver.dir is not set");
  context.run<Batch>(
      call.caller, [&files = context.files, path = in_use->dir] { return names_of_categories(files, path); }, done);
  return {};
}

/// A consumer can be removed also after its category has lost its chunks.
Result<> change_locally(const Context& context, const Call& call, const BatchDone& done) {
  PH_TRY(check_owner(context, call));
  const auto succeed = [done] { done(Batch{}); };
  switch (call.kind) {
    case Call::Kind::forget:
      PH_TRY(context.consumers.remove(use_of(call), succeed));
      context.leases.remove(call);
      return {};
    case Call::Kind::renew:
      PH_TRY(context.place_of(call.category));
      PH_TRY(context.leases.renew(call));
      break;
    case Call::Kind::release:
      context.leases.release(call);
      break;
    case Call::Kind::expire:
      context.leases.expire(call);
      break;
    default:
      return fail(errors::bad_request, "this version does not have the call");
  }
  context.loop.post(succeed);
  return {};
}

}  // namespace

BatchSource read_locally(const Context& context, const Call& call) {
  return std::bind_front(&LocalRead::next, std::make_shared<LocalRead>(context, call));
}

void call_locally(const Context& context, const Call& call, const BatchDone& done) {
  if (call.kind == Call::Kind::read) return read_locally(context, call)(done);
  const Result<> begun = call.kind == Call::Kind::confirm      ? confirm_locally(context, call, done)
                         : call.kind == Call::Kind::categories ? list_locally(context, call, done)
                                                               : change_locally(context, call, done);
  if (!begun) context.fail_later(done, begun.error());
}

}  // namespace ph::consumers
