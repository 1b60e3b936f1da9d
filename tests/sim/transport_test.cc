// The transport of the cluster alone, on the simulated network: its contract, and the times of the failure detector.
#include "service/cluster/transport.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "sim/network.h"
#include "sim/seeds.h"

namespace ph::sim {
namespace {

using cluster::Channel;
using cluster::PeerState;

constexpr std::string_view kHosts = "abc";

cluster::Options options_of(char name) {
  cluster::Options out{"plant", {name}, "1.0", {{static_cast<unsigned char>(name)}}, {"", 4370}, {"", 0}};
  for (const char other : kHosts)
    if (other != name) out.peers.push_back({{other}, {{other}, 4370}});
  return out;
}

/// A process with a transport. It numbers its packets, and checks the order of the calls that it receives.
struct Member final : cluster::Transport::Handler {
  struct View {
    bool connected = false;
    PeerState state = PeerState::unknown;
    uint64_t incarnation = 0, connects = 0, state_changes = 0, bytes = 0;
    std::map<Channel, uint64_t> sent, received;
  };

  Member(Fabric& fabric, char host, cluster::Options from, uint64_t incarnation)
      : options(std::move(from)), loop(fabric.world(), std::make_shared<Process>(), 1), network(fabric, {host}, loop) {
    transport = cluster::Transport::make(options, incarnation, loop, network, *this);
    transport->start().value();
  }
  ~Member() override { loop.process()->alive = false; }

  uint32_t number(char name) const { return options.peers[0].name[0] == name ? 1 : 2; }
  View& view(char name) { return views[number(name)]; }
  std::string cause(char name) const { return transport->status(number(name)).cause; }
  static std::string packet(uint64_t sequence, size_t size) {
    std::string out = std::to_string(sequence) + " of " + std::to_string(size) + " bytes";
    out.resize(size, static_cast<char>(sequence));
    return out;
  }
  void send(uint32_t node, Channel channel, size_t size) {
    transport->send(node, channel, packet(views[node].sent[channel]++, size));
  }

  void on_connected(uint32_t node, const cluster::PeerIdentity& identity) override {
    View& v = views[node];
    EXPECT_FALSE(std::exchange(v.connected, true));
    EXPECT_LE(std::exchange(v.incarnation, identity.incarnation), identity.incarnation);
    ++v.connects;
    v.sent.clear();
    v.received.clear();
    send(node, Channel::metadata, 20);
    send(node, Channel::messages, 20);
  }
  void on_disconnected(uint32_t node) override { EXPECT_TRUE(std::exchange(views[node].connected, false)); }
  void on_state(uint32_t node, PeerState state) override {
    EXPECT_NE(std::exchange(views[node].state, state), state);
    EXPECT_TRUE(state != PeerState::up || views[node].connected);
    ++views[node].state_changes;
  }
  void on_packet(uint32_t node, Channel channel, ByteView bytes) override {
    EXPECT_TRUE(views[node].connected);
    if (std::exchange(resets, false)) {
      transport->reset(node, "bad packet");
      EXPECT_TRUE(views[node].connected) << "the handler is called later";
      return;  // a further packet would have the wrong number
    }
    EXPECT_TRUE(bytes == packet(views[node].received[channel]++, bytes.size())) << bytes.substr(0, 20);
    views[node].bytes += bytes.size();
  }

  cluster::Options options;
  Loop loop;
  Network network;
  std::unique_ptr<cluster::Transport> transport;
  std::map<uint32_t, View> views;
  bool resets = false;  // at the next packet
};

/// A connection of a program that is not a node.
struct Stranger final : port::ConnectionHandler {
  Stranger(Network& network, std::string bytes)
      : output(std::move(bytes)), socket(network.connect({"a", 4370}, {}, *this)) {}
  void on_open(port::Connection&) override { socket->send_copy(output); }
  port::Consumed on_data(port::Connection&, ByteView bytes) override { return {bytes.size()}; }
  void on_close(port::Connection&, const Error&) override { closed = true; }

