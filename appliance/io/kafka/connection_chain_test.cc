#include "io/kafka/connection_chain.h"

#include <gtest/gtest.h>

namespace ph::io {
namespace {

struct ConnectionChainTest : testing::Test {
  using enum ConnectionChain::Request;
  ConnectionChain chain;

  void connect_three() {
    chain.answered(1, producer_id);
    chain.answered(2, other);
    chain.answered(3, other);
  }
};

}  // namespace

TEST_F(ConnectionChainTest, brokers_can_restart_in_turn) {
  connect_three();
  for (const ConnectionChain::Broker broker : {1U, 2U, 3U}) {
    chain.closed(broker);
    chain.closed(broker);  // a failed attempt to connect
    chain.answered(broker % 3 + 1, other);
    chain.answered(broker, records);
  }
  EXPECT_FALSE(chain.broken());
}

TEST_F(ConnectionChainTest, it_breaks_if_the_connections_are_replaced_one_by_one) {
  connect_three();
  for (const ConnectionChain::Broker broker : {1U, 2U, 3U}) {
    EXPECT_FALSE(chain.broken());
    chain.closed(broker);
    chain.answered(broker, other);
  }
  EXPECT_TRUE(chain.broken());
  EXPECT_FALSE(chain.doubts_reports());
  chain.answered(1, records);
  EXPECT_TRUE(chain.doubts_reports());
}

TEST_F(ConnectionChainTest, a_report_needs_the_answer_of_an_older_connection) {
  connect_three();
  chain.closed(1);
  chain.answered(1, records);
  EXPECT_TRUE(chain.broken() && chain.doubts_reports());
}

TEST_F(ConnectionChainTest, it_begins_with_the_id_of_the_producer) {
  chain.answered(1, other);
  chain.closed(1);
  connect_three();
  chain.answered(1, records);
  EXPECT_FALSE(chain.broken());
}

}  // namespace ph::io
