#include "service/cluster/preloads.h"

#include <gtest/gtest.h>

#include "support/manual_loop.h"

namespace ph::cluster {
namespace {

/// The nodes 1 to 3. Each channel keeps its order, and the channels deliver in a random one.
class ThreePreloads : public testing::Test {
 protected:
  static constexpr uint64_t kSecond = 1 << 2, kThird = 1 << 3;

  ThreePreloads() {
    for (uint32_t from = 1; from <= 3; ++from) {
      nodes.try_emplace(from, loop, [this, from](uint32_t to, Channel channel, const peer::NodePacket& packet) {
        wires[{from, to, channel}].push_back(pack(packet));
      });
      for (uint32_t to = 1; to <= 3; ++to)
        if (to != from) at(from).on_connected(to);
    }
  }
  Preloads& at(uint32_t node) { return nodes.at(node); }
  std::string add(size_t size, PreloadTargets to = {kSecond}) {
    std::string payload = std::to_string(random.next());
    payload.resize(size, '\0');
    at(1).add(Slice(payload), to, [this, size] { done.push_back(size); });
    return payload;
  }
  void deliver(size_t packets = SIZE_MAX) {
    for (; packets > 0 && !wires.empty(); --packets) {
      const auto wire = std::next(wires.begin(), static_cast<int>(random.below(wires.size())));
      const uint32_t from = std::get<0>(wire->first);
      Preloads& to = at(std::get<1>(wire->first));
      const auto packet = peer::unpack<peer::NodePacket>(wire->second.front()).value();
      wire->second.pop_front();
      if (wire->second.empty()) wires.erase(wire);
      const auto receive = [&](const auto& p) {
        if constexpr (requires { to.on(from, p); }) return to.on(from, p);
        return to.expand(from, std::get<peer::Abridged>(packet)).has_value();
      };
      ASSERT_TRUE(std::visit(receive, packet));
    }
  }
  void pass(Duration time) {
    loop.advance(time);
    for (auto& [number, node] : nodes) node.tick();
  }

  test::ManualLoop loop{1};
  Random random{1};
  std::map<uint32_t, Preloads> nodes;
  std::map<std::tuple<uint32_t, uint32_t, Channel>, std::deque<std::string>> wires;
  std::vector<size_t> done;
};

TEST_F(ThreePreloads, packets_refer_to_payloads_also_on_the_way_to_a_replica) {
  at(2).set_replicas(kThird);
  const std::string large = add(3'000'000, {kSecond, kSecond}), small = add(100'000, {kSecond, kSecond});
  const std::string packet = "head" + small + large + "between" + small;
  EXPECT_FALSE(at(1).abridge(2, packet));
  deliver();
  EXPECT_EQ(done, (std::vector{small.size(), large.size()}));
  for (const uint32_t from : {1, 2}) {
    const peer::Abridged abridged = at(from).abridge(from + 1, packet).value();
    EXPECT_LT(pack(abridged).size(), 50U);
    EXPECT_TRUE(at(from + 1).expand(from, abridged) == packet);
  }
  EXPECT_FALSE(at(1).abridge(3, packet));
  EXPECT_FALSE(at(1).abridge(2, large.substr(0, large.size() - 1) + "x"));
}

TEST_F(ThreePreloads, a_silent_peer_delays_only_the_first_payload) {
  add(300'000);
  EXPECT_TRUE(done.empty());
  pass(PreloadSender::kStallTimeout);
  add(300'000);
  EXPECT_EQ(done.size(), 2U);
  deliver();
  add(300'000);
  deliver();
  EXPECT_EQ(at(1).completed(), 1U);
  add(300'000);
  at(1).on_disconnected(2);
  EXPECT_EQ(done.size(), 4U);
  EXPECT_EQ(at(1).failed(), 3U);
}

TEST_F(ThreePreloads, a_full_receiver_refuses) {
  ASSERT_TRUE(at(2).on(3, peer::PayloadPiece{1, Preloads::kReceivedBytesMax, false, "x"}));
  wires.clear();
  const std::string payload = add(300'000);
  deliver();
  EXPECT_EQ(at(1).failed(), 1U);
  EXPECT_FALSE(at(1).abridge(2, payload));
}

TEST_F(ThreePreloads, invalid_packets_are_reported) {
  EXPECT_FALSE(at(1).on(2, peer::PayloadAck{1}));
  EXPECT_FALSE(at(1).on(9, peer::PayloadEnd{1}));
  EXPECT_FALSE(at(1).on(2, peer::PayloadPiece{1, 2, false, "abc"}));
  for (const uint64_t id : {1, 2}) EXPECT_FALSE(at(1).expand(2, {{{"", id}}}));
}

TEST_F(ThreePreloads, with_any_delays_references_resolve_and_all_payloads_end) {
  at(2).set_replicas(kThird);
  std::vector<std::string> payloads;
  size_t references = 0;
  for (int i = 0; i < 500; ++i) {
    payloads.push_back(add(100 + random.below(100'000), {kSecond, random.chance(0.5) ? kSecond : 0}));
    deliver(random.below(40));
    for (const uint32_t from : {1, 2})
      if (const auto packet = at(from).abridge(from + 1, payloads[i - random.below(std::min(i + 1, 9))]))
        wires[{from, from + 1, ++references % 3 == 0 ? Channel::metadata : Channel::messages}].push_back(
            pack(peer::NodePacket(*packet)));
    pass(random.chance(0.1) ? 1500ms : 3ms);
  }
  for (int i = 0; i < 3; ++i) {
    pass(PreloadSender::kTimeout);
    deliver();
  }
  EXPECT_GT(references, 100U);
  EXPECT_GT(at(1).failed(), 0U);
  EXPECT_EQ(done.size(), payloads.size());
  EXPECT_EQ(at(2).received_bytes() + at(3).received_bytes(), 0U);
}

}  // namespace
}  // namespace ph::cluster
