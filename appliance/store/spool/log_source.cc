#include "store/spool/log_source.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "base/release_rule.h"
#include "base/stored_records.h"
#include "codec/event/block.h"
#include "store/spool/segment_format.h"
#include "store/spool/sent_records.h"
#include "store/tally/books.h"

namespace ph::spool {
namespace {

std::string target_key(const SegmentLog& log, const LogSourceOptions& options, std::string_view name) {
  return store_prefix(log.name()) + "t/" + options.target + "/" + std::string(name);
}

std::optional<uint64_t> set_stream_outcome(const StreamIdentity& identity, LogQueue& queue, StreamId stream,
                                           uint64_t first, uint64_t last, const Outcome& outcome) {
  const auto count = outcome.disposition == Disposition::expired ? tally::Count::expired : tally::Count::dead_letter;
  queue.counts().refused(stream, first, last, count, outcome.events);
  return stream == identity.id() ? queue.set_outcome(first, last, outcome)
                                 : queue.late().set_outcome(stream, first, last, outcome);
}

/// Delivers the settled records from `far` on once more, as a late range: spare copies, and awaited ones.
Result<> deliver_awaited(const LogSourceOptions& options, SegmentLog& log, LogQueue& queue, uint64_t far,
                         StreamId stream) {
  const CursorEntry cursor = queue.entry();
  const uint64_t begins =
      Delivery{cursor.settled, std::max(far, log.first_sequence()), true}.successor_begins(options.link);
  const uint64_t from = begins >= cursor.settled || options.spares ? begins : options.first_awaited(begins);
  if (from >= cursor.settled || queue.late().at(from) != nullptr) return {};
  const auto records = log.read_from(from);
  PH_ASSIGN(const auto first, records->next());
  if (!first) return {};
  queue.late().add({.stream = stream,
                    .first = from,
                    .last = cursor.settled,
                    .settled = from,
                    .far = from,
                    .events_before = std::min(first->events_before, cursor.events),
                    .events_after = cursor.events,
                    .accepted_at = first->accepted_at});
  // The first delivery stays counted, so these events are taken a second time.
  const uint64_t events = queue.late().at(from)->events();
  queue.count_in(events);
  queue.count_maybe_duplicates(events);
  log_warn("awaited_events_resent", {{"route", options.route}, {"target", options.target}, {"events", events}});
  return {};
}

}  // namespace

LogSource::LogSource(LogSourceOptions options, SegmentLog& log, LogRetention& retention, port::Loop& loop,
                     port::DiskQueue& disk, port::KeyedStore& store, port::DeadLetters& dead_letters)
    : options_(std::move(options)),
      log_(log),
      retention_(retention),
      loop_(loop),
      store_(store),
      queue_(options_, log, loop, [this] { signals_.wake_if_waiting(); }),
      limits_(options_, log, loop, queue_, [this] { apply_limits(); }),
      letters_(
          target_key(log_, options_, "dead/"), disk, store, dead_letters, [this] { signals_.wake_if_waiting(); },
          [this] { writer_.changed(Write::later); }),
      stream_(target_key(log_, options_, "stream"), log, loop, disk, store),
      writer_(options_, {queue_, limits_, letters_, stream_, signals_, retention}, target_key(log_, options_, "cursor"),
              target_key(log_, options_, "waited"), loop, disk, store),
      unconfirmed_(target_key(log_, options_, "unconfirmed"), loop, disk, store, [this] { signals_.wake(); }) {}

Result<std::unique_ptr<LogSource>> LogSource::open(LogSourceOptions options, SegmentLog& log, LogRetention& retention,
                                                   port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store,
                                                   port::DeadLetters& dead_letters) {
  std::unique_ptr<LogSource> source(new LogSource(std::move(options), log, retention, loop, disk, store, dead_letters));
  PH_TRY(source->load());
  return source;
}

Result<> LogSource::load() {
  PH_ASSIGN(auto stored, store_.get(target_key(log_, options_, "cursor")));
  const auto cursor = stored ? decode_cursor(*stored) : std::nullopt;
  if (stored && !cursor)
    return stored::refuse("spool_cursor", errors::damaged,
                          target_key(log_, options_, "cursor") + " in the store is damaged or newer than this version");
  PH_TRY(queue_.begin(cursor));
  port::WriteBatch batch;  // not synced: nothing leaves before will_use(), which is
  // The far position of a lost stream is unknown until the far end reports it.
  PH_TRY(stream_.load(cursor ? 0 : queue_.settled(), options_.new_stream, batch));
  const bool kept_settled = options_.first_awaited || options_.spares;
  if (const auto far = options_.link || !kept_settled ? std::nullopt : stream_.leave_link(queue_.settled(), batch))
    PH_TRY(deliver_awaited(options_, log_, queue_, *far, loop_.random().stream_id()));
  if (options_.book && options_.parked_changed)
    queue_.counts().join(*options_.book);
  else if (options_.book)
    queue_.counts().begin(*options_.book,
                          queue_.counters().queued + options_.parked_sum(&port::TargetCounters::queued));
  batch.put(target_key(log_, options_, "cursor"), encode(queue_.entry()));
  if (options_.keeps_spares())
    batch.put(target_key(log_, options_, "spare"), "1");
  else
    batch.remove(target_key(log_, options_, "spare"));
  PH_ASSIGN(auto waited, store_.get(target_key(log_, options_, "waited")));
  if (waited && options_.keep && !limits_.load_ages(*waited)) {
    stored::skipping("waiting_ages", target_key(log_, options_, "waited"));
    log_warn("spool_ages_lost", {{"route", options_.route}, {"target", options_.target}});
  }
  if (waited && !options_.keep) batch.remove(target_key(log_, options_, "waited"));
  PH_TRY(unconfirmed_.load(options_.link ? stream_.receivers() : std::set<std::string>(), log_.durable_end(), batch));
  PH_TRY(store_.write(batch, false));
  PH_TRY(letters_.load(queue_.settled()));
  watch_ = log_.watch([this] {
    queue_.follow_log(stream_.id());
    apply_limits();
  });
  if (options_.reads_shown) tail_watch_ = log_.tail().watch([this] { signals_.wake_if_waiting(); });
  writer_.persisted(true, queue_.entry());
  for (const port::OpenStream& s : open_streams())
    if (!options_.wants_far && s.far < s.settled) far_advanced(s.stream, s.settled);
  retention_.far_reported(options_.target, far());
  writer_.changed(limits_.begin(!stream_.receivers().empty()));  // the bound, or `keep`, may be another one than before
  return {};
}

std::vector<port::OpenStream> LogSource::open_streams() {
  port::OpenStream open;
  open.stream = stream_.id();
  open.settled = queue_.settled();
  open.far = stream_.far();
  // A receiver is on disk before it gets the first record.
  open.assigned = stream_.receivers().empty() ? open.settled : log_.tail().shown_end();
  open.assigned_at = unconfirmed_.ends();
  open.receivers.assign(stream_.receivers().begin(), stream_.receivers().end());
  std::vector<port::OpenStream> all{open};
  for (const LateRange& r : queue_.late().ranges()) all.push_back({r.stream, r.settled, r.far, r.last, open.receivers});
  return all;
}

port::Pulled LogSource::next(size_t bytes_max) {
  signals_.set_waiting(true);
  if (renewing_) return port::NotReady{};
  LogQueue::Pulled pulled;
  if (!unconfirmed_.changing() && !letters_.full()) pulled = queue_.next(stream_.id(), bytes_max, writer_.by_sink());
  signals_.set_waiting(!pulled.batch);
  if (pulled.batch)
    queue_.counts().handed_out(*pulled.batch, pulled.batch->stream == stream_.id() && !options_.parked_changed);
  writer_.changed(pulled.write);
  if (pulled.batch) return std::move(*pulled.batch);
  if (queue_.handed_out() < log_.durable_end() || queue_.late().has_unread()) return port::NotReady{};
  return port::Empty{};
}

void LogSource::answered(const std::string& receiver) {
  if (!renewing_) unconfirmed_.confirm(receiver);
}

void LogSource::apply_limits() {
  writer_.changed(limits_.apply());
  signals_.wake_if_waiting();
}

// --- moving on

/// Returns false for a stream that was renewed.
bool LogSource::move(StreamId stream, uint64_t settled) {
  settled = std::min(settled, log_.durable_end());  // the rest is lost
  if (queue_.late().has(stream)) {
    queue_.advance_late(stream, settled);
  } else if (stream == stream_.id()) {
    queue_.advance(settled);
    limits_.settled(options_.keeps_spares() ? std::min(far(), queue_.settled()) : queue_.settled());
  } else {
    return false;
  }
  queue_.counts().settled(stream, settled);
  if (!options_.parked_changed) queue_.check_emptied();
  return true;
}

void LogSource::advanced(StreamId stream, uint64_t settled, uint64_t, uint64_t duplicates) {
  PH_ASSERT(!writer_.by_sink(), "a source is moved in one way");
  const uint64_t damaged = queue_.dropped_damaged();
  if (!move(stream, settled)) return;
  queue_.count_duplicates(duplicates);
  if (!options_.wants_far) far_advanced(stream, settled);  // a later ack = "far" must not wait for these events
  // A loss is stored before its alarm can be resolved. Otherwise a crash would count and report it a second time.
  writer_.changed(queue_.dropped_damaged() > damaged ? Write::now : Write::later);
}

port::WriteBatch LogSource::advance_entries(StreamId stream, uint64_t settled, uint64_t) {
  PH_ASSERT(options_.overflow == Overflow::keep_all && !options_.keep, "dropping is for targets that can be away");
  writer_.leave_to_sink();
  move(stream, settled);
  writer_.changed(Write::later);
  return writer_.entries(queue_.stage());
}

void LogSource::far_advanced(StreamId stream, uint64_t far) {
  far = std::min(far, log_.durable_end());
  queue_.late().far_advanced(stream, far);
  stream_.far_advanced(stream, far);
  retention_.far_reported(options_.target, this->far());
  writer_.changed(Write::later);
}

/// The main stream has only gaps in the place of late ranges.
void LogSource::far_ahead(StreamId stream, uint64_t first, uint64_t last) {
  link::RangeSet late;
  for (const LateRange& r : queue_.late().ranges())
    if (r.far < r.last && r.stream != stream) late.add(r.far, r.last);
  if (!has(stream)) return;
  for (const link::Range& r : late.missing(first, std::min(last, log_.durable_end())))
    retention_.far_ahead(options_.target, r.first, r.last);
}

/// A machine resumes from a snapshot of its memory, takes events, and loses power. Its receiver has other events at
/// their positions, and its checkpoint lies in the filler, as after any power cut. So the stream is renewed in both
/// cases, and the receiver decides by the ids and the content of the events.
port::Content LogSource::compare(StreamId stream, uint64_t end, uint32_t fingerprint) {
  if (stream != stream_.id()) return port::Content::unknown;
  in_doubt_ = 0;
  const bool only_shown = end > log_.durable_end() && end <= queue_.handed_out();
  if (end <= queue_.settled() || only_shown) return port::Content::unknown;
  const CursorEntry cursor = queue_.entry();
  const bool chained = options_.chains() && cursor.drops.empty() && cursor.late.empty();
  const port::Content content = compare_record(
      log_, end, fingerprint, chained ? std::optional(ChainAt{cursor.settled, cursor.chain}) : std::nullopt);
  if (content != port::Content::cut_off) return content;
  const uint64_t before_filler = events_before(log_, end - 1);
  in_doubt_ = before_filler - std::min(before_filler, cursor.events);
  return in_doubt_ > 0 ? content : port::Content::unknown;
}

/// All streams of this source, also late and renewed ones, have the positions of the log.
std::optional<port::Batch> LogSource::read_again(StreamId stream, uint64_t from, uint64_t until, size_t bytes_max) {
  const uint64_t unexpired = std::max(from, limits_.expired_below());
  uint64_t kept = queue_.first_kept(from);
  if (options_.keeps_spares()) kept = std::min(kept, std::max(unexpired, log_.first_sequence()));
  if (kept <= from) return read_records(log_, stream, from, until, bytes_max);
  const uint64_t end = std::min(kept, until);
  // The gap will get a far acknowledgement. Senders that still have these events must not.
  if (options_.on_lost && unexpired < end && !options_.on_lost(unexpired, end)) return std::nullopt;
  return port::Batch{stream, from, end};
}

void LogSource::expired(StreamId stream, uint64_t first, uint64_t last) {
  set_stream_outcome(stream_, queue_, stream, first, last, {.disposition = Disposition::expired});
}

void LogSource::rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) {
  const auto decoded = event::decode(block);
  const uint64_t events = decoded && !decoded->gap ? decoded->events : UINT64_MAX;
  const auto all = set_stream_outcome(stream_, queue_, stream, first, last, {Disposition::rejected, events});
  const bool lost = decoded && decoded->events > 0 && all == 0;  // its publisher was refused
  if (!all || lost || (decoded && decoded->gap)) return;         // a gap is counted as dropped already
  port::DeadLetter letter{
      loop_.wall_now(), options_.route, options_.target, decoded ? decoded->category : std::string(),
      reason,           stream,         first,           last,
      std::move(block)};
  // Parts of a record have one position here, but several at their origin: letters differ in their positions.
  if (events < *all) {
    letter.stream = decoded->id.stream;
    letter.first = decoded->id.first;
    letter.last = decoded->id.last;
  }
  if (options_.on_letter) options_.on_letter({first, last}, letter);
  letters_.add(std::move(letter), first);
}

