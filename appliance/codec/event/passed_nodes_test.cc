#include "codec/event/passed_nodes.h"

#include <gtest/gtest.h>

#include "base/random.h"

namespace ph::event {
namespace {

NodeMark numbered_node(uint64_t number, std::string_view name = "node") {
  return NodeMark(Random(number).node_id(), name);
}

/// Returns an event of node 0 that has passed the nodes below `count`.
Block passed_through(uint64_t count) {
  Block block;
  block.id.origin = numbered_node(0).id();
  for (uint64_t i = 0; i < count; ++i) {
    add_site(block, "site" + std::to_string(i));
    add_node(block, numbered_node(i)).value();
  }
  return decode_header(encode(block)).value();
}

}  // namespace

TEST(PassedNodes, ids_decide_and_names_only_tell_clones_apart) {
  const Block block = passed_through(2);
  EXPECT_TRUE(has_passed(block, numbered_node(1)));
  EXPECT_FALSE(has_passed(block, numbered_node(2)));
  EXPECT_FALSE(has_passed(block, numbered_node(0, "clone")));
  EXPECT_TRUE(has_passed(passed_through(0), numbered_node(0)));
  EXPECT_EQ(sites_of(block), (std::vector<std::string>{"site0", "site1"}));
}

TEST(PassedNodes, nodes_have_a_limit_and_sites_refuse_nothing) {
  Block block = passed_through(kPassedNodesMax);
  EXPECT_TRUE(has_passed(block, numbered_node(kPassedNodesMax - 1)));
  EXPECT_EQ(add_node(block, numbered_node(99)).error().code, errors::hop_limit);
}

TEST(PassedNodes, no_marks_of_a_shop_make_its_event_one_of_its_relay) {
  EXPECT_TRUE(entered_at_origin(passed_through(1)));
  EXPECT_TRUE(entered_at_origin(passed_through(3)));
  EXPECT_FALSE(entered_at_origin(passed_through(0)));
  const NodeMark shop = numbered_node(0), relay = numbered_node(1);
  const std::string clone(numbered_node(1, "clone").text());
  for (const std::string& sent : {std::string(), clone, clone + "x"}) {
    Block block = passed_through(0);
    block.hops = {"site", "/" + sent};
    add_node(block, shop).value();
    keep_origin(block);  // the datacenter adopts the event
    block.id.origin = relay.id();
    add_node(block, relay).value();
    EXPECT_FALSE(entered_at_origin(block)) << sent;
  }
}

TEST(PassedNodes, an_adopted_event_keeps_its_origin) {
  Block block = passed_through(0);
  block.hops = {"from-an-older-node"};
  keep_origin(block);
  block.id.origin = numbered_node(1).id();
  EXPECT_TRUE(has_passed(block, numbered_node(0)));
}

}  // namespace ph::event
