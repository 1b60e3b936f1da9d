#include "store/chunk/files_sink.h"

#include <algorithm>
#include <deque>
#include <utility>

#include "base/backoff.h"
#include "base/log.h"
#include "base/watchers.h"
#include "store/chunk/categories.h"
#include "store/chunk/chunk_writer.h"
#include "store/chunk/consumers.h"
#include "store/chunk/context_files.h"
#include "store/chunk/envelope_parts.h"
#include "store/chunk/known_directory.h"
#include "store/chunk/message_line.h"
#include "store/chunk/plain_writer.h"
#include "store/chunk/rotation_times.h"
#include "store/chunk/sink_totals.h"
#include "store/chunk/stored_sizes.h"

namespace ph::chunk {
namespace {

constexpr Duration kRetry = std::chrono::seconds(1);
constexpr Backoff kSetback{kRetry, 1min};
constexpr size_t kRecoveredPerGroup = 64;  // categories; a group with lines waits for no more than these
constexpr std::string_view kReplacedReason = "receiver.dir is another directory than before; is its disk mounted?";

/// Work that begin() passes to flush().
struct Group {
  ScanWork scans;
  SweepWork sweep;
  std::vector<ChunkWork> chunks;
  std::vector<ContextWork> contexts;  // in the order of their categories
  std::vector<PlainWork> plain;
  std::vector<Category*> categories;
  std::vector<uint64_t> category_bytes;  // of each of them
  Instant now{};
  WallTime wall{};
  uint32_t today = 0;
  uint64_t events = 0;
  uint64_t bytes = 0;
  std::optional<uint64_t> device;  // of the directory; nullopt: it was replaced, and nothing is written
  bool flushed = false;
  std::optional<Error> unread;  // set: the group has lines of a category with unreadable state, and fails

  bool has_chunk_lines(size_t i) const {
    return category_bytes[i] > 0 && categories[i]->options->mode == FileMode::chunks;
  }
  Totals totals() const {
    Totals t{.events = events, .bytes = bytes};
    scans.count_removed(t);
    return t;
  }
};

/// Appended, but in no group yet.
struct Pending {
  std::vector<Category*> categories;
  uint64_t events = 0;
  uint64_t bytes = 0;
};

LineForm form_of_lines(const event::Block& block, const CategoryOptions& options) {
  if (options.envelope) return LineForm::envelope;
  if (block.kind == event::BlockKind::lines) return LineForm::unchanged;
  if (options.format == MessageFormat::json) return LineForm::json;
  return block.payload.view().contains('\n') ? LineForm::escaped : LineForm::unchanged;
}

/// The state of the writers after the last group. It is a copy, because their own changes on the disk thread.
struct WriterReport {
  ChunkCounters chunks;
  PlainCounters plain;
  std::string trouble;  // of plain logs
};

struct BlockedOnShare {
  std::vector<BlockedCategory> latest;
  bool asked = false;
};

class SinkImpl final : public FilesSink {
 public:
  SinkImpl(FilesSinkOptions options, port::Loop& loop, port::Files& files, port::KeyedStore& store,
           commit::Committer& committer);
  Result<> start();

  std::string_view refuses(std::string_view name, Planned planned) override;
  bool knows(const std::string& category) const override { return categories_.counts(category); }
  bool expire_empty(const std::vector<std::string>& names) override {
    return on_strand([this, names] { return categories_.expire_empty(names); }, false);
  }
  std::string_view block_reason(std::string_view name, Planned planned) override;
  bool displaces(std::string_view name) override { return &categories_.place_of(name) != &categories_.get(name); }
  bool room() override { return !options_.reserve || options_.reserve->room(); }
  std::vector<BlockedCategory> blocked_categories() override;
  bool accept_directory() override {
    return !directory_.device() &&
           on_strand([this] { return directory_.device() || (!unusable() && use_directory()); }, true);
  }
  void append(const event::Block& block, std::string_view peer_site) override;
  std::shared_ptr<void> watch(std::function<void(const event::Block&)> seen) override {
    return watchers_.add(std::move(seen));
  }
  void hurry_retention() override {
    const auto begin_round = [this] {
      if (directory_.device() && sizes_.idle()) sizes_.begin_round();
    };
    options_.strand ? options_.strand->run(begin_round) : begin_round();
  }
  FilesSinkStats stats() const override;
  Usage removable() const override { return sizes_.removable(); }
  ReservePreview reserve_preview() const override { return sizes_.preview(); }

