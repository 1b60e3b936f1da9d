#include "service/agent/ordering_groups.h"

#include <gtest/gtest.h>

namespace ph::agent {
namespace {

struct SuspendedGroup : testing::Test {
  OrderingGroups groups;
  Generation files[2];
  Cursor cursors[2];

  SuspendedGroup() {
    for (size_t i = 0; i < 2; ++i) {
      files[i].group = "a/";
      files[i].order = i + 1;
      cursors[i].generation = &files[i];
      groups.add(cursors[i]);
    }
    groups.suspend(*groups.next_turn());
  }
};

TEST_F(SuspendedGroup, continues_with_the_next_file_if_the_awaited_one_ends) {
  EXPECT_TRUE(groups.any_suspended());
  EXPECT_FALSE(groups.any());
  groups.remove(cursors[0]);
  EXPECT_FALSE(groups.any_suspended());
  OrderingGroups::Group* const group = groups.next_turn();
  ASSERT_TRUE(group);
  EXPECT_EQ(&group->oldest(), &cursors[1]);
}

TEST_F(SuspendedGroup, does_not_count_while_it_is_held) {
  groups.hold(cursors[0]);
  EXPECT_FALSE(groups.any_suspended());
  EXPECT_TRUE(groups.release(cursors[0]));
  EXPECT_TRUE(groups.any());
}

}  // namespace
}  // namespace ph::agent
