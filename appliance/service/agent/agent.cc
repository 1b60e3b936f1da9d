#include "service/agent/agent.h"

#include <algorithm>
#include <map>
#include <utility>

#include "base/log.h"
#include "service/agent/agent_source.h"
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
            port::KeyedStore& store, port::DeadLetters& dead_letters, NodeId node)
      : parts_{.options = options,
               .loop = loop,
               .disk = disk,
               .tree = {files, options.dir, options.directories},
               .store = store,
               .dead_letters = dead_letters,
               .node = node},
        files_(files),
        table_(parts_),
        ledger_(parts_, files),
        reader_(parts_),
        conversions_(parts_),
        retirement_(parts_),
        sync_(parts_),
        disposal_(parts_),
        copy_files_(parts_, files),
        copier_(parts_),
        lost_files_(parts_),
        scanner_(parts_, std::move(watcher)) {
    parts_.table = &table_;
    parts_.ledger = &ledger_;
    parts_.reader = &reader_;
    parts_.conversions = &conversions_;
    parts_.retirement = &retirement_;
    parts_.scanner = &scanner_;
    parts_.disposal = &disposal_;
    parts_.copier = &copier_;
    parts_.copy_files = &copy_files_;
    parts_.lost_files = &lost_files_;
    if (!parts_.options.run.boot_id.empty()) parts_.boot = content_hash(parts_.options.run.boot_id);
  }
  ~AgentImpl() override { *parts_.alive = false; }

  Result<> load();
  std::vector<port::EventSource*> sources() override;
  void examine_shares() override;
  void start() override;
  void stop(port::Task done) override;
  bool running() const override { return parts_.running; }
  void scan(port::Task done) override {
    if (parts_.running) scanner_.rescan(true);
    done();
  }
  void store_cursors(port::Task done) override;
  UnfinishedLines mark_last_lines() const override { return MarkedLastLines(parts_); }
  AgentStats stats() const override;
  size_t tracked_files() const override { return table_.size(); }
  SpareFiles spare_files() const override { return retirement_.spare_files(); }
  size_t spare_files_max() const override {
    const size_t others = table_.size() - retirement_.spare_files().spare_files;
    const size_t of_one_user = parts_.options.files_max / 4 * 3;  // see GenerationTable::admits()
    return (of_one_user - std::min(of_one_user, others)) / 2;
  }
  void free_spare() override { retirement_.free_spare(); }
  TailStats tail_stats() const override {
    TailStats out = parts_.tail_stats;
    out.tail_copy_bytes = copy_files_.bytes();
    out.tail_held_bytes = copy_files_.budget().held_bytes();
    return out;
  }
  SkippedFiles skipped() const override { return scanner_.reports().skipped(); }
  std::vector<AgentAlarm> alarms() const override;

 private:
  Result<std::optional<CounterRecord>> load_counters(const std::string& key);
  Result<> load_sources();
  Result<> load_generations();
  void follow_device(GenerationRecord& record) const;
  std::vector<StreamId> follow_files(std::vector<GenerationRecord>& records);
  Result<> examine();
  Result<> examine_late();
  Result<> check_marker();
  void finish(port::Task done);
  void mark_clean_stop(port::Task done);
  Result<> damaged(const Error& error, ByteView key);

  Parts parts_;
  port::Files& files_;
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
  Scanner scanner_;
  std::vector<std::unique_ptr<AgentSource>> sources_;
  Unexamined unexamined_;
  bool stopped_ = false;
};

/// Skips a damaged record, which is logged and counted. A record of a newer version stops the start.
Result<> AgentImpl::damaged(const Error& error, ByteView key) {
  if (error.code == errors::newer_version) return std::unexpected(error);
  if (!parts_.options.run.part.suffix.empty()) return {};  // the first agent reads the same records
  ++parts_.stats.records_damaged;
  log_error("agent_record_damaged", {{"key", to_hex(key)}, {"error", error.to_string()}});
  return {};
}

Result<std::optional<CounterRecord>> AgentImpl::load_counters(const std::string& key) {
  PH_ASSIGN(const auto value, parts_.store.get(key));
  if (!value) return std::nullopt;
  const auto record = decode_counters(*value);
  if (record) return *record;
  PH_TRY(damaged(record.error(), key));
  return std::nullopt;
}

