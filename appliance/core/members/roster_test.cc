#include "core/members/roster.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <set>

#include "base/random.h"
#include "codec/peer/frames.h"
#include "core/members/etcd_plan.h"
#include "core/members/records.h"

namespace ph::members {
namespace {

using testing::HasSubstr;

Member node(const std::string& name, Role role = Role::core, char disk = '1') {
  return {name,
          std::string(name).append(16, disk).substr(0, 16),
          role,
          MemberState::active,
          {"host", 4370, static_cast<uint16_t>(role == Role::core ? 6370 : 0)}};
}

class RosterTest : public testing::Test {
 protected:
  /// Applies a rule as the tables do. Returns the reason of a refusal.
  std::string change(const std::function<Result<>(Roster&)>& rule) {
    Roster after = roster;
    if (const Result<> ok = rule(after); !ok) return ok.error().detail;
    if (after != roster) ++after.version;
    EXPECT_TRUE(after.valid());
    roster = after;
    return "";
  }
  std::string join(const Candidate& c) {
    return change([&](Roster& r) { return admit(r, c, from_unix_ms(1000)); });
  }
  std::string expel(const std::string& name) {
    return change([&](Roster& r) { return remove(r, name, Removal::stays_out, up); });
  }
  /// Executes one step on a model of etcd. Returns false if there is none.
  bool step(const Roster& seen) {
    using Kind = EtcdStep::Kind;
    const auto next = next_step(seen, etcd, leader, up);
    if (!next) return false;
    const auto peer = std::ranges::find(etcd, next->ticket, &EtcdPeer::ticket);
    if (next->kind == Kind::add_learner && std::ranges::none_of(etcd, &EtcdPeer::learner))
      etcd.push_back({"", next->ticket, true});
    if (next->kind == Kind::promote) peer->learner = false;
    if (next->kind == Kind::transfer_leadership) leader = next->ticket;
    if (next->kind == Kind::remove) {
      for (const Member& m : roster.members) EXPECT_TRUE(m.ticket != next->ticket || m.state == MemberState::removing);
      EXPECT_NE(next->ticket, leader);
      etcd.erase(peer);
    }
    change([&](Roster& r) {
      apply_step(r, *next);
      return Result<>();
    });
    return true;
  }
  void settle() {
    for (int steps = 0; step(roster); ++steps) ASSERT_LT(steps, 100);
  }
  void add_cores(std::initializer_list<const char*> names) {
    for (const char* name : names) ASSERT_EQ(join({.member = node(name), .seed = true}), "");
    settle();
  }

