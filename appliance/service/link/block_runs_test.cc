// The intake must give the same results for a frame that it cuts into runs as for the same blocks in one frame each.
#include "service/link/block_runs.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <map>
#include <tuple>

#include "base/log.h"
#include "codec/event/self_test.h"
#include "codec/link/parking.h"
#include "support/link_receiver.h"

namespace ph::relay {
namespace {

const NodeId kRunsSelf = Random(2).node_id();
const std::array kRunsSenders{Random(21).node_id(), Random(22).node_id()};

event::Block run_message(uint64_t number) {
  event::Block block{.kind = event::BlockKind::message, .category = "c", .events = 1};
  block.id = {kRunsSenders[0], StreamId{7}, number, number + 1};
  block.topic = "shops/a long level/" + std::to_string(number % 50);
  block.qos = 1;
  block.accepted_at = from_unix_ms(static_cast<int64_t>(5000 + number / 7));
  block.payload = Slice("payload " + std::to_string(number));
  return block;
}

/// Each block has one position.
Slice packed_of(std::span<const std::string> blocks) {
  std::string packed;
  for (const std::string& block : blocks) {
    put_varint(packed, 1);
    put_sized(packed, block);
  }
  return Slice(std::move(packed));
}

/// Returns the sizes of the runs, and 0 for a malformed block.
std::vector<size_t> run_sizes(const std::vector<std::string>& blocks) {
  std::vector<size_t> sizes;
  uint64_t end = 0;
  const auto add = [&](link::Range at, size_t size) {
    EXPECT_EQ(std::exchange(end, at.last), at.first);
    sizes.push_back(size);
  };
  BlockRuns().cut(
      packed_of(blocks), {0, blocks.size()}, [&](const BlockRun& run) { add(run.at, run.size()); },
      [&](link::Range at, const Error&) { add(at, 0); });
  EXPECT_EQ(end, blocks.size());
  return sizes;
}

TEST(BlockRuns, only_another_head_or_a_limit_ends_a_run) {
  const auto with = [](const auto& change) {
    std::vector<std::string> blocks;
    for (uint64_t i = 0; i < 5; ++i) {
      event::Block block = run_message(i);
      if (i == 2) change(block);
      blocks.push_back(event::encode(block));
    }
    return run_sizes(blocks);
  };
  const std::vector<size_t> whole{5}, cut{2, 1, 2};
  EXPECT_EQ(with([](event::Block& b) { b.file = "another client"; }), whole);
  EXPECT_EQ(with([](event::Block& b) { b.retain = true, b.stamp = {3, 4}; }), whole);
  EXPECT_EQ(with([](event::Block& b) { b.category = "d"; }), cut);
  EXPECT_EQ(with([](event::Block& b) { b.id.origin = kRunsSelf; }), cut);
  EXPECT_EQ(with([](event::Block& b) { b.id.stream = {9}; }), cut);
  EXPECT_EQ(with([](event::Block& b) { ++b.id.first, ++b.id.last; }), cut);
  EXPECT_EQ(with([](event::Block& b) { b.hops = {"site"}; }), cut);
  EXPECT_EQ(with([](event::Block& b) { b.node_name = "n"; }), cut);
  EXPECT_EQ(with([](event::Block& b) { b.gap = true, b.payload = {}; }), cut);
  EXPECT_EQ(with([](event::Block& b) { b.payload = Slice(std::string(BlockRuns::kBytesMax, 'x')); }), cut);
  EXPECT_THAT(with([](event::Block& b) { b.events = 2; }), testing::ElementsAre(2, 0, 2));
  std::vector<std::string> many;
  for (uint64_t i = 0; i < BlockRuns::kBlocksMax + 1; ++i) many.push_back(event::encode(run_message(i)));
  EXPECT_THAT(run_sizes(many), testing::ElementsAre(BlockRuns::kBlocksMax, 1));
}

struct RunsSetup {
  bool tls = false;
  bool trusted = false;
  bool filters = false;
  bool parks = false;
  bool wants_far = false;
  bool spare = false;
};

struct RunsSender : IntakeClient {
  void acknowledge(StreamId, const link::Ack& ack) override {
    for (const link::Span& span : ack.accepted) accepted.add(span.first, span.last);
    for (const link::Span& span : ack.far) far.add(span.first, span.last);
    for (const link::Reject& reject : ack.rejects)
      for (uint64_t at = reject.first; at < reject.last; ++at) rejects[at] = reject.reason;
  }
  void hold(StreamId, std::string_view reason) override { ADD_FAILURE() << reason; }
  void release(StreamId) override {}
  void consumed(uint64_t) override {}

