// The relay room over an in-memory network, file system and store: a source, an upstream, a link server, an intake and
// the real files sink and segment log behind it.
#include <gtest/gtest.h>

#include <deque>
#include <map>

#include "service/events/files_target.h"
#include "service/events/mqtt_target.h"
#include "service/events/packed.h"
#include "service/events/tap.h"
#include "service/link/link_server.h"
#include "service/link/upstream.h"
#include "store/spool/log_source.h"
#include "support/manual_loop.h"
#include "support/memory_files.h"
#include "support/memory_network.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

/// Returns lines of one category, one per block, and records all calls.
class LineSource : public port::EventSource {
 public:
  LineSource(NodeId node, std::string category, bool wants = false)
      : node_(node), category_(std::move(category)), far_wanted_(wants) {}

  void add(const std::string& line) {
    lines_.push_back(line + "\n");
    if (ready_) ready_();
  }
  const std::string& route() const override { return route_; }
  const std::string& target() const override { return target_; }
  bool wants_far() const override { return far_wanted_; }
  std::vector<port::OpenStream> open_streams() override { return open; }
  port::Pulled next(size_t) override {
    if (next_ == lines_.size()) return port::Empty{};
    const std::string& line = lines_[next_++];
    event::Block block;
    block.category = category_;
    block.id = {node_, stream, position_, position_ + line.size()};
    block.events = 1;
    block.payload = Slice(line);
    std::string packed;
    put_varint(packed, line.size());
    put_sized(packed, event::encode(block));
    port::Batch batch{stream, position_, position_ + line.size(), 1, Slice(std::move(packed))};
    position_ += line.size();
    return batch;
  }
  void on_ready(port::Task ready) override { ready_ = std::move(ready); }
  void will_use(StreamId, const std::string& receiver, port::Task durable) override {
    used.push_back(receiver);
    durable();
  }
  void advanced(StreamId, uint64_t to, uint64_t events, uint64_t duplicates) override {
    settled = to;
    delivered += events;
    duplicate += duplicates;
  }
  port::WriteBatch advance_entries(StreamId, uint64_t to, uint64_t events) override {
    settled = to;
    delivered += events;
    port::WriteBatch b;
    b.put("cursor", std::to_string(to));
    return b;
  }
  void far_advanced(StreamId, uint64_t to) override { far = to; }
  void rejected(StreamId, uint64_t, uint64_t, Slice, const std::string& reason) override { rejects.push_back(reason); }
  void rerouted_unasked(uint64_t, port::Task durable) override { durable(); }
  void renew(StreamId) override { ++renewed; }
  void on_closed(std::move_only_function<void(StreamId)> c) override { closed = std::move(c); }
  port::TargetCounters counters() const override { return {}; }
  /// As after a restart: hands out everything from the start again.
  void rewind() {
    next_ = 0;
    position_ = 0;
  }

  StreamId stream{4711};
  std::vector<port::OpenStream> open;
  std::vector<std::string> used, rejects;
  uint64_t settled = 0, delivered = 0, duplicate = 0, far = 0;
  int renewed = 0;
  std::move_only_function<void(StreamId)> closed;

 private:
  NodeId node_;
  std::string category_;
  bool far_wanted_;
  std::string route_ = "default", target_ = "fra";
  std::vector<std::string> lines_;
  size_t next_ = 0;
  uint64_t position_ = 0;
  port::Task ready_;
};

const NodeId kEdge = Random(1).node_id();
const NodeId kFar = Random(2).node_id();
const port::Endpoint kAt{"127.0.0.1", 3706};

struct RelayTest : testing::Test {
  std::deque<LineSource> sources;  // must outlive the upstreams
  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryFiles files;
  test::MemoryStore store;
  test::MemoryFabric fabric;
  test::MemoryNetwork network{fabric, loop};
  std::unique_ptr<commit::DiskReserve> reserve;
  uint64_t reserve_bytes = 0;  // 0: none
  std::unique_ptr<commit::Committer> committer;
  std::unique_ptr<chunk::FilesSink> sink;
  std::unique_ptr<spool::SegmentLog> log;
  std::unique_ptr<Intake> intake;
  std::unique_ptr<LinkServer> server;
  std::unique_ptr<Upstream> upstream;
  bool full = false;
  uint64_t full_from = UINT64_MAX;  // bytes
  std::optional<uint64_t> quota;    // of all received files

