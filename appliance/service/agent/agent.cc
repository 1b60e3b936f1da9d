#include "service/agent/agent.h"

#include <algorithm>
#include <map>
#include <utility>

#include "base/log.h"
#include "service/agent/agent_run.h"
#include "service/agent/agent_source.h"
#include "service/agent/backlogs.h"
#include "service/agent/conversions.h"
#include "service/agent/copied_files.h"
#include "service/agent/disposal.h"
#include "service/agent/generation_table.h"
#include "service/agent/ledger.h"
#include "service/agent/lost_files.h"
#include "service/agent/marked_lines.h"
#include "service/agent/reserved_positions.h"
#include "service/agent/retirement.h"
#include "service/agent/scan.h"
#include "service/agent/source_options.h"
#include "service/agent/source_reader.h"
#include "service/agent/source_sync.h"
#include "service/agent/tail_copier.h"
#include "service/agent/tail_copy_files.h"

namespace ph::agent {
namespace {

constexpr Duration kExamineAgain = std::chrono::seconds(1);
constexpr Duration kUnfinishedAfter = std::chrono::seconds(10);  // without a write; then the status lists the file

/// What an agent with a share needs until it has examined its files.
struct Unexamined {
  std::vector<GenerationRecord> records;
  std::unique_ptr<port::Timer> retry;
  std::optional<Error> error;
  bool claimed = false;  // the source directory
  bool started = false;
};

class AgentImpl : public Agent {
 public:
  AgentImpl(AgentOptions options, port::Loop& loop, port::DiskQueue& disk, port::Files& files, WatcherFactory watcher,
            port::KeyedStore& store, NodeId node)
      : options_(std::move(options)),
        run_{.node = node, .boot = options_.run.boot_id.empty() ? 0 : content_hash(options_.run.boot_id)},
        loop_(loop),
        disk_(disk),
        files_(files),
        store_(store),
        tree_(files, options_.dir, options_.directories),
        table_({options_, run_, loop_, tree_, stats_, sources_of_route_, ledger_, reader_, conversions_, retirement_,
                copy_files_, copier_, lost_files_}),
        ledger_({options_, run_, loop_, disk_, store_, stats_, table_, reader_}, files),
        reader_({options_, run_, loop_, tree_, stats_, table_, ledger_, retirement_, disposal_, copier_}),
        conversions_({options_, run_, store_, tree_, table_, ledger_}),
        retirement_({options_, run_, loop_, options_.run.part.source_disk ? *options_.run.part.source_disk : disk_,
                     tree_, stats_, table_, ledger_, reader_, copy_files_, copier_, lost_files_, scanner_}),
        sync_({options_, run_, loop_, disk_, tree_, stats_, table_, ledger_, backlogs_}),
        disposal_(run_, disk_),
        copy_files_({options_, run_, loop_, disk_, tail_stats_, table_, reader_, disposal_, copier_}, files),
        copier_({options_, run_, loop_, table_, ledger_, reader_, retirement_, copy_files_, scanner_}),
        lost_files_(
            {options_, run_, loop_, store_, tree_, tail_stats_, table_, ledger_, reader_, retirement_, scanner_}),
        backlogs_({options_, run_, loop_, tree_, stats_, sources_of_route_, table_}),
        scanner_({options_, run_, loop_, store_, tree_, stats_, tail_stats_, table_, ledger_, reader_, retirement_,
                  copy_files_, copier_, lost_files_, backlogs_},
                 std::move(watcher)) {}
  ~AgentImpl() override { *run_.alive = false; }