void LogSource::rerouted_unasked(uint64_t events, port::Task durable) {
  PH_ASSERT(!writer_.by_sink(), "a sink of this node has nobody to ask");
  queue_.count_maybe_duplicates(events);
  writer_.when_durable(std::move(durable));
}

void LogSource::will_use(StreamId stream, const std::string& receiver, port::Task durable) {
  if (has(stream)) stream_.will_use(receiver, std::move(durable));
}

void LogSource::renew(StreamId stream) {
  queue_.counts().rewind(stream);
  if (queue_.late().has(stream)) {
    queue_.late().renew(stream);
    return writer_.changed(Write::now);
  }
  if (stream != stream_.id()) return;
  const uint64_t repeated = std::exchange(in_doubt_, 0);
  if (repeated > 0)
    log_info("power_cut_events_resent", {{"route", options_.route}, {"target", options_.target}, {"events", repeated}});
  else
    log_error("stream_renewed",
              {{"route", options_.route},
               {"target", options_.target},
               {"reason", "a receiver knows positions that were never given: this node was rolled back"}});
  renewing_ = true;
  queue_.rewind();
  const auto resume = [this] {
    renewing_ = false;
    unconfirmed_.confirm_all();  // no receiver has the new stream
    signals_.wake();
  };
  // One receiver recognizes the events by their ids. Another one would store them again.
  if (repeated == 0 || !options_.several_receivers) return stream_.renew(queue_.settled(), resume);
  queue_.count_maybe_duplicates(repeated);
  writer_.changed(Write::now);
  stream_.renew(queue_.settled(), [this, resume] { writer_.when_durable(resume); });
}

void LogSource::rewind(uint64_t from) {
  queue_.rewind(from);
  queue_.counts().rewind(stream_.id(), from);
  apply_limits();  // events in flight were exempt
}

/// `awaiting_far` must not wait for the next write of the cursor. Until then the route would seem empty, and a change
/// of the configuration could remove it with events that only a relay has.
port::TargetCounters LogSource::counters() const {
  port::TargetCounters out = queue_.counters();
  out.awaiting_far = queue_.first_to_keep(far()) != UINT64_MAX ? 1 : 0;
  return out;
}

}  // namespace ph::spool