  link::RangeSet accepted, far;
  std::map<uint64_t, std::string> rejects;
};

/// An intake with one route and two senders, which records what it tells the path audit.
struct RunsReceiver : port::TallySink {
  explicit RunsReceiver(const RunsSetup& with) : setup(with) {
    files.make_directories("/far").value();
    log = spool::SegmentLog::open({.name = "r", .directory = "/far/r"}, files, store, loop.random()).value();
    seen.load().value();
    IntakeOptions options{.self = kRunsSelf, .site = "fra", .routes = {{.name = "r", .log = log.get()}}};
    options.route_of = [](std::string_view) { return 0; };
    options.seen = &seen;
    options.tallies = this;
    if (setup.tls) {
      PeerRule rule{.name = "*", .categories = {"c", "d"}, .topics = {"shops/#", "own/{node}/#"}};
      if (setup.trusted) rule.relays = {"*"};
      options.peers = &peers.emplace(std::vector{rule}, loop, store, committer);
      for (size_t i = 0; i < senders.size(); ++i)
        EXPECT_EQ(peers->refusal(kRunsSenders[i], {.encrypted = true,
                                                   .certificate_name = "node-" + std::to_string(i),
                                                   .certificate_role = port::CertificateRole::node}),
                  "");
    }
    if (setup.filters) {
      settings::Settings settings;
      settings::Route& route = settings.routes.emplace_back();
      route.name = "r";
      route.drop_scope = settings::DropScope::all;
      route.filters = {{.drop = "3$"}, {.mask = "1[0-4]"}};
      filters = EntryFilters::open(settings, store).value();
      options.filters = filters.get();
    }
    if (setup.parks)
      for (const auto& sender : senders)
        sender->parks.emplace().replace(
            {StreamId{1}, {"denied", "d/shops/a long level/7", std::string(link::kOtherTopics)}});
    intake = std::make_unique<Intake>(std::move(options), loop, store, committer, nullptr);
    intake->load().value();
  }

  static link::StreamKey key_of(size_t sender) { return {kRunsSenders[sender], 1, StreamId{1}}; }
  void send(size_t sender, uint64_t first, std::span<const std::string> blocks) {
    const link::Events events{.stream = StreamId{1},
                              .first = first,
                              .last = first + blocks.size(),
                              .wants_far = setup.wants_far,
                              .packed = packed_of(blocks),
                              .spare = setup.spare};
    intake->attach(key_of(sender), senders[sender]);
    EXPECT_TRUE(intake->take(key_of(sender), "shop", events, 1, senders[sender], {}));
  }
  void settle() {
    for (int i = 0; i < 5; ++i) loop.advance(std::chrono::milliseconds(50));
  }
  /// Without the marked events that follow duplicates, of which consecutive ones in a frame share one.
  std::vector<std::string> records() const {
    std::vector<std::string> out;
    for (const auto cursor = log->read_from(log->first_sequence()); const auto record = cursor->next().value();)
      if (!event::is_self_test(event::decode(record->block).value())) out.emplace_back(record->block.view());
    return out;
  }
  std::map<std::string, std::string> stored_marks() {
    std::map<std::string, std::string> out;
    store.scan("d/p/", [&](ByteView key, ByteView value) { return out.emplace(key, value).second; }).value();
    return out;
  }

  std::string onward() const override { return {}; }
  void arrived(const event::Block& block, uint64_t events, Arrival arrival) override {
    auto& [count, end, latest] = audit[{block.id.origin.hex(), block.id.stream.value, block.category, arrival}];
    count += events;
    end = std::max(end, block.id.last);
    latest = std::max(latest, to_unix_ms(block.accepted_at));
    ++audit_calls;
  }
  void adopting(const NodeId&, const event::Block&) override {}
  bool take(const NodeId&, const std::string&, ByteView, const Permits&, const IsSender&) override { return true; }

