#include "service/mirror/spool_copies.h"

#include <gtest/gtest.h>

#include <set>

#include "base/limits.h"
#include "base/log.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_store.h"

namespace ph::mirror {
namespace {

constexpr uint64_t kSegmentBytes = 4096;

class Member;

/// Members on one loop, whose calls are tasks of this loop.
struct Members {
  test::ManualLoop loop;
  std::map<std::string, Member*> by_name;
  double loss = 0;  // chance that a request or an answer is lost
};

/// A node with the route "r", its target "far", and the inbox of this target.
class Member final : public port::Peers {
 public:
  Member(Members& all, std::string name) : all_(all), name_(std::move(name)) {
    all.by_name[name_] = this;
    files.make_directories("/data").value();
    start();
  }

  void start() {
    process_ = std::make_shared<bool>();
    since_ = all_.loop.now();
    committer_ = std::make_unique<commit::Committer>(all_.loop, disk_, store);
    log_ = open_log("r");
    inbox_ = open_log("inbox");
    retention = std::make_unique<spool::LogRetention>(*log_, std::vector<std::string>{"far"});
    retention->reported("far", log_->first_sequence(), {});
    const auto inbox = [this](const std::string&, const std::string&) { return Inbox{inbox_.get()}; };
    copies = SpoolCopies::open({{this, [] { return true; }},
                                all_.loop,
                                disk_,
                                files,
                                store,
                                *committer_,
                                reserve_,
                                "/data/copies",
                                kSegmentBytes,
                                inbox,
                                totals},
                               {{"r", log_.get(), retention.get()}})
                 .value();
  }
  void cut_power() {
    disk_.drop();
    process_.reset();
    since_ = all_.loop.now();
    copies.reset();
    committer_.reset();
    files.cut_power();
    store.cut_power(all_.loop.random());
  }
  bool up() const { return process_ != nullptr; }

  /// Returns the position of the event.
  uint64_t publish(const std::string& event) {
    const uint64_t position = log_->append(Slice(event), 1, all_.loop.wall_now());
    committer_->request({log_.get()}, {}, [this, event](const Result<>& outcome) {
      if (outcome) committer_->copies().wait([this, event] { acknowledged.insert(event); });
    });
    return position;
  }
  std::multiset<std::string> taken() const {
    std::multiset<std::string> out;
    const auto cursor = inbox_->read_from(inbox_->first_sequence());
    while (const auto record = cursor->next().value()) out.emplace(record->block.view());
    return out;
  }

  const std::string& name() const override { return name_; }
  Duration peer_timeout() const override { return 2s; }
  const std::vector<Node>& nodes() const override {
    nodes_.clear();
    for (const auto& [name, other] : all_.by_name)
      if (other != this) nodes_.push_back({name, true, other->up(), !other->up(), !other->up(), other->since_});
    return nodes_;
  }
  void serve(std::string service, Service handler) override { services_[service] = std::move(handler); }
  void call(const std::string& node, std::string service, std::string request, Duration timeout, Answer done) override {
    struct Call {
      Answer done;
      std::unique_ptr<port::Timer> timer;
    };
    const auto open = std::make_shared<Call>(std::move(done), all_.loop.make_timer());
    const auto answer = [this, open, caller = std::weak_ptr(process_)](const Result<std::string>& result) {
      all_.loop.post([open, caller, result] {
        open->timer->cancel();
        if (open->done && !caller.expired()) std::exchange(open->done, nullptr)(result);
      });
    };
    timers_.push_back({open, open->timer.get()});
    open->timer->start(timeout, [answer] { answer(fail(port::peer_errors::timeout)); });
    all_.loop.post([this, to = all_.by_name.at(node), service, request, answer] {
      const auto lost = [this] { return all_.loop.random().chance(all_.loss); };
      if (!to->up() || !to->services_[service] || lost()) return answer(fail(port::peer_errors::unreachable));
      to->services_[service](name_, request, [answer, lost](const std::string& bytes) {
        lost() ? answer(fail(port::peer_errors::unreachable)) : answer(bytes);
      });
    });
  }
  ~Member() override {
    copies.reset();
    for (const auto& timer : timers_) timer->cancel();
  }

  test::MemoryFiles files;
  test::MemoryStore store;
  Counters totals;
  std::multiset<std::string> acknowledged;
  std::unique_ptr<spool::LogRetention> retention;
  std::unique_ptr<SpoolCopies> copies;

 private:
  std::unique_ptr<spool::SegmentLog> open_log(const std::string& name) {
    return spool::SegmentLog::open({name, "/data/spool/" + name, kSegmentBytes}, files, store, all_.loop.random())
        .value();
  }

