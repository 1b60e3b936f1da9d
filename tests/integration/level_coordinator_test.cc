// LevelCoordinator over the real calls between peers, in simulated time: the cases in which a level must not change.
#include "service/upgrade/level_coordinator.h"

#include <gtest/gtest.h>

#include <map>

#include "service/cluster/peer_calls.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace ph::upgrade {
namespace {

class ClusterLevels : public testing::Test {
 protected:
  struct Member {
    DataLevel stored = kCurrentLevel;
    DataLevel used = kCurrentLevel;
    std::optional<ErrorCode> lowering_fails;
    test::MemoryStore store;
    std::unique_ptr<cluster::PeerCalls> calls;
    std::unique_ptr<LevelCoordinator> coordinator;
  };

  Member& add(const std::string& name, DataLevel level) {
    Member& member = members_[name];
    member.stored = member.used = level;
    member.calls = std::make_unique<cluster::PeerCalls>(
        name, 5s, loop_, [this, name](const std::string& to, peer::NodePacket sent) {
          loop_.post([this, name, to, packet = std::move(sent)] {
            if (const auto* call = std::get_if<peer::Call>(&packet)) return members_[to].calls->on(name, *call);
            members_[to].calls->on(name, std::get<peer::CallAnswer>(packet));
          });
        });
    restart(name);
    return member;
  }

  void restart(const std::string& name) {
    Member& member = members_[name];
    const auto write = [&member](DataLevel level) -> Result<> {
      EXPECT_LE(member.used, level);
      if (level < member.stored && member.lowering_fails) return fail(*member.lowering_fails);
      member.stored = level;
      return {};
    };
    const auto use = [&member](DataLevel level) {
      EXPECT_LE(level, member.stored);
      member.used = level;
    };
    member.coordinator.reset();
    member.coordinator = std::make_unique<LevelCoordinator>(LevelCoordinator::Parts{
        name, member.stored, loop_, disk_, member.store, member.calls.get(), [] { return std::string(); }, write, use});
    ASSERT_TRUE(member.coordinator->start());
  }

  /// Connects all members except `absent`, and lets a minute pass.
  void meet(const std::string& absent = {}) {
    for (auto& [name, member] : members_) {
      std::vector<cluster::PeerOptions> others;
      for (const auto& other : members_)
        if (other.first != name) others.push_back({.name = other.first});
      member.calls->set_members(others);
      for (const auto& other : others) member.calls->on_state({.name = other.name, .up = other.name != absent});
    }
    loop_.advance(1min);
  }

  test::ManualLoop loop_;
  test::ManualDisk disk_{loop_};
  std::map<std::string, Member> members_;
};

TEST_F(ClusterLevels, an_old_node_that_joins_later_changes_no_level) {
  const Member& a = add("a", kCurrentLevel);
  add("b", kCurrentLevel);
  meet();
  EXPECT_FALSE(loop_.has_timers());
  restart("a");
  const Member& old = add("old", kPreviousLevel);
  meet();
  EXPECT_EQ(a.stored, kCurrentLevel);
  EXPECT_EQ(old.stored, kPreviousLevel);
}

TEST_F(ClusterLevels, two_new_nodes_wait_for_the_absent_member) {
  const Member& a = add("a", kCurrentLevel);
  add("b", kCurrentLevel);
  add("old", kPreviousLevel);
  meet("old");
  EXPECT_EQ(a.stored, kCurrentLevel);
  meet();
  EXPECT_EQ(a.stored, kPreviousLevel);
}

TEST_F(ClusterLevels, a_new_node_takes_the_previous_level_from_a_member_with_a_lower_one) {
  const Member& a = add("a", kCurrentLevel);
  Member& old = add("old", kPreviousLevel);
  old.calls->serve("upgrade.level", [](const std::string&, ByteView, port::Peers::Respond respond) {
    respond(peer::pack(MemberState{.node = "old", .level = "0.4.0", .program_level = "0.5.0"}));
  });
  meet();
  EXPECT_EQ(a.stored, kPreviousLevel);
}

TEST_F(ClusterLevels, a_finalized_level_is_never_lowered) {
  const Member& a = add("a", kPreviousLevel);
  a.coordinator->finalize([](const auto& members) { EXPECT_TRUE(members); });
  meet();
  restart("a");
  add("old", kPreviousLevel);
  meet();
  EXPECT_EQ(a.stored, kCurrentLevel);
}

TEST_F(ClusterLevels, lowering_is_retried_after_a_disk_error_but_not_against_the_data) {
  Member& failing = add("failing", kCurrentLevel);
  Member& filled = add("filled", kCurrentLevel);
  add("old", kPreviousLevel);
  failing.lowering_fails = ErrorCode("file.no_space");
  filled.lowering_fails = errors::refused;
  meet();
  failing.lowering_fails = filled.lowering_fails = std::nullopt;
  meet();
  EXPECT_EQ(failing.stored, kPreviousLevel);
  EXPECT_EQ(filled.stored, kCurrentLevel);
  EXPECT_EQ(filled.used, kCurrentLevel);
}

}  // namespace
}  // namespace ph::upgrade