  void start_receiver(bool with_log = false) {
    files.make_directories("/far").value();
    if (reserve_bytes > 0) reserve = std::make_unique<commit::DiskReserve>(loop, files, "/far", reserve_bytes);
    committer = std::make_unique<commit::Committer>(loop, disk, store, reserve.get());
    chunk::FilesSinkOptions options;
    options.reserve = reserve.get();
    options.dir = "/far/events";
    options.state_directory = "/far/state";
    if (quota) options.quota = Bytes{*quota};
    sink = chunk::FilesSink::open(options, loop, files, store, *committer).value();
    if (with_log)
      log = spool::SegmentLog::open({.name = "default", .directory = "/far/spool", .reserve = reserve.get()}, files,
                                    store, loop.random())
                .value();
    IntakeOptions intake_options{.self = kFar, .site = "fra", .routes = {}, .route_of = {}};
    intake_options.routes.push_back({"default", log.get(), [this] {
                                       return full || (log && log->pending_bytes() + log->end_byte() >= full_from);
                                     }});
    intake_options.route_of = [](std::string_view) { return 0; };
    if (reserve) intake_options.room = [this] { return reserve->room(); };
    intake = std::make_unique<Intake>(std::move(intake_options), loop, store, *committer, sink.get());
    intake->load().value();
    server = std::make_unique<LinkServer>(
        LinkServerOptions{.bind = kAt, .tls = nullptr, .self = kFar, .name = "far", .site = "fra", .incarnation = 9},
        loop, network, *intake, nullptr);
    server->start().value();
  }
  void stop_receiver() {
    server.reset();
    intake.reset();
    sink.reset();
    log.reset();
    committer.reset();
  }
  void start_upstream(LineSource& source) { start_upstream(std::vector<port::EventSource*>{&source}); }
  void start_upstream(std::vector<port::EventSource*> from) {
    UpstreamOptions options{.name = "fra", .addresses = {{kAt, 1}}, .tls = nullptr, .server_name = {}};
    options.self = kEdge;
    options.node_name = "edge";
    options.site = "ams";
    upstream = std::make_unique<Upstream>(std::move(options), loop, network, std::move(from));
    upstream->start();
  }
  void settle(Duration by = 2s) {
    for (int i = 0; i < 20; ++i) loop.advance(by / 20);
  }
  std::string far_lines(const std::string& category) {
    std::string all;
    for (const std::string& path : files.paths())
      if (path.starts_with("/far/events/" + category + "/" + category + "-")) all += files.content(path);
    return all;
  }
};

}  // namespace

TEST(IntakeCounters, are_stored_in_a_fixed_order) {
  const IntakeCounters counters{1, 300, 3, 4, 5, 6, 7, 8, 9};
  EXPECT_EQ(encode_counters(counters), std::string("\1\1\xAC\2\3\4\5\6\7\10\11", 11));
}

TEST_F(RelayTest, lines_arrive_once_and_the_source_is_told) {
  start_receiver();
  LineSource& source = sources.emplace_back(kEdge, "clicks");
  for (int i = 0; i < 100; ++i) source.add("line " + std::to_string(i));
  start_upstream(source);
  settle();
  std::string want;
  for (int i = 0; i < 100; ++i) want += "line " + std::to_string(i) + "\n";
  EXPECT_EQ(far_lines("clicks"), want);
  EXPECT_EQ(source.delivered, 100u);
  EXPECT_EQ(source.settled, want.size());
  EXPECT_EQ(source.used, std::vector<std::string>{kAt.to_string()});
  EXPECT_EQ(intake->counters().events, 100u);
  EXPECT_EQ(intake->direct_counters()["default"].events, 100u);
}

TEST_F(RelayTest, an_upstream_that_finishes_is_told_of_what_is_in_flight_and_sends_no_more) {
  start_receiver();
  LineSource& source = sources.emplace_back(kEdge, "clicks");
  source.add("one");
  start_upstream(source);
  disk.hold();
  settle();
  ASSERT_FALSE(upstream->drained());
  upstream->finish();
  source.add("two");
  disk.release();
  settle();
  EXPECT_TRUE(upstream->drained());
  EXPECT_EQ(source.delivered, 1u);
  settle();
  EXPECT_EQ(far_lines("clicks"), "one\n");
  upstream.reset();
  start_upstream(source);
  settle();
  EXPECT_EQ(far_lines("clicks"), "one\ntwo\n");
  EXPECT_EQ(intake->counters().duplicates, 0u);
}

