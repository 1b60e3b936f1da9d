// Producers that write files: for the spool directory, and logs that logrotate or the kubelet rotates.
//
// No agent can ship a file that it had no chance to read. So a rotation is compressed only after the agent has run
// beside the file for kNotice, and deleted only after it has run for kGrace since the last change. Neither waits for
// the delivery.
#include <fmt/core.h>

#include <algorithm>
#include <map>
#include <utility>

#include "base/compression.h"
#include "sim/deployment_excuses.h"
#include "sim/deployment_producers.h"

namespace ph::sim {
namespace {

class FileWriter : public EventProducer {
 public:
  FileWriter(Stage& on, size_t at, InputKind input)
      : stage(on), host(at), kind(input), node(*on.hosts[at].node), files(node.files()), random(on.world.random()) {}

 protected:
  void write(const std::string& path, uint64_t lines) {
    const std::string directory = path.substr(0, path.rfind('/'));
    const bool makes_directory = !files.exists(directory), makes_file = !files.exists(path);
    for (; lines > 0; --lines) {
      const size_t event = stage.produce(host, kind);
      files.append(path, (kind == InputKind::pods ? "2026-09-21T10:00:00.000000000Z stdout F " : "") +
                             stage.ledger.text(event) + "\n");
      stage.ledger.acknowledge(event);
      stage.ledger.set_log(event, directory);
    }
    // MemoryFiles leaves this out, unlike a real file system.
    if (makes_file) files.inode(directory)->modified_ns = files.inode(path)->birth_ns;
    announce(path);
    if (makes_directory && stage.world.default_timers) announce(directory);  // otherwise a rescan has to find it
  }
  /// Syncs a change, and notifies the agent.
  void announce(const std::string& path) {
    files.make_durable(path);
    node.changed(path.substr(0, path.rfind('/')), path.substr(path.rfind('/') + 1));
  }

  Stage& stage;
  const size_t host;
  const InputKind kind;
  Node& node;
  test::MemoryFiles& files;
  Random& random;
};

class SpoolWriter final : public FileWriter {
 public:
  using FileWriter::FileWriter;
  void produce() override {
    if (random.chance(0.2) && !stage.plan.long_files) ++file_;
    // On a cloned disk, the program continues behind the files of its original.
    if (const Instant since = stage.hosts[host].disk_since; std::exchange(disk_since_, since) != since)
      for (const std::string& other : files_below(files, "/in/spool/"))
        while (path() < other) ++file_;
    write(path(), 1 + random.below(3));
  }
  void continue_with(const EventProducer& later) override { file_ = dynamic_cast<const SpoolWriter&>(later).file_; }

 private:
  std::string path() const { return fmt::format("/in/spool/2026{:06}.log", file_); }

  uint64_t file_ = 0;
  Instant disk_since_{};
};

class LogWriter final : public FileWriter {
 public:
  LogWriter(Stage& on, size_t at, InputKind input) : FileWriter(on, at, input) {
    if (kind == InputKind::tail) logs_.emplace_back("/in/tail/app.log");
    while (kind == InputKind::pods && logs_.size() < stage.plan.group_of(host).pods) logs_.push_back(new_pod());
    files.make_directories(root()).value();
    files.make_durable(root() + "/.");
  }

  void produce() override {
    if (!stage.faults || stage.world.now() < burst_at_)
      return write(logs_[random.below(logs_.size())], 1 + random.below(3));
    burst_at_ = kNever;
    for (const std::string& log : logs_) write(log, 1);
    if (kind == InputKind::tail) return;
    logs_ = {logs_[0], new_pod()};  // the other pods have ended
  }

  void continue_with(const EventProducer& later) override {
    const auto& writer = dynamic_cast<const LogWriter&>(later);
    logs_ = writer.logs_;
    pods_ = writer.pods_;
    burst_at_ = writer.burst_at_;
  }

