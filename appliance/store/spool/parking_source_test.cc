#include "store/spool/parking_source.h"

#include <set>

#include "store/spool/handover.h"
#include "store/spool/orphans.h"
#include "store/spool/stored_backlog.h"
#include "store/tally/books.h"
#include "support/log_source_fixture.h"

namespace ph::spool {
namespace {

using LineNumbers = std::vector<uint64_t>;

/// A spool with an output whose server refuses some categories.
struct ParkingNode {
  explicit ParkingNode(uint64_t seed = 1) : random(seed), files(seed) {
    log_configure(LogLevel::off, false);
    files.make_directories("/data").value();
    files.sync_directory("/").value();
  }
  struct Process {
    explicit Process(ParkingNode& node)
        : loop(node.random.next()), committer(loop, disk, node.store), reserve(loop, node.files, "/data", 40'000) {}
    test::ManualLoop loop;
    test::ManualDisk disk{loop};
    commit::Committer committer;
    commit::DiskReserve reserve;
    tally::Books books{NodeId{}, loop, committer};
    std::unique_ptr<SegmentLog> log;
    std::unique_ptr<LogRetention> retention;
    std::unique_ptr<ParkingSource> source;
    std::set<StreamId> paused;
    bool ready = true;
  };
  Random random;
  test::MemoryFiles files;
  test::MemoryStore store;
  FakeDeadLetters dead;
  LogSourceOptions options{.route = "r", .target = "out"};
  std::unique_ptr<Process> p;
  std::set<std::string> refused{"bad"};
  std::map<std::string, LineNumbers> sent, arrived;
  std::map<std::pair<StreamId, uint64_t>, uint64_t> places;  // of the arrived lines
  std::vector<StreamId> closed;
  link::RangeSet far;
  uint64_t lines = 0;

