#include "core/cluster/route_table.h"

#include <gtest/gtest.h>

#include <set>

#include "core/cluster/hybrid_clock.h"

namespace ph::cluster {
namespace {

class RouteTableTest : public testing::Test {
 protected:
  void session(uint32_t node, const peer::SessionValue& value, uint64_t uid = 1) {
    table.apply(node, {session_row_key(uid), pack(value), true});
  }
  void subscribe(uint32_t node, ByteView filter, const peer::SubscriptionValue& options = {.qos = 1},
                 uint64_t uid = 1) {
    table.apply(node, {session_row_key(uid, filter), pack(options), true});
  }
  std::vector<peer::Recipient> recipients(ByteView topic) { return table.match({topic, 2}, random).recipients; }
  uint32_t next_hop() { return table.next_hop(table.find_client("k"), "u").node; }

  FilterSummary summary;
  RouteTable table{{"a", "b", "c"}, summary};
  Random random{1};
};

TEST_F(RouteTableTest, session_on_two_nodes_gets_one_copy_at_the_later_one) {
  session(1, {"k", "u", 10});
  subscribe(1, "t/#", {.id = 7, .qos = 1});
  session(2, {"k", "u", 20});
  subscribe(2, "t/#", {.id = 7, .qos = 1});
  subscribe(2, "t/+", {.id = 8, .qos = 2});
  const auto found = recipients("t/1");
  ASSERT_EQ(found.size(), 1u);
  EXPECT_EQ(found[0].qos, 2);
  EXPECT_EQ(found[0].subscription_ids, (std::vector<uint32_t>{7, 8}));
  EXPECT_EQ(next_hop(), 2u);
}

TEST_F(RouteTableTest, memory_session_of_a_peer_stays_packed_until_its_key_is_needed) {
  for (const uint64_t stamp : {10, 11}) table.apply(1, {session_row_key(1), pack(peer::SessionValue{"k", "u", stamp})});
  EXPECT_TRUE(table.node(1).sessions.empty());
  EXPECT_EQ(table.node(1).present, 1u);
  EXPECT_EQ(table.holder(table.find_client("k"), "u").stamp, 11u);
  table.repack("k");
  EXPECT_TRUE(table.node(1).sessions.empty());
  table.apply(1, {session_row_key(1), {}, false, true});
  EXPECT_EQ(table.find_client("k"), nullptr);
  EXPECT_EQ(table.node(1).present, 0u);
}

TEST_F(RouteTableTest, removal_of_a_session_row_needs_a_whole_uid) {
  const std::string key = session_row_key(1);
  for (size_t size = 1; size < key.size(); ++size)
    EXPECT_FALSE(RouteTable::valid({key.substr(0, size), {}, false, true})) << size;
  for (const std::string& whole : {key, session_row_key(1, "t"), std::string("ft")})
    EXPECT_TRUE(RouteTable::valid({whole, {}, false, true}));
}

TEST_F(RouteTableTest, second_session_of_a_key_unpacks_the_first) {
  for (const uint32_t node : {1, 0})
    table.apply(node, {session_row_key(1), pack(peer::SessionValue{"k", "u", 10 + node})});
  EXPECT_EQ(table.take_changed().at(0), "k");
  table.repack("k");
  EXPECT_EQ(table.find_client("k")->rows.size(), 2u);
  EXPECT_EQ(next_hop(), 1u);
}

TEST_F(RouteTableTest, shared_subscription_unpacks_its_session) {
  table.apply(1, {session_row_key(1), pack(peer::SessionValue{"k", "u", 10})});
  subscribe(1, "$share/g/t", {.prefix = 9, .qos = 1, .shared = true});
  table.repack("k");
  EXPECT_EQ(recipients("t").at(0).key, "k");
}

TEST_F(RouteTableTest, later_session_of_another_owner_gets_no_messages_of_the_first) {
  session(1, {"k", "u", 10});
  subscribe(1, "secret");
  session(2, {"k", "other", 20, 20});
  ASSERT_EQ(recipients("secret").size(), 1u);
  EXPECT_EQ(recipients("secret")[0].owner, "u");
  EXPECT_EQ(next_hop(), 1u);
}

TEST_F(RouteTableTest, clean_start_ends_the_subscriptions_of_earlier_sessions) {
  session(1, {"k", "u", 10});
  subscribe(1, "t");
  session(2, {"k", "u", 20, 20});
  EXPECT_TRUE(recipients("t").empty());
}

TEST_F(RouteTableTest, forwarding_record_routes_until_the_table_of_the_next_node_has_arrived) {
  session(1, {.key = "k", .owner = "u", .stamp = 10, .to = "c", .next_stamp = 20, .settled = 5});
  subscribe(1, "t");
  table.node(2).version = 4;
  EXPECT_EQ(recipients("t").size(), 1u);
  EXPECT_EQ(next_hop(), 1u);
  EXPECT_EQ(table.holder(table.find_client("k"), "u").node, 2u);
  table.node(2).version = 5;  // the session has ended there
  EXPECT_TRUE(recipients("t").empty());
}

TEST_F(RouteTableTest, group_prefers_members_on_reachable_nodes) {
  for (const uint32_t node : {1, 2}) {
    session(node, {.key = std::to_string(node), .stamp = 1, .online = node == 1});
    subscribe(node, "$share/g/t", {.prefix = 9, .qos = 1, .shared = true});
  }
  table.set_reachable(2, true);
  for (int i = 0; i < 10; ++i) EXPECT_EQ(recipients("t").at(0).key, "2");
  table.set_reachable(1, true);
  for (int i = 0; i < 10; ++i) EXPECT_EQ(recipients("t").at(0).key, "1");
}

TEST_F(RouteTableTest, spool_needs_no_room_for_qos_0_or_for_groups_with_another_member) {
  for (const uint32_t node : {0, 1}) {
    session(node, {.key = std::to_string(node), .stamp = 1});
    subscribe(node, "$share/g/both", {.prefix = 9, .qos = 1, .shared = true});
  }
  subscribe(1, "$share/g/alone", {.prefix = 9, .qos = 1, .shared = true});
  subscribe(1, "#", {.qos = 0});
  subscribe(1, "t");
  std::set<ByteView> filters;
  table.for_each_durable_filter(1, [&](ByteView filter) { filters.insert(filter); });
  EXPECT_EQ(filters, (std::set<ByteView>{"alone", "t"}));
}

TEST_F(RouteTableTest, agrees_with_a_list_of_rows_in_any_order_of_changes) {
  const std::map<std::string, bool> matches{{"#", true},       {"a/#", true},       {"+/b/c/d", true},
                                            {"a/b/+/d", true}, {"a/b/c/d/#", true}, {"a/b/c/d", true},
                                            {"a/b/c", false},  {"b/#", false}};
  std::set<std::pair<uint64_t, std::string>> rows;  // uid 0: memory sessions; no filter: the session
  const auto change = [&](uint64_t uid, const std::string& filter, bool removed) {
    const std::string value = filter.empty()
                                  ? pack(peer::SessionValue{std::to_string(uid)})
                                  : pack(peer::SubscriptionValue{.qos = static_cast<uint8_t>(random.below(3))});
    table.apply(1, {uid ? session_row_key(uid, filter) : filter_row_key(filter), uid ? value : "", uid != 0, removed});
    removed ? void(rows.erase({uid, filter})) : void(rows.emplace(uid, filter));
  };
  for (int step = 0; step < 5000; ++step) {
    const uint64_t changed = random.below(4);
    const std::string& picked = std::next(matches.begin(), static_cast<long>(random.below(matches.size())))->first;
    change(changed, changed != 0 && random.chance(0.2) ? "" : picked, random.chance(0.8));

    std::set<std::string> expected;
    for (const auto& [uid, filter] : rows)
      if (!filter.empty() && matches.at(filter) && (uid == 0 || rows.contains({uid, ""})))
        expected.insert(std::to_string(uid));
    const RouteTable::Matches found = table.match({"a/b/c/d"}, random);
    std::multiset<std::string> got;
    if (found.nodes == 2) got.insert("0");
    for (const peer::Recipient& r : found.recipients) got.insert(r.key);
    ASSERT_TRUE(std::ranges::equal(got, expected)) << "step " << step;
    ASSERT_TRUE(expected.empty() || summary.find("a/b/c/d").any) << "step " << step;
  }
  for (const auto& [uid, filter] : std::set(rows)) change(uid, filter, true);
  EXPECT_EQ(table.node(1).digest, 0u);
  EXPECT_EQ(table.node(1).routes, 0u);
  EXPECT_TRUE(table.node(1).sessions.empty());
  EXPECT_FALSE(summary.find("a/b/c/d").any);
}

TEST(HybridClock, follows_other_nodes_unless_they_are_far_ahead) {
  const WallTime now = from_unix_ms(1'800'000'000'000);
  HybridClock first, second;
  second.set_rank(1);
  EXPECT_NE(first.next(now), second.next(now));
  const uint64_t ahead = second.next(now + 9min);
  EXPECT_TRUE(first.observe(ahead, now));
  EXPECT_GT(first.next(now - 1h), ahead);
  const uint64_t far = second.next(now + 31min);
  EXPECT_FALSE(first.observe(far, now));
  EXPECT_LT(first.next(now), far);
}

TEST(HybridClock, versions_of_a_single_node_are_older_than_all_stamps) {
  HybridClock clock;
  const uint64_t adopted = clock.adopt(123'456);
  EXPECT_EQ(clock.adopt(adopted), adopted);
  EXPECT_LT(adopted, clock.next(from_unix_ms(0)));
}

}  // namespace
}  // namespace ph::cluster
