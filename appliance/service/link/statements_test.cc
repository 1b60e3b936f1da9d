// The check of statements, and the rights that follow from them. io/tls/signatures_test.cc has the real signatures.
#include "service/link/statements.h"

#include <gtest/gtest.h>

#include "base/hash.h"
#include "codec/event/passed_nodes.h"
#include "codec/link/statement.h"
#include "service/link/peers.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace ph::relay {
namespace {

/// A certificate is the name of its node, and its signature is that name and the text.
struct NamesAsKeys : port::Signatures {
  explicit NamesAsKeys(const std::map<std::string, Standing>& others) : not_valid(others) {}
  Own own() const override { return {}; }
  Result<std::string> sign(ByteView) const override { return fail("test.unused", ""); }
  Result<Signer> verify(std::span<const std::string> certificates, ByteView text, ByteView signature) const override {
    const std::string& name = certificates.front();
    if (signature != name + std::string(text)) return fail("test.wrong", "signature");
    using Role = port::CertificateRole;
    return Signer{name, name == "device" ? Role::client : name == "enrolled" ? Role::edge : Role::node, name};
  }
  Standing standing(ByteView path) const override {
    const auto found = not_valid.find(std::string(path));
    return found == not_valid.end() ? Standing::valid : found->second;
  }
  const std::map<std::string, Standing>& not_valid;
};

struct StatementsTest : testing::Test {
  StatementsTest() {
    loop.set_wall(from_unix_ms(1'800'000'000'000));
    restart();
  }
  void restart(size_t bytes_max = Statements::kBytesMax) {
    loop.advance(2s);
    peers.reset();
    statements.emplace(Statements::Parts{id("dc"), "dc", loop, store, committer,
                                         std::make_unique<NamesAsKeys>(not_valid), desk, bytes_max});
    statements->load().value();
    peers.emplace(std::vector<PeerRule>{{.name = "trusted", .relays = {"*"}}}, loop, store, committer, &desk,
                  &*statements);
    peers->load().value();
  }
  static NodeId id(std::string_view name) { return Random(fnv1a(name)).node_id(); }
  link::Statement statement(const std::string& name, const std::string& carrier, std::string_view id_of = {}) const {
    link::Statement out{id(id_of.empty() ? name : id_of),
                        carrier,
                        static_cast<uint64_t>(to_unix_ms(loop.wall_now()) / 1000),
                        {name},
                        {}};
    out.signature = name + link::signed_text(out);
    return out;
  }
  bool take(const link::Statement& given) {
    return statements->take(given.carrier, link::encode_statement(given), [](const NodeId&) { return false; });
  }
  void connect(const std::string& name) {
    ASSERT_EQ(peers->refusal(id(name), {.certificate_name = name, .certificate_role = port::CertificateRole::node}),
              "");
  }
  /// Returns the name under which an event of `origin` is stored if `relay` brings it, or "denied".
  std::string stored_as(const std::string& origin, const std::string& relay) {
    connect(relay);
    event::Block block;
    block.category = "orders";
    block.id.origin = id(origin);
    block.node_name = origin;
    event::add_site(block, "site");
    event::add_node(block, event::NodeMark(id(origin), origin)).value();
    if (!peers->may_send(id(relay), block)) return "denied";
    const std::string name(peers->certified_name(id(relay), block));
    EXPECT_EQ(peers->may_relay(id(relay), block), name == origin);
    return name;
  }
  void revoke(const std::string& name) {
    not_valid[name] = Statements::Standing::revoked;
    ++desk.revocation_changes;
  }