  void each_second() override {
    if (!stage.faults || stage.has_lived(host)) return;
    if (random.chance(0.2)) rotate(logs_[random.below(logs_.size())]);
    const bool compresses = random.chance(0.3), deletes = random.chance(0.5);
    for (const std::string& path : files_below(files, root() + "/")) {
      const Seen seen = observe(path);
      if (std::ranges::count(logs_, path) > 0) continue;
      if (deletes && seen.complete)
        remove(path);
      else if (compresses && seen.noticed && !path.ends_with(".gz") && !path.ends_with(".log"))
        compress(path);
    }
  }

 private:
  static constexpr Duration kNotice = 6s;  // a rescan after a lost notification, and a flush of the agent's state
  static constexpr Duration kGrace = 12s;  // also the lag after which the agent copies lines

  struct Seen {
    Instant first = kNever;
    Instant changed{};
    size_t size = 0;
    bool noticed = false;
    bool complete = false;
  };

  std::string root() const { return kind == InputKind::tail ? "/in/tail" : "/pods"; }
  std::string new_pod() { return fmt::format("/pods/shop_pod{}/0.log", ++pods_); }

  Seen observe(const std::string& path) {
    const StageHost& machine = stage.hosts[host];
    const Instant now = stage.world.now();
    const auto inode = files.inode(path);
    Seen& seen = seen_[inode->birth_ns];
    if (seen.first == kNever || seen.first <= machine.disk_since) seen = {.first = now};
    if (seen.size != inode->bytes.size()) seen = {seen.first, now, inode->bytes.size(), seen.noticed};
    seen.noticed |= now - std::max(seen.first, machine.running_since) >= kNotice;
    seen.complete |= now - std::max(seen.changed, machine.running_since) >= kGrace;
    return seen;
  }

  void rename(const std::string& from, const std::string& to) {
    if (!files.exists(from)) return;
    files.rename_new(from, to).value();
    announce(from);
    announce(to);
  }

  void rotate(const std::string& log) {
    if (!files.exists(log)) return;
    const auto second = (stage.world.now() - Instant{}) / 1s;  // also a bound of the rotations so far
    stage.note(node.name() + " rotates " + log);
    if (kind == InputKind::pods)
      return rename(log, fmt::format("{}.20260921-10{:02}{:02}", log, second / 60, second % 60));
    for (auto n = second; n > 0; --n)
      for (const char* suffix : {"", ".gz"})
        rename(fmt::format("{}.{}{}", log, n, suffix), fmt::format("{}.{}{}", log, n + 1, suffix));
    rename(log, log + ".1");
  }

  void compress(const std::string& path) {
    stage.note(node.name() + " compresses " + path);
    excuse_by_deleted_log(stage.ledger, find_events(files.content(path)));
    files.append(path + ".gz", gzip(files.content(path)));
    announce(path + ".gz");
    files.unlink(path).value();
    announce(path);
  }

  void remove(const std::string& path) {
    stage.note(node.name() + " deletes " + path);
    if (!path.ends_with(".gz")) excuse_by_deleted_log(stage.ledger, find_events(files.content(path)));
    files.unlink(path).value();
    announce(path);
    const std::string pod = path.substr(0, path.rfind('/'));
    if (kind == InputKind::pods && files.remove_directory(pod)) announce(pod);
  }

  std::vector<std::string> logs_;  // those that are still written
  std::map<int64_t, Seen> seen_;   // by the birth of the file
  uint64_t pods_ = 0;
  Instant burst_at_ = stage.world.now() + stage.world.between(0s, 12s);
};

}  // namespace

std::unique_ptr<EventProducer> make_writer(Stage& stage, size_t host, InputKind kind) {
  if (kind == InputKind::spool) return std::make_unique<SpoolWriter>(stage, host, kind);
  return std::make_unique<LogWriter>(stage, host, kind);
}

}  // namespace ph::sim