  std::string output;
  std::unique_ptr<port::Connection> socket;
  bool closed = false;
};

class ClusterTransport : public testing::TestWithParam<uint64_t> {
 protected:
  void SetUp() override {
    for (const char name : kHosts) start(name);
    ASSERT_TRUE(all_up_within(50ms));
    world.run_for(world.between(1s, 2s));
  }
  void TearDown() override {
    while (!members.empty()) kill(members.begin()->first);
  }

  Member& at(char host) { return *members.at(host); }
  void start(char host) { start(host, options_of(host)); }
  void start(char host, cluster::Options options) {
    members[host] = std::make_unique<Member>(fabric, host, std::move(options), ++starts);
  }
  void kill(char host) {
    const ProcessPtr process = at(host).loop.process();
    members.erase(host);
    fabric.bury(process);
  }
  void freeze(char host, Duration time) { at(host).loop.process()->frozen_until = world.now() + time; }
  /// Returns the state of `peer` on `host` after this time.
  PeerState after(Duration time, char host, char peer) {
    world.run_for(time);
    return at(host).view(peer).state;
  }
  bool all_up_within(Duration time) {
    const auto sees_all = [this](char host) {
      return at(host).views[1].state == PeerState::up && at(host).views[2].state == PeerState::up;
    };
    return world.run_until([&] { return std::ranges::all_of(kHosts, sees_all); }, time, 10ms);
  }