  Roster roster = founded("id", node("a"), {});
  std::vector<EtcdPeer> etcd{{"", 1}};
  uint64_t leader = 1;
  std::set<std::string> down;
  const IsUp up = [this](const std::string& name) { return !down.contains(name); };
};

TEST(EtcdVersion, is_that_of_the_cluster_or_the_next_one_except_for_the_step_to_3_6) {
  const auto accepts = [](uint32_t agreed, const char* version) {
    return check_etcd_version({.etcd_minor = agreed}, "b", version).has_value();
  };
  EXPECT_TRUE(accepts(4, "3.4.23") && accepts(4, "3.5.16") && accepts(6, "3.6.4") && accepts(6, "3.7.0"));
  EXPECT_TRUE(accepts(0, "3.6.4") && accepts(5, ""));
  EXPECT_FALSE(accepts(5, "3.4.23") || accepts(5, "3.6.4") || accepts(4, "3.6.4") || accepts(6, "3.8.0"));
}

TEST_F(RosterTest, an_invitation_has_a_pattern_a_role_and_an_end) {
  ASSERT_TRUE(invite(roster, {"r-*", Role::replicant, 1001}));
  ASSERT_TRUE(invite(roster, {"late", Role::core, 1000}));
  for (const Member& m : {node("edge", Role::replicant), node("r-1"), node("late")})
    EXPECT_THAT(join({m}), HasSubstr("is not invited"));
  EXPECT_THAT(join({.member = node("b", Role::replicant), .seed = true}), HasSubstr("is not invited"));
  EXPECT_EQ(join({node("r-1", Role::replicant)}), "");
  EXPECT_THAT(join({node("r-1")}), HasSubstr("another role"));
  ASSERT_TRUE(revoke(roster, "r-*"));
  EXPECT_THAT(join({node("r-2", Role::replicant)}), HasSubstr("is not invited"));
  for (const char* name : {"", "**", "a b"}) EXPECT_FALSE(invite(roster, {name}));
}

TEST_F(RosterTest, only_its_own_invitation_admits_a_removed_node) {
  add_cores({"b1"});
  ASSERT_EQ(expel("b1"), "");
  settle();
  ASSERT_TRUE(invite(roster, {"b*"}));
  EXPECT_THAT(join({.member = node("b1"), .seed = true}), HasSubstr("was removed"));
  for (size_t i = 0; i < kRemovedMax; ++i) {
    ASSERT_EQ(join({.member = node(std::to_string(i).append("x")), .seed = true}), "");
    ASSERT_EQ(expel(std::to_string(i).append("x")), "");
  }
  EXPECT_THAT(join({node("b1")}), HasSubstr("was removed"));
  ASSERT_TRUE(invite(roster, {"b1"}));
  EXPECT_EQ(join({node("b1")}), "");
}

TEST_F(RosterTest, a_new_disk_gets_a_new_etcd_member_unless_the_old_process_runs) {
  add_cores({"b", "c"});
  const uint64_t ticket = roster.find("b")->ticket;
  EXPECT_THAT(join({.member = node("b", Role::core, '2'), .name_in_use = true}), HasSubstr("another data_dir"));
  EXPECT_EQ(join({node("b", Role::core, '2')}), "");
  EXPECT_EQ(next_step(roster, etcd, leader, up), (EtcdStep{EtcdStep::Kind::remove, ticket}));
}

TEST_F(RosterTest, a_removal_keeps_the_quorum) {
  EXPECT_THAT(expel("a"), HasSubstr("last core"));
  add_cores({"b", "c"});
  down = {"c"};
  EXPECT_THAT(expel("b"), HasSubstr("no quorum"));
  EXPECT_EQ(expel("c"), "");
  EXPECT_EQ(expel("a"), "");
  settle();
  EXPECT_EQ(etcd.size(), 1u);
  EXPECT_EQ(leader, roster.find("b")->ticket);
}

TEST_F(RosterTest, an_absent_learner_does_not_block_other_cores) {
  ASSERT_EQ(join({.member = node("b"), .seed = true}), "");
  ASSERT_TRUE(step(roster));
  down = {"b"};
  add_cores({"c"});
  EXPECT_TRUE(roster.find("c")->votes());
  EXPECT_EQ(etcd.size(), 2u);
}

TEST_F(RosterTest, etcd_follows_any_changes_also_with_stale_rosters) {
  Random random(1);
  for (int round = 0; round < 200; ++round) {
    std::vector<Roster> past{roster};
    for (int i = 0; i < 20; ++i) {
      const std::string name(1, static_cast<char>('a' + random.below(5)));
      if (random.chance(0.1)) expel(name);
      if (random.chance(0.3) && invite(roster, {name})) join({node(name)});
      past.push_back(roster);
      step(past[past.size() - 1 - random.below(std::min<size_t>(past.size(), 4))]);
    }
    settle();
    ASSERT_EQ(etcd.size(), roster.members.size());
    for (const Member& m : roster.members) ASSERT_TRUE(m.votes());
  }
}

TEST_F(RosterTest, a_recovery_supersedes_all_later_changes_of_the_old_majority) {
  add_cores({"b", "c"});
  Record survivor{Phase::member, false, roster};
  ASSERT_TRUE(begin_recovery(survivor, "b"));
  add_cores({"d", "e"});
  EXPECT_TRUE(survivor.roster.newer_than(roster));
  EXPECT_THAT(survivor.roster.removed, testing::ElementsAre("a", "c"));
}

TEST_F(RosterTest, each_damage_of_the_file_is_found) {
  const Record record{Phase::member, true, roster};
  const std::string bytes = encode(record);
  EXPECT_EQ(decode_record(bytes).value(), record);
  for (size_t i = 0; i < bytes.size(); ++i) {
    std::string flipped = bytes;
    flipped[i] ^= 1;
    EXPECT_FALSE(decode_record(flipped));
    EXPECT_FALSE(decode_record(bytes.substr(0, i)));
  }
  roster.members[0].address.host = "1.2.3.4 } accept";
  EXPECT_FALSE(decode_roster(encode(roster)));
}

TEST_F(RosterTest, the_largest_answer_fits_into_a_frame) {
  const std::string name(64, 'n'), host(253, 'h');
  roster.members.assign(kMembersMax, {name, std::string(16, 'i'), {}, {}, {host, 65535, 65535}, UINT64_MAX});
  roster.invitations.assign(kInvitationsMax, {name, {}, UINT64_MAX});
  roster.removed.assign(kRemovedMax, name);
  roster.former_hosts.assign(kFormerHostsMax, host);
  const peer::Inquiry answer{peer::pack(Answer{Verdict::member, std::string(1024, 'r'), roster})};
  EXPECT_EQ(std::get<peer::ControlFrame>(peer::decode_frame(peer::encode_frame(answer)).value().content),
            peer::ControlFrame(answer));
}

}  // namespace
}  // namespace ph::members
