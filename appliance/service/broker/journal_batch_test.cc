#include "service/broker/journal_batch.h"

#include <gmock/gmock.h>

#include <map>

#include "base/random.h"

namespace ph::broker {
namespace {

using testing::ElementsAre;

session::MessagePtr message_with_qos(uint8_t qos) {
  return std::make_shared<session::Message>(session::Message{.qos = qos});
}

void apply_entries(const JournalBatch& batch, std::map<std::string, std::string>& store) {
  for (const port::WriteBatch::Entry& entry : batch.entries.entries()) {
    store.erase(entry.key);
    if (entry.value) store[entry.key] = *entry.value;
  }
}

TEST(MergedBatches, a_delivery_that_has_ended_changes_nothing) {
  JournalBatch hub{.worker = 1, .turn = 7, .created = {0}, .references = {{5, message_with_qos(1)}}, .bytes = 10};
  hub.entries.put("delivery", "x");
  JournalBatch worker{.worker = 0, .turn = 3, .references = {{5, nullptr}}};
  worker.entries.remove("delivery");
  const auto merged = merge({hub, worker, {.worker = 1, .turn = 8, .bytes = 1}});
  ASSERT_EQ(merged.size(), 2U);
  EXPECT_TRUE(merged[0].changes_nothing() && merged[1].changes_nothing());
  EXPECT_EQ(merged[0].turn, 8U);
  EXPECT_EQ(merged[0].bytes, 11U);
  EXPECT_EQ(merged[1].turn, 3U);
}

TEST(MergedBatches, only_references_of_qos_2_remain_in_pairs) {
  const JournalBatch adds{.references = {{1, message_with_qos(1)}, {1, message_with_qos(1)}, {2, message_with_qos(2)}}};
  const JournalBatch removes{.references = {{1, nullptr}, {2, nullptr}, {3, nullptr}}};
  const auto merged = merge({adds, removes});
  std::string left;
  for (const auto& reference : merged[0].references)
    left += (reference.message ? "+" : "-") + std::to_string(reference.number);
  EXPECT_EQ(left, "+1+2-2-3");
}

TEST(MergedBatches, the_first_one_has_the_effect_of_all) {
  Random random(1);
  std::map<std::string, std::string> expected, store;
  for (int round = 0; round < 500; ++round) {
    std::vector<JournalBatch> batches(1 + random.below(12));
    for (JournalBatch& batch : batches) {
      const std::string key = std::to_string(random.below(5));
      batch.worker = static_cast<uint32_t>(random.below(3));
      if (random.below(2) == 0) {
        batch.entries.remove(key);
      } else {
        if (!expected.contains(key)) batch.created = {0};
        batch.entries.put(key, std::to_string(random.next()));
      }
      apply_entries(batch, expected);
    }
    apply_entries(merge(batches).front(), store);
    ASSERT_EQ(store, expected);
  }
}

TEST(DeliveryRound, ends_with_the_last_awaited_worker_or_a_batch_that_cannot_wait) {
  std::vector<size_t> released;
  DeliveryRound round([&](const std::vector<JournalBatch>& batches) { released.push_back(batches.size()); });
  const JournalBatch hub{.worker = 2, .may_wait = true, .awaited = 0b11};
  round.add(hub);
  round.add({.worker = 0, .may_wait = true});
  round.add(hub);
  EXPECT_THAT(released, ElementsAre());
  round.add({.worker = 1, .may_wait = true});
  round.add({.worker = 0, .may_wait = true});
  round.add(hub);
  round.add({.worker = 0});
  EXPECT_THAT(released, ElementsAre(4, 1, 2));
}

}  // namespace
}  // namespace ph::broker