  void begin(port::WriteBatch& entries) override;
  commit::Growth growth() const override;
  Result<> flush() override;
  void add_flushed(port::WriteBatch& entries) override;
  bool may_finish_unsynced(port::WriteBatch& entries) override;
  void finished(const Result<>& outcome) override;

 private:
  Result<> check_directory();
  Result<> use_directory();
  bool awaits_directory();
  /// While the sink awaits its directory: returns true if the cause is an error of its share.
  bool unusable() const { return options_.strand && failure_; }
  std::vector<BlockedCategory> check_blocked();
  bool on_strand(std::function<bool()> work, bool if_late) const;
  Result<> check_mounted(const Group& group);
  uint64_t unwritten_bytes() const;
  void queue(Category& c);
  bool succeed(Group& group);
  void fail_group(Group& group, const Error& error);
  void set_back(Category& c);
  void check_displaced();
  void recover_some();
  void remove_expired();

  const FilesSinkOptions options_;
  port::Loop& loop_;
  port::Files& files_;
  port::KeyedStore& store_;
  commit::Committer& committer_;

  // Loop.
  KnownDirectory directory_;
  Categories categories_;
  StoredSizes sizes_;
  ContextFiles contexts_;
  SinkTotals totals_;
  RotationTimes rotations_;
  Watchers<const event::Block&> watchers_;
  Pending pending_;
  std::deque<Group> groups_;  // begun, not finished: one being written, and perhaps one that fails with it
  WriterReport written_;
  BlockedOnShare blocked_;
  std::optional<Error> failure_;  // of the last group with lines
  std::unique_ptr<port::Timer> retry_timer_;

