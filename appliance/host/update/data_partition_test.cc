#include "host/update/data_partition.h"

#include "host/update/recovery_key.h"
#include "support/test_machine.h"

namespace ph::update {
namespace {

class DataPartition : public TestMachine {
 protected:
  Partition data(std::string_view label) const {
    const auto table = read_partitions(machine_.disk);
    if (table)
      for (const Partition& p : table->partitions)
        if (p.label == label) return p;
    return {};
  }
};

TEST_F(DataPartition, is_encrypted_if_it_begins_with_the_mark_of_luks) {
  const auto region = Region::of_partition(machine_.disk, data(kDataLabel));
  ASSERT_TRUE(region);
  EXPECT_FALSE(is_encrypted(*region).value());
  ASSERT_TRUE(region->write(0, std::string_view("LUKS\xba\xbe\0\2", 8)));
  EXPECT_TRUE(is_encrypted(*region).value());
}

TEST_F(DataPartition, is_erased_at_the_next_start_with_nothing_else) {
  const Partition before = data(kDataLabel);
  std::string neighbour(4096, '\0'), content(4096, '\0');
  const auto read = [&](const std::string& label, std::string& into) {
    const auto region = Region::to_read(machine_.disk, data(label));
    return region && region->read(0, into);
  };
  ASSERT_TRUE(read("posthouse_1.0.0", neighbour));
  ASSERT_TRUE(erase_at_next_start(machine_.disk));
  const Partition marked = data(kEraseLabel);
  EXPECT_EQ(marked.offset, before.offset);
  EXPECT_EQ(marked.number, before.number);
  // The system still uses the data until it restarts.
  ASSERT_TRUE(read(std::string(kEraseLabel), content));
  EXPECT_NE(content, std::string(4096, '\0'));

  ASSERT_TRUE(destroy_keys(*Region::of_partition(machine_.disk, marked)));
  ASSERT_TRUE(read(std::string(kEraseLabel), content));
  EXPECT_EQ(content, std::string(4096, '\0'));
  std::string same(4096, '\0');
  ASSERT_TRUE(read("posthouse_1.0.0", same));
  EXPECT_EQ(same, neighbour);
  EXPECT_FALSE(erase_at_next_start(machine_.disk)) << "there is no data partition any more";
}

TEST(RecoveryKey, is_accepted_in_the_forms_in_which_people_type_it) {
  const std::string key = "cbdefghi-jklnrtuv-cbdefghi-jklnrtuv-cbdefghi-jklnrtuv-cbdefghi-jklnrtuv";
  EXPECT_EQ(normal_recovery_key(key), key);
  EXPECT_EQ(normal_recovery_key("  CBDEFGHI jklnrtuv-cbdefghi-jklnrtuv cbdefghijklnrtuv-cbdefghi-jklnrtuv\r"), key);
  for (const std::string& wrong : {std::string(), key.substr(1), key + "c", "a" + key.substr(1), std::string(71, '-')})
    EXPECT_EQ(normal_recovery_key(wrong), "") << wrong;
}

}  // namespace
}  // namespace ph::update