  const RunsSetup setup;
  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryFiles files;
  test::MemoryStore store;
  commit::Committer committer{loop, disk, store};
  std::unique_ptr<spool::SegmentLog> log;
  SeenEvents seen{loop, store, committer};
  std::optional<Peers> peers;
  std::unique_ptr<EntryFilters> filters;
  std::array<std::shared_ptr<RunsSender>, 2> senders{std::make_shared<RunsSender>(), std::make_shared<RunsSender>()};
  std::unique_ptr<Intake> intake;
  std::map<std::tuple<std::string, uint64_t, std::string, Arrival>, std::tuple<uint64_t, uint64_t, int64_t>> audit;
  size_t audit_calls = 0;
};

/// Appends consecutive messages with one head, and a few odd ones among them. Their ids lie around the end of a page of
/// marks, and often overlap those of earlier calls.
void add_stretch(Random& random, std::vector<std::string>& to) {
  const uint64_t first = 3800 + random.below(500), shape = random.below(12);
  const bool has_other_history = random.chance(0.1);
  for (uint64_t number = first, end = first + 1 + random.below(90); number < end; ++number) {
    event::Block block = run_message(number);
    block.file = "a user and a long client id " + std::to_string(number % 50);
    if (has_other_history) block.payload = Slice("other " + std::to_string(number));
    if (number % 5 == 0) block.retain = true, block.stamp = {number, 4};
    if (number % 11 == 0) block.topic = "own/node-0/t";
    if (number % 61 == 0) block.topic = "denied/topic";
    if (shape == 0) block.id.origin = kRunsSelf;
    if (shape == 1) block.category = "denied";
    if (shape == 2) block.category = ".invalid";
    if (shape == 3 || shape == 4) block.category = "d";
    if (shape == 5) block.hops = {"site", "/" + std::string(event::kPassedNodesMax * event::NodeMark::kSize, '0')};
    if (shape == 6) block.id.origin = kRunsSenders[1], block.node_name = "a name of its own choice";
    if (random.chance(0.01)) block.gap = true, block.payload = {}, block.topic = "expired";
    if (random.chance(0.01)) block.events = 2;  // malformed, unless it is a gap
    to.push_back(event::encode(block));
  }
}

TEST(BlockRuns, a_frame_gives_the_same_results_as_one_frame_for_each_block) {
  log_configure(LogLevel::off, false);
  using C = IntakeCounters;
  constexpr std::array kCases{&C::events, &C::duplicates, &C::rejected, &C::looped, &C::gaps};
  IntakeCounters sum;
  size_t calls_in_runs = 0, calls_one_by_one = 0;
  for (uint64_t seed = 0; seed < 128; ++seed) {
    SCOPED_TRACE(seed);
    const auto bit = [seed](unsigned n) { return (seed >> n & 1) != 0; };
    const RunsSetup setup{bit(0), bit(1), bit(2) && bit(6), bit(3), bit(4), bit(4) && bit(5)};
    RunsReceiver in_runs(setup), one_by_one(setup);
    Random random(seed);
    std::array<std::vector<std::string>, 2> streams;
    for (std::vector<std::string>& stream : streams)
      while (stream.size() < 400) add_stretch(random, stream);
    for (int frame = 0; frame < 10; ++frame) {  // they overlap, and leave holes
      const size_t sender = random.below(2), first = random.below(350);
      const auto rest = std::span(streams[sender]).subspan(first);
      const auto blocks = rest.first(1 + random.below(std::min<size_t>(rest.size(), 150)));
      in_runs.send(sender, first, blocks);
      for (size_t i = 0; i < blocks.size(); ++i) one_by_one.send(sender, first + i, blocks.subspan(i, 1));
      in_runs.settle();
      one_by_one.settle();
    }
    ASSERT_EQ(in_runs.records(), one_by_one.records());
    ASSERT_EQ(in_runs.stored_marks(), one_by_one.stored_marks());
    const IntakeCounters& counted = in_runs.intake->counters();
    ASSERT_EQ(encode_counters(counted), encode_counters(one_by_one.intake->counters()));
    ASSERT_EQ(in_runs.intake->adopted(), one_by_one.intake->adopted());
    ASSERT_EQ(in_runs.audit, one_by_one.audit);
    if (setup.filters) {
      ASSERT_EQ(in_runs.filters->dropped(0), one_by_one.filters->dropped(0));
    }
    for (size_t i = 0; i < streams.size(); ++i) {
      const RunsSender &a = *in_runs.senders[i], &b = *one_by_one.senders[i];
      ASSERT_EQ(a.rejects, b.rejects);
      ASSERT_EQ(a.accepted.list(), b.accepted.list());
      ASSERT_EQ(a.far.list(), b.far.list());
      const link::StreamKey key = RunsReceiver::key_of(i);
      ASSERT_EQ(in_runs.intake->resume(key, 0, {}).owed, one_by_one.intake->resume(key, 0, {}).owed);
    }
    for (const auto member : kCases) sum.*member += counted.*member;
    calls_in_runs += in_runs.audit_calls;
    calls_one_by_one += one_by_one.audit_calls;
  }
  for (const auto member : kCases) EXPECT_GT(sum.*member, 100U);
  EXPECT_LT(calls_in_runs, calls_one_by_one * 2 / 3);
}

}  // namespace
}  // namespace ph::relay
