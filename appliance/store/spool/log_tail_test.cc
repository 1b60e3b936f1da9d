// A link reads the tail of a log, with the real committer, cursor and books. The far end decides.
#include "store/spool/log_tail.h"

#include <deque>
#include <map>
#include <set>

#include "store/commit/deferred_syncs.h"
#include "store/spool/parking_source.h"
#include "store/tally/books.h"
#include "support/log_source_fixture.h"

namespace ph::spool {
namespace {

struct TailNode {
  explicit TailNode(uint64_t seed = 1) : random(seed), files(seed) {
    log_configure(LogLevel::off, false);
    files.make_directories("/data").value();
    files.sync_directory("/").value();
    files.fault = [this](test::FileOp op, const std::string& path) -> std::optional<Error> {
      reads += op == test::FileOp::read ? 1 : 0;
      if (!writes_fail || op != test::FileOp::write) return std::nullopt;
      return Error{port::file_errors::failed, path, 5};
    };
    start();
  }
  struct Process {
    explicit Process(TailNode& node)
        : loop(node.random.next()),
          deferred(loop, disk, node.files, node.store, "/data"),
          committer(loop, disk, node.store, nullptr, &deferred) {}
    test::ManualLoop loop;
    test::ManualDisk disk{loop};
    commit::DeferredSyncs deferred;
    commit::Committer committer;
    tally::Books books{NodeId{}, loop, committer};
    std::unique_ptr<SegmentLog> log;
    std::unique_ptr<LogRetention> retention;
    std::unique_ptr<ParkingSource> source;
    std::deque<port::Batch> unacknowledged;
  };
  enum class Kind : uint8_t { shared, unacknowledged, synced_first };

  void start() {
    p = std::make_unique<Process>(*this);
    p->deferred.recover().value();
    p->committer.set_sync_interval(100ms);
    p->books.load(store).value();
    tally::Book& appended = p->books.book(tally::Book::Kind::log, "r");
    LogSourceOptions options{.route = "r", .target = "out", .link = true, .reads_shown = true};
    options.book = &p->books.book(tally::Book::Kind::spool, "r", options.target);
    options.book->source.log = &appended;
    options.committer = &p->committer;
    p->log =
        SegmentLog::open({.name = "r",
                          .directory = "/data/spool/r",
                          .segment_bytes = 8192,
                          .on_append = [this, &appended](ByteView b) { tally::count_appended(p->books, appended, b); },
                          .readable_unsynced = true,
                          .write_may_wait = true},
                         files, store, random)
            .value();
    p->retention = std::make_unique<LogRetention>(*p->log, std::vector{options.target});
    p->source = ParkingSource::open(options,
                                    {*p->log, *p->retention, p->loop, p->disk, files, store, dead, "/data/spool", 8192})
                    .value();
    p->loop.advance(1s);
  }
  void publish(Kind kind) {
    const uint64_t number = published++;
    event::Block block{.kind = event::BlockKind::message, .category = "c", .events = 1, .topic = "t"};
    block.id = {NodeId{}, StreamId{1}, number, number + 1};
    block.payload = Slice(std::string(random.below(200), 'x'));
    p->log->append(Slice(event::encode(block)), 1, block.accepted_at);
    const auto done = [this, number, kind](const Result<>& outcome) {
      if (outcome && kind != Kind::unacknowledged) promised.insert(number);
    };
    if (kind == Kind::synced_first) hidden.insert(number);
    if (kind == Kind::synced_first) p->committer.request({p->log.get()}, {}, done);
    if (kind == Kind::shared) p->committer.request_shared({p->log.get()}, {}, done, {.batches = true});
    if (kind == Kind::unacknowledged) p->committer.request_shown({p->log.get()}, {}, done);
    p->loop.run_posted();
  }
  void pull() {
    while (auto batch = port::batch_of(p->source->next(1000))) {
      for (const Unpacked& u : unpack(*batch)) {
        if (u.block.gap) continue;
        const uint64_t number = u.block.id.first;
        EXPECT_EQ(places.try_emplace(u.last, number).first->second, number) << "a position was used twice";
        EXPECT_TRUE(!hidden.contains(number) || u.last <= p->log->durable_end())
            << number << " has left before its sync";
        arrived.insert(number);
      }
      p->unacknowledged.push_back(std::move(*batch));
    }
  }
  void acknowledge() {
    for (const port::Batch& batch : std::exchange(p->unacknowledged, {})) {
      p->source->advanced(batch.stream, batch.last, batch.events, 0);
      p->source->far_advanced(batch.stream, batch.last);
    }
  }
  void check_counters() const {
    const port::TargetCounters c = p->source->counters();
    EXPECT_LE(c.delivered, c.in);
    EXPECT_EQ(c.in, c.delivered + c.queued);
    EXPECT_LE(c.queued_bytes, p->log->end_byte());
    EXPECT_LE(std::max(p->source->main().settled(), p->source->main().far()), p->log->durable_end());
  }
  /// Sends a message each 10 ms, and lets the far end answer at once.
  void steady(int messages, Kind kind) {
    for (; messages > 0; --messages, p->loop.advance(10ms)) {
      publish(kind);
      pull();
      acknowledge();
    }
  }