TEST_F(RelayTest, a_sender_that_forgot_its_cursor_repeats_nothing) {
  start_receiver();
  LineSource& source = sources.emplace_back(kEdge, "clicks");
  for (int i = 0; i < 10; ++i) source.add(std::to_string(i));
  start_upstream(source);
  settle();
  upstream.reset();
  source.rewind();
  source.delivered = 0;
  source.open = {{source.stream, 0, 0, UINT64_MAX, {kAt.to_string()}}};
  source.add("new");
  start_upstream(source);
  settle();
  EXPECT_EQ(far_lines("clicks"), "0\n1\n2\n3\n4\n5\n6\n7\n8\n9\nnew\n");
  EXPECT_EQ(source.delivered, 11u);
  EXPECT_EQ(source.duplicate, 10u);
}

TEST_F(RelayTest, a_receiver_that_restarts_gets_the_rest_once) {
  start_receiver();
  LineSource& source = sources.emplace_back(kEdge, "clicks");
  for (int i = 0; i < 50; ++i) source.add(std::to_string(i));
  start_upstream(source);
  for (int i = 0; i < 7; ++i) loop.run_posted();
  stop_receiver();
  settle();
  for (int i = 50; i < 60; ++i) source.add(std::to_string(i));
  start_receiver();
  settle(20s);
  std::string want;
  for (int i = 0; i < 60; ++i) want += std::to_string(i) + "\n";
  EXPECT_EQ(far_lines("clicks"), want);
  EXPECT_EQ(source.delivered, 60u);
}

TEST_F(RelayTest, a_bad_category_is_rejected_and_the_rest_goes_on) {
  start_receiver();
  LineSource& bad = sources.emplace_back(kEdge, "../evil");
  bad.add("x");
  start_upstream(bad);
  settle();
  ASSERT_EQ(bad.rejects.size(), 1u);
  EXPECT_EQ(bad.delivered, 0u);
  EXPECT_EQ(bad.settled, 2u);
  EXPECT_EQ(intake->counters().rejected, 1u);
  for (const std::string& path : files.paths()) EXPECT_EQ(path.find("evil"), std::string::npos) << path;
}

TEST_F(RelayTest, a_full_disk_holds_the_stream_and_lets_it_go_when_there_is_room) {
  start_receiver();
  files.capacity = files.used() + 50;
  LineSource& source = sources.emplace_back(kEdge, "clicks");
  for (int i = 0; i < 100; ++i) source.add("a line of thirty bytes, or so " + std::to_string(i));
  start_upstream(source);
  settle(5s);
  EXPECT_LT(source.delivered, 100u);
  EXPECT_FALSE(sink->stats().alarm.empty());
  files.capacity = UINT64_MAX;
  settle(5s);
  EXPECT_EQ(source.delivered, 100u);
  EXPECT_EQ(count_newlines(far_lines("clicks")), 100u);
  EXPECT_TRUE(sink->stats().alarm.empty());
}

