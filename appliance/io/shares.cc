#include "io/shares.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "base/guarded.h"
#include "io/descriptor.h"
#include "io/directory_lock.h"
#include "io/disk_queue.h"
#include "io/fiber.h"
#include "io/inotify.h"
#include "io/loop.h"
#include "io/posix_files.h"
#include "io/share_files.h"

namespace ph::io {
namespace {

constexpr auto kBriefWaitsMax = std::chrono::milliseconds(50);
constexpr auto kBriefWaitsPeriod = std::chrono::seconds(1);
constexpr Duration kLastPatience = std::chrono::seconds(2);
constexpr size_t kWaitingChangesMax = 10'000;  // further ones are an overflow

/// It is pending until its task runs, and a task that waits for the fiber can still be cancelled.
class FiberTimer final : public port::Timer {
 public:
  FiberTimer(port::Loop& loop, Fiber& fiber) : fiber_(fiber), timer_(loop.make_timer()) {}

  void start(Duration delay, port::Task task) override {
    task_ = std::make_shared<port::Task>(std::move(task));
    timer_->start(delay, [this] { fiber_.run(guarded(task_, [this] { (*std::exchange(task_, nullptr))(); })); });
  }
  void cancel() override {
    timer_->cancel();
    task_.reset();
  }
  bool pending() const override { return task_ != nullptr; }

 private:
  Fiber& fiber_;
  const std::unique_ptr<port::Timer> timer_;
  std::shared_ptr<port::Task> task_;
};

/// Collects the changes while the fiber is busy. To add a watch is a call on the share.
class FiberWatcher final : public port::Watcher {
 public:
  FiberWatcher(Fiber& fiber, ShareFiles& files, port::WatchFn watch)
      : fiber_(fiber), files_(files), watch_(std::move(watch)) {}

  Result<> open(IoLoop& loop) {
    PH_ASSIGN(watcher_, IoWatcher::make(loop, [this](const std::vector<Event>& events) { collect(events); }));
    inotify_ = std::make_shared<Descriptor>(::fcntl(watcher_->descriptor(), F_DUPFD_CLOEXEC, 0));
    if (!inotify_->open()) return file_error("inotify", errno);
    return {};
  }
  Result<> add(const std::string& directory) override {
    PH_ASSIGN(const int watch, files_.call(directory, ShareCalls::Kind::read, [inotify = inotify_, directory] {
      return IoWatcher::add_to_kernel(inotify->get(), directory);
    }));
    watcher_->note_added(watch, directory);
    return {};
  }
  void remove(const std::string& directory) override { watcher_->remove(directory); }

 private:
  void collect(const std::vector<Event>& events) {
    const bool first = waiting_.empty();
    if (!first && waiting_.back().overflow) return;
    waiting_.insert(waiting_.end(), events.begin(), events.end());
    if (waiting_.size() > kWaitingChangesMax) waiting_.push_back({.directory = {}, .name = {}, .overflow = true});
    if (first) fiber_.run(guarded(alive_, [this] { watch_(std::exchange(waiting_, {})); }));
  }

  Fiber& fiber_;
  ShareFiles& files_;
  port::WatchFn watch_;
  std::unique_ptr<IoWatcher> watcher_;
  std::shared_ptr<Descriptor> inotify_;  // a second one, because an overdue call can outlive the watcher
  std::vector<Event> waiting_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

/// A disk queue whose callbacks run on a fiber.
class FiberDisk final : public port::DiskQueue {
 public:
  FiberDisk(Fiber& fiber, port::DiskQueue& node, port::DiskQueue& own, bool only_own)
      : fiber_(fiber), node_(node), own_(own), only_own_(only_own) {}

  void run(port::Task job, port::Task done) override {
    only_own_ ? run_aside(std::move(job), std::move(done)) : node_.run(std::move(job), on_fiber(std::move(done)));
  }
  void run_aside(port::Task job, port::Task done) override {
    node_.run([] {}, [this, work = std::move(job),
                      then = on_fiber(std::move(done))]() mutable { own_.run(std::move(work), std::move(then)); });
  }

 private:
  port::Task on_fiber(port::Task done) {
    if (!done) return done;
    return [this, task = std::move(done)]() mutable { fiber_.run(std::move(task)); };
  }

  Fiber& fiber_;
  port::DiskQueue& node_;
  port::DiskQueue& own_;
  const bool only_own_;
};

}  // namespace

class IoShares::FiberStrand final : public port::Strand {
 public:
  explicit FiberStrand(const IoShares& shares)
      : loop_(shares.loop_),
        fiber_(loop_),
        files_(shares.files_, shares.table_),
        thread_(loop_),
        own_disk_(fiber_, shares.disk_, thread_, true),
        node_disk_(fiber_, shares.disk_, thread_, false) {}