  Random random;
  test::MemoryFiles files;
  test::MemoryStore store;
  FakeDeadLetters dead;
  std::unique_ptr<Process> p;
  bool writes_fail = false;
  uint64_t reads = 0;
  uint64_t published = 0;
  std::set<uint64_t> hidden, promised, arrived;
  std::map<uint64_t, uint64_t> places;  // the message at each position
};

TEST(LogTail, a_steady_load_leaves_before_its_write_and_costs_ten_groups_a_second) {
  for (const auto kind : {TailNode::Kind::shared, TailNode::Kind::unacknowledged}) {
    TailNode node;
    node.steady(100, kind);
    const uint64_t groups = node.p->committer.groups();
    uint64_t before_write = 0;
    for (int i = 0; i < 30; ++i) {
      node.steady(1, kind);
      ASSERT_EQ(node.arrived.size(), node.published);
      before_write += node.p->log->pending_bytes() > 0 ? 1 : 0;
    }
    EXPECT_GE(before_write, 24U);
    EXPECT_LE(node.p->committer.groups() - groups, 4U);
  }
}

TEST(LogTail, its_records_are_those_of_the_files) {
  TailNode node;
  const auto cursor = node.p->log->read_from(1);
  for (int i = 0; i < 300; ++i, node.p->loop.advance(7ms)) node.publish(TailNode::Kind::shared);
  node.p->loop.advance(1s);
  node.reads = 0;
  std::vector<Record> from_memory;
  while (auto record = cursor->next().value()) from_memory.push_back(std::move(*record));
  EXPECT_EQ(node.reads, 0U);
  ASSERT_EQ(from_memory.size(), 300U);
  node.start();
  const auto fields = [](const Record& r) {
    return std::tuple(r.first, r.sequence, r.events, r.events_before, r.block.view(), r.bytes, r.end_byte);
  };
  const auto again = node.p->log->read_from(1);
  for (const Record& record : from_memory) EXPECT_EQ(fields(again->next().value().value()), fields(record));
  EXPECT_GT(node.reads, 0U);
}

TEST(LogTail, a_slow_cursor_continues_in_the_files) {
  LogTail tail(1, 0, 1);
  for (int run = 0; run < 5; ++run) {
    tail.append(Slice(std::string(LogTail::kWrittenBytesMax / 4, 'x')), 1, {});
    tail.begin_write();
    tail.written({{}});
    tail.free_below(1);
  }
  EXPECT_FALSE(tail.has(2));
  EXPECT_EQ(tail.record_at(3, 6).value().events_before, 2U);
}

TEST(LogTail, property_crashes_and_failed_writes_lose_nothing_promised_and_reuse_no_position) {
  uint64_t lost_after_leaving = 0;
  for (uint64_t seed = 1; seed <= 60; ++seed) {
    SCOPED_TRACE(seed);
    TailNode node(seed);
    Random& random = node.random;
    for (int step = 0; step < 500 && !testing::Test::HasFailure(); ++step) {
      const uint64_t choice = random.below(200);
      if (choice < 80)
        node.publish(choice < 55   ? TailNode::Kind::shared
                     : choice < 75 ? TailNode::Kind::unacknowledged
                                   : TailNode::Kind::synced_first);
      else if (choice < 120)
        node.pull();
      else if (choice < 145)
        node.acknowledge();
      else if (choice < 185)
        node.p->loop.advance(std::chrono::milliseconds(random.below(40)));
      else if (choice < 188)
        node.p->disk.hold();
      else if (choice < 195)
        node.p->disk.release();
      else if (choice < 197) {
        node.writes_fail = true;
        node.p->disk.release();
        node.p->loop.advance(150ms);
        node.writes_fail = false;
        if (random.chance(0.5)) node.p->loop.advance(2min);  // the tail is shown again
      } else if (choice < 199) {
        node.p.reset();
        if (choice == 198) {
          node.files.cut_power();
          node.store.cut_power(random);
        }
        node.start();
      }
      node.check_counters();
    }
    node.p->disk.release();
    node.steady(3, TailNode::Kind::synced_first);
    node.p->loop.advance(2s);
    EXPECT_TRUE(std::ranges::includes(node.arrived, node.promised));
    const port::TargetCounters end = node.p->source->counters();
    EXPECT_EQ(std::tuple(end.delivered, end.queued, end.queued_bytes), std::tuple(end.in, 0U, 0U));
    const tally::Book& book = node.p->books.book(tally::Book::Kind::spool, "r", "out");
    EXPECT_EQ(std::pair(book.total(tally::Count::sent), book.total_done()), std::pair(end.in, end.in));
    lost_after_leaving += node.arrived.size() - end.in;
  }
  EXPECT_GT(lost_after_leaving, 100U);
}

}  // namespace
}  // namespace ph::spool