  Result<> load(port::DeadLetters& dead_letters);
  std::vector<port::EventSource*> sources() override;
  void examine_shares() override;
  void start() override;
  void stop(port::Task done) override;
  bool running() const override { return run_.running; }
  void scan(port::Task done) override {
    if (run_.running) scanner_.rescan(true);
    done();
  }
  void store_cursors(port::Task done) override;
  UnfinishedLines mark_last_lines() const override { return MarkedLastLines(options_, loop_, table_); }
  AgentStats stats() const override;
  size_t tracked_files() const override { return table_.size(); }
  SpareFiles spare_files() const override { return retirement_.spare_files(); }
  size_t spare_files_max() const override {
    const size_t others = table_.size() - retirement_.spare_files().spare_files;
    const size_t of_one_user = options_.files_max / 4 * 3;  // see GenerationTable::admits()
    return (of_one_user - std::min(of_one_user, others)) / 2;
  }
  void free_spare() override { retirement_.free_spare(); }
  TailStats tail_stats() const override {
    TailStats out = tail_stats_;
    out.tail_copy_bytes = copy_files_.bytes();
    out.tail_held_bytes = copy_files_.budget().held_bytes();
    return out;
  }
  SkippedFiles skipped() const override { return scanner_.reports().skipped(); }
  std::vector<AgentAlarm> alarms() const override;

 private:
  Result<std::optional<CounterRecord>> load_counters(const std::string& key);
  Result<> load_sources(port::DeadLetters& dead_letters);
  Result<> load_generations();
  void follow_device(GenerationRecord& record) const;
  std::vector<StreamId> follow_files(std::vector<GenerationRecord>& records);
  Result<> examine();
  Result<> examine_late();
  Result<> check_marker();
  void finish(port::Task done);
  void mark_clean_stop(port::Task done);
  Result<> damaged(const Error& error, ByteView key);