  Instant now() const override { return loop_.exact_now(); }  // a task may have waited for any time
  WallTime wall_now() const override { return loop_.wall_now(); }
  std::unique_ptr<port::Timer> make_timer() override { return std::make_unique<FiberTimer>(loop_, fiber_); }
  void post(port::Task task) override {
    loop_.post([this, posted = std::move(task)]() mutable { fiber_.run(std::move(posted)); });
  }
  Random& random() override { return loop_.random(); }

  void run(port::Task task) override { fiber_.run(std::move(task)); }
  bool busy() const override { return fiber_.busy(); }
  bool wait_briefly() override;
  void wait(Duration most) override { fiber_.finish_by(Clock::now() + most); }
  ShareFiles& files() override { return files_; }
  port::DiskQueue& own_disk() override { return own_disk_; }
  port::DiskQueue& node_disk() override { return node_disk_; }
  Result<std::unique_ptr<port::Watcher>> make_watcher(port::WatchFn watch) override {
    auto watcher = std::make_unique<FiberWatcher>(fiber_, files_, std::move(watch));
    PH_TRY(watcher->open(loop_));
    return watcher;
  }
  void end_thread() { thread_.finish(); }

 private:
  using Clock = std::chrono::steady_clock;

  IoLoop& loop_;
  Fiber fiber_;
  ShareFiles files_;
  IoDiskQueue thread_;
  FiberDisk own_disk_;
  FiberDisk node_disk_;
  Clock::time_point period_end_;
  Clock::duration may_wait_{};  // in this period
};

bool IoShares::FiberStrand::wait_briefly() {
  if (!fiber_.busy()) return true;
  const Clock::time_point now = Clock::now();
  if (now >= period_end_) {
    period_end_ = now + kBriefWaitsPeriod;
    may_wait_ = kBriefWaitsMax;
  }
  fiber_.finish_by(now + may_wait_);
  may_wait_ -= Clock::now() - now;
  return !fiber_.busy();
}

IoShares::IoShares(IoLoop& loop, port::DiskQueue& disk, std::shared_ptr<port::Files> files,
                   const std::string& data_directory)
    : loop_(loop),
      disk_(disk),
      files_(std::move(files)),
      table_(std::make_shared<ShareTable>(data_directory)),
      limited_files_(std::make_unique<ShareFiles>(files_, table_)),
      patience_timer_(loop.make_timer()) {}

IoShares::~IoShares() {
  end();
}

void IoShares::end() {
  for (const auto& share : table_->used()) share->end();
  for (const auto& [name, strand] : strands_) strand->end_thread();
}

Result<std::shared_ptr<void>> IoShares::lock(port::Strand& strand, const std::string& directory,
                                             const std::string& use) {
  const auto take = [directory, use] { return DirectoryLock::take(directory, use); };
  PH_ASSIGN(std::shared_ptr<void> taken,
            dynamic_cast<FiberStrand&>(strand).files().call(directory, ShareCalls::Kind::read, take));
  const auto share = table_->resolve(directory).share;
  if (!share) return taken;
  void* const address = taken.get();
  return std::shared_ptr<void>(address,
                               [share, held = std::move(taken)](void*) mutable { share->dispose(std::move(held)); });
}

port::SharePlace IoShares::locate(const std::string& path) {
  ShareTable::Place place = table_->resolve(path);
  return {std::move(place.path), place.share ? place.share->mount_point() : "", std::move(place.below)};
}

port::Strand& IoShares::strand(const std::string& name, port::Patience patience) {
  std::unique_ptr<FiberStrand>& strand = strands_[name];
  if (!strand) strand = std::make_unique<FiberStrand>(*this);
  patience_timer_->cancel();
  strand->files().set_patience(patience);
  return *strand;
}

void IoShares::end_patience() {
  patience_timer_->start(kLastPatience, [this] {
    for (const auto& [name, strand] : strands_) strand->files().set_patience(port::Patience::none);
  });
}

bool IoShares::busy() const {
  return std::ranges::any_of(strands_, [](const auto& strand) { return strand.second->busy(); });
}

std::vector<port::SlowShare> IoShares::slow() {
  std::vector<port::SlowShare> out;
  for (const auto& share : table_->used())
    if (auto slow = share->slowness()) out.push_back(std::move(*slow));
  return out;
}

}  // namespace ph::io
