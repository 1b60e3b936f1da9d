#include "service/agent/split_agent.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "base/guarded.h"
#include "core/agent/records.h"
#include "service/agent/directory_groups.h"
#include "service/agent/share_source.h"

namespace ph::agent {
namespace {

constexpr Duration kExaminationAwaited = std::chrono::milliseconds(300);

template <class Numbers>
void add_numbers(Numbers& sum, const Numbers& more) {
  for (const auto& metric : Numbers::kMetrics) sum.*metric.member += more.*metric.member;
}

void add_staying(std::vector<StayingFile>& to, const std::vector<StayingFile>& more) {
  for (const StayingFile& file : more)
    if (to.size() < kStayingMax) to.push_back(file);
}

/// The agent of one group of directories.
struct AgentPart {
  std::unique_ptr<Agent> agent;
  port::Strand* strand = nullptr;  // null: the directories are local
  std::vector<std::unique_ptr<ShareSource>> sources{};

  void run(port::Task task) const { strand ? strand->run(std::move(task)) : task(); }
  /// Returns the source that targets have in the place of one of `agent`.
  const port::EventSource* outer(const port::EventSource* inner) const {
    const std::vector<port::EventSource*> all = agent->sources();
    return strand ? sources.at(static_cast<size_t>(std::ranges::find(all, inner) - all.begin())).get() : inner;
  }
};

/// Reads the numbers of its parts at any time, also while one waits for its share.
class SplitAgent final : public Agent {
 public:
  SplitAgent(std::vector<AgentPart> parts, port::Loop& loop) : parts_(std::move(parts)), loop_(loop) {}

  std::vector<port::EventSource*> sources() override;
  void examine_shares() override;
  void start() override {
    for (const AgentPart& part : parts_) part.run([&part] { part.agent->start(); });
  }
  void stop(port::Task done) override { in_each(&Agent::stop, std::move(done)); }
  bool running() const override {
    return std::ranges::all_of(parts_, [](const AgentPart& part) { return part.agent->running(); });
  }
  void scan(port::Task done) override { in_each(&Agent::scan, std::move(done)); }
  void store_cursors(port::Task done) override { in_each(&Agent::store_cursors, std::move(done)); }
  UnfinishedLines mark_last_lines() const override;
  AgentStats stats() const override;
  size_t tracked_files() const override { return total(&Agent::tracked_files); }
  SpareFiles spare_files() const override { return total_numbers(&Agent::spare_files); }
  size_t spare_files_max() const override;
  /// It only notes the decision, so it need not wait for the strand.
  void free_spare() override {
    const auto files = [](const AgentPart& part) { return part.agent->spare_files().spare_files; };
    std::ranges::max_element(parts_, {}, files)->agent->free_spare();
  }
  TailStats tail_stats() const override { return total_numbers(&Agent::tail_stats); }
  SkippedFiles skipped() const override;
  std::vector<AgentAlarm> alarms() const override;

 private:
  void in_each(void (Agent::*step)(port::Task), port::Task done);
  size_t total(size_t (Agent::*number)() const) const {
    size_t sum = 0;
    for (const AgentPart& part : parts_) sum += (*part.agent.*number)();
    return sum;
  }
  template <class Numbers>
  Numbers total_numbers(Numbers (Agent::*numbers)() const) const {
    Numbers sum;
    for (const AgentPart& part : parts_) add_numbers(sum, (*part.agent.*numbers)());
    return sum;
  }