Result<> AgentImpl::load_sources() {
  for (const RouteOptions& route : parts_.options.routes) {
    auto& of_route = parts_.sources_of_route.emplace_back();
    for (const TargetOptions& target : route.targets) {
      PH_ASSIGN(const auto stored, load_counters(counter_key(parts_.counted_route(route.name), target.name)));
      PH_ASSIGN(const auto loss, load_counters(loss_key(parts_.counted_route(route.name), target.name)));
      CounterRecord counters = stored.value_or(CounterRecord{});
      if (loss) counters.dropped_bytes = loss->dropped_bytes;
      sources_.push_back(std::make_unique<AgentSource>(parts_, route.name, target, counters));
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
  PH_TRY(parts_.store.scan(kCursorPrefix, [&](ByteView key, ByteView value) {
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
  PH_TRY(parts_.store.scan(kGenerationPrefix, [&](ByteView key, ByteView value) {
    auto record = decode_generation(key, value);
    if (record && parts_.options.run.part.owns && !parts_.options.run.part.owns(record->directory))
      parts_.last_run.of_other_parts.insert(record->id);
    else if (record)
      records.push_back(std::move(*record));
    else if (auto d = damaged(record.error(), key); !d)
      outcome = std::unexpected(d.error());
    return outcome.has_value();
  }));
  PH_TRY(outcome);
  PH_ASSIGN(auto copies, copy_files_.load());
  std::vector<StreamId> copied;
  if (parts_.options.run.part.has_share)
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
  if (!parts_.last_run.targets_known) {  // the store is new, or of a version that wrote a cursor only when it moved
    table_.each([this](Generation& g) {
      for (auto& c : g.cursors) ledger_.touch(*c);
    });
    ledger_.put(std::string(kTargetsKey), "1");
  }
  // A sink's commit may have been under way when its generation was forgotten.
  for (const auto& [generation, target] : cursor_names)
    if (!table_.find(generation) && !parts_.last_run.of_other_parts.contains(generation))
      ledger_.remove(cursor_key(generation, target));
  return {};
}

/// Takes the present device number of a known file: the kernel assigns these numbers anew at each start. Name, inode
/// and time of birth identify the file here, and the scan compares its content.
void AgentImpl::follow_device(GenerationRecord& record) const {
  if (record.state == GenerationState::ended) return;
  const auto stat = parts_.tree.stat(record.directory, record.name);
  if (!stat || !*stat) return;
  const Identity now = identity_of(**stat);
  if (now.inode == record.identity.inode && now.birth_ns == record.identity.birth_ns) record.identity = now;
}

/// Returns the generations whose files were copied to this place.
std::vector<StreamId> AgentImpl::follow_files(std::vector<GenerationRecord>& records) {
  for (GenerationRecord& record : records) follow_device(record);
  return follow_copied_files(parts_, files_, records);
}

/// The hidden directory marks a source directory as the agent's. It counts only if the agent's user owns it, because a
/// producer can make one as well.
Result<> AgentImpl::check_marker() {
  PH_TRY(parts_.tree.open());
  if (parts_.options.tails() || parts_.options.dir.empty()) return {};
  const std::string name(kHiddenDirectory);
  auto marker = parts_.tree.directory(name);
  if (marker) return {};
  PH_ASSIGN(auto root, parts_.tree.directory(""));
  if (!parts_.options.mode_set) {
    PH_ASSIGN(auto entries, root->list());
    const auto foreign = [&](const port::DirectoryEntry& e) { return e.name != name && e.name != "lost+found"; };
    if (std::ranges::any_of(entries, foreign))
      return fail(
          errors::unmarked,
          parts_.options.dir + ": is not empty and was never used by the agent, which deletes files once " +
              "they are delivered. Set agent.mode to \"spool\" to allow that, or to \"tail\" to keep the files");
  }
  // Durable before the first file can come. If this fails, files are delivered and stay; the retirement tries again.
  if (root->make_private(name)) (void)root->sync();
  return {};
}

Result<> AgentImpl::load() {
  PH_TRY(parts_.tree.set_trust(parts_.options));
  if (!parts_.options.run.part.lock) PH_TRY(check_marker());
  PH_ASSIGN(auto clean, parts_.store.get(kCleanKey));
  parts_.last_run.stopped_cleanly = clean.has_value();
  PH_ASSIGN(auto targets, parts_.store.get(kTargetsKey));
  parts_.last_run.targets_known = targets.has_value();
  PH_TRY(load_sources());
  PH_TRY(load_generations());
  PH_TRY(ledger_.arrivals().load());
  PH_TRY(ledger_.ids().load());
  PH_TRY(conversions_.load([this](const Error& error, ByteView key) { return damaged(error, key); }));
  if (const std::string& suffix = parts_.options.run.part.suffix; !suffix.empty())
    ledger_.put(std::string(kTargetsKey) + suffix, "1");
  return parts_.options.run.part.has_share ? Result<>() : examine();
}

Result<> AgentImpl::examine() {
  PH_TRY(scanner_.load());
  parts_.last_run.examined = true;
  table_.each([this](Generation& g) {
    if (!g.readable()) retirement_.consider(g);
  });
  return {};
}

Result<> AgentImpl::examine_late() {
  if (parts_.options.run.part.lock && !unexamined_.claimed) {
    PH_TRY(parts_.options.run.part.lock());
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
  if (parts_.last_run.examined || stopped_) return;
  const Result<> outcome = examine_late();
  if (outcome) {
    unexamined_.error.reset();
    if (unexamined_.started) start();
    return;
  }
  unexamined_.error = outcome.error();
  if (!unexamined_.retry) unexamined_.retry = parts_.loop.make_timer();
  unexamined_.retry->start(kExamineAgain, [this] { examine_shares(); });
}

std::vector<port::EventSource*> AgentImpl::sources() {
  std::vector<port::EventSource*> out;
  for (auto& s : sources_) out.push_back(s.get());
  return out;
}

void AgentImpl::start() {
  unexamined_.started = true;
  if (!parts_.last_run.examined) return;
  const std::set<StreamId> others = std::exchange(parts_.last_run.of_other_parts, {});
  if (parts_.options.tail.held)  // not earlier, because a reload can still fail
    std::erase_if(*parts_.options.tail.held, [&](const auto& file) { return !others.contains(file.first); });
  // Nothing is handed out before the marker of the clean stop is gone: from here on there may be something in flight.
  ledger_.remove(std::string(kCleanKey));
  ledger_.when_durable([this] {
    if (stopped_) return;
    ledger_.ids().start();
    parts_.running = true;
    retirement_.start();
    sync_.schedule();
    scanner_.start();
    copy_files_.budget().start();
    for (auto& s : sources_) s->wake();
  });
}

void AgentImpl::stop(port::Task done) {
  stopped_ = true;
  if (!parts_.last_run.examined) return done();  // it knows no more than the store
  parts_.running = false;
  retirement_.stop();
  scanner_.stop();
  copier_.stop([this, done = std::move(done)]() mutable {
    disposal_.stop([this, alive = parts_.alive, last = std::move(done)]() mutable {
      if (*alive) finish(std::move(last));
    });
  });
}

void AgentImpl::store_cursors(port::Task done) {
  const auto left = std::make_shared<size_t>(sources_.size() + 1);
  const auto stored = [this, left, last = std::make_shared<port::Task>(std::move(done))] {
    if (--*left > 0 || !parts_.running) return;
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
  parts_.disk.run([] {},
                  [this, alive = parts_.alive, done = std::move(done)]() mutable {
                    if (*alive) mark_clean_stop(std::move(done));
                  });
}

/// The marker stands for all agents of the store, so the last one writes it, behind the records of the others.
void AgentImpl::mark_clean_stop(port::Task done) {
  if (!parts_.options.run.part.running) return ledger_.finish(std::move(done));
  ledger_.when_durable([this, then = std::move(done)]() mutable {
    --*parts_.options.run.part.running == 0 ? ledger_.finish(std::move(then)) : then();
  });
}

AgentStats AgentImpl::stats() const {
  AgentStats out = parts_.stats;
  scanner_.status(out);
  out.generations = table_.size();
  out.descriptors = reader_.descriptors();
  for (const auto& s : sources_) out.held_groups += s->groups().held();
  table_.each([&](const Generation& g) {
    out.rotated_waiting += g.in_hidden() && g.readable();
    const bool unfinished = parts_.tails(g) && all_settled(g) && has_tail(g) &&
                            parts_.loop.wall_now() - from_unix_ms(g.seen.modified_ns / 1'000'000) > kUnfinishedAfter;
    if ((g.retirement.staying.empty() && !unfinished) || (!g.readable() && g.former.empty())) return;
    ++out.staying_total;
    if (out.staying.size() < kStayingMax)
      out.staying.push_back(
          {g.readable() ? parts_.path(g) : copy_files_.pattern(g.id),
           g.retirement.staying.empty() ? "its last line waits for a newline" : g.retirement.staying});
  });
  out.rotated_waiting -= std::min(out.rotated_waiting, retirement_.spare_files().spare_files);
  return out;
}

std::vector<AgentAlarm> AgentImpl::alarms() const {
  std::vector<AgentAlarm> out;
  if (const std::optional<Error>& error = unexamined_.error)
    out.push_back({"file_unreadable", parts_.options.dir, "its events wait: " + error->to_string()});
  scanner_.add_alarms(out);
  table_.add_alarms(out);
  if (const uint64_t records = parts_.stats.records_damaged)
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
  auto house =
      std::make_unique<AgentImpl>(std::move(options), loop, disk, files, std::move(watcher), store, dead_letters, node);
  PH_TRY(house->load());
  return std::unique_ptr<Agent>(std::move(house));
}

}  // namespace ph::agent