  const AgentOptions options_;
  AgentRun run_;
  port::Loop& loop_;
  port::DiskQueue& disk_;
  port::Files& files_;
  port::KeyedStore& store_;
  SourceTree tree_;
  AgentStats stats_;
  TailStats tail_stats_;
  SourcesOfRoutes sources_of_route_;
  // These refer to each other, so some get a reference to one that is constructed later. So a constructor may
  // use the members above, but of those below only the ones that precede its own.
  GenerationTable table_;
  Ledger ledger_;
  SourceReader reader_;
  Conversions conversions_;
  Retirement retirement_;
  SourceSync sync_;
  Disposal disposal_;
  TailCopyFiles copy_files_;
  TailCopier copier_;
  LostFiles lost_files_;
  Backlogs backlogs_;
  Scanner scanner_;
  std::vector<std::unique_ptr<AgentSource>> sources_;
  Unexamined unexamined_;
};

/// Skips a damaged record, which is logged and counted. A record of a newer version stops the start.
Result<> AgentImpl::damaged(const Error& error, ByteView key) {
  if (error.code == errors::newer_version) return std::unexpected(error);
  if (!options_.run.part.suffix.empty()) return {};  // the first agent reads the same records
  ++stats_.records_damaged;
  log_error("agent_record_damaged", {{"key", to_hex(key)}, {"error", error.to_string()}});
  return {};
}

Result<std::optional<CounterRecord>> AgentImpl::load_counters(const std::string& key) {
  PH_ASSIGN(const auto value, store_.get(key));
  if (!value) return std::nullopt;
  const auto record = decode_counters(*value);
  if (record) return *record;
  PH_TRY(damaged(record.error(), key));
  return std::nullopt;
}

Result<> AgentImpl::load_sources(port::DeadLetters& dead_letters) {
  for (const RouteOptions& route : options_.routes) {
    auto& of_route = sources_of_route_.emplace_back();
    for (const TargetOptions& target : route.targets) {
      PH_ASSIGN(const auto stored, load_counters(counter_key(counted_route(options_, route.name), target.name)));
      PH_ASSIGN(const auto loss, load_counters(loss_key(counted_route(options_, route.name), target.name)));
      CounterRecord counters = stored.value_or(CounterRecord{});
      if (loss) counters.dropped_bytes = loss->dropped_bytes;
      sources_.push_back(std::make_unique<AgentSource>(
          AgentSource::Parts{options_, run_, loop_, disk_, dead_letters, stats_, tail_stats_, table_, ledger_, reader_,
                             retirement_, copy_files_, copier_, backlogs_, scanner_},
          route.name, target, counters));
      if (loss) ledger_.keep_loss_apart(*sources_.back());
      of_route.push_back(sources_.back().get());
    }
  }
  return {};
}

Result<> AgentImpl::load_generations() {
  std::map<StreamId, std::map<std::string, CursorRecord>> cursors;
  std::vector<std::pair<StreamId, std::string>> cursor_names;
  Result<> outcome;
  PH_TRY(store_.scan(kCursorPrefix, [&](ByteView key, ByteView value) {
    auto name = decode_cursor_key(key);
    auto record = decode_cursor(value);
    if (name) cursor_names.emplace_back(name->generation, name->target);
    if (name && record)
      cursors[name->generation][name->target] = std::move(*record);
    else if (auto d = damaged(record ? Error{errors::malformed, "cursor key"} : record.error(), key); !d)
      outcome = std::unexpected(d.error());
    return outcome.has_value();
  }));
  PH_TRY(outcome);
  std::vector<GenerationRecord> records;
  PH_TRY(store_.scan(kGenerationPrefix, [&](ByteView key, ByteView value) {
    auto record = decode_generation(key, value);
    if (record && options_.run.part.owns && !options_.run.part.owns(record->directory))
      run_.last.of_other_parts.insert(record->id);
    else if (record)
      records.push_back(std::move(*record));
    else if (auto d = damaged(record.error(), key); !d)
      outcome = std::unexpected(d.error());
    return outcome.has_value();
  }));
  PH_TRY(outcome);
  PH_ASSIGN(auto copies, copy_files_.load());
  std::vector<StreamId> copied;
  if (options_.run.part.has_share)
    unexamined_.records = records;
  else
    copied = follow_files(records);
  for (GenerationRecord& record : records) {
    auto of_record = std::move(cursors[record.id]);
    auto copy = copies.extract(record.id);
    table_.load(std::move(record), std::move(of_record), copy ? std::move(copy.mapped()) : TailCopy{});
  }
  for (const StreamId id : copied) ledger_.touch(*table_.find(id));
  // A crash came before the record of their generation was written, or after it was removed.
  for (auto& [generation, copy] : copies) copy_files_.release(generation, copy, UINT64_MAX);
  if (!run_.last.targets_known) {  // the store is new, or of a version that wrote a cursor only when it moved
    table_.each([this](Generation& g) {
      for (auto& c : g.cursors) ledger_.touch(*c);
    });
    ledger_.put(std::string(kTargetsKey), "1");
  }
  // A sink's commit may have been under way when its generation was forgotten.
  for (const auto& [generation, target] : cursor_names)
    if (!table_.find(generation) && !run_.last.of_other_parts.contains(generation))
      ledger_.remove(cursor_key(generation, target));
  return {};
}

/// Takes the present device number of a known file: the kernel assigns these numbers anew at each start. Name, inode
/// and time of birth identify the file here, and the scan compares its content.
void AgentImpl::follow_device(GenerationRecord& record) const {
  if (record.state == GenerationState::ended) return;
  const auto stat = tree_.stat(record.directory, record.name);
  if (!stat || !*stat) return;
  const Identity now = identity_of(**stat);
  if (now.inode == record.identity.inode && now.birth_ns == record.identity.birth_ns) record.identity = now;
}

/// Returns the generations whose files were copied to this place.
std::vector<StreamId> AgentImpl::follow_files(std::vector<GenerationRecord>& records) {
  for (GenerationRecord& record : records) follow_device(record);
  return follow_copied_files(options_, tree_, files_, records);
}

/// The hidden directory marks a source directory as the agent's. It counts only if the agent's user owns it, because a
/// producer can make one as well.
Result<> AgentImpl::check_marker() {
  PH_TRY(tree_.open());
  if (options_.tails() || options_.dir.empty()) return {};
  const std::string name(kHiddenDirectory);
  auto marker = tree_.directory(name);
  if (marker) return {};
  PH_ASSIGN(auto root, tree_.directory(""));
  if (!options_.mode_set) {
    PH_ASSIGN(auto entries, root->list());
    const auto foreign = [&](const port::DirectoryEntry& e) { return e.name != name && e.name != "lost+found"; };
    if (std::ranges::any_of(entries, foreign))
      return fail(
          errors::unmarked,
          options_.dir + ": is not empty and was never used by the agent, which deletes files once " +
              "they are delivered. Set agent.mode to \"spool\" to allow that, or to \"tail\" to keep the files");
  }
  // Durable before the first file can come. If this fails, files are delivered and stay; the retirement tries again.
  if (root->make_private(name)) (void)root->sync();
  return {};
}

Result<> AgentImpl::load(port::DeadLetters& dead_letters) {
  PH_TRY(tree_.set_trust(options_));
  if (!options_.run.part.lock) PH_TRY(check_marker());
  PH_ASSIGN(auto clean, store_.get(kCleanKey));
  run_.last.stopped_cleanly = clean.has_value();
  PH_ASSIGN(auto targets, store_.get(kTargetsKey));
  run_.last.targets_known = targets.has_value();
  PH_TRY(load_sources(dead_letters));
  PH_TRY(load_generations());
  PH_TRY(ledger_.arrivals().load());
  PH_TRY(ledger_.ids().load());
  PH_TRY(conversions_.load([this](const Error& error, ByteView key) { return damaged(error, key); }));
  if (const std::string& suffix = options_.run.part.suffix; !suffix.empty())
    ledger_.put(std::string(kTargetsKey) + suffix, "1");
  return options_.run.part.has_share ? Result<>() : examine();
}

Result<> AgentImpl::examine() {
  PH_TRY(scanner_.load());
  run_.last.examined = true;
  table_.each([this](Generation& g) {
    if (!g.readable()) retirement_.consider(g);
  });
  return {};
}

Result<> AgentImpl::examine_late() {
  if (options_.run.part.lock && !unexamined_.claimed) {
    PH_TRY(options_.run.part.lock());
    PH_TRY(check_marker());
    unexamined_.claimed = true;
  }
  std::vector<GenerationRecord> records = std::exchange(unexamined_.records, {});
  const std::vector<StreamId> copied = follow_files(records);
  table_.identify(records);
  for (const StreamId id : copied)
    if (Generation* const g = table_.find(id)) ledger_.touch(*g);
  return examine();
}

void AgentImpl::examine_shares() {
  if (run_.last.examined || run_.stopped) return;
  const Result<> outcome = examine_late();
  if (outcome) {
    unexamined_.error.reset();
    if (unexamined_.started) start();
    return;
  }
  unexamined_.error = outcome.error();
  if (!unexamined_.retry) unexamined_.retry = loop_.make_timer();
  unexamined_.retry->start(kExamineAgain, [this] { examine_shares(); });
}

std::vector<port::EventSource*> AgentImpl::sources() {
  std::vector<port::EventSource*> out;
  for (auto& s : sources_) out.push_back(s.get());
  return out;
}

void AgentImpl::start() {
  unexamined_.started = true;
  if (!run_.last.examined) return;
  const std::set<StreamId> others = std::exchange(run_.last.of_other_parts, {});
  if (options_.tail.held)  // not earlier, because a reload can still fail
    std::erase_if(*options_.tail.held, [&](const auto& file) { return !others.contains(file.first); });
  // Nothing is handed out before the marker of the clean stop is gone: from here on there may be something in flight.
  ledger_.remove(std::string(kCleanKey));
  ledger_.when_durable([this] {
    if (run_.stopped) return;
    ledger_.ids().start();
    run_.running = true;
    retirement_.start();
    sync_.schedule();
    scanner_.start();
    copy_files_.budget().start();
    for (auto& s : sources_) s->wake();
  });
}

void AgentImpl::stop(port::Task done) {
  run_.stopped = true;
  if (!run_.last.examined) return done();  // it knows no more than the store
  run_.running = false;
  retirement_.stop();
  scanner_.stop();
  copier_.stop([this, done = std::move(done)]() mutable {
    disposal_.stop([this, alive = run_.alive, last = std::move(done)]() mutable {
      if (*alive) finish(std::move(last));
    });
  });
}

void AgentImpl::store_cursors(port::Task done) {
  const auto left = std::make_shared<size_t>(sources_.size() + 1);
  const auto stored = [this, left, last = std::make_shared<port::Task>(std::move(done))] {
    if (--*left > 0 || !run_.running) return;
    copier_.release_all();
    disposal_.add([] {}, std::move(*last));  // behind the deletions
  };
  for (const auto& source : sources_) source->persist_now(stored);
  stored();
}

void AgentImpl::finish(port::Task done) {
  ledger_.ids().stop();
  lost_files_.hand_over();
  ledger_.arrivals().stop();
  // The next start needs the generations that are in flight now.
  table_.each([this](Generation& g) {
    for (auto& c : g.cursors)
      if (release_positions(*c) || c->read != c->settled) ledger_.touch(*c);
    conversions_.stop(g);
  });
  // After the dead letters whose write has begun: the cursors of their targets are not stored before. Otherwise the
  // next start would send their events again, in other blocks, and the letters would be written once more.
  disk_.run([] {},
            [this, alive = run_.alive, done = std::move(done)]() mutable {
              if (*alive) mark_clean_stop(std::move(done));
            });
}

/// The marker stands for all agents of the store, so the last one writes it, behind the records of the others.
void AgentImpl::mark_clean_stop(port::Task done) {
  if (!options_.run.part.running) return ledger_.finish(std::move(done));
  ledger_.when_durable([this, then = std::move(done)]() mutable {
    --*options_.run.part.running == 0 ? ledger_.finish(std::move(then)) : then();
  });
}

AgentStats AgentImpl::stats() const {
  AgentStats out = stats_;
  scanner_.status(out);
  out.generations = table_.size();
  out.descriptors = reader_.descriptors();
  for (const auto& s : sources_) out.held_groups += s->groups().held();
  table_.each([&](const Generation& g) {
    out.rotated_waiting += g.in_hidden() && g.readable();
    const bool unfinished = is_tailed(options_, g) && all_settled(g) && has_tail(g) &&
                            loop_.wall_now() - from_unix_ms(g.seen.modified_ns / 1'000'000) > kUnfinishedAfter;
    if ((g.retirement.staying.empty() && !unfinished) || (!g.readable() && g.former.empty())) return;
    ++out.staying_total;
    if (out.staying.size() < kStayingMax)
      out.staying.push_back(
          {g.readable() ? source_path(options_, g) : copy_files_.pattern(g.id),
           g.retirement.staying.empty() ? "its last line waits for a newline" : g.retirement.staying});
  });
  out.rotated_waiting -= std::min(out.rotated_waiting, retirement_.spare_files().spare_files);
  return out;
}

std::vector<AgentAlarm> AgentImpl::alarms() const {
  std::vector<AgentAlarm> out;
  if (const std::optional<Error>& error = unexamined_.error)
    out.push_back({"file_unreadable", options_.dir, "its events wait: " + error->to_string()});
  scanner_.add_alarms(out);
  table_.add_alarms(out);
  if (const uint64_t records = stats_.records_damaged)
    out.push_back({"agent_records_damaged", "agent", "of source files or cursors could not be read", records});
  retirement_.add_alarms(out);
  copier_.add_alarms(out);
  lost_files_.add_alarms(out);
  return out;
}

}  // namespace

Result<std::unique_ptr<Agent>> Agent::open(AgentOptions options, port::Loop& loop, port::DiskQueue& disk,
                                           port::Files& files, WatcherFactory watcher, port::KeyedStore& store,
                                           port::DeadLetters& dead_letters, NodeId node) {
  options.delete_grace = std::max<Duration>(options.delete_grace, std::chrono::seconds(1));
  auto house = std::make_unique<AgentImpl>(std::move(options), loop, disk, files, std::move(watcher), store, node);
  PH_TRY(house->load(dead_letters));
  return std::unique_ptr<Agent>(std::move(house));
}

}  // namespace ph::agent