/// Another process fills the disk and frees it again: no group is tried over and over, nothing is lost or doubled.
TEST_F(RelayTest, intake_stops_at_the_reserve_and_goes_on_by_itself) {
  for (bool with_log : {false, true}) {
    SCOPED_TRACE(with_log);
    reserve_bytes = 10'000;
    files.capacity = 1'000'000;
    files.append("/ballast", "");
    start_receiver(with_log);
    auto ballast = files.inode("/ballast");
    LineSource& source = sources.emplace_back(kEdge, "clicks");
    source.stream = StreamId{with_log ? 2u : 1u};
    source.add("one");
    start_upstream(source);
    settle();
    EXPECT_EQ(source.delivered, 1u);
    ballast->bytes.resize(files.capacity - files.used() - 9'000);
    const uint64_t writes = files.operations;
    for (int i = 0; i < 20; ++i) source.add("line " + std::to_string(i));
    settle(10s);
    EXPECT_EQ(source.delivered, 1u);
    EXPECT_EQ(intake->sessions().held_streams(), 1u);
    EXPECT_EQ(reserve->refusals(), 0u) << "held before it costs a commit";
    EXPECT_FALSE(committer->trouble());
    EXPECT_LE(files.operations - writes, 3u) << "a rotation at most";
    ballast->bytes.clear();
    settle(2s);
    EXPECT_EQ(source.delivered, 21u);
    EXPECT_EQ(intake->counters().events, with_log ? 42u : 21u) << "of both rounds";
    EXPECT_EQ(intake->counters().duplicates, 0u);
    upstream.reset();
    stop_receiver();
  }
}

TEST_F(RelayTest, the_files_target_waits_at_the_reserve) {
  reserve_bytes = 10'000;
  files.capacity = 1'000'000;
  files.append("/ballast", std::string(989'000, 'x'));
  start_receiver();
  LineSource& source = sources.emplace_back(kEdge, "clicks");
  source.add("one");
  FilesTarget target(source, *sink, *committer, loop);
  target.start();
  loop.run_posted();
  EXPECT_EQ(far_lines("clicks"), "one\n");
  files.inode("/ballast")->bytes.resize(991'000);
  loop.advance(1s);
  source.add("two");
  settle(5s);
  EXPECT_EQ(far_lines("clicks"), "one\n");
  EXPECT_FALSE(committer->trouble());
  files.inode("/ballast")->bytes.clear();
  settle(2s);
  EXPECT_EQ(far_lines("clicks"), "one\ntwo\n");
}

TEST_F(RelayTest, something_in_a_categorys_place_holds_its_streams_alone_until_it_is_gone) {
  start_receiver();
  files.append("/far/events/clicks", "a stray file");
  LineSource& blocked = sources.emplace_back(kEdge, "clicks");
  LineSource& other = sources.emplace_back(kEdge, "other");
  other.stream = StreamId{4712};
  blocked.add("one");
  other.add("two");
  start_upstream(std::vector<port::EventSource*>{&blocked, &other});
  settle(5s);
  EXPECT_TRUE(blocked.rejects.empty());
  EXPECT_EQ(blocked.settled, 0u);
  EXPECT_EQ(intake->sessions().held_streams(), 1u);
  other.add("three");
  settle();
  EXPECT_EQ(other.delivered, 2u);
  EXPECT_EQ(far_lines("other"), "two\nthree\n");
  files.unlink("/far/events/clicks").value();
  settle(3s);
  EXPECT_EQ(blocked.delivered, 1u);
  EXPECT_EQ(far_lines("clicks"), "one\n");
  EXPECT_EQ(intake->sessions().held_streams(), 0u);
  EXPECT_EQ(intake->counters().rejected, 0u);
}

/// Streams that are held are not read again before they may go on, and never keep the others from their turn.
TEST_F(RelayTest, the_files_target_gets_to_everybody_however_much_is_held) {
  constexpr size_t kLanes = 7;
  struct Lanes : LineSource {
    using LineSource::LineSource;
    port::Pulled next(size_t room) override {
      for (size_t i = 0; i < kLanes; ++i) {
        if (held.contains(i) || done.contains(i)) continue;
        const bool greedy = i + 1 < kLanes;
        event::Block block;
        block.category = greedy ? "greedy" + std::to_string(i) : "modest";
        std::string text(greedy ? FilesTarget::kGroupBytes / 2 - 100 : 10, 'x');
        text.back() = '\n';
        if (text.size() > room) return port::Empty{};
        block.id = {kEdge, StreamId{i}, 0, text.size()};
        block.events = 1;
        std::string packed;
        put_varint(packed, text.size());
        const size_t end = text.size();
        block.payload = Slice(std::move(text));
        put_sized(packed, event::encode(block));
        ++read[i];
        done.insert(i);
        return port::Batch{StreamId{i}, 0, end, 1, Slice(std::move(packed))};
      }
      return port::Empty{};
    }
    bool take_back(StreamId lane, uint64_t) override {
      held.insert(lane.value);
      done.erase(lane.value);
      return true;
    }
    void resume(StreamId lane) override { held.erase(lane.value); }
    std::set<size_t> held, done;
    std::map<size_t, int> read;
  };
  start_receiver();
  for (size_t i = 0; i + 1 < kLanes; ++i) files.append("/far/events/greedy" + std::to_string(i), "a stray file");
  Lanes source(kEdge, "");
  FilesTarget target(source, *sink, *committer, loop);
  target.start();
  settle(100ms);
  EXPECT_EQ(source.held.size(), kLanes - 1);
  EXPECT_EQ(far_lines("modest"), "xxxxxxxxx\n");
  settle(20s);
  for (const auto& [lane, times] : source.read) EXPECT_EQ(times, 1) << lane;
  ASSERT_TRUE(files.unlink("/far/events/greedy3"));
  settle(20s);
  EXPECT_EQ(source.held.size(), kLanes - 2);
  EXPECT_EQ(far_lines("greedy3").size(), FilesTarget::kGroupBytes / 2 - 100);
  EXPECT_EQ(source.read[2], 1);
}

/// A route's log is one stream with events of all categories.
TEST_F(RelayTest, a_foreign_entry_does_not_hold_the_log_of_a_route) {
  start_receiver();
  files.replace_symlink("/etc/cron.d", "/far/events/clicks").value();
  LineSource source(kEdge, "clicks");
  source.add("one");
  FilesTarget target(source, *sink, *committer, loop);
  target.start();
  settle(5s);
  EXPECT_EQ(far_lines("clicks.displaced-1"), "one\n");
  EXPECT_EQ(source.delivered, 1U);
  ASSERT_EQ(sink->blocked_categories().size(), 1U);
  EXPECT_EQ(sink->blocked_categories()[0].path, "/far/events/clicks");
}

/// A group of this node's own events is made again until it is durable, because their source has moved on.
TEST_F(RelayTest, a_directory_replaced_under_a_group_of_own_events_stops_no_other_category) {
  start_receiver();
  LineSource clicks(kEdge, "clicks"), other(kEdge, "other");
  FilesTarget first(clicks, *sink, *committer, loop), second(other, *sink, *committer, loop);
  first.start();
  second.start();
  clicks.add("one");
  other.add("one");
  settle(1s);
  ASSERT_EQ(far_lines("clicks"), "one\n");
  ASSERT_TRUE(files.rename("/far/events/clicks", "/far/events/old"));
  ASSERT_TRUE(files.replace_symlink("/etc/cron.d", "/far/events/clicks"));
  clicks.add("two");
  other.add("two");
  settle(5s);
  EXPECT_EQ(far_lines("other"), "one\ntwo\n");
  EXPECT_EQ(far_lines("clicks.displaced-1"), "two\n") << "its source cannot take it back";
  ASSERT_TRUE(files.unlink("/far/events/clicks"));
  clicks.add("three");
  settle(5s);
  EXPECT_EQ(far_lines("clicks"), "three\n");
}

TEST_F(RelayTest, lines_of_one_group_count_against_the_quota) {
  quota = 250;
  start_receiver();
  LineSource source(kEdge, "clicks");
  for (int i = 0; i < 10; ++i) source.add(std::string(99, 'x'));
  FilesTarget target(source, *sink, *committer, loop);
  target.start();
  settle(5s);
  EXPECT_EQ(far_lines("clicks").size(), 300u) << "the line that reaches the quota is the last one";
  EXPECT_EQ(source.delivered, 3u);
}

TEST_F(RelayTest, a_full_spool_holds_its_streams_until_it_has_room) {
  start_receiver(true);
  LineSource& source = sources.emplace_back(kEdge, "clicks");
  source.add("first");
  start_upstream(source);
  settle();
  EXPECT_EQ(source.delivered, 1u);
  full = true;
  source.add("second");
  settle();
  EXPECT_EQ(source.delivered, 1u);
  EXPECT_EQ(intake->sessions().held_streams(), 1u);
  stop_receiver();  // a restart takes in nothing more either
  start_receiver(true);
  settle(20s);
  EXPECT_EQ(source.delivered, 1u);
  full = false;
  settle(3s);
  EXPECT_EQ(source.delivered, 2u);
  EXPECT_EQ(log->durable_end() - log->first_sequence(), 2u);
}

TEST_F(RelayTest, what_is_being_written_counts_for_the_bound_of_a_spool) {
  start_receiver(true);
  constexpr uint64_t kBound = 100'000;
  full_from = kBound;
  disk.hold();  // a slow disk: everything that is in flight becomes one group
  std::vector<port::EventSource*> from;
  for (int agent = 0; agent < 10; ++agent) {
    LineSource& source = sources.emplace_back(kEdge, "c" + std::to_string(agent));
    source.stream = StreamId{100 + static_cast<uint64_t>(agent)};
    for (int i = 0; i < 500; ++i) source.add(std::string(200, 'x'));
    from.push_back(&source);
  }
  start_upstream(from);
  settle();
  EXPECT_GT(log->pending_bytes(), 0u);
  disk.release();
  settle();
  EXPECT_GE(log->end_byte(), kBound);
  EXPECT_LT(log->end_byte(), 3 * kBound) << "the bound and one frame more, not all that was in flight";
}

TEST_F(RelayTest, far_acknowledgements_come_with_the_files_or_from_behind_the_log) {
  start_receiver();
  LineSource& direct = sources.emplace_back(kEdge, "clicks", true);
  direct.add("one");
  start_upstream(direct);
  settle();
  EXPECT_EQ(direct.far, 4u);
  upstream.reset();
  stop_receiver();

  start_receiver(true);
  LineSource& stored = sources.emplace_back(kEdge, "clicks", true);
  stored.stream = StreamId{99};
  stored.add("one");
  stored.add("two");
  start_upstream(stored);
  settle();
  EXPECT_EQ(stored.delivered, 2u);
  EXPECT_EQ(stored.far, 0u);
  intake->far_reached("default", {0, log->first_sequence() + 1});
  settle();
  EXPECT_EQ(stored.far, 4u);
  intake->far_reached("default", {0, log->durable_end()});
  settle();
  EXPECT_EQ(stored.far, 8u);
}

TEST_F(RelayTest, a_far_acknowledgement_whose_commit_failed_is_told_later) {
  struct FailsOnce : commit::Participant {
    void begin(port::WriteBatch&) override {}
    Result<> flush() override { return fail(port::file_errors::no_space, "test"); }
    void finished(const Result<>& outcome) override { failed = !outcome; }
    bool failed = false;
  } fails;
  start_receiver(true);
  LineSource& source = sources.emplace_back(kEdge, "clicks", true);
  source.add("one");
  start_upstream(source);
  settle();
  committer->touch(fails);
  intake->far_reached("default", {0, log->durable_end()});
  settle(100ms);
  EXPECT_TRUE(fails.failed);
  EXPECT_EQ(source.far, 0u);
  settle(3s);
  EXPECT_EQ(source.far, 4u);
}

TEST_F(RelayTest, a_far_acknowledgement_that_a_crash_kept_back_is_told_at_the_start) {
  start_receiver(true);
  LineSource& source = sources.emplace_back(kEdge, "clicks", true);
  source.add("one");
  start_upstream(source);
  settle();
  stop_receiver();
  start_receiver(true);
  settle(20s);
  EXPECT_EQ(source.far, 0u);
  spool::LogRetention retention(*log, {"fra"});
  retention.far_reported("fra", log->durable_end());  // reports stored events before a listener exists
  retention.on_far([this](uint64_t first, uint64_t last) { intake->far_reached("default", {first, last}); });
  settle();
  EXPECT_EQ(source.far, 4u);
}

TEST_F(RelayTest, garbage_and_wrong_checksums_end_the_connection_and_are_counted) {
  start_receiver();
  struct Client : port::ConnectionHandler {
    std::string send, got;
    bool closed = false;
    void on_open(port::Connection& c) override { c.send(Slice(send)); }
    port::Consumed on_data(port::Connection&, ByteView b) override {
      got += b;
      return {b.size(), 0};
    }
    void on_close(port::Connection&, const Error&) override { closed = true; }
  };
  std::string bad_crc = link::encode(link::Hello{.node = kEdge}).head;
  bad_crc.back() ^= 1;
  std::string four_gib("\xFF\xFF\xFF\xFF\x01\x05\x00\x00\x00\x00\x00\x00", 12);
  uint64_t errors = 0;
  for (const std::string& bytes :
       {std::string("GET / HTTP/1.1\r\nHost: x\r\n\r\n"), bad_crc, four_gib, link::encode(link::Ping{1}).head}) {
    Client client;
    client.send = bytes;
    auto connection = network.connect(kAt, {}, client);
    settle();
    EXPECT_TRUE(client.closed);
    EXPECT_EQ(server->stats().protocol_errors, ++errors);
  }
}

TEST_F(RelayTest, a_peer_with_another_version_or_this_nodes_own_id_is_refused) {
  start_receiver();
  struct Client : port::ConnectionHandler {
    link::Hello hello;
    std::string reason;
    void on_open(port::Connection& c) override { c.send_copy(link::encode(hello).head); }
    port::Consumed on_data(port::Connection&, ByteView b) override {
      auto d = link::decode(b);
      if (!d || !d->consumed) return {};
      if (auto* f = std::get_if<link::Frame>(&d->frame))
        if (auto* r = std::get_if<link::Refuse>(f)) reason = r->reason;
      return {d->consumed, 0};
    }
    void on_close(port::Connection&, const Error&) override {}
  };
  for (auto [hello, part] :
       {std::pair{link::Hello{.protocol_min = 2, .protocol_max = 3, .node = kEdge, .target = "t"}, "protocol version"},
        std::pair{link::Hello{.node = kFar, .target = "t"}, "own id"}}) {
    Client client;
    client.hello = hello;
    auto connection = network.connect(kAt, {}, client);
    settle();
    EXPECT_NE(client.reason.find(part), std::string::npos) << client.reason;
  }
}

/// The frames of the second connection are unread while the first one sends the same events and closes the stream.
TEST_F(RelayTest, a_closed_stream_is_known_until_each_connection_of_its_sender_has_closed_it) {
  start_receiver();
  struct Client : port::ConnectionHandler {
    std::unique_ptr<port::Connection> connection;
    void on_open(port::Connection&) override {}
    port::Consumed on_data(port::Connection&, ByteView b) override { return {b.size(), 0}; }
    void on_close(port::Connection&, const Error&) override {}
    void send(const link::Frame& frame) {
      const link::Encoded e = link::encode(frame);
      connection->send_copy(e.head + std::string(e.body.view()));
    }
  };
  const StreamId stream{4711};
  event::Block block;
  block.category = "clicks";
  block.id = {kEdge, stream, 0, 4};
  block.events = 1;
  block.payload = Slice(std::string("one\n"));
  std::string packed;
  put_varint(packed, 4);
  put_sized(packed, event::encode(block));
  link::Events events;
  events.stream = stream;
  events.last = 4;
  events.events = 1;
  events.packed = Slice(std::move(packed));
  Client clients[2];
  for (uint64_t channel : {0, 1}) {
    clients[channel].connection = network.connect(kAt, {}, clients[channel]);
    clients[channel].send(link::Hello{.node = kEdge, .target = "fra", .incarnation = 1, .channel = channel});
  }
  settle();
  clients[0].send(events);
  settle();
  clients[0].send(link::CloseStream{stream});
  settle();
  EXPECT_EQ(intake->streams(), 1u);
  clients[1].send(events);
  settle();
  EXPECT_EQ(far_lines("clicks"), "one\n");
  EXPECT_EQ(intake->counters().duplicates, 1u);
  clients[1].send(link::CloseStream{stream});
  settle();
  EXPECT_EQ(intake->streams(), 0u);
}

/// Filters are sent as changes, so with two connections the slower one could send old ones last.
TEST_F(RelayTest, of_several_connections_to_an_address_one_at_a_time_asks_what_is_wanted) {
  struct Peer : port::ConnectionHandler {
    std::unique_ptr<port::Connection> connection;
    size_t asked = 0;
    void on_open(port::Connection& c) override {
      c.send_copy(link::encode(link::Hello{.node = kFar,
                                           .site = "fra",
                                           .features = link::features::interest | link::features::long_delta})
                      .head);
    }
    port::Consumed on_data(port::Connection&, ByteView b) override {
      size_t taken = 0;
      for (auto d = link::decode(b); d && d->consumed; d = link::decode(b.substr(taken))) {
        taken += d->consumed;
        if (auto* f = std::get_if<link::Frame>(&d->frame)) asked += std::holds_alternative<link::InterestAsk>(*f);
      }
      return {taken, 0};
    }
    void on_close(port::Connection&, const Error&) override {}
    void tell(std::string filter, bool reset) {
      link::Interest wanted{.reset = reset, .categories = {}, .added = {{std::move(filter), {}}}};
      if (reset) wanted.categories = {"news"};
      connection->send_copy(link::encode(wanted).head);
    }
  };
  std::deque<Peer> peers;
  auto listener = network.listen(kAt, {}, [&](std::unique_ptr<port::Connection>&& c) {
    peers.emplace_back().connection = std::move(c);
    return &peers.back();
  });
  committer = std::make_unique<commit::Committer>(loop, disk, store);
  RemoteInterest remote_interest({{"fra", {kAt.to_string()}}}, loop, store, *committer);
  UpstreamOptions options{.name = "fra", .addresses = {{kAt, 1}}, .tls = nullptr, .server_name = {}};
  options.connections = 2;
  options.self = kEdge;
  options.remote_interest = &remote_interest;
  options.asks = {"news"};
  upstream = std::make_unique<Upstream>(std::move(options), loop, network, std::vector<port::EventSource*>{});
  upstream->start();
  for (int i = 0; i < 5; ++i) loop.advance(1ms);
  ASSERT_EQ(peers.size(), 2u);
  ASSERT_EQ(peers[0].asked + peers[1].asked, 1u);
  Peer& asked = peers[peers[0].asked ? 0 : 1];
  Peer& other = peers[peers[0].asked ? 1 : 0];
  asked.tell("a", true);
  other.tell("old", false);
  loop.advance(100ms);
  EXPECT_TRUE(remote_interest.matches(0, "news", "a"));
  EXPECT_FALSE(remote_interest.matches(0, "news", "old"));
  asked.connection.reset();
  for (int i = 0; i < 5; ++i) loop.advance(1ms);
  EXPECT_EQ(other.asked, 1u) << "the one that is left asks";
  other.tell("b", true);
  loop.advance(100ms);
  EXPECT_TRUE(remote_interest.matches(0, "news", "b"));
  EXPECT_FALSE(remote_interest.matches(0, "news", "a"));
  upstream->ask({"sports"});
  for (int i = 0; i < 5; ++i) loop.advance(1ms);
  EXPECT_EQ(other.asked, 2u);
  upstream.reset();
}

TEST_F(RelayTest, the_files_target_commits_data_and_cursor_together) {
  start_receiver();
  LineSource& source = sources.emplace_back(kEdge, "local");
  source.add("a");
  source.add("b");
  FilesTarget target(source, *sink, *committer, loop);
  target.start();
  settle();
  EXPECT_EQ(far_lines("local"), "a\nb\n");
  EXPECT_EQ(store.get("cursor").value(), "4");
  files.capacity = files.used();
  source.add("c");
  settle(3s);
  EXPECT_EQ(far_lines("local"), "a\nb\n");
  EXPECT_EQ(store.get("cursor").value(), "4");
  files.capacity = UINT64_MAX;
  settle(3s);
  EXPECT_EQ(far_lines("local"), "a\nb\nc\n");
  EXPECT_EQ(store.get("cursor").value(), "6");
}

TEST_F(RelayTest, the_files_target_tells_at_the_start_how_far_it_is) {
  start_receiver();
  LineSource& source = sources.emplace_back(kEdge, "local", true);
  source.open = {{source.stream, 40, 10, 40, {}}};  // stopped between the commit of its cursor and the note of far
  FilesTarget target(source, *sink, *committer, loop);
  target.start();
  EXPECT_EQ(source.far, 40u);
}

TEST(MqttTopic, fills_templates_and_keeps_wildcards_out) {
  EXPECT_EQ(fill_topic("events/{category}", "a/b", "clicks"), "events/clicks");
  EXPECT_EQ(fill_topic("{topic}", "a/b", "clicks"), "a/b");
  EXPECT_EQ(fill_topic("{topic}", "", "clicks"), "clicks");
  EXPECT_EQ(fill_topic("x/{category}/y", "", "a+b#c"), "x/a_b_c/y");
  EXPECT_EQ(fill_topic("{origin}/{topic}", "t", "c", "ams"), "ams/t");
  EXPECT_EQ(fill_node("{site}/{node}/{topic}/{site}", "fra", "gw"), "fra/gw/{topic}/fra");
}

}  // namespace ph::relay
