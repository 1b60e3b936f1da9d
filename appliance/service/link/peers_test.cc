// Rights of peers: certificates, node ids, and the identity of events.
#include "service/link/peers.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "support/link_receiver.h"

namespace ph::relay {
namespace {

using port::CertificateRole;
using testing::HasSubstr;
using testing::IsEmpty;

const NodeId kVictim = Random(10).node_id();
const NodeId kAttacker = Random(11).node_id();

struct PeersTest : testing::Test, test::LinkReceiver {
  ~PeersTest() override { stop(); }
  /// Sends one line of a stream of the connection, under an identity that the sender chooses.
  void bring(test::LinkClient& client, const event::EventId& id, const std::string& line, uint64_t at = 0,
             StreamId stream = StreamId{1}, const std::string& category = "clicks") {
    client.send(link::Events{.stream = stream,
                             .first = at,
                             .last = at + line.size(),
                             .events = 1,
                             .packed = test::packed_block(test::lines_block(category, id, line), line.size())});
    settle();
  }
  std::string refusal(const NodeId& node, const std::string& name, CertificateRole role = CertificateRole::node) {
    test::LinkClient client;
    connect(client, node, name, role);
    return client.refusal();
  }
};

TEST_F(PeersTest, a_peer_cannot_claim_positions_of_another_origin) {
  start({.tls = true});
  test::LinkClient victim, attacker;
  connect(attacker, kAttacker, "attacker");
  bring(attacker, {kVictim, StreamId{7}, 0, 7}, "forged\n");
  connect(victim, kVictim, "victim");
  bring(victim, {kVictim, StreamId{7}, 0, 7}, "honest\n");
  EXPECT_THAT(lines("clicks"), HasSubstr("honest\n"));
  EXPECT_EQ(intake->counters().duplicates, 0u);
  EXPECT_EQ(intake->adopted(), 1u);
}

/// Otherwise the next node, which trusts this one as a relay, would take the honest event for a duplicate.
TEST_F(PeersTest, a_forged_origin_is_not_passed_on) {
  start({.passes_on = true, .tls = true});
  test::LinkClient attacker;
  connect(attacker, kAttacker, "attacker");
  bring(attacker, {kVictim, StreamId{7}, 0, 7}, "forged\n");
  bring(attacker, {kAttacker, StreamId{7}, 0, 4}, "own\n", 7);
  auto cursor = log->read_from(log->first_sequence());
  const event::Block forged = event::decode(cursor->next().value()->block).value();
  EXPECT_EQ(forged.id.origin, kAttacker);
  EXPECT_NE(forged.id.stream, StreamId{7});
  const event::Block own = event::decode(cursor->next().value()->block).value();
  EXPECT_EQ(own.id, (event::EventId{kAttacker, StreamId{7}, 0, 4}));
}

TEST_F(PeersTest, an_event_that_two_relays_bring_is_stored_once) {
  start({.tls = true, .rules = {{.name = "relay-*", .relays = {"edge-*"}}}});
  test::LinkClient edge, one, two, other;
  connect(edge, kVictim, "edge-1");
  connect(one, Random(12).node_id(), "relay-1");
  connect(two, Random(13).node_id(), "relay-2");
  connect(other, kAttacker, "edge-2");
  for (test::LinkClient* client : {&one, &two, &edge}) bring(*client, {kVictim, StreamId{7}, 0, 4}, "one\n");
  EXPECT_EQ(lines("clicks"), "one\n");
  EXPECT_EQ(intake->counters().duplicates, 2u);
  bring(other, {kVictim, StreamId{7}, 0, 4}, "one\n");
  EXPECT_EQ(lines("clicks"), "one\none\n") << "edge-2 relays nothing";
  bring(one, {Random(14).node_id(), StreamId{7}, 0, 4}, "two\n", 4);
  EXPECT_EQ(intake->adopted(), 2u) << "no certificate has used this origin, so no mask matches it";
}

TEST_F(PeersTest, a_node_id_belongs_to_the_first_certificate_name_that_used_it) {
  start({.tls = true});
  EXPECT_THAT(refusal(kVictim, "victim"), IsEmpty());
  for (int restart = 0; restart < 2; ++restart) {
    const std::string why = refusal(kVictim, "attacker");
    EXPECT_THAT(why, HasSubstr("belongs to certificate 'victim'"));
    EXPECT_THAT(why, HasSubstr("name = \"attacker\" and node_id = \"" + kVictim.hex() + "\""));
    EXPECT_THAT(refusal(kVictim, "victim"), IsEmpty()) << "also with a renewed certificate";
    stop();
    start({.tls = true});
  }
}

TEST_F(PeersTest, a_rule_moves_the_node_id_of_a_renamed_node) {
  start({.tls = true});
  EXPECT_THAT(refusal(kVictim, "old"), IsEmpty());
  peers->configure({{.name = "new", .node_id = kVictim.hex()}});
  EXPECT_THAT(refusal(kVictim, "old"), HasSubstr("belongs to certificate 'new'"));
  EXPECT_THAT(refusal(kVictim, "new"), IsEmpty());
  peers->configure({});
  EXPECT_THAT(refusal(kVictim, "new"), IsEmpty()) << "the new owner is stored";
  EXPECT_THAT(refusal(kVictim, "old"), HasSubstr("belongs to certificate 'new'"));
}

TEST_F(PeersTest, a_name_that_uses_many_node_ids_loses_only_its_own) {
  start({.tls = true});
  EXPECT_THAT(refusal(kVictim, "victim"), IsEmpty());
  Random random(20);
  const NodeId first = random.node_id();
  EXPECT_THAT(refusal(first, "attacker"), IsEmpty());
  for (size_t i = 0; i < Peers::kIdsPerName; ++i) {
    settle(2s);
    EXPECT_THAT(refusal(random.node_id(), "attacker"), IsEmpty());
  }
  EXPECT_EQ(peers->owner(first), "");
  EXPECT_EQ(peers->owner(kVictim), "victim");
  size_t stored = 0;
  store.scan("p/", [&](ByteView, ByteView) { return ++stored > 0; }).value();
  EXPECT_EQ(stored, Peers::kIdsPerName + 1);
}

TEST_F(PeersTest, only_certificates_of_nodes_open_links) {
  start({.tls = true, .rules = {{.name = "old-*"}, {.name = "*", .relays = {"*"}}}});
  EXPECT_THAT(refusal(Random(30).node_id(), "meter-9", CertificateRole::client),
              HasSubstr("'meter-9' has the role client"));
  const std::string why = refusal(Random(31).node_id(), "meter-8", CertificateRole::none);
  EXPECT_THAT(why, HasSubstr("certificate 'meter-8' has no role"));
  EXPECT_THAT(why, HasSubstr("[[receiver.peer]] with name = \"meter-8\""));
  EXPECT_THAT(refusal(Random(32).node_id(), "old-1", CertificateRole::none), IsEmpty());
  EXPECT_THAT(refusal(Random(33).node_id(), "edge", CertificateRole::node), IsEmpty());
  EXPECT_EQ(server->stats().refused, 2u);
}

TEST_F(PeersTest, certificates_without_a_role_are_listed_until_they_have_one_or_stay_away) {
  start({.tls = true});
  const Peers& refusing = *server->peers();
  refusal(kVictim, "edge", CertificateRole::none);
  refusal(kAttacker, "meter", CertificateRole::client);
  EXPECT_THAT(refusing.without_role(), testing::ElementsAre("edge"));
  EXPECT_THAT(refusal(kVictim, "edge", CertificateRole::node), IsEmpty());
  EXPECT_THAT(refusing.without_role(), IsEmpty());
  for (size_t i = 0; i <= Peers::kWithoutRoleMax; ++i)
    refusal(kAttacker, "old-" + std::to_string(i), CertificateRole::none);
  EXPECT_EQ(refusing.without_role().size(), Peers::kWithoutRoleMax);
  loop.advance(Peers::kWithoutRoleFor + 1s);
  EXPECT_THAT(refusing.without_role(), IsEmpty());
  refusal(kVictim, "late", CertificateRole::none);
  EXPECT_THAT(refusing.without_role(), testing::ElementsAre("late"));
}

TEST_F(PeersTest, a_peer_sends_the_categories_that_its_rule_allows) {
  start({.tls = true, .rules = {{.name = "edge", .categories = {"app_*"}}}});
  test::LinkClient edge;
  connect(edge, kVictim, "edge");
  bring(edge, {kVictim, StreamId{1}, 0, 4}, "one\n", 0, StreamId{1}, "app_x");
  bring(edge, {kVictim, StreamId{2}, 0, 4}, "two\n", 0, StreamId{2}, "payments");
  EXPECT_EQ(lines("app_x"), "one\n");
  EXPECT_EQ(lines("payments"), "");
  const auto* ack = edge.last<link::Ack>();
  ASSERT_TRUE(ack);
  EXPECT_EQ(ack->stream, StreamId{2});
  EXPECT_EQ(intake->counters().rejected, 1u);
}

TEST_F(PeersTest, a_peer_keeps_its_rules_when_its_certificate_uses_many_node_ids) {
  start({.tls = true, .rules = {{.name = "edge", .categories = {"app_*"}}}});
  test::LinkClient edge;
  connect(edge, kAttacker, "edge");
  for (uint64_t i = 0; i < Peers::kIdsPerName; ++i) {
    test::LinkClient other;
    connect(other, Random(100 + i).node_id(), "edge");
  }
  ASSERT_EQ(peers->owner(kAttacker), "") << "the id was displaced";
  bring(edge, {kAttacker, StreamId{1}, 0, 4}, "two\n", 0, StreamId{1}, "payments");
  EXPECT_EQ(lines("payments"), "");
  EXPECT_EQ(peers->owner(kAttacker), "edge");
}

TEST_F(PeersTest, one_peer_cannot_use_up_the_categories) {
  for (bool tls : {true, false}) {
    SCOPED_TRACE(tls);
    const NodeId greedy_id = Random(tls ? 40 : 41).node_id(), modest_id = Random(tls ? 42 : 43).node_id();
    categories_of_a_peer = 3;
    start({.tls = tls});
    test::LinkClient greedy, modest;
    connect(greedy, greedy_id, "greedy");
    const std::string prefix = tls ? "t" : "p";
    for (uint64_t i = 1; i <= 5; ++i)
      bring(greedy, {greedy_id, StreamId{i}, 0, 2}, "x\n", 0, StreamId{i}, prefix + std::to_string(i));
    EXPECT_EQ(lines(prefix + "3"), "x\n");
    EXPECT_EQ(lines(prefix + "4"), "");
    EXPECT_EQ(shares->refused(), tls ? "greedy" : greedy_id.hex());
    connect(modest, modest_id, "modest");
    bring(modest, {modest_id, StreamId{1}, 0, 2}, "x\n", 0, StreamId{1}, prefix + "4");
    EXPECT_EQ(lines(prefix + "4"), "x\n");
    bring(greedy, {greedy_id, StreamId{9}, 0, 2}, "y\n", 0, StreamId{9}, prefix + "4");
    EXPECT_EQ(lines(prefix + "4"), "x\ny\n") << "a category that exists is open to every peer";
    greedy.connection.reset();
    modest.connection.reset();
    stop();
    start({.tls = tls});
    connect(greedy, greedy_id, "greedy");
    bring(greedy, {greedy_id, StreamId{10}, 0, 2}, "x\n", 0, StreamId{10}, prefix + "5");
    EXPECT_EQ(lines(prefix + "5"), "") << "the count survives a restart";
    greedy.connection.reset();
    stop();
  }
}

TEST_F(PeersTest, categories_behind_a_log_count_for_their_peer) {
  categories_of_a_peer = 3;
  start({.passes_on = true, .files_behind_log = true});
  test::LinkClient greedy;
  connect(greedy, kAttacker, "greedy");
  for (uint64_t i = 1; i <= 5; ++i)
    bring(greedy, {kAttacker, StreamId{i}, 0, 2}, "x\n", 0, StreamId{i}, "c" + std::to_string(i));
  bring(greedy, {kAttacker, StreamId{1}, 2, 4}, "y\n", 2, StreamId{1}, "c1");
  EXPECT_EQ(intake->counters().events, 4u);
  EXPECT_EQ(intake->counters().rejected, 2u);
  EXPECT_EQ(shares->refused(), kAttacker.hex());
}

TEST_F(PeersTest, a_link_without_tls_has_no_rules) {
  start({});
  test::LinkClient one, two;
  connect(one, Random(12).node_id(), "one");
  connect(two, Random(13).node_id(), "two");
  for (test::LinkClient* client : {&one, &two}) bring(*client, {kVictim, StreamId{7}, 0, 4}, "one\n");
  EXPECT_EQ(lines("clicks"), "one\n");
}

}  // namespace
}  // namespace ph::relay