  RunningSeed seed{kSimCommand, GetParam()};
  World world{GetParam()};
  Fabric fabric{world};
  std::map<char, std::unique_ptr<Member>> members;
  uint64_t starts = 0;
};

TEST_P(ClusterTransport, packets_of_any_size_arrive_and_a_backlog_is_not_a_fault) {
  fabric.way("a", "b").bytes_per_second = 25e3;
  uint64_t total = at('b').view('a').bytes;
  for (const size_t size : std::initializer_list<size_t>{0, 1, 2048, 2049, peer::kFrameBodyMax, peer::kFrameBodyMax + 1,
                                                         2 * peer::kFrameBodyMax, 30}) {
    at('a').send(1, Channel::messages, size);
    total += size;
  }
  world.run_for(20s);
  EXPECT_EQ(at('b').view('a').bytes, total);
  EXPECT_EQ(at('b').view('a').state_changes, 1u);
  EXPECT_EQ(at('a').view('b').state_changes, 1u);
}

TEST_P(ClusterTransport, a_killed_peer_is_down_within_a_second_and_up_as_soon_as_it_starts) {
  for (const char host : {'a', 'c'}) {
    kill(host);
    EXPECT_NE(after(20ms, 'b', host), PeerState::up);
    EXPECT_EQ(after(600ms, 'b', host), PeerState::down);
    world.run_for(world.between(2s, 3s));
    EXPECT_EQ(at('b').cause(host), "connection refused; other nodes do not reach it either");
    start(host);
    EXPECT_TRUE(all_up_within(50ms));
    EXPECT_EQ(at('b').view(host).incarnation, starts);
  }
}

TEST_P(ClusterTransport, a_short_freeze_keeps_the_connections_and_the_frozen_node_suspects_no_peer) {
  freeze('b', 2900ms);
  EXPECT_EQ(after(1400ms, 'a', 'b'), PeerState::up);
  EXPECT_EQ(after(900ms, 'a', 'b'), PeerState::suspect);
  EXPECT_EQ(after(3s, 'a', 'b'), PeerState::up);
  EXPECT_EQ(at('a').view('b').connects, 1u);
  EXPECT_EQ(at('b').view('a').state_changes, 1u);
}

TEST_P(ClusterTransport, a_long_freeze_ends_in_down) {
  freeze('b', 30s);
  EXPECT_EQ(after(6s, 'a', 'b'), PeerState::down);
  world.run_for(24s);
  EXPECT_TRUE(all_up_within(1s));
}

TEST_P(ClusterTransport, both_nodes_notice_a_one_way_cut) {
  fabric.cut("a", "b");
  EXPECT_EQ(after(2600ms, 'a', 'b'), PeerState::suspect);
  EXPECT_EQ(after(0s, 'b', 'a'), PeerState::suspect);
  EXPECT_TRUE(at('a').cause('b').starts_with("the peer does not receive")) << at('a').cause('b');
  EXPECT_EQ(after(7s, 'a', 'b'), PeerState::down);
  EXPECT_EQ(after(0s, 'b', 'a'), PeerState::down);
  EXPECT_EQ(at('b').cause('a'), "no answer; node c reaches it");
  fabric.heal("a", "b");
  EXPECT_TRUE(all_up_within(1400ms));
}

TEST_P(ClusterTransport, both_nodes_notice_one_stuck_channel_and_replace_it) {
  fabric.stall_one("a", "b", 1h);
  EXPECT_EQ(after(2600ms, 'a', 'b'), PeerState::suspect);
  EXPECT_EQ(after(0s, 'b', 'a'), PeerState::suspect);
  EXPECT_TRUE(all_up_within(2s));
}

TEST_P(ClusterTransport, both_nodes_have_the_reason_of_a_refusal) {
  cluster::Options other = options_of('b');
  other.cluster_name = "office";
  kill('b');
  start('b', other);
  EXPECT_EQ(after(50ms, 'b', 'a'), PeerState::down);
  EXPECT_EQ(at('b').cause('a'), "refused by the peer: node b is in the cluster 'office', node a in 'plant'");
  EXPECT_EQ(after(1s, 'a', 'b'), PeerState::down);
  EXPECT_TRUE(at('a').cause('b').contains("node b in 'office'")) << at('a').cause('b');
}

TEST_P(ClusterTransport, a_second_process_with_the_name_of_a_peer_does_not_replace_it) {
  start('x', options_of('b'));
  EXPECT_EQ(after(10s, 'x', 'a'), PeerState::down);
  EXPECT_EQ(at('x').cause('a'), "refused by the peer: another process with the name b is connected");
  EXPECT_EQ(at('a').view('b').state_changes, 1u);
}

TEST_P(ClusterTransport, strangers_are_disconnected) {
  const auto head = peer::fragment_head({"", false});
  const Stranger silent(at('c').network, ""), browser(at('c').network, "GET / HTTP/1.1\r\n\r\n"),
      hasty(at('c').network, {head.data(), head.size()}), curious(at('c').network, encode_frame(peer::Probe{"b"}));
  world.run_for(100ms);
  EXPECT_TRUE(browser.closed && hasty.closed && curious.closed);
  world.run_for(5500ms);
  EXPECT_TRUE(silent.closed);
  EXPECT_EQ(at('a').view('c').state_changes, 1u);
}

TEST_P(ClusterTransport, the_contract_holds_under_random_faults) {
  fabric.own_delay_max = 100ms;
  Random& random = world.random();
  for (int step = 0; step < 300; ++step) {
    const char x = kHosts[random.below(3)];
    const auto node = static_cast<uint32_t>(1 + random.below(2));
    const std::string y = at(x).options.peers[node - 1].name;
    for (int i = 0; i < 4; ++i) at(x).send(node, static_cast<Channel>(i % 2), random.below(i ? 100 : 80'000));
    const uint64_t fault = random.below(12);
    if (fault == 0) fabric.cut({x}, y);
    if (fault == 1) fabric.reset_one({x}, y);
    if (fault == 2) fabric.stall_one({x}, y, world.between(0s, 8s));
    if (fault == 3) freeze(x, world.between(0s, 6s));
    if (fault == 4) at(x).resets = true;
    if (fault == 5) {
      if (random.chance(0.5)) at(x).transport->stop();
      kill(x);
      start(x);
    }
    if (fault > 9) fabric.heal_all();
    world.run_for(world.between(0s, 1s));
  }
  fabric.heal_all();
  world.run_for(12s);
  EXPECT_TRUE(all_up_within(10ms));
}

const SeedRange kTransportSeeds = seed_range(number_from("PH_TRANSPORT_SEEDS", 5), 0);
INSTANTIATE_TEST_SUITE_P(Seeds, ClusterTransport, testing::Range(kTransportSeeds.first, kTransportSeeds.end));

}  // namespace
}  // namespace ph::sim