  test::ManualLoop loop;
  test::ManualDisk disk{loop};
  test::MemoryStore store;
  commit::Committer committer{loop, disk, store};
  RequestDesk desk;
  std::map<std::string, Statements::Standing> not_valid;
  std::optional<Statements> statements;
  std::optional<Peers> peers;
};

TEST_F(StatementsTest, counts_only_for_its_relay_and_is_checked_once) {
  EXPECT_EQ(stored_as("shop", "relay"), "relay");
  EXPECT_TRUE(take(statement("shop", "relay")));
  loop.advance(1h);
  EXPECT_TRUE(take(statement("shop", "relay")));
  EXPECT_EQ(statements->stats().statements_checked, 1u);
  restart();
  EXPECT_EQ(stored_as("shop", "relay"), "shop");
  EXPECT_EQ(stored_as("shop", "other"), "other");
  EXPECT_EQ(statements->stats().statements_checked, 0u);
  EXPECT_EQ(statements->known_of("relay").size(), 8u);
  EXPECT_EQ(statements->known_of("other"), "");
}

TEST_F(StatementsTest, a_wrong_one_is_refused_once) {
  link::Statement redirected = statement("shop", "relay"), postdated = redirected, moved = redirected;
  redirected.carrier = "other";
  postdated.made += 1;
  moved.origin = id("victim");
  for (int round = 0; round < 2; ++round)
    for (const link::Statement& wrong : {redirected, postdated, moved, statement("device", "relay")})
      EXPECT_FALSE(take(wrong));
  EXPECT_FALSE(statements->take("relay", "garbage", {}));
  EXPECT_EQ(statements->stats().statements_checked, 4u);
  EXPECT_EQ(statements->stats().statements_refused, 5u);
  EXPECT_EQ(statements->stats().statements, 0u);
}

TEST_F(StatementsTest, expires_unless_it_is_renewed) {
  take(statement("shop", "relay"));
  const auto pass = [this](std::chrono::seconds time) {
    loop.set_wall(loop.wall_now() + time);
    loop.advance(1min);
  };
  pass(Statements::kLife - 1h);
  EXPECT_EQ(stored_as("shop", "relay"), "shop");
  pass(2h);
  EXPECT_EQ(stored_as("shop", "relay"), "relay");
  take(statement("shop", "relay"));
  EXPECT_EQ(stored_as("shop", "relay"), "shop");
  pass(-2 * Statements::kLife);
  EXPECT_EQ(stored_as("shop", "relay"), "shop") << "the clock of this node is late";
}

TEST_F(StatementsTest, a_chain_needs_each_link_and_passes_no_enrolled_gateway) {
  take(statement("shop", "first"));
  take(statement("second", "third"));
  EXPECT_EQ(stored_as("shop", "third"), "third");
  take(statement("first", "second"));
  take(statement("third", "first"));
  EXPECT_EQ(stored_as("shop", "third"), "shop");
  take(statement("kiosk", "enrolled"));
  take(statement("enrolled", "third"));
  EXPECT_EQ(stored_as("kiosk", "third"), "third");
  revoke("second");
  EXPECT_EQ(stored_as("shop", "third"), "denied");
  EXPECT_EQ(stored_as("shop", "first"), "shop");
}

TEST_F(StatementsTest, a_revocation_applies_behind_each_relay_and_after_the_expiry) {
  take(statement("shop", "relay"));
  take(statement("honest", "relay"));
  revoke("shop");
  loop.set_wall(loop.wall_now() + 2 * Statements::kLife);
  restart();
  for (const char* relay : {"relay", "trusted", "other"}) EXPECT_EQ(stored_as("shop", relay), "denied") << relay;
  EXPECT_EQ(stored_as("honest", "trusted"), "honest");
}

TEST_F(StatementsTest, a_stolen_key_takes_neither_the_id_nor_the_events_of_another_node) {
  take(statement("shop", "relay"));
  connect("direct");
  EXPECT_FALSE(take(statement("thief", "thief", "shop")));
  EXPECT_FALSE(take(statement("thief", "thief", "direct")));
  EXPECT_NE(peers->refusal(id("shop"), {.certificate_name = "thief", .certificate_role = port::CertificateRole::node}),
            "");
  EXPECT_EQ(stored_as("shop", "thief"), "thief");

  EXPECT_TRUE(take(statement("thief", "relay", "unknown")));
  EXPECT_EQ(stored_as("unknown", "relay"), "relay");
  EXPECT_EQ(peers->may_speak_for(id("relay"), id("unknown"), "shop"), port::TallySink::Permit::unproven);
  revoke("thief");
  EXPECT_EQ(stored_as("unknown", "trusted"), "unknown");
}

TEST_F(StatementsTest, one_name_displaces_only_its_own) {
  take(statement("shop", "relay"));
  for (size_t i = 0; i < Statements::kOfNameMax + 5; ++i) take(statement("greedy", "relay-" + std::to_string(i)));
  EXPECT_EQ(statements->stats().statements_displaced, 5u);
  restart();
  EXPECT_EQ(statements->stats().statements, Statements::kOfNameMax + 1);
  EXPECT_EQ(stored_as("shop", "relay"), "shop");
}

TEST_F(StatementsTest, a_full_store_gives_up_only_those_that_are_not_valid) {
  restart(2 * link::encode_statement(statement("shop-1", "relay")).size());
  EXPECT_TRUE(take(statement("shop-1", "relay")));
  EXPECT_TRUE(take(statement("shop-2", "relay")));
  EXPECT_FALSE(take(statement("shop-3", "relay")));
  not_valid["shop-2"] = Statements::Standing::expired;
  loop.advance(1min);
  EXPECT_TRUE(take(statement("shop-4", "relay")));
  EXPECT_EQ(stored_as("shop-1", "relay"), "shop-1");
  EXPECT_EQ(stored_as("shop-4", "relay"), "shop-4");
  EXPECT_EQ(statements->stats().statements_displaced, 1u);
}

}  // namespace
}  // namespace ph::relay