  ParkingSource& source() const { return *p->source; }
  void start() {
    p = std::make_unique<Process>(*this);
    p->books.load(store).value();
    tally::Book& appended = p->books.book(tally::Book::Kind::log, "r");
    options.book = &p->books.book(tally::Book::Kind::spool, "r", options.target);
    options.book->source.log = &appended;
    const auto count = [this, &appended](ByteView block) { tally::count_appended(p->books, appended, block); };
    p->log = SegmentLog::open({"r", "/data/spool/r", 8192, nullptr, count}, files, store, random).value();
    p->retention = std::make_unique<LogRetention>(*p->log, std::vector{options.target});
    ParkingContext context{*p->log, *p->retention, p->loop, p->disk, files, store, dead, "/data/spool", 8192};
    context.reserve = &p->reserve;
    p->source = ParkingSource::open(options, context).value();
    source().on_ready([this] { p->ready = true; });
    source().on_closed([this](StreamId stream) { closed.push_back(stream); });
    p->retention->on_far([this](uint64_t first, uint64_t last) { far.add(first, last); });
  }
  void await_far() {
    options.wants_far = true;
    options.first_awaited = [](uint64_t from) { return from; };
  }
  /// Appends records with `events` lines of 100 bytes each; without lines they are markers.
  void append(const std::string& category, uint64_t records, uint64_t events = 1) {
    for (uint64_t i = 0; i < records; ++i) {
      event::Block b{.gap = events == 0, .category = category, .events = events, .accepted_at = p->loop.wall_now()};
      if (b.gap) b.kind = event::BlockKind::message;
      b.id = {NodeId{}, StreamId{1}, lines * 100, (lines + std::max<uint64_t>(events, 1)) * 100};
      std::string payload;
      for (uint64_t n = 0; n < events; ++n) payload += std::string(99, 'x') + "\n";
      b.payload = Slice(std::move(payload));
      p->log->append(Slice(event::encode(b)), events, b.accepted_at);
      if (!b.gap) sent[category].push_back(lines);
      lines += events;
    }
    p->committer.touch(*p->log);
    p->loop.run_posted();
  }
  void deliver(const port::Batch& batch) {
    uint64_t events = 0;
    for (const Unpacked& u : unpack(batch)) {
      if (u.block.gap) continue;
      const std::string& to = u.block.category;
      if ((refused.contains(to) || source().parked(to)) && source().park(batch.stream, u.first, u.last, u.encoded, to))
        continue;
      if (refused.contains(to)) {
        ASSERT_TRUE(source().take_back(batch.stream, batch.first));
        p->paused.insert(batch.stream);
        return;
      }
      const uint64_t line = u.block.id.first / 100;
      const auto [place, fresh] = places.try_emplace({batch.stream, u.last}, line);
      ASSERT_EQ(place->second, line) << "a position was used twice";
      if (fresh) arrived[to].push_back(line);
      ++events;
    }
    source().advanced(batch.stream, batch.last, events, 0);
    if (options.wants_far) source().far_advanced(batch.stream, batch.last);
  }
  void pull() {
    if (std::exchange(p->ready, false))
      while (const auto batch = port::batch_of(source().next(1000))) deliver(*batch);
    const auto c = source().counters();
    ASSERT_EQ(c.in, c.delivered + c.dropped + c.dead_lettered + c.queued);
    ASSERT_LE(c.delivered, c.in);
  }
  void run(Duration time = 4s) {
    for (; time > 0s; time -= 50ms) {
      pull();
      p->loop.advance(50ms);
    }
  }
  void accept() {
    refused.clear();
    for (const StreamId stream : std::exchange(p->paused, {})) source().resume(stream);
  }
  size_t folders() { return files.list("/data/spool")->size(); }
  void expect_all_delivered() {
    accept();
    run(8s);
    EXPECT_EQ(arrived, sent);
    EXPECT_EQ(source().counters().queued, 0u);
    EXPECT_EQ(folders(), 1u);
    EXPECT_TRUE(parked_logs(store, "r")->empty());
  }
};

struct ParkingTest : testing::Test, ParkingNode {};

TEST_F(ParkingTest, OtherEventsPassAndFreeTheirSpace) {
  start();
  const WallTime began = p->loop.wall_now();
  for (int i = 0; i < 10; ++i) {
    append("bad", 2);
    append("good", 100);
  }
  run();
  EXPECT_EQ(arrived["good"], sent["good"]);
  EXPECT_LT(files.used(), 16'000u);
  const StreamId stream = source().parked("bad").value().stream;
  start();
  EXPECT_EQ(source().open_streams().at(1).stream, stream);
  EXPECT_EQ(source().counters().queued, 20u);
  EXPECT_GE(source().counters().queued_bytes, 2000u);
  EXPECT_EQ(source().counters().oldest_unacked, began);
  EXPECT_EQ(options.book->total_done(), 1000u);
  EXPECT_TRUE(options.book->source.exact);
  EXPECT_FALSE(source().take_back(source().open_streams()[0].stream, 1));
  expect_all_delivered();
  EXPECT_EQ(closed, std::vector{stream});
  EXPECT_FALSE(source().parked("bad"));
}

TEST_F(ParkingTest, CutLinesKeepTheirOrderAndOutcomes) {
  start();
  append("c", 1, 4);
  const auto batch = port::batch_of(source().next(1000)).value();
  const Unpacked u = unpack(batch).at(0);
  const auto line = [&](size_t n) { return event::locate_lines(u.block, u.first, u.last, n * 100, 100).encoded; };
  for (const size_t n : {3u, 1u}) ASSERT_TRUE(source().park(batch.stream, u.first, u.last, line(n), "../a/#"));
  source().rejected(batch.stream, u.first, u.last, line(2), "no");
  source().advanced(batch.stream, batch.last, 1, 0);
  p->loop.advance(1s);
  const auto again = port::batch_of(source().next(1000)).value();
  const auto blocks = unpack(again);
  ASSERT_EQ(blocks.size(), 2u);
  EXPECT_EQ(blocks[0].encoded.view(), line(1).view());
  EXPECT_EQ(blocks[1].encoded.view(), line(3).view());
  source().rejected(again.stream, blocks[0].first, blocks[0].last, blocks[0].encoded, "no");
  source().expired(again.stream, blocks[1].first, blocks[1].last);
  source().advanced(again.stream, again.last, 0, 0);
  run();
  start();
  EXPECT_EQ(folders(), 1u);
  EXPECT_EQ(source().counters().delivered, 1u);
  EXPECT_EQ(source().counters().dead_lettered, 2u);
  EXPECT_EQ(source().counters().dropped_expired, 1u);
  EXPECT_EQ(dead.letters.size(), 2u);
  EXPECT_EQ(options.book->total(tally::Count::sent), 1u);
}

TEST_F(ParkingTest, FarAcknowledgementsWaitOnlyForParkedEventsAndTheirMarkers) {
  await_far();
  start();
  EXPECT_FALSE(source().publisher_waits());
  for (const char* category : {"good", "bad", "good"}) append(category, 1);
  for (const char* category : {"bad", "good"}) append(category, 1, 0);
  EXPECT_TRUE(source().publisher_waits());
  run();
  EXPECT_FALSE(source().publisher_waits());
  start();
  append("good", 1);
  run();
  EXPECT_EQ(far.missing(1, 7), (std::vector<link::Range>{{2, 3}, {4, 5}}));
  expect_all_delivered();
  EXPECT_TRUE(far.contains(1, 7));
}

TEST_F(ParkingTest, AFailedCopyDelaysPersistNowButNoStop) {
  start();
  append("bad", 5);
  files.fault = [](test::FileOp op, const std::string&) -> std::optional<Error> {
    return op == test::FileOp::write ? std::optional(fail(port::file_errors::no_space).error()) : std::nullopt;
  };
  pull();
  bool durable = false, stopped = false;
  source().persist_now([&] { durable = true; });
  run();
  source().stop([&] { stopped = true; });
  run();
  EXPECT_FALSE(durable);
  EXPECT_TRUE(stopped && !source().queues().writing());
  files.fault = {};
  start();
  pull();
  source().persist_now([&] { durable = true; });
  while (!durable) ASSERT_TRUE(p->loop.run_one());
  p.reset();
  files.cut_power();
  store.cut_power(random);
  start();
  EXPECT_EQ(source().main().settled(), 6u);
  expect_all_delivered();
}

TEST_F(ParkingTest, AFullDiskEmptiesWhenTheDestinationReturns) {
  start();
  append("bad", 2000);
  run();
  append("bad", 500);
  files.capacity = files.used() + 1000;
  run();
  EXPECT_EQ(source().counters().queued, 2500u);
  expect_all_delivered();
}

TEST(Parking, DropPoliciesApplyToTheSum) {
  for (const Overflow overflow : {Overflow::drop_oldest, Overflow::drop_newest}) {
    ParkingNode n;
    n.options.overflow = overflow;
    n.options.bytes_max = 30'000;
    n.refused = {"a", "b"};
    n.start();
    for (int i = 0; i < 60; ++i) {
      n.append(i % 2 ? "a" : "b", 20);
      n.run(500ms);
      ASSERT_LT(n.source().counters().queued_bytes, 36'000u);
    }
    n.accept();
    n.run();
    ASSERT_GT(n.places.size(), 100u);
    EXPECT_EQ(n.arrived["a"].back() == n.sent["a"].back(), overflow == Overflow::drop_oldest);
    EXPECT_EQ(n.arrived["a"].front() == n.sent["a"].front(), overflow == Overflow::drop_newest);
    EXPECT_EQ(n.source().counters().dropped_full, 1200 - n.places.size());
    EXPECT_EQ(n.options.book->total(tally::Count::spool_full), 1200 - n.places.size());
    EXPECT_EQ(n.folders(), 1u);
  }
}

TEST_F(ParkingTest, ACopyKeepsItsWaitingTime) {
  options.keep = 64s;
  start();
  append("bad", 3);
  p->loop.advance(40s);
  append("bad", 2);
  run(23s);
  EXPECT_EQ(source().counters().dropped_keep, 0u);
  run(5s);
  EXPECT_EQ(source().counters().dropped_keep, 3u);
  sent["bad"] = {3, 4};
  expect_all_delivered();
}

TEST_F(ParkingTest, AQueueEndsUnderSteadyTraffic) {
  start();
  append("bad", 50);
  run();
  accept();
  for (int i = 0; i < 100; ++i) {
    append("bad", 10);
    run(50ms);
  }
  EXPECT_EQ(folders(), 1u);
  expect_all_delivered();
}

TEST_F(ParkingTest, NewQueuesNeedPermissionAndHaveALimit) {
  start();
  append("c", ParkedQueues::kQueuesMax + 1);
  const auto batch = port::batch_of(source().next(1 << 20)).value();
  const auto blocks = unpack(batch);
  const auto park = [&](size_t i, size_t to) {
    return source().park(batch.stream, blocks[i].first, blocks[i].last, blocks[i].encoded, std::to_string(to));
  };
  for (size_t i = 0; i < blocks.size(); ++i) EXPECT_EQ(park(i, i), i < ParkedQueues::kQueuesMax);
  EXPECT_TRUE(park(ParkedQueues::kQueuesMax, 0));
}

/// The rows of the tables in parked_queues.h, and of may_close(). The main log has one event of the category "bad".
struct ParkingRules : ParkingTest {
  void SetUp() override {
    start();
    append("bad", 1);
    batch = port::batch_of(source().next(1000)).value();
  }
  bool park(const Slice& block, const std::string& to = "bad") {
    return source().park(batch.stream, batch.first, batch.last, block, to);
  }
  Slice block() const { return unpack(batch).at(0).encoded; }
  void pass() { source().advanced(batch.stream, batch.last, 0, 0); }
  const ParkedQueues::Queue& queue() const { return source().queues().all().front(); }
  /// Moves the event to its queue, and returns it from there.
  port::Batch moved() {
    EXPECT_TRUE(park(block()));
    pass();
    p->loop.advance(1s);
    return port::batch_of(source().next(1000)).value();
  }
  /// Cuts the power, and expects that the event arrives once. Returns true if the main log has delivered it.
  bool comes_from_main_after_a_crash() {
    p.reset();
    files.cut_power();
    store.cut_power(random);
    start();
    expect_all_delivered();
    EXPECT_EQ(places.size(), 1U);
    return !places.empty() && source().main().has(places.begin()->first.first);
  }
  port::Batch batch;
};

TEST_F(ParkingRules, AParkedBlockComesFromTheMainLogAfterACrash) {
  ASSERT_TRUE(park(block()));
  p->loop.advance(5s);
  EXPECT_EQ(folders(), 1U) << "it is not copied before the output has passed it";
  EXPECT_TRUE(comes_from_main_after_a_crash());
}

TEST_F(ParkingRules, APassedBlockComesFromTheMainLogAfterACrash) {
  ASSERT_TRUE(park(block()));
  pass();
  EXPECT_EQ(source().main().settled(), batch.first);
  EXPECT_TRUE(comes_from_main_after_a_crash());
}

TEST_F(ParkingRules, ASyncedBlockComesFromTheMainLogAfterACrash) {
  ASSERT_TRUE(park(block()));
  pass();
  source().persist_now([] {});
  while (source().main().settled() == batch.first) ASSERT_TRUE(p->loop.run_one());
  EXPECT_GT(queue().copied_bytes, 0U);
  EXPECT_FALSE(port::batch_of(source().next(1000)));
  EXPECT_TRUE(comes_from_main_after_a_crash());
}

TEST_F(ParkingRules, AMovedBlockComesFromItsQueueAfterACrash) {
  const StreamId stream = moved().stream;
  EXPECT_EQ(stream, queue().id());
  EXPECT_FALSE(comes_from_main_after_a_crash());
}

TEST_F(ParkingRules, ABlockWithoutAHeaderOrOfAQueueIsNotParked) {
  EXPECT_FALSE(park(Slice(std::string("\xff"))));
  EXPECT_TRUE(source().queues().all().empty());
  batch = moved();
  EXPECT_FALSE(park(block(), "other"));
  EXPECT_EQ(source().queues().all().size(), 1U);
}

TEST_F(ParkingRules, AGapIsNotCopiedAndCreatesNoQueue) {
  event::Block gap{.gap = true, .category = "bad"};
  gap.kind = event::BlockKind::message;
  gap.id = {NodeId{}, StreamId{1}, 100, 200};
  const Slice encoded(event::encode(gap));
  EXPECT_FALSE(park(encoded));
  ASSERT_TRUE(park(block()));
  EXPECT_TRUE(park(encoded));
  EXPECT_EQ(queue().pending_bytes, block().size());
}

TEST_F(ParkingRules, OnlyTheSharedQueueExceedsTheLimit) {
  for (size_t i = 0; i < ParkedQueues::kQueuesMax; ++i) ASSERT_TRUE(park(block(), std::to_string(i)));
  EXPECT_FALSE(park(block()));
  EXPECT_TRUE(park(block(), "#"));
}

TEST_F(ParkingRules, OnlyANewQueueNeedsTheReserve) {
  ASSERT_TRUE(park(block()));
  files.capacity = files.used() + 1;
  EXPECT_FALSE(park(block(), "other"));
  EXPECT_TRUE(park(block()));
}

TEST_F(ParkingRules, ANewQueueNeedsHalfOfTheReserve) {
  files.capacity = files.used() + 1;
  EXPECT_FALSE(park(block()));
  files.capacity = files.used() + 1'000'000;
  EXPECT_TRUE(park(block()));
}

TEST_F(ParkingRules, ABlockThatIsParkedTwiceArrivesOnce) {
  ASSERT_TRUE(park(block()));
  EXPECT_EQ(moved().events, 1U);
  EXPECT_EQ(source().counters().queued, 1U);
}

TEST_F(ParkingRules, AQueueStaysUntilItsDeliveryIsStored) {
  const port::Batch again = moved();
  store.fail_writes = true;
  source().advanced(again.stream, again.last, 1, 0);
  run();
  EXPECT_FALSE(queue().closing);
  store.fail_writes = false;
  run();
  EXPECT_EQ(folders(), 1U);
}

TEST_F(ParkingRules, AQueueStaysWhileAFarAcknowledgementWaitsForIt) {
  await_far();
  options.link = true;
  SetUp();
  const port::Batch again = moved();
  source().far_advanced(batch.stream, batch.last);
  source().advanced(again.stream, again.last, again.events, 0);
  run();
  EXPECT_EQ(folders(), 2U);
  EXPECT_FALSE(far.contains(batch.first, batch.first + 1));
  source().far_advanced(again.stream, again.last);
  run();
  EXPECT_EQ(folders(), 1U);
  EXPECT_TRUE(far.contains(batch.first, batch.first + 1));
}

TEST_F(ParkingRules, AQueueStaysUntilItsDeadLettersAreInAFile) {
  const port::Batch again = moved();
  dead.fails = true;
  source().rejected(again.stream, again.first, again.last, unpack(again).at(0).encoded, "no");
  source().advanced(again.stream, again.last, 0, 0);
  run();
  EXPECT_EQ(folders(), 2U);
  dead.fails = false;
  run();
  EXPECT_EQ(folders(), 1U);
  EXPECT_EQ(dead.letters.size(), 1U);
}

TEST_F(ParkingRules, ADamagedQueueStaysForItsRepair) {
  moved();
  p.reset();
  for (const std::string& path : files.paths())
    if (const size_t at = files.content(path).find("xxxx"); path.contains("~p") && at != std::string::npos)
      files.inode(path)->bytes[at] ^= 1;
  start();
  accept();
  run();
  EXPECT_EQ(source().counters().dropped_damaged, 1U);
  EXPECT_EQ(source().counters().queued, 0U);
  EXPECT_EQ(folders(), 2U);
}

struct ParkedBacklogTest : ParkingTest {
  void SetUp() override {
    start();
    append("bad", 45);
    run();
    ASSERT_EQ(p->log->stats().segments, 0u);
    p.reset();
  }
};

TEST_F(ParkedBacklogTest, IsReportedAndMovesWithItsTarget) {
  EXPECT_FALSE(drained(store, "r").value());
  EXPECT_EQ(find_orphans(files, store, "/data/spool", {}).value().at(0).records, 45u);
  hand_over(store, "r", "out", "new", "other").value();
  const std::string name = parked_logs(store, "r")->begin()->first;
  const LogReader reader = stored_backlogs({files, &store, name, "/data/spool/" + name}).value().at(0).reader;
  EXPECT_EQ(reader.route + "/" + reader.target, "other/new");
  options.target = "new";
  start();
  expect_all_delivered();
}

TEST_F(ParkedBacklogTest, MovesToATargetThatBeganBehindIt) {
  options.target = "new";
  start();
  EXPECT_EQ(source().counters().queued, 0u);
  hand_over(store, "r", "out", "new", {}).value();
  start();
  expect_all_delivered();
  EXPECT_EQ(source().counters().delivered, 45u);
}

TEST_F(ParkedBacklogTest, IsDroppedOnlyWithItsTarget) {
  remove_parked(files, store, "r", "/data/spool/r", "other").value();
  EXPECT_EQ(folders(), 2u);
  remove_parked(files, store, "r", "/data/spool/r", "out").value();
  EXPECT_EQ(folders(), 1u);
  EXPECT_TRUE(drained(store, "r").value());
}

TEST_F(ParkedBacklogTest, SurvivesTheLossOfTheStore) {
  port::WriteBatch wipe;
  store
      .scan("",
            [&](ByteView key, ByteView) {
              wipe.remove(std::string(key));
              return true;
            })
      .value();
  store.write(wipe, true).value();
  start();
  expect_all_delivered();
  EXPECT_EQ(source().counters().delivered, 45u);
}

TEST_F(ParkedBacklogTest, IsDeliveredToASinkOfThisNode) {
  start();
  const auto batch = port::batch_of(source().next(1 << 20)).value();
  const auto entries = source().advance_entries(batch.stream, batch.last, batch.events);
  run();
  EXPECT_EQ(folders(), 2u);
  store.write(entries, true).value();
  run();
  EXPECT_EQ(folders(), 1u);
  EXPECT_EQ(source().counters().delivered, 45u);
}

void run_with_faults(ParkingNode& n) {
  n.files.fault = [&n](test::FileOp op, const std::string&) -> std::optional<Error> {
    const bool writes = op == test::FileOp::write || op == test::FileOp::sync || op == test::FileOp::create;
    return writes && n.random.chance(0.1) ? std::optional(fail(port::file_errors::failed).error()) : std::nullopt;
  };
  n.store.before_write = [&n] {
    if (n.random.chance(0.03)) throw test::SimulatedCrash{};
    n.store.fail_writes = n.random.chance(0.1);
  };
  n.files.crash_at(1 + n.random.below(60));
  try {
    if (n.random.chance(0.3)) n.source().persist_now([] {});
    for (uint64_t i = n.random.below(8); i > 0; --i) n.p->loop.run_one();
    n.run(50ms * n.random.below(50));
  } catch (const test::SimulatedCrash&) {
    n.p.reset();
  }
  n.files.fault = {};
  n.files.no_crash();
  n.store.before_write = {};
  n.store.fail_writes = false;
  if (n.p) return;
  if (n.random.chance(0.5)) {
    n.files.cut_power();
    n.store.cut_power(n.random);
  }
  n.start();
  EXPECT_TRUE(n.options.book->source.exact);
}

TEST(Parking, CrashesAndDiskErrorsLoseAndRepeatNothing) {
  for (uint64_t seed = 1; seed <= 60 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    ParkingNode n(seed);
    n.await_far();
    n.start();
    for (int round = 0; round < 30; ++round) {
      // Each category is refused once, from its first event on. So a repeat has the position of the first delivery.
      if (round % 4 == 0) {
        n.accept();
        n.refused = {std::to_string(round / 4), std::to_string(round / 4 + 1)};
      }
      for (const int category : {round / 4, -1, round / 4 + 1})
        n.append(std::to_string(category), 1 + n.random.below(6));
      run_with_faults(n);
      link::RangeSet early = n.far;
      for (const auto& [place, line] : n.places) early.remove(line + 1, line + 2);
      ASSERT_LE(early.highest(), 1u);
    }
    n.start();  // repeats failed removals
    n.expect_all_delivered();
    EXPECT_EQ(n.source().counters().delivered, n.lines);
    EXPECT_EQ(n.options.book->total(tally::Count::sent), n.lines);
    EXPECT_TRUE(n.far.contains(1, n.lines + 1));
  }
}

}  // namespace
}  // namespace ph::spool
