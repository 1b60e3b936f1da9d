#include "service/cluster/handshake.h"

#include <gtest/gtest.h>

namespace ph::cluster {
namespace {

class HandshakeTest : public testing::Test {
 protected:
  std::string fault() const { return hello_fault(options, other, hello); }

  Options options{.cluster_name = "plant", .node_name = "a", .node_id = {{1}}, .peers = {{"b"}, {"c"}}};
  port::Peer other{.encrypted = true, .certificate_name = "b", .certificate_role = port::CertificateRole::node};
  peer::Hello hello{.cluster = "plant", .name = "b", .to = "a", .version = "0.5.0", .node = {{2}}};
};

TEST_F(HandshakeTest, accepts_a_newer_peer_that_supports_this_version) {
  hello.protocol_max = 9;
  hello.features = UINT64_MAX;
  EXPECT_EQ(fault(), "");
  hello.protocol_min = 2;
  EXPECT_EQ(fault(), "node b supports the protocol versions 2 to 9, node a version 1");
}

TEST_F(HandshakeTest, refuses_a_peer_before_the_previous_release_although_it_has_the_same_features) {
  hello.features = peer::kFeatures;
  hello.version = "0.4.0";
  EXPECT_EQ(fault(), "node b runs release 0.4.0, and node a needs 0.5.0 or later; upgrade it to 0.5.0");
  hello.version = "0.10.0";
  EXPECT_EQ(fault(), "");
}

TEST_F(HandshakeTest, needs_a_node_certificate_with_the_name_of_a_peer) {
  hello.name = "c";
  EXPECT_EQ(fault(), "node c uses the certificate 'b'");
  other.certificate_name = hello.name = "d\n";
  EXPECT_EQ(fault().find('\n'), std::string::npos);
  EXPECT_TRUE(fault().ends_with(" is not in cluster.peers of node a"));
  other.certificate_name = hello.name = "b";
  for (const auto role : {port::CertificateRole::none, port::CertificateRole::client}) {
    other.certificate_role = role;
    EXPECT_EQ(fault(), "the certificate 'b' does not have the role node");
  }
}

TEST_F(HandshakeTest, names_mistakes_of_the_operator) {
  hello.node = options.node_id;
  EXPECT_EQ(fault(), "node b has the node id of node a: a data_dir was copied");
  hello.role = 1;
  EXPECT_EQ(fault(), "node b has a role that node a does not support");
  hello.to = "c";
  EXPECT_EQ(fault(), "node b has the address of node a for c");
}

}  // namespace
}  // namespace ph::cluster