  const std::vector<AgentPart> parts_;
  port::Loop& loop_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

std::vector<port::EventSource*> SplitAgent::sources() {
  std::vector<port::EventSource*> out;
  for (const AgentPart& part : parts_) {
    for (const auto& source : part.sources) out.push_back(source.get());
    if (!part.strand) std::ranges::copy(part.agent->sources(), std::back_inserter(out));
  }
  return out;
}

/// Targets then know the streams of a healthy share from their start. The others are like files that were unreadable.
void SplitAgent::examine_shares() {
  std::vector<port::Strand*> strands;
  for (const AgentPart& part : parts_) {
    part.run([&part] { part.agent->examine_shares(); });
    if (part.strand) strands.push_back(part.strand);
  }
  for (port::Strand* strand : strands) strand->wait(kExaminationAwaited / std::ssize(strands));
}

void SplitAgent::in_each(void (Agent::*step)(port::Task), port::Task done) {
  const auto ended = [this, left = std::make_shared<size_t>(parts_.size()),
                      last = std::make_shared<port::Task>(std::move(done))] {
    if (--*left == 0) loop_.post(guarded(alive_, std::move(*last)));
  };
  for (const AgentPart& part : parts_) part.run([&part, step, ended] { (*part.agent.*step)(ended); });
}

/// Only `agent.dir` has spare copies, so only the limit of its part counts.
size_t SplitAgent::spare_files_max() const {
  size_t most = SIZE_MAX;
  for (const AgentPart& part : parts_)
    if (part.agent->spare_files().spare_files > 0) most = std::min(most, part.agent->spare_files_max());
  return most;
}

UnfinishedLines SplitAgent::mark_last_lines() const {
  std::vector<std::pair<const AgentPart*, UnfinishedLines>> marks;
  marks.reserve(parts_.size());
  for (const AgentPart& part : parts_) marks.emplace_back(&part, part.agent->mark_last_lines());
  return [all = std::move(marks)] {
    std::vector<UnfinishedLine> out;
    for (const auto& [part, lines] : all)
      for (const UnfinishedLine& line : lines()) out.push_back({line.path, part->outer(line.source)});
    return out;
  };
}

AgentStats SplitAgent::stats() const {
  AgentStats sum;
  for (const AgentPart& part : parts_) {
    const AgentStats more = part.agent->stats();
    add_numbers(sum, more);
    add_staying(sum.staying, more.staying);
  }
  return sum;
}

SkippedFiles SplitAgent::skipped() const {
  SkippedFiles sum;
  for (const AgentPart& part : parts_) {
    const SkippedFiles more = part.agent->skipped();
    add_numbers(sum, more);
    add_staying(sum.first, more.first);
  }
  return sum;
}

std::vector<AgentAlarm> SplitAgent::alarms() const {
  std::vector<AgentAlarm> out;
  for (const AgentPart& part : parts_)
    for (AgentAlarm& alarm : part.agent->alarms()) {
      const auto same = std::ranges::find_if(
          out, [&](const AgentAlarm& other) { return other.code == alarm.code && other.about == alarm.about; });
      if (same == out.end()) {
        out.push_back(std::move(alarm));
        continue;
      }
      same->count += alarm.count;
      same->stranded_bytes += alarm.stranded_bytes;
    }
  return out;
}

std::string part_suffix(size_t index) {
  return index == 0 ? "" : "/" + std::to_string(index);
}

/// The first part also has the files of directories that are no longer configured. Limits are divided evenly.
AgentOptions part_options(AgentOptions options, const std::vector<DirectoryGroup>& groups, size_t index) {
  if (groups.size() == 1) return options;
  const auto has_directories = [](const DirectoryGroup& group) { return !group.tops.empty(); };
  const auto users = std::max<size_t>(static_cast<size_t>(std::ranges::count_if(groups, has_directories)), 1);
  options.files_max /= users;
  options.descriptors_max = std::max<size_t>(options.descriptors_max / users, 1);
  options.tail.descriptors_max /= users;
  options.dir = groups[index].dir;
  const auto trees = std::exchange(options.directories, {});
  for (const size_t tree : groups[index].trees) options.directories.push_back(trees[tree]);
  options.run.part.suffix = part_suffix(index);
  options.run.part.owns = [groups, index](std::string_view directory) {
    const auto owner = std::ranges::find_if(groups, [&](const auto& group) { return group.contains(directory); });
    return std::cmp_equal(index, owner == groups.end() ? 0 : owner - groups.begin());
  };
  if (index > 0 && !options.run.ids_file.empty()) options.run.ids_file += "-" + std::to_string(index);
  return options;
}

Result<AgentPart> open_part(AgentOptions options, const DirectoryGroup& group, const AgentPorts& ports) {
  for (RouteOptions& route : options.routes)
    for (TargetOptions& target : route.targets)
      target.book = ports.book_of(route.name + options.run.part.suffix, target.name);
  AgentPart out;
  if (group.shares.empty()) {
    PH_ASSIGN(out.agent, Agent::open(std::move(options), ports.loop, ports.disk, ports.files, ports.make_watcher,
                                     ports.store, ports.dead_letters, ports.node));
    return out;
  }
  // If other files wait behind those of a share that hangs, its calls must fail.
  const bool alone = group.shares.size() == 1 && !group.has_local_files;
  port::Strand& strand = ports.shares->strand("agent" + options.run.part.suffix,
                                              alone ? port::Patience::endless : port::Patience::limited);
  options.run.part.has_share = true;
  if (!options.dir.empty() && !ports.shares->locate(options.dir).share.empty())
    options.run.part.lock = [lock = ports.lock_on_share, &strand, dir = options.dir] {
      return lock(strand, dir, "agent.dir");
    };
  options.run.part.source_disk = &strand.own_disk();
  const auto make_watcher = [&strand](port::WatchFn watch) { return strand.make_watcher(std::move(watch)); };
  PH_ASSIGN(out.agent, Agent::open(std::move(options), strand, strand.node_disk(), strand.files(), make_watcher,
                                   ports.store, ports.dead_letters, ports.node));
  out.strand = &strand;
  for (port::EventSource* source : out.agent->sources())
    out.sources.push_back(std::make_unique<ShareSource>(*source, strand, ports.loop));
  return out;
}

/// A part that the node has had before stays without directories, so that the totals of its routes do not fall.
Result<std::vector<DirectoryGroup>> groups_of(const AgentOptions& options, const AgentPorts& ports) {
  std::vector<DirectoryGroup> groups;
  if (ports.shares) groups = group_directories(options, *ports.shares);
  if (groups.empty()) groups.emplace_back();
  for (bool known = ports.shares != nullptr; known;) {
    PH_ASSIGN(const auto marker, ports.store.get(std::string(kTargetsKey) + part_suffix(groups.size())));
    known = marker.has_value();
    if (known) groups.emplace_back();
  }
  return groups;
}

}  // namespace

Result<std::unique_ptr<Agent>> open_split_agent(const AgentOptions& options, const AgentPorts& ports) {
  PH_ASSIGN(const std::vector<DirectoryGroup> groups, groups_of(options, ports));
  const auto running = groups.size() > 1 ? std::make_shared<size_t>(groups.size()) : nullptr;
  std::vector<AgentPart> parts;
  for (size_t i = 0; i < groups.size(); ++i) {
    AgentOptions own = part_options(options, groups, i);
    own.run.part.running = running;
    PH_ASSIGN(parts.emplace_back(), open_part(std::move(own), groups[i], ports));
  }
  if (parts.size() == 1 && !parts.front().strand) return std::move(parts.front().agent);
  return std::make_unique<SplitAgent>(std::move(parts), ports.loop);
}

}  // namespace ph::agent