  // Disk thread.
  OpenFiles open_files_;
  CutBytes cut_;
  Compressor compressor_;
  ChunkWriter chunk_writer_;
  PlainWriter plain_writer_;
};

SinkImpl::SinkImpl(FilesSinkOptions options, port::Loop& loop, port::Files& files, port::KeyedStore& store,
                   commit::Committer& committer)
    : options_(std::move(options)),
      loop_(loop),
      files_(files),
      store_(store),
      committer_(committer),
      directory_(options_.dir, files, store),
      categories_(options_, loop, files, store),
      sizes_(options_, categories_, loop, files, [this] { committer_.touch(*this); }),
      contexts_(options_.context_directory, options_.dir, loop, files, [this] { committer_.touch(*this); }),
      rotations_(loop,
                 [this](const std::vector<Category*>& due) {
                   for (Category* c : due) queue(*c);
                   committer_.touch(*this);
                 }),
      retry_timer_(loop.make_timer()),
      open_files_(files, options_.open_files_max),
      cut_(files, options_.state_directory + "/cut"),
      chunk_writer_(files, store, open_files_, cut_, compressor_, options_.dir, options_.sync_each_max),
      plain_writer_(files, store, open_files_, cut_, compressor_, options_.dir, options_.state_directory + "/journal",
                    options_.sync_each_max) {}

/// A directory on a share is checked in the background, and its errors are alarms.
Result<> SinkImpl::start() {
  if (!options_.strand) PH_TRY(make_durable_directory(files_, options_.dir));
  PH_TRY(make_durable_directory(files_, options_.state_directory));
  PH_TRY(make_durable_directory(files_, options_.state_directory + "/cut"));
  PH_TRY(totals_.load(store_));
  PH_TRY(plain_writer_.open([this](std::string_view name) -> PlainCategory& { return categories_.get(name).plain; }));
  if (options_.strand) {
    retry_timer_->start(Duration::zero(), [this] { awaits_directory(); });
    return {};
  }
  PH_TRY(check_directory());
  if (!directory_.device()) log_error("files_directory_replaced", {{"directory", options_.dir}});
  return {};
}

/// Begins to use the directory, unless it has replaced the former one. A copy on a new disk is another directory, too,
/// but it has the categories, and needs no operator.
Result<> SinkImpl::check_directory() {
  if (options_.strand) {
    PH_TRY(make_durable_directory(files_, options_.dir));
    PH_TRY(options_.lock());
  }
  PH_ASSIGN(const bool replaced, directory_.replaced());
  PH_ASSIGN(const bool foreign, replaced ? categories_.all_gone() : false);
  return foreign ? Result<>() : use_directory();
}

Result<> SinkImpl::use_directory() {
  PH_TRY(categories_.load());
  // Recovery would take committed bytes for others, or the other way round.
  for (const auto& [name, c] : categories_.all())
    if (c->unread) return std::unexpected(c->unread->why);
  PH_TRY(directory_.adopt());
  directory_.store();
  if (plain_writer_.owes()) committer_.touch(*this);
  recover_some();
  sizes_.begin_round();
  return {};
}

/// Returns true while the former directory is missing. Its disk may be mounted at any time.
bool SinkImpl::awaits_directory() {
  if (directory_.check_is_due(loop_.now())) {
    const Result<> checked = check_directory();  // after an error, the sink keeps waiting
    if (options_.strand) failure_ = checked ? std::nullopt : std::optional(checked.error());
  }
  return !directory_.device();
}

/// Runs work with the files for a caller on the event loop, who gets `if_late` instead of a wait for a slow share.
bool SinkImpl::on_strand(std::function<bool()> work, bool if_late) const {
  return options_.strand ? port::ask_briefly(*options_.strand, std::move(work)).value_or(if_late) : work();
}

// --- lines

std::string_view SinkImpl::refuses(std::string_view name, Planned planned) {
  std::string_view fault = categories_.refuses(name);
  const bool quota = fault.empty() && options_.on_quota == OnQuota::dead_letter;
  if (quota) fault = sizes_.used_up(categories_.get(name), planned);
  if (!fault.empty()) totals_.refused(quota);
  return fault;
}

std::string_view SinkImpl::block_reason(std::string_view name, Planned planned) {
  if (!categories_.fault_of(name).empty()) return {};
  if (awaits_directory()) return unusable() ? "receiver.dir cannot be used" : kReplacedReason;
  const bool quota = options_.on_quota == OnQuota::block;
  const Category* c = categories_.checked(name);
  if (!c) return quota ? sizes_.all_used_up(planned) : std::string_view();
  if (!c->fault.empty()) return {};
  if (c->options->envelope && unwritten_bytes() >= options_.unwritten_max) return "earlier events wait for the disk";
  return c->block_reason.empty() && quota ? sizes_.used_up(*c, planned) : c->block_reason;
}

/// On a share, it returns the result of the previous check.
std::vector<BlockedCategory> SinkImpl::blocked_categories() {
  if (!options_.strand) return check_blocked();
  if (!std::exchange(blocked_.asked, true)) options_.strand->run([this] { blocked_ = {check_blocked()}; });
  return blocked_.latest;
}

std::vector<BlockedCategory> SinkImpl::check_blocked() {
  std::vector<BlockedCategory> out;
  if (awaits_directory()) {
    if (!unusable()) out.push_back({"files_directory_replaced", options_.dir, std::string(kReplacedReason)});
    return out;
  }
  out = categories_.blocked();
  sizes_.add_used_up(out);
  return out;
}

void SinkImpl::append(const event::Block& block, std::string_view peer_site) {
  if (block.gap || (block.kind == event::BlockKind::lines && block.payload.empty())) return;
  watchers_.run(block);
  Category& c = categories_.place_of(block.category);
  const size_t before = c.lines.size();
  const LineForm form = form_of_lines(block, *c.options);
  const auto note = [&](const event::Block& part) {
    if (c.options->mode != FileMode::chunks || options_.context_directory.empty()) return;
    c.notes.emplace_back(part, envelope::site_of(part, peer_site.empty() ? ByteView(options_.here.site) : peer_site),
                         envelope::node_of(part, options_.here), form, c.lines.size());
  };
  if (form == LineForm::envelope)
    append_envelopes(block, options_.here, peer_site, pending_.bytes, c.lines, note);
  else if (block.kind == event::BlockKind::lines)
    c.lines.emplace_back(block.payload);
  else if (c.options->format == MessageFormat::raw)
    append_raw_line(block, c.lines);
  else
    c.lines.emplace_back(Slice(to_json_line(block)));
  if (form != LineForm::envelope) note(block);
  uint64_t bytes = 0;
  for (size_t i = before; i < c.lines.size(); ++i) bytes += c.lines[i].size();
  c.pending_bytes += bytes;
  pending_.bytes += bytes;
  sizes_.appended(c, bytes);
  pending_.events += block.events;
  queue(c);
  committer_.touch(*this);
}

uint64_t SinkImpl::unwritten_bytes() const {
  uint64_t bytes = pending_.bytes;
  for (const Group& group : groups_) bytes += group.bytes;
  return bytes;
}

void SinkImpl::queue(Category& c) {
  if (c.queued) return;
  c.queued = true;
  pending_.categories.push_back(&c);
}

// --- groups

void SinkImpl::begin(port::WriteBatch&) {
  Group& group = groups_.emplace_back();
  group.now = loop_.now();
  group.wall = loop_.wall_now();
  group.today = date_of(group.wall, options_.utc());
  group.device = directory_.device();
  directory_.store();
  group.events = std::exchange(pending_.events, 0);
  group.bytes = std::exchange(pending_.bytes, 0);
  group.categories.swap(pending_.categories);
  for (Category* c : group.categories) {
    c->queued = false;
    group.category_bytes.push_back(std::exchange(c->pending_bytes, 0));
    bool upkeep = c->lines.empty();
    if (c->unread)
      group.unread = c->unread->why;
    else if (c->options->mode == FileMode::plain && !upkeep)
      group.plain.push_back({&c->plain, std::move(c->lines)});
    else
      group.chunks.push_back({&c->chunks, std::move(c->lines)});
    c->lines.clear();
    if (!c->notes.empty() && !c->unread)
      group.contexts.push_back({group.chunks.size() - 1, &c->context, std::move(c->notes)});
    c->notes.clear();
  }
  group.sweep = contexts_.next_sweep();
  group.scans = sizes_.next_work();
}

/// Lines of plain logs are written twice, the second time when they are acknowledged already.
commit::Growth SinkImpl::growth() const {
  uint64_t bytes = groups_.back().bytes;
  for (const PlainWork& work : groups_.back().plain)
    for (const LinePart& line : work.lines) bytes += line.size();
  return {options_.reserve, bytes};
}

/// After an unmount the empty mount point has another device. Files written there would vanish from the consumers' view
/// with the next mount.
Result<> SinkImpl::check_mounted(const Group& group) {
  if (!group.device) return fail(port::file_errors::failed, std::string(kReplacedReason));
  PH_ASSIGN(auto there, files_.stat(options_.dir));
  if (!there || there->device == *group.device) return {};
  return fail(port::file_errors::failed, options_.dir + ": its file system is gone; is it mounted?");
}

Result<> SinkImpl::flush() {
  Group& group = groups_.front();
  group.flushed = true;
  if (group.unread) return std::unexpected(*group.unread);
  if (Result<> mounted = check_mounted(group); !mounted) return group.bytes > 0 ? mounted : Result<>();
  sizes_.run(group.scans);  // first: it may make room
  contexts_.sweep(group.sweep);
  PH_TRY(chunk_writer_.flush(group.chunks, group.now, group.today, deferred_syncs()));
  for (ContextWork& work : group.contexts) contexts_.write(group.chunks[work.index], work);
  return plain_writer_.flush(group.plain, deferred_syncs());
}

void SinkImpl::add_flushed(port::WriteBatch& entries) {
  const Group& group = groups_.front();
  for (size_t i = 0; i < group.categories.size(); ++i)
    if (Category& c = *group.categories[i]; group.has_chunk_lines(i))
      c.recorder.add(c.chunks, {files_, store_, group.now, group.wall}, entries);
  chunk_writer_.add_entries(entries);
  plain_writer_.add_entries(entries);
  // Chunks and rejections of this group are in the next one's totals: they are counted when it is durable.
  totals_.put(group.totals(), cut_.bytes(), entries);
}

/// A start cuts an open chunk to its stored size. A link that has moved and a plain log cannot be taken back.
bool SinkImpl::may_finish_unsynced(port::WriteBatch&) {
  const Group& group = groups_.front();
  return group.chunks.size() == group.categories.size() && chunk_writer_.only_appended() && !plain_writer_.owes();
}

void SinkImpl::finished(const Result<>& outcome) {
  Group group = std::move(groups_.front());
  groups_.pop_front();
  bool at_once = false;
  if (outcome)
    at_once = succeed(group);
  else
    fail_group(group, outcome.error());
  sizes_.finished(group.scans);
  contexts_.finished(group.sweep, group.contexts, outcome.has_value());
  auto context = group.contexts.begin();
  for (size_t i = 0; i < group.categories.size(); ++i) {
    const uint64_t bytes = group.category_bytes[i];
    const bool has_context = context != group.contexts.end() && context->open == &group.categories[i]->context;
    sizes_.written(*group.categories[i], bytes, has_context ? (context++)->bytes : 0, outcome.has_value());
    if (!outcome || bytes == 0) continue;
    group.categories[i]->setback.reset();
    if (options_.consumers) options_.consumers->grew(group.categories[i]->chunks.name);
  }
  check_displaced();
  written_ = {chunk_writer_.counters(), plain_writer_.counters(), plain_writer_.trouble()};
  if (at_once)
    committer_.touch(*this);
  else if ((chunk_writer_.owes() || plain_writer_.owes()) && !retry_timer_->pending())
    retry_timer_->start(kRetry, [this] { committer_.touch(*this); });
  recover_some();
  rotations_.arm();
  remove_expired();
}

/// Returns true if another group is needed at once, to move links and to copy the lines of plain logs that are now
/// durable.
bool SinkImpl::succeed(Group& group) {
  totals_.committed(group.totals(), cut_.bytes());
  for (size_t i = 0; options_.consumers && i < group.categories.size(); ++i)
    if (const ChunkCategory& c = group.categories[i]->chunks; group.has_chunk_lines(i) && c.pieces.front().fresh)
      options_.consumers->rewind_behind(c.name, {c.pieces.front().chunk.name});
  bool links_owed = chunk_writer_.committed();
  bool copies_owed = plain_writer_.committed();
  totals_.add({.chunks = chunk_writer_.counters().chunks - written_.chunks.chunks});
  if (group.bytes > 0 && failure_) {
    log_info("files_written_again", {{"directory", options_.dir}});
    failure_.reset();
  }
  for (Category* c : group.categories) {
    auto due = c->chunks.rotation_due();
    bool failed = due ? *due <= group.now : c->has_chunks() && (!c->chunks.recovered || c->chunks.behind());
    if (due || failed) rotations_.add(*c, failed ? group.now + kRetry : *due);
  }
  return links_owed || copies_owed;
}

void SinkImpl::fail_group(Group& group, const Error& error) {
  Totals removed;
  group.scans.count_removed(removed);  // they are gone all the same
  totals_.add(removed);
  if (group.flushed) {
    chunk_writer_.failed();
    plain_writer_.failed();
  }
  if (group.bytes > 0) {
    if (!failure_) log_error("files_not_written", {{"error", error.to_string()}});
    failure_ = error;
  }
  for (Category* c : group.categories) {
    c->checked = false;
    set_back(*c);
    // Maintenance that waited for this group.
    if (c->has_chunks() && !c->unread) rotations_.add(*c, loop_.now() + kRetry);
  }
}

/// Excludes a category from the next groups if its files made a group fail, longer each time: all categories share a
/// group.
void SinkImpl::set_back(Category& c) {
  if (!std::exchange(c.chunks.failed, false)) return;
  const unsigned failures = c.setback ? c.setback->failures + 1 : 1;
  c.setback = {loop_.now() + kSetback.delay(failures, loop_.random()), failures};
}

/// Lines of plain logs went to other files, because something foreign stands in their place: new lines wait.
void SinkImpl::check_displaced() {
  if (plain_writer_.counters().displaced == written_.plain.displaced) return;
  for (const auto& [name, c] : categories_.all())
    if (std::exchange(c->plain.displaced, false)) categories_.check(*c);
}

void SinkImpl::recover_some() {
  if (pending_.categories.size() >= kRecoveredPerGroup) return;
  const std::vector<Category*> some = categories_.take_unrecovered(kRecoveredPerGroup);
  for (Category* c : some)
    if (!c->chunks.recovered) queue(*c);
  if (!some.empty()) committer_.touch(*this);
}

void SinkImpl::remove_expired() {
  if (!groups_.empty() || !categories_.all_taken() || !sizes_.idle()) return;
  const Categories::Removal removal = categories_.remove_expired(!plain_writer_.owes());
  sizes_.forget(removal.stored_bytes);
  if (removal.more) committer_.touch(*this);
}

FilesSinkStats SinkImpl::stats() const {
  const Totals totals = totals_.now();
  FilesSinkStats s;
  s.events = totals.events;
  s.bytes = totals.bytes;
  s.chunks = totals.chunks;
  s.rejected = totals.rejected;
  s.expired_chunks = totals.expired.chunks;
  s.expired_bytes = totals.expired.bytes;
  s.over_max_chunks = totals.over_max.chunks;
  s.over_max_bytes = totals.over_max.bytes;
  s.deleted_for_space = sizes_.deleted_for_space();
  s.over_quota = totals.over_quota;
  s.recovered_cut_bytes = totals.cut;
  s.stored_bytes = sizes_.needed() ? sizes_.bytes() : 0;
  s.stored_chunks = sizes_.chunks();
  s.repacked_chunks = written_.chunks.repacked;
  s.open_categories = categories_.count();
  s.expired_categories = categories_.removed();
  s.pending_bytes = pending_.bytes;
  s.vanished_chunks = written_.chunks.vanished;
  s.shortened_chunks = written_.chunks.shortened;
  s.abandoned_chunks = written_.chunks.abandoned;
  s.late_commits = written_.chunks.late_commits + written_.plain.late_commits;
  s.without_context = contexts_.lost_events();
  s.displaced = written_.plain.displaced;
  s.maybe_duplicate = written_.plain.maybe_duplicate;
  s.damaged_entries = categories_.damaged() + totals_.damaged() + plain_writer_.journal_damaged();
  // A refusal by the reserve has no error of the system, and ends without a further write.
  const bool over = !failure_ || (failure_->code == port::file_errors::no_space && failure_->os_error == 0 &&
                                  options_.reserve && options_.reserve->room());
  s.alarm = over ? written_.trouble : failure_->to_string();
  return s;
}

}  // namespace

Result<std::unique_ptr<FilesSink>> FilesSink::open(FilesSinkOptions options, port::Loop& loop, port::Files& files,
                                                   port::KeyedStore& store, commit::Committer& committer) {
  auto sink = std::make_unique<SinkImpl>(std::move(options), loop, files, store, committer);
  PH_TRY(sink->start());
  return sink;
}

}  // namespace ph::chunk