  Members& all_;
  const std::string name_;
  std::shared_ptr<void> process_;
  Instant since_{};
  test::ManualDisk disk_{all_.loop};
  commit::DiskReserve reserve_{all_.loop, files, "/data", 0};
  std::unique_ptr<commit::Committer> committer_;
  std::unique_ptr<spool::SegmentLog> log_, inbox_;
  std::map<std::string, Service> services_;
  std::vector<std::shared_ptr<port::Timer>> timers_;
  mutable std::vector<Node> nodes_;
};

struct SpoolCopiesTest : testing::Test {
  static void SetUpTestSuite() { log_configure(LogLevel::off, false); }

  /// Publishes numbered events of 1000 bytes on `a`, and returns the position behind the last one.
  uint64_t publish(size_t count) {
    uint64_t end = 0;
    for (size_t i = 0; i < count; ++i) {
      end = a.publish(std::to_string(++published) + std::string(1000, '.')) + 1;
      all.loop.advance(10ms);
    }
    all.loop.advance(1s);
    return end;
  }
  void lose_owner() {
    a.cut_power();
    all.loop.advance(10s);
  }

  Members all;
  Member a{all, "a"}, b{all, "b"};
  size_t published = 0;
};

TEST_F(SpoolCopiesTest, holder_frees_settled_and_dropped_events) {
  const uint64_t delivered = publish(100), in_flight = publish(10), dropped = publish(500);
  publish(20);
  a.retention->reported("far", delivered, {{in_flight, dropped}});
  all.loop.advance(1s);
  EXPECT_LT(b.copies->status().counters.spool_copy_held_bytes, 30 * 1000 + 8 * kSegmentBytes);
  lose_owner();
  EXPECT_EQ(b.taken().size(), 30u);
  EXPECT_EQ(b.totals.spool_copy_events_damaged, 0u);
  EXPECT_EQ(b.copies->status().counters.spool_copies_held, 0u);
}

TEST_F(SpoolCopiesTest, largest_record_has_a_copy) {
  a.publish("small");
  a.publish(std::string(limits::kRecordMax, 'x'));
  all.loop.advance(1s);
  lose_owner();
  EXPECT_EQ(a.acknowledged.size(), 2u);
  EXPECT_TRUE(b.taken() == a.acknowledged);
}

TEST_F(SpoolCopiesTest, lost_segment_of_a_copy_costs_only_its_events_and_is_counted) {
  publish(100);
  const std::string directory = "/data/copies/" + b.files.list("/data/copies").value().at(0).name;
  b.files.unlink(directory + "/" + b.files.list(directory).value().at(5).name).value();
  lose_owner();
  EXPECT_GT(b.totals.spool_copy_events_damaged, 0u);
  EXPECT_GT(b.taken().size(), 90u);
  EXPECT_EQ(b.taken().size() + b.totals.spool_copy_events_damaged, 100u);
}

TEST_F(SpoolCopiesTest, takeover_continues_after_a_power_cut) {
  publish(3000);
  a.cut_power();
  b.files.fault = [this](test::FileOp, const std::string& path) -> std::optional<Error> {
    if (b.totals.spool_copy_events_taken == 0 || !path.starts_with("/data/spool/inbox")) return std::nullopt;
    return Error{port::file_errors::failed, path};
  };
  all.loop.advance(10s);
  ASSERT_EQ(b.copies->status().stranded.size(), 1u);
  b.cut_power();
  b.files.fault = nullptr;
  b.start();
  all.loop.advance(1s);
  EXPECT_TRUE(b.taken() == a.acknowledged);
  EXPECT_EQ(events_taken(b.store, "r", "far").value(), 3000u);
}

TEST_F(SpoolCopiesTest, acknowledged_events_survive_lost_calls_failed_writes_and_power_cuts) {
  Random& random = all.loop.random();
  all.loss = 0.05;
  for (Member* member : {&a, &b})
    member->files.fault = [&](test::FileOp op, const std::string& path) -> std::optional<Error> {
      if (op != test::FileOp::write || !random.chance(all.loss)) return std::nullopt;
      return Error{port::file_errors::failed, path};
    };
  for (int round = 0; round < 300; ++round) {
    for (uint64_t count = random.below(20); count > 0; --count) {
      a.publish(std::to_string(++published));
      for (uint64_t tasks = random.below(8); tasks > 0; --tasks) all.loop.run_one();
    }
    if (random.chance(0.2)) {
      Member& victim = random.chance(0.5) ? a : b;
      const double loss = std::exchange(all.loss, 0);
      victim.cut_power();
      all.loop.advance(200ms);
      victim.start();
      all.loss = loss;
    }
    all.loop.advance(std::chrono::milliseconds(random.below(400)));
  }
  all.loss = 0;
  lose_owner();
  const std::multiset<std::string> taken = b.taken();
  EXPECT_GT(a.acknowledged.size(), published / 4);
  EXPECT_TRUE(std::ranges::includes(taken, a.acknowledged));
  EXPECT_EQ(std::set(taken.begin(), taken.end()).size(), taken.size());
}

}  // namespace
}  // namespace ph::mirror
