#include "service/tally/path_audit.h"

#include <gtest/gtest.h>

#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace ph::tally {
namespace {

using Permit = port::TallySink::Permit;

port::TallySink::Permits answers(Permit permit) {
  return [permit](const NodeId&, std::string_view, std::string_view) { return permit; };
}

/// A node with the upstream "up", and with files.
struct AuditedNode {
  AuditedNode(test::ManualLoop& shared, char name) : loop(shared), id(*NodeId::from_bytes(std::string(16, name))) {
    open();
  }
  void open() {
    loop.run_posted();
    audit.reset();
    books.emplace(id, loop, committer);
    books->load(store).value();
    sent = &books->book(Book::Kind::files, "all", "up");
    const auto targets_of = [this](std::string_view) -> const RouteTargets& { return targets; };
    const auto sign_of = [this](ByteView, const std::string&) { return Sign{.at = std::min(loop.now(), silent_from)}; };
    audit = PathAudit::open({*books,
                             loop,
                             store,
                             committer,
                             "node",
                             {{"up", {"dc:1"}}},
                             {},
                             targets_of,
                             1,
                             sign_of,
                             [] { return std::map<std::string, uint64_t>(); }})
                .value();
    audit->start([] {});
  }

  test::ManualLoop& loop;
  NodeId id;
  test::ManualDisk disk{loop};
  test::MemoryStore store;
  commit::Committer committer{loop, disk, store};
  RouteTargets targets{.here = {"files"}, .files = true};
  std::optional<Books> books;
  Instant silent_from = Instant::max();
  Book* sent = nullptr;
  std::unique_ptr<PathAudit> audit;
};

bool nobody(const NodeId&) {
  return false;
}

struct PathAuditTest : testing::Test {
  PathAuditTest() { connect(); }
  void connect() { edge.audit->outbox("up").connected("dc:1", {.node = dc.id, .features = link::features::tally}); }
  void send(const std::string& category, uint64_t events) {
    edge.sent->entry(edge.id.bytes(), category)->add(Count::sent, events);
  }
  void arrive(const std::string& category, uint64_t events) {
    dc.audit->arrived({.category = category, .id = {edge.id}, .accepted_at = loop.wall_now()}, events,
                      PathAudit::Arrival::stored);
  }
  /// Returns the bytes of the tallies.
  size_t pass(int seconds) {
    size_t bytes = 0;
    for (int second = 0; second < seconds; ++second) {
      loop.advance(1s);
      while (const auto tally = edge.audit->outbox("up").next("dc:1")) {
        bytes += tally->size();
        dc.audit->take(edge.id, "edge", *tally, answers(Permit::granted), nobody);
      }
    }
    return bytes;
  }
  Row row(const std::string& category) const {
    return dc.audit->auditor().rows().at(std::string(edge.id.bytes()) + category);
  }

  test::ManualLoop loop;
  AuditedNode edge{loop, 'e'}, dc{loop, 'd'};
};

TEST_F(PathAuditTest, a_steady_flow_costs_one_tally_in_an_interval_and_a_quiet_one_nothing) {
  size_t bytes = 0;
  for (int second = 0; second < 500; ++second) {
    send("orders", 10);
    arrive("orders", 10);
    bytes += pass(1);
  }
  EXPECT_LT(bytes, 200U * (500s / Outbox::kInterval));
  pass(60);
  EXPECT_EQ(std::pair(row("orders").state, row("orders").arrived), std::pair(State::complete, uint64_t{5000}));
  const auto syncs = edge.store.syncs + dc.store.syncs;
  EXPECT_EQ(pass(3600), 0U);
  EXPECT_EQ(edge.store.syncs + dc.store.syncs, syncs);
}

TEST_F(PathAuditTest, signs_of_life_vouch_for_a_quiet_flow) {
  send("orders", 1);
  arrive("orders", 1);
  pass(3600);
  EXPECT_GT(row("orders").until_ms, dc.books->now_ms() - 30'000);
  dc.silent_from = loop.now();
  pass(130);
  EXPECT_EQ(row("orders").state, State::stale);
  dc.silent_from = Instant::max();
  pass(5);
  EXPECT_EQ(row("orders").state, State::stale) << "a tally may still follow the first sign";
  pass(5);
  EXPECT_EQ(row("orders").state, State::complete);
}

TEST_F(PathAuditTest, events_of_a_failed_commit_have_not_arrived) {
  struct FullDisk : commit::Participant {
    void begin(port::WriteBatch&) override {}
    Result<> flush() override { return fail("test.full", "disk"); }
    void finished(const Result<>&) override {}
  } disk;
  arrive("orders", 7);
  dc.committer.touch(disk);
  loop.run_posted();
  arrive("orders", 5);
  send("orders", 7);
  dc.open();
  pass(3);
  EXPECT_EQ(row("orders").missing, 2U);
}

TEST_F(PathAuditTest, a_tally_needs_its_sender_and_the_rights_of_its_events) {
  send("orders", 1);
  loop.advance(1s);
  const std::string tally = edge.audit->outbox("up").next("dc:1").value();
  EXPECT_FALSE(dc.audit->take(NodeId(), "other", tally, answers(Permit::granted), nobody));
  EXPECT_FALSE(dc.audit->take(edge.id, "edge", tally, answers(Permit::denied), nobody));
  EXPECT_TRUE(dc.books->flows().empty());
}

TEST_F(PathAuditTest, a_flow_that_had_no_room_raises_no_false_alarm_when_it_gets_some) {
  for (size_t n = 0; n < Books::kFlowsOfOriginMax; ++n) arrive(std::to_string(n), 1);
  arrive("orders", 9);
  send("orders", 9);
  EXPECT_EQ(dc.books->refused(), 1U);
  dc.open();
  EXPECT_EQ(dc.books->flows().size(), Books::kFlowsOfOriginMax / 2);
  pass(3);
  EXPECT_EQ(std::pair(row("orders").missing, row("orders").unknown), std::pair(uint64_t{0}, uint64_t{9}));
}

}  // namespace
}  // namespace ph::tally
