// Named consumers, and the chunks that retention keeps for them.
#include "store/chunk/consumers.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "store/chunk/category_entry.h"
#include "support/sink_fixture.h"

namespace ph::chunk {
namespace {

class ConsumersTest : public testing::Test {
 protected:
  static Position end_of(uint32_t counter) { return {{20260713, counter}, 1000}; }

  /// Writes closed chunks of 1,000 bytes.
  void write_chunks(const std::string& category, int count) {
    for (int i = 0; i < count; ++i) {
      f.files.clock_ns = std::chrono::nanoseconds(f.loop->wall_now().time_since_epoch()).count();
      ASSERT_EQ(f.write(category, std::string(999, 'x') + "\n"), "ok");
      f.advance(5s);
    }
  }
  void confirm(const std::string& name, const Position& position) {
    bool durable = false;
    f.consumers->confirm({"c", name, ""}, position, [&durable] { durable = true; }).value();
    f.loop->run_posted();
    EXPECT_TRUE(durable);
  }
  /// Returns the counters of the chunks with lines, after some rounds of retention.
  std::vector<uint32_t> kept(const std::string& category) {
    for (int i = 0; i < 25; ++i) f.advance(1s);
    std::vector<uint32_t> out;
    for (uint32_t n = 1; n < 20; ++n) {
      const auto file = f.files.stat("/srv/events/" + category + "/" + to_file_name(category, {20260713, n})).value();
      if (file && file->size > 0) out.push_back(n);
    }
    return out;
  }

  SinkFixture f;
};

TEST_F(ConsumersTest, a_position_only_advances_and_survives_a_power_cut) {
  confirm("billing", end_of(2));
  confirm("billing", end_of(1));
  f.cut_power();
  ASSERT_TRUE(f.start());
  EXPECT_EQ(f.consumers->first_needed("c"), end_of(2));
  f.consumers->remove({"c", "billing", ""}, [] {}).value();
  f.loop->run_posted();
  f.cut_power();
  ASSERT_TRUE(f.start());
  EXPECT_TRUE(f.consumers->all().empty());
}

TEST_F(ConsumersTest, a_confirmation_waits_for_the_disk_also_if_it_changes_nothing) {
  f.store.fail_writes = true;
  int durable = 0;
  for (int i = 0; i < 2; ++i) f.consumers->confirm({"c", "billing", ""}, end_of(1), [&durable] { ++durable; }).value();
  f.consumers->open({"c", "billing", ""}, [&durable] { ++durable; }).value();
  f.advance(3s);
  EXPECT_EQ(durable, 0);
  f.store.fail_writes = false;
  f.advance(3s);
  EXPECT_EQ(durable, 3);
}

TEST_F(ConsumersTest, a_consumer_belongs_to_its_maker) {
  confirm("local", end_of(1));
  EXPECT_EQ(f.consumers->open({"c", "local", "anna"}, [] {}).error().code, consumer_errors::foreign);
  EXPECT_TRUE(f.consumers->open({"c", "billing", "anna"}, [] {}));
  f.loop->run_posted();
  f.restart();
  const Consumers::Use other{"c", "billing", "bert"};
  EXPECT_EQ(f.consumers->confirm(other, end_of(2), [] {}).error().code, consumer_errors::foreign);
  EXPECT_EQ(f.consumers->remove(other, [] {}).error().code, consumer_errors::foreign);
  EXPECT_EQ(f.consumers->open({"c", "a/b", "bert"}, [] {}).error().code, consumer_errors::invalid);
  confirm("billing", end_of(2));
}

TEST_F(ConsumersTest, one_key_cannot_take_all_places) {
  const auto fill = [this](const std::string& owner) {
    size_t added = 0;
    while (f.consumers->open({"c", "n" + owner + std::to_string(added), owner}, [] {})) ++added;
    f.loop->run_posted();
    return added;
  };
  EXPECT_EQ(fill("anna"), Consumers::kOfOwnerMax);
  EXPECT_EQ(fill(""), Consumers::kMax - Consumers::kOfOwnerMax);
  EXPECT_EQ(f.consumers->counters().refused_requests, 2u);
}

TEST_F(ConsumersTest, a_damaged_record_begins_again_and_a_newer_one_is_refused) {
  confirm("billing", end_of(2));
  const std::string record = *f.store.get("e/c/billing").value();
  const auto restart_with = [this](std::string value) {
    port::WriteBatch batch;
    batch.put("e/c/billing", std::move(value));
    f.store.write(batch, true).value();
    f.restart();
  };
  for (size_t size = 0; size < record.size(); ++size) {
    restart_with(record.substr(0, size));
    EXPECT_EQ(f.consumers->first_needed("c"), Position{});
  }
  restart_with("\x02");
  EXPECT_THAT(f.start_error, testing::HasSubstr("chunk.newer_version"));
}

TEST_F(ConsumersTest, retention_keeps_the_chunks_of_the_slowest_consumer) {
  f.options.retain_age = 1s;
  f.restart();
  confirm("slow", {});
  confirm("fast", end_of(3));
  write_chunks("c", 4);
  EXPECT_THAT(kept("c"), testing::ElementsAre(1, 2, 3, 4));
  confirm("slow", {{20260713, 2}, 999});
  EXPECT_THAT(kept("c"), testing::ElementsAre(2, 3, 4));
  f.consumers->remove({"c", "slow", ""}, [] {}).value();
  EXPECT_THAT(kept("c"), testing::ElementsAre(4));
  EXPECT_EQ(f.consumers->find("c", "fast")->missed_bytes, 0u);
}

TEST_F(ConsumersTest, each_rule_deletes_beyond_the_limit_and_counts_the_loss) {
  for (const std::string category : {"age", "size", "total"}) {
    f.options.consumer_lag_max = Bytes{2000};
    f.options.retain_age = category == "age" ? std::optional<Duration>(1s) : std::nullopt;
    f.options.retain_size = category == "total" ? std::optional(Bytes{1}) : std::nullopt;
    f.options.categories = {{.match = {"size"}, .retain_size = Bytes{1}}};
    f.restart();
    f.consumers->confirm({category, "slow", ""}, {{20260713, 1}, 400}, [] {}).value();
    write_chunks(category, 5);
    EXPECT_THAT(kept(category), testing::ElementsAre(4, 5)) << category;
    f.restart();
    EXPECT_EQ(f.consumers->find(category, "slow")->missed_bytes, 2600u) << category;
    EXPECT_EQ(f.consumers->first_needed(category), end_of(3)) << category;
  }
}

TEST_F(ConsumersTest, a_stalled_consumer_costs_other_categories_no_chunk) {
  f.options.retain_size = Bytes{2000};
  f.restart();
  confirm("slow", {});
  write_chunks("other", 2);
  write_chunks("c", 5);
  EXPECT_THAT(kept("other"), testing::ElementsAre(1, 2));
  EXPECT_THAT(kept("c"), testing::ElementsAre(1, 2, 3, 4, 5));
}

}  // namespace
}  // namespace ph::chunk
