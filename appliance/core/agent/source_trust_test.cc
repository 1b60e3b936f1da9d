#include "core/agent/source_trust.h"

#include <gtest/gtest.h>

namespace ph::agent {
namespace {

constexpr uint32_t kAgent = 100, kProducer = 1000, kOther = 1001, kSpoolGroup = 50;

/// The verdict on a file that lies directly in the source directory.
std::string_view at_top(const Rights& source, const Rights& file, uint32_t links = 1) {
  return distrust({source, {}}, file, links, kAgent);
}

/// The verdict on a file in a subdirectory.
std::string_view below(const Rights& source, const Rights& directory, const Rights& file) {
  return distrust({directory, source}, file, 1, kAgent);
}

TEST(SourceTrust, everything_is_accepted_where_only_root_and_the_agent_can_make_entries) {
  EXPECT_EQ(at_top({0, 0, 0755}, {kOther, kOther, 0600}, 2), "");
  EXPECT_EQ(at_top({kAgent, kAgent, 0700}, {0, 0, 0600}), "");
  EXPECT_EQ(below({0, 0, 0755}, {0, 0, 0700}, {0, 0, 0600}), "");
  EXPECT_EQ(below({0, 0, 0755}, {0, kSpoolGroup, 02770}, {kProducer, kSpoolGroup, 0600}), "");
}

TEST(SourceTrust, a_producers_own_directory_delivers_its_own_files_and_public_ones) {
  const Rights own{kProducer, kProducer, 0755};
  EXPECT_EQ(at_top(own, {kProducer, kProducer, 0600}, 2), "");
  EXPECT_EQ(at_top(own, {0, 0, 0644}), "");
  EXPECT_NE(at_top(own, {0, 0, 0644}, 2), "") << "a hard link to /etc/passwd";
  EXPECT_NE(at_top(own, {0, 0, 0640}), "") << "a file that sudo left in the producer's home";
  EXPECT_NE(at_top(own, {kOther, kOther, 0600}), "");
}

TEST(SourceTrust, a_shared_directory_delivers_what_its_producers_can_read_or_made_there) {
  const Rights group{kAgent, kSpoolGroup, 02770}, everybody{0, 0, 01777};
  EXPECT_EQ(at_top(group, {kProducer, kSpoolGroup, 0600}), "") << "umask 077";
  EXPECT_NE(at_top(group, {kOther, kOther, 0600}), "") << "moved from a directory of another group";
  EXPECT_NE(at_top(group, {kOther, kOther, 0640}), "");
  EXPECT_EQ(at_top(group, {kOther, kOther, 0644}), "");
  EXPECT_EQ(at_top(group, {0, kSpoolGroup, 0660}), "") << "a service of root that writes events";
  EXPECT_NE(at_top(group, {kAgent, kAgent, 0600}), "") << "the agent's own key";
  EXPECT_NE(at_top(group, {kOther, kOther, 0600}, 2), "");
  EXPECT_EQ(at_top(group, {kOther, kSpoolGroup, 0660}, 2), "");
  EXPECT_NE(at_top(everybody, {0, 0, 0640}), "") << "one group does not contain every user";
  EXPECT_NE(at_top(everybody, {kOther, kOther, 0600}), "");
  EXPECT_EQ(at_top(everybody, {0, 0, 0644}), "");
  EXPECT_NE(at_top(everybody, {0, 0, 0644}, 2), "");
}

TEST(SourceTrust, a_private_directory_of_root_stays_private_if_producers_can_rename_it) {
  const Rights own{kProducer, kProducer, 0755}, group{kAgent, kSpoolGroup, 02770}, sticky{0, 0, 01777};
  for (const Rights& source : {own, group}) {
    EXPECT_NE(below(source, {0, kSpoolGroup, 02700}, {0, kSpoolGroup, 0600}), "");
    EXPECT_NE(below(source, {0, kSpoolGroup, 02700}, {0, kSpoolGroup, 0644}), "") << "private through its directory";
    EXPECT_NE(below(source, {0, 0, 0755}, {0, 0, 0600}), "");
    EXPECT_EQ(below(source, {0, 0, 0755}, {0, 0, 0644}), "");
  }
  EXPECT_EQ(below(group, {0, kSpoolGroup, 02750}, {0, kSpoolGroup, 0640}), "");
  EXPECT_EQ(below(sticky, {0, 0, 0700}, {0, 0, 0600}), "") << "only root can rename it";
  EXPECT_NE(below({kProducer, 0, 01777}, {0, 0, 0700}, {0, 0, 0600}), "") << "the owner can rename it, too";
}

TEST(SourceTrust, a_subdirectory_that_a_group_can_move_delivers_private_files_only_if_that_group_produces) {
  constexpr uint32_t kProject = 51;
  const Rights group{kAgent, kSpoolGroup, 02770};
  EXPECT_EQ(below(group, {kProducer, kSpoolGroup, 02770}, {kOther, kSpoolGroup, 0600}), "");
  EXPECT_EQ(below(group, {0, kSpoolGroup, 02770}, {kOther, kSpoolGroup, 0600}), "") << "made by an administrator";
  EXPECT_EQ(below(group, {kProducer, kSpoolGroup, 02700}, {kProducer, kSpoolGroup, 0600}), "") << "umask 077";
  EXPECT_EQ(below(group, {kProducer, kProducer, 0755}, {kProducer, kProducer, 0600}), "");
  EXPECT_NE(below(group, {kOther, kProject, 02770}, {kOther, kProject, 0600}), "");
  EXPECT_NE(below({kProducer, kProducer, 0755}, {kOther, kProject, 02770}, {kOther, kProject, 0600}), "");
  EXPECT_EQ(below(group, {kOther, kProject, 02770}, {kOther, kProject, 0660}), "") << "who moves it can read it";
}

TEST(SourceTrust, tailed_directories_deliver_the_logs_of_stock_layouts_but_no_hard_link) {
  constexpr uint32_t kSyslog = 104, kAdm = 4, kUsers = 100;
  const Rights ubuntu{0, kSyslog, 0775}, volume{0, 0, 0777}, secret{0, 0, 0600};
  for (const auto& [directory, file] : {std::pair(ubuntu, secret),
                                        {ubuntu, {kSyslog, kAdm, 0640}},
                                        {volume, {kOther, kOther, 0600}},
                                        {volume, {0, kAdm, 0640}}}) {
    EXPECT_EQ(distrust({directory, {}, true}, file, 1, kAgent), "");
    EXPECT_NE(distrust({directory, {}, true}, file, 2, kAgent), "");
    EXPECT_NE(at_top(directory, file), "") << "a spool";
  }
  for (const Rights& directory : {volume,
                                  {0, kUsers, 0775},
                                  {0, kProducer, 0775},
                                  {0, kSyslog, 02770},
                                  {0, kSyslog, 0777},
                                  {kProducer, kSyslog, 0775}})
    EXPECT_NE(distrust({directory, {}, true}, secret, 1, kAgent), "");
}

TEST(SourceTrust, a_trusted_owner_permits_its_own_files_but_no_hard_link) {
  const uint32_t root[] = {0};
  const FilePlace place{.directory = {0, 0, 0777}, .source = {}, .trusted_owners = root};
  EXPECT_EQ(distrust(place, {0, 0, 0600}, 1, kAgent), "");
  EXPECT_NE(distrust(place, {0, 0, 0600}, 2, kAgent), "");
  EXPECT_NE(distrust(place, {kOther, 0, 0600}, 1, kAgent), "");
}

}  // namespace
}  // namespace ph::agent
