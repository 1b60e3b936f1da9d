#include "node/route_queues.h"

#include <algorithm>

#include "base/limits.h"
#include "base/log.h"
#include "core/settings/inputs.h"
#include "core/settings/spool_copies.h"
#include "node/audit_wiring.h"
#include "service/admin/dead_letter_service.h"
#include "service/bridge/options.h"
#include "service/link/pending_far_acks.h"
#include "store/spool/handover.h"
#include "store/spool/parked_logs.h"
#include "store/spool/segment_format.h"
#include "store/tally/spool_counts.h"

namespace ph::node {
namespace {

constexpr uint64_t kParkedSegmentBytes = uint64_t{8} << 20;

/// Whole segments are deleted, so a small queue needs small ones.
uint64_t segment_bytes_for(uint64_t bytes_max) {
  return std::clamp<uint64_t>(bytes_max / 8, 64 * 1024, limits::kSegmentBytes);
}

spool::Overflow overflow(settings::OnFull from) {
  switch (from) {
    case settings::OnFull::block:
      return spool::Overflow::keep_all;
    case settings::OnFull::drop_oldest:
      return spool::Overflow::drop_oldest;
    case settings::OnFull::drop_newest:
      return spool::Overflow::drop_newest;
  }
  return spool::Overflow::keep_all;
}

bool has_strict_target(const settings::Settings& settings, const settings::Route& route) {
  return std::ranges::any_of(settings.upstreams, [&](const settings::Upstream& upstream) {
    return upstream.failover.dedup == settings::Dedup::strict && upstream.addresses.size() > 1 &&
           std::ranges::count(route.to, upstream.name, &settings::Target::name) > 0;
  });
}

/// Returns true if the target gets events before their write. After a crash their senders repeat them: the next node of
/// a link recognizes that, and MQTT permits it.
bool reads_shown(const settings::Settings& settings, const settings::Target& target) {
  return target.kind == settings::Target::Kind::mqtt || is_link(settings, target.name());
}

bool is_configured(const settings::Settings& settings, const spool::LogReader& reader) {
  return std::ranges::any_of(settings.routes, [&](const settings::Route& r) {
    return r.name == reader.route &&
           std::ranges::any_of(r.to, [&](const auto& t) { return t.name() == reader.target; });
  });
}

/// A relay has delivered all events to one datacenter, which is then removed from the route. Its far acknowledgement is
/// outstanding, and the backlog of another target has kept the records. They would seem to wait for the removed target.
/// But they do so only if the route or a sender awaits that acknowledgement.
Result<> omit_unawaited(std::vector<spool::Orphan>& orphans, const settings::Settings& settings,
                        port::KeyedStore& store) {
  std::vector<spool::Orphan> kept;
  for (spool::Orphan& orphan : orphans) {
    PH_ASSIGN(const auto readers, spool::readers_of(store, orphan.route));
    const auto reads_with_far_ack = [&](const settings::Route& route) {
      return route.ack == settings::Ack::far &&
             (route.name == orphan.route || std::ranges::count(readers, route.name, &spool::LogReader::route) > 0);
    };
    const auto own = std::ranges::find(readers, orphan.target, &spool::LogReader::target);
    const bool delivered = own != readers.end() && own->undelivered >= orphan.last && orphan.fault.empty();
    if (!delivered || std::ranges::any_of(settings.routes, reads_with_far_ack) ||
        relay::PendingFarAcks::first_awaited(store, orphan.route, orphan.first) < orphan.last)
      kept.push_back(std::move(orphan));
  }
  orphans = std::move(kept);
  return {};
}

/// Returns LogSourceOptions::first_awaited for the records of senders. It reads the entry of a record at most once if
/// nobody waits for it, because a relay may have millions of entries for spare copies.
auto first_awaited_by_senders(port::KeyedStore& store, const spool::SegmentLog& log) {
  return [&store, &log, unawaited = std::make_shared<link::RangeSet>()](uint64_t from) {
    const uint64_t unknown = unawaited->contiguous_from(from);
    if (unknown >= log.durable_end()) return UINT64_MAX;
    const uint64_t found = relay::PendingFarAcks::first_awaited(store, log.name(), unknown);
    unawaited->forget_below(log.first_sequence());
    unawaited->add(from, std::min(found, log.durable_end()));
    return found;
  };
}

/// Returns true while a dead letter is in no file yet.
bool keeps_letters(const spool::ParkedQueues& queues) {
  return queues.main().writer().keeps_letters() || std::ranges::any_of(queues.all(), [](const auto& queue) {
           return queue.source && queue.source->writer().keeps_letters();
         });
}

/// The same for a log that is not open, and for its parked logs.
Result<bool> stores_letters(port::KeyedStore& store, const std::string& log) {
  PH_ASSIGN(auto logs, spool::parked_logs(store, log));
  logs.try_emplace(log);
  bool found = false;
  for (const auto& [name, entry] : logs)
    PH_TRY(store.scan(spool::store_prefix(name), [&found](ByteView key, ByteView) {
      found = found || key.contains("/dead/");
      return !found;
    }));
  return found;
}

}  // namespace

bool hashes_lines(const settings::Settings& settings, const std::string& target) {
  using By = settings::Balance::By;
  const auto upstream = std::ranges::find(settings.upstreams, target, &settings::Upstream::name);
  return upstream != settings.upstreams.end() &&
         (upstream->balance.by == By::hash_prefix || upstream->balance.by == By::hash_regex);
}

bool RouteQueue::full() const {
  if (bytes_max == 0 || blocking.empty()) return false;
  // Senders fill any free room with the batches in flight: room for a few bytes would make them send these again.
  const uint64_t bound = was_full ? bytes_max - bytes_max / 8 : bytes_max;
  const uint64_t pending = log->pending_bytes();
  return was_full = std::any_of(blocking.begin(), blocking.end(), [&](const auto& s) {
           return s->counters().queued_bytes + s->main().kept_bytes() + pending >= bound;
         });
}

bool RouteQueue::has_parked() const {
  return std::ranges::any_of(blocking, [](const auto& source) { return !source->queues().all().empty(); });
}

/// One table is missing for a week. Its events would fill the spool or the disk, and then stop all other categories. So
/// parked events may take only half of `size_max`, and half of the disk's spare space.
bool RouteQueue::parked_full(ByteView category, ByteView topic, const commit::DiskReserve& disk) const {
  return std::ranges::any_of(blocking, [&](const auto& source) {
    if (!source->queues().has_events_like(category, topic)) return false;
    const uint64_t parked = source->queues().bytes();
    return (bytes_max > 0 && parked >= bytes_max / 2) || parked >= disk.spare().value_or(UINT64_MAX);
  });
}

RouteQueues::RouteQueues(const settings::Settings& settings, const Ports& ports, Storage& storage)
    : settings_(settings),
      ports_(ports),
      storage_(storage),
      directory_(settings.node.data_dir + "/spool"),
      has_link_(settings.receiver && !settings.receiver->link.empty()) {}

Result<std::unique_ptr<RouteQueues>> RouteQueues::open(const settings::Settings& settings, const Ports& ports,
                                                       Storage& storage, tally::Books& books, bool files_on_share) {
  std::unique_ptr<RouteQueues> out(new RouteQueues(settings, ports, storage));
  out->books_ = &books;
  out->files_on_share_ = files_on_share;
  for (const settings::Route& r : settings.routes) PH_TRY(out->open_route(r));
  for (const settings::Upstream& u : settings.upstreams)
    if (u.protocol == settings::Protocol::mqtt) PH_TRY(out->open_received(u));
  PH_TRY(out->open_moved());
  PH_ASSIGN(out->orphans_, spool::find_orphans(ports.files, ports.store, out->directory_, out->known_));
  PH_TRY(out->remove_delivered());
  PH_TRY(omit_unawaited(out->orphans_, settings, ports.store));
  PH_TRY(connect_removed_routes(settings, out->orphans_, ports.store, books));
  return out;
}

/// Returns whether the route needs a log. Events that go from a peer straight into files need none, and the files of an
/// agent are their own queue. A route that has lost its last input keeps its log until the events in it are delivered.
/// Files on a share have a commit of their own, so an input cannot write to them in the commit of its other events.
Result<bool> RouteQueues::needs_log(const settings::Route& route) const {
  if (!route.topics.empty()) return true;
  if (route.to.size() == 1 && route.to[0].kind == settings::Target::Kind::files && !files_on_share_) {
    // Files need no queue, but events of an earlier configuration may still wait for them in the log.
    PH_ASSIGN(const auto readers, spool::readers_of(ports_.store, route.name));
    if (std::ranges::count(readers, route.to[0].name(), &spool::LogReader::target) == 0) return false;
  } else if (!settings::input_addresses(settings_).empty()) {
    return true;
  }
  PH_ASSIGN(const bool drained, spool::drained(ports_.store, route.name));
  return !drained;
}

bool RouteQueues::wants_far(const settings::Route& route) const {
  return has_link_ || route.ack == settings::Ack::far;
}

Result<std::unique_ptr<spool::SegmentLog>> RouteQueues::open_log(const std::string& name,
                                                                 spool::SegmentLogOptions options) {
  options.name = name;
  options.opened_at = ports_.loop.wall_now();
  options.on_damaged = [&store = ports_.store, name](uint64_t first, uint64_t last) {
    return relay::PendingFarAcks::withhold(store, name, {first, last});
  };
  options.on_append = [&books = *books_, &book = books_->book(tally::Book::Kind::log, name)](ByteView block) {
    tally::count_appended(books, book, block);
  };
  options.directory = directory_ + "/" + name;
  options.segment_limit = [this] { return segment_limit; };
  options.segment_bytes = std::min(options.segment_bytes, ports_.machine.segment_bytes);
  return spool::SegmentLog::open(std::move(options), ports_.files, ports_.store, ports_.loop.random());
}

spool::ParkingContext RouteQueues::parking_context(const spool::LogSourceOptions& options, spool::SegmentLog& log,
                                                   spool::LogRetention& retention) {
  spool::ParkingContext out{
      log, retention, ports_.loop, ports_.disk, ports_.files, ports_.store, storage_.dead_letters(), directory_};
  out.segment_bytes = std::min(kParkedSegmentBytes, ports_.machine.segment_bytes);
  if (options.bytes_max > 0) out.segment_bytes = std::min(out.segment_bytes, segment_bytes_for(options.bytes_max));
  out.intake_waits = [this, &log] {
    return storage_.data_reserve().shortage() ||
           std::ranges::any_of(routes_, [&](const RouteQueue& q) { return q.log.get() == &log && q.full(); });
  };
  out.on_damaged = [this, &log](link::Range records) {
    return relay::PendingFarAcks::withhold(ports_.store, log.name(), records);
  };
  out.reserve = &storage_.data_reserve();
  return out;
}

Result<std::unique_ptr<spool::ParkingSource>> RouteQueues::open_source(spool::LogSourceOptions options,
                                                                       spool::SegmentLog& log,
                                                                       spool::LogRetention& retention) {
  using Kind = tally::Book::Kind;
  options.link = is_link(settings_, options.target);
  options.several_receivers = std::ranges::any_of(settings_.upstreams, [&](const settings::Upstream& upstream) {
    return upstream.name == options.target && upstream.addresses.size() > 1;
  });
  const bool retries = log.name() == admin::retry_log_name(options.route, options.target);
  tally::Book& book = books_->book(retries ? Kind::retries : Kind::spool, log.name(), options.target);
  book.source.log = &books_->book(Kind::log, log.name());
  options.book = &book;
  // A link asks its receivers after a power cut. For other upstreams, an older cursor means more duplicates.
  if (options.link || std::ranges::count(settings_.upstreams, options.target, &settings::Upstream::name) == 0)
    options.committer = &storage_.committer();
  const auto route = std::ranges::find(settings_.routes, options.route, &settings::Route::name);
  options.spares = route == settings_.routes.end() || route->ack != settings::Ack::far;
  options.wants_far = options.wants_far || options.link;
  options.relays = has_link_;
  options.on_spare = [this] { on_spare(); };
  options.on_letter = [this, &log](link::Range records, const port::DeadLetter& letter) {
    on_letter(log.name(), records, letter);
  };
  if (!options.spares)
    options.first_awaited = [](uint64_t from) { return from; };
  else if (has_link_)
    options.first_awaited = first_awaited_by_senders(ports_.store, log);
  if (has_link_)
    options.on_lost = [&store = ports_.store, &log](uint64_t first, uint64_t last) {
      return relay::PendingFarAcks::withhold(store, log.name(), {first, last});
    };
  PH_ASSIGN(auto source, spool::ParkingSource::open(options, parking_context(options, log, retention)));
  for (const auto& parked : source->queues().all()) known_[parked.name] = {options.target};
  connect_book(book, *source, log, options);
  return source;
}

Result<> RouteQueues::open_route(const settings::Route& route) {
  RouteQueue& queue = routes_.emplace_back();
  std::vector<std::string> targets;
  for (const auto& t : route.to) {
    PH_TRY(open_retry(route.name, t.name(), wants_far(route)));
    targets.push_back(t.name());
  }
  PH_ASSIGN(const bool has_log, needs_log(route));
  if (!has_log) return {};
  spool::SegmentLogOptions options{.reserve = &storage_.data_reserve()};
  // A copy must not be ahead of its log. Nor must a strict link, because a power cut would renew its stream.
  options.readable_unsynced = !settings::may_copy_spool(settings_, route) && !has_strict_target(settings_, route);
  // The readers of files get only synced lines anyway. Servers of other protocols would get each event later.
  options.write_may_wait = std::ranges::all_of(route.to, [this](const settings::Target& t) {
    return reads_shown(settings_, t) || t.kind == settings::Target::Kind::files;
  });
  if (route.spool.size_max) {
    queue.bytes_max = route.spool.size_max->value;
    options.segment_bytes = segment_bytes_for(queue.bytes_max);
  }
  PH_ASSIGN(queue.log, open_log(route.name, std::move(options)));
  queue.retention = std::make_unique<spool::LogRetention>(*queue.log, targets);
  PH_ASSIGN(auto lost, spool::find_lost_targets(ports_.files, ports_.store, directory_, route.name, targets));
  PH_TRY(omit_unawaited(lost, settings_, ports_.store));
  for (const spool::Orphan& orphan : lost) queue.retention->keep(orphan.first, orphan.last);
  for (const auto& t : route.to) {
    spool::LogSourceOptions source{.route = route.name, .target = t.name(), .wants_far = wants_far(route)};
    source.reads_shown = reads_shown(settings_, t);
    // A target of this node is never away. While its disk is full, it stops intake.
    if (t.kind == settings::Target::Kind::upstream) {
      source.overflow = overflow(route.spool.on_full);
      source.bytes_max = queue.bytes_max;
      source.keep = route.spool.expire_after;
    }
    const bool blocks = source.overflow == spool::Overflow::keep_all;
    PH_ASSIGN(auto made, open_source(std::move(source), *queue.log, *queue.retention));
    if (blocks) queue.blocking.push_back(made.get());
    queue.sources.push_back(std::move(made));
  }
  known_[route.name] = std::move(targets);
  return {};
}

Result<RetryQueue> RouteQueues::open_queue(const std::string& log, spool::SegmentLogOptions options,
                                           const std::string& route, const std::string& target, bool wants_far) {
  RetryQueue q{route, target, {}, {}, {}};
  PH_ASSIGN(q.log, open_log(log, std::move(options)));
  q.retention = std::make_unique<spool::LogRetention>(*q.log, std::vector{target});
  PH_ASSIGN(q.source, open_source({.route = route, .target = target, .wants_far = wants_far}, *q.log, *q.retention));
  known_[log] = {target};
  return q;
}

Result<> RouteQueues::open_retry(const std::string& route, const std::string& target, bool wants_far) {
  const spool::SegmentLogOptions options{.record_per_line = hashes_lines(settings_, target)};
  PH_ASSIGN(retries_.emplace_back(),
            open_queue(admin::retry_log_name(route, target), options, route, target, wants_far));
  return {};
}

Result<> RouteQueues::open_received(const settings::Upstream& upstream) {
  const settings::Target target{.kind = settings::Target::Kind::mqtt, .text = "{topic}", .topic = {}, .strip = {}};
  const std::string name = relay::received_name(upstream.name);
  // A cluster may keep a copy of this log.
  const spool::SegmentLogOptions options{.reserve = &storage_.data_reserve(),
                                         .readable_unsynced = !settings_.cluster.enabled()};
  PH_ASSIGN(received_.emplace_back(), open_queue(name, options, name, target.name(), false));
  return {};
}

/// Opens the logs of removed routes that have readers among the targets of others, and removes those that are empty.
Result<> RouteQueues::open_moved() {
  auto entries = ports_.files.list(directory_);
  if (!entries && entries.error().code == port::file_errors::not_found) return {};
  if (!entries) return std::unexpected(entries.error());
  for (const port::DirectoryEntry& e : *entries) {
    if (known_.contains(e.name)) continue;
    PH_ASSIGN(auto readers, spool::readers_of(ports_.store, e.name));
    std::erase_if(readers, [&](const auto& r) { return !is_configured(settings_, r); });
    if (readers.empty()) continue;
    PH_ASSIGN(const bool empty, spool::drained(ports_.store, e.name));
    if (empty) {
      PH_TRY(spool::remove_log(ports_.files, ports_.store, e.name, directory_ + "/" + e.name));
      PH_TRY(relay::PendingFarAcks::forget(ports_.store, e.name));
      continue;
    }
    RouteQueue& moved = moved_.emplace_back();
    PH_ASSIGN(moved.log, open_log(e.name));
    std::vector<std::string>& names = known_[e.name];
    for (const spool::LogReader& r : readers) names.push_back(r.target);
    moved.retention = std::make_unique<spool::LogRetention>(*moved.log, names);
    for (const spool::LogReader& r : readers) {
      const auto route = std::ranges::find(settings_.routes, r.route, &settings::Route::name);
      PH_ASSIGN(auto made, open_source({.route = r.route, .target = r.target, .wants_far = wants_far(*route)},
                                       *moved.log, *moved.retention));
      for (const auto& later : routes_.at(static_cast<size_t>(route - settings_.routes.begin())).sources)
        if (later->target() == r.target) made->order.precede(later->order);
      moved.sources.push_back(std::move(made));
    }
  }
  return {};
}

/// Removes the logs of removed routes, and of their retries, in which nothing waits for a target or a sender. A folder
/// with other files than segments stays, because those may be the evidence of damage.
Result<> RouteQueues::remove_delivered() {
  const auto entries = ports_.files.list(directory_);
  if (!entries && entries.error().code == port::file_errors::not_found) return {};
  if (!entries) return std::unexpected(entries.error());
  const auto is_segment = [](const port::DirectoryEntry& e) { return spool::parse_segment_name(e.name).has_value(); };
  for (const port::DirectoryEntry& e : *entries) {
    const auto is_of_log = [&](const spool::Orphan& orphan) { return spool::main_log_of(orphan.route) == e.name; };
    if (known_.contains(e.name) || spool::main_log_of(e.name) != e.name || std::ranges::any_of(orphans_, is_of_log) ||
        std::ranges::count(settings_.routes, e.name, &settings::Route::name) > 0 ||
        relay::PendingFarAcks::first_awaited(ports_.store, e.name, 0) != UINT64_MAX ||
        stores_letters(ports_.store, e.name).value_or(true))
      continue;
    const std::string folder = directory_ + "/" + e.name;
    if (const auto names = ports_.files.list(folder); !names || !std::ranges::all_of(*names, is_segment)) continue;
    Result<> removed = spool::remove_log(ports_.files, ports_.store, e.name, folder);
    if (removed) removed = relay::PendingFarAcks::forget(ports_.store, e.name);
    if (!removed) log_warn("spool_not_removed", {{"spool", e.name}, {"error", removed.error().to_string()}});
  }
  return {};
}

std::vector<spool::SegmentLog*> RouteQueues::logs() const {
  std::vector<spool::SegmentLog*> out;
  for (const auto* queues : {&routes_, &moved_})
    for (const RouteQueue& q : *queues)
      if (q.log) out.push_back(q.log.get());
  for (const auto* queues : {&retries_, &received_})
    for (const RetryQueue& q : *queues) out.push_back(q.log.get());
  return out;
}

std::vector<spool::ParkingSource*> RouteQueues::sources() const {
  std::vector<spool::ParkingSource*> out;
  for (const auto* queues : {&routes_, &moved_})
    for (const RouteQueue& q : *queues)
      for (const auto& s : q.sources) out.push_back(s.get());
  for (const auto* queues : {&retries_, &received_})
    for (const RetryQueue& q : *queues) out.push_back(q.source.get());
  return out;
}

std::vector<spool::ParkingSource*> RouteQueues::used_sources() const {
  std::vector<spool::ParkingSource*> out = sources();
  for (const auto* queues : {&retries_, &received_})
    for (const RetryQueue& q : *queues)
      if (q.log->stats().segments == 0 && q.source->queues().all().empty()) std::erase(out, q.source.get());
  return out;
}

const RetryQueue* RouteQueues::retry_queue(const std::string& route, const std::string& target) const {
  for (const auto* queues : {&retries_, &received_})
    for (const RetryQueue& q : *queues)
      if (q.route == route && q.target == target) return &q;
  return nullptr;
}

spool::SegmentLog* RouteQueues::retry_log(const std::string& route, const std::string& target) const {
  const RetryQueue* const queue = retry_queue(route, target);
  return queue ? queue->log.get() : nullptr;
}

/// A letter is always in one of these places: it enters the next one before it leaves the previous one.
bool RouteQueues::letters_wait(const std::string& route) const {
  dead_letter::DeadLetterFiles& files = storage_.dead_letters();
  if (!files.counted()) ports_.disk.run([&files] { files.count_next_file(); }, [] {});
  const auto has_letters = [&](spool::ParkingSource* source) {
    if (source->route() == route && keeps_letters(source->queues())) return true;
    const spool::SegmentLog& log = source->queues().context().log;
    return log.name().starts_with(route + "~") &&
           (source->main().far() < log.durable_end() || !source->queues().all().empty());
  };
  return !files.counted() || files.letters()[route] > 0 || std::ranges::any_of(sources(), has_letters);
}

void RouteQueues::on_far(const std::function<void(const std::string& log, link::Range records)>& reached) const {
  for (const auto* queues : {&routes_, &moved_})
    for (const RouteQueue& q : *queues)
      if (q.retention)
        q.retention->on_far(
            [reached, name = q.log->name()](uint64_t first, uint64_t last) { reached(name, {first, last}); });
}

}  // namespace ph::node
