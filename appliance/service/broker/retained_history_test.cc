#include "service/broker/retained_history.h"

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "service/broker/retained.h"

namespace ph::broker {
namespace {

using Arrival = RetainedStore::Arrival;

class RetainedBetweenSites : public testing::Test {
 protected:
  static constexpr uint64_t kGateway = 11;
  static constexpr uint64_t kHere = 22;

  std::shared_ptr<session::Message> value(const std::string& topic, std::string payload, uint64_t version,
                                          uint64_t origin = kGateway) const {
    return std::make_shared<session::Message>(
        session::Message{.topic = topic,
                         .payload = Slice(std::move(payload)),
                         .retain = true,
                         .received = now,
                         .stamp = {session::kFirstRetainedVersion + version, origin},
                         .path = origin == kHere ? 0 : path.with_bucket(link::retained_bucket(topic))});
  }
  bool keep(const session::MessagePtr& message) {
    session::Outgoing outgoing;
    outgoing.reset(message);
    return store.keep(outgoing, 0, now, [this] { return ++last_version; }) != 0;
  }
  Arrival offer(const std::shared_ptr<session::Message>& message, bool second_hand = false) {
    message->offered = true;
    message->second_hand = second_hand;
    return store.examine(message);
  }
  uint32_t sum() const { return store.digests(path, kGateway, 1).front(); }
  static uint32_t hash_of(const session::MessagePtr& message) {
    return link::retained_hash(message->stamp, link::retained_bucket(message->topic));
  }

  session::Counters counters;
  RetainedStore store{3, 1000, counters};
  link::RetainedPath path = link::RetainedPath::of_route("doors", "{topic}");
  Instant now = Instant() + 1h;
  uint64_t last_version = 0;
};

TEST_F(RetainedBetweenSites, a_late_value_replaces_neither_a_newer_one_nor_its_deletion) {
  ASSERT_TRUE(keep(value("a", "closed", 2)));
  ASSERT_TRUE(keep(value("b", "", 4)));
  EXPECT_EQ(store.examine(value("a", "open", 1)), Arrival::older);
  EXPECT_FALSE(keep(value("a", "open", 1)));
  EXPECT_FALSE(keep(value("b", "open", 3)));
  EXPECT_EQ(store.find("a")->payload.view(), "closed");
  EXPECT_EQ(store.find("b"), nullptr);
  EXPECT_TRUE(keep(value("b", "open", 5)));
}

TEST_F(RetainedBetweenSites, the_digest_has_the_present_values_and_deletions_of_a_path) {
  keep(value("a", "1", 1));
  keep(value("a", "2", 2));
  keep(value("b", "3", 3));
  keep(value("b", "", 4));
  keep(value("c", "5", 5));
  keep(value("c", "own", 6, kHere));
  EXPECT_EQ(sum(), hash_of(value("a", "2", 2)) + hash_of(value("b", "", 4)));
  EXPECT_EQ(store.digests(link::RetainedPath::of_route("other", "{topic}"), kGateway, 1).front(), 0U);
}

TEST_F(RetainedBetweenSites, a_deleted_value_does_not_come_back_after_the_deletion_is_forgotten) {
  const auto deleted = value("a", "old", 1);
  keep(deleted);
  keep(value("a", "", 2, kHere));
  EXPECT_EQ(offer(deleted), Arrival::known);
  EXPECT_TRUE(store.forget_deletions(now + RetainedHistory::kDeletionAge - 1s).topics.empty());
  now += RetainedHistory::kDeletionAge;
  EXPECT_EQ(store.forget_deletions(now).horizons.size(), 1U);
  EXPECT_EQ(store.find_state("a"), nullptr);
  EXPECT_EQ(offer(deleted), Arrival::known);
  EXPECT_EQ(offer(value("a", "new", 3)), Arrival::newer);
}

TEST_F(RetainedBetweenSites, an_origin_can_offer_old_values_after_its_own_deletions_are_forgotten) {
  keep(value("a", "x", 5));
  keep(value("a", "", 6));
  store.forget_deletions(now + RetainedHistory::kDeletionAge);
  EXPECT_EQ(offer(value("b", "older", 1)), Arrival::newer);
  EXPECT_EQ(offer(value("a", "x", 5), true), Arrival::known);
}

TEST_F(RetainedBetweenSites, an_offer_of_the_same_content_only_corrects_the_digest) {
  const auto unstamped = value("a", "same", 0, kHere);
  unstamped->stamp = {};
  keep(unstamped);
  EXPECT_EQ(offer(value("a", "same", 1)), Arrival::relabelled);
  EXPECT_EQ(sum(), hash_of(value("a", "same", 1)));
  EXPECT_EQ(offer(value("a", "same", 1)), Arrival::known);
  EXPECT_EQ(counters.retained_repaired.get(), 0U);
}

TEST_F(RetainedBetweenSites, a_node_takes_back_only_forgotten_values_under_their_own_topics) {
  const uint64_t earlier_run = link::origin_of_run(kHere, 1);
  const auto own = [&](const std::string& topic, uint64_t step) {
    auto out = value(topic, "x", 0, kHere);
    out->stamp = {link::version_above(session::kFirstRetainedVersion * step, topic), earlier_run};
    return out;
  };
  const auto returned = [&](std::shared_ptr<session::Message> message, const std::string& topic) {
    message->topic = topic;
    message->path = path.with_bucket(0);
    return offer(message, true);
  };
  keep(own("a", 2));
  store.history().begin_run(link::origin_of_run(kHere, 2));
  EXPECT_EQ(returned(own("a", 2), "a"), Arrival::known);
  EXPECT_EQ(store.find("a")->path, 0U) << "routes would no longer offer it as its own";
  EXPECT_EQ(returned(own("b", 3), "b"), Arrival::newer);
  EXPECT_EQ(returned(own("b", 3), "shop/b"), Arrival::known);
}

TEST_F(RetainedBetweenSites, a_replacement_without_room_starts_no_further_comparison) {
  keep(value("a", "x", 1));
  EXPECT_EQ(offer(value("a", std::string(2000, 'x'), 2)), Arrival::known);
  EXPECT_EQ(counters.retained_repaired.get(), 0U);
  EXPECT_EQ(store.find("a")->payload.view(), "x");
}

TEST_F(RetainedBetweenSites, an_offer_without_room_reaches_no_subscriber) {
  for (const char* topic : {"a", "b", "c"}) keep(value(topic, "x", 1));
  EXPECT_EQ(offer(value("d", "x", 2)), Arrival::known);
  EXPECT_EQ(counters.dropped_retained_full.get(), 1U);
}

TEST_F(RetainedBetweenSites, an_expired_value_keeps_older_ones_out) {
  const auto expiring = value("a", "new", 2);
  expiring->expiry = 5;
  keep(expiring);
  store.sweep(now + 5s, [](const std::string&) {});
  EXPECT_FALSE(keep(value("a", "old", 1)));
  EXPECT_EQ(sum(), hash_of(expiring));
}

TEST_F(RetainedBetweenSites, the_deletions_of_a_busy_node_displace_only_its_own) {
  keep(value("price", "", 1, kHere));
  now += 1s;
  const std::string name(1000, 't');
  for (uint64_t i = 0; i < RetainedHistory::kDeletionBytesMax / name.size(); ++i)
    keep(value(name + std::to_string(i), "", i));
  ASSERT_GT(store.forget_deletions(now).early, 0U);
  EXPECT_NE(store.find_state("price"), nullptr);
}

TEST_F(RetainedBetweenSites, forgotten_deletions_keep_no_value_of_another_route_out) {
  keep(value("order", "x", 5));
  keep(value("order", "", 6, kHere));
  store.forget_deletions(now + RetainedHistory::kDeletionAge);
  path = link::RetainedPath::of_route("prices", "{topic}");
  EXPECT_EQ(offer(value("price", "older", 1)), Arrival::newer);
}

TEST_F(RetainedBetweenSites, only_its_writer_raises_a_value_that_a_wrong_clock_beats) {
  constexpr uint64_t kFastClock = 300'000 * session::kRetainedVersionsPerMs;
  store.history().begin_run(kHere);
  const auto old_a = value("a", "old", kFastClock);
  const auto old_b = value("b", "old", kFastClock);
  now += 1min;
  keep(value("a", "own", 1, kHere));
  EXPECT_EQ(offer(old_a), Arrival::overruled);
  EXPECT_GT(store.find("a")->stamp, old_a->stamp);
  EXPECT_TRUE(keep(value("a", "stamped before the raise", 2, kHere)));
  EXPECT_TRUE(store.conflicts.take_beaten(path, now).empty());

  const auto other = value("b", "of a third site", 1, 33);
  keep(other);
  EXPECT_EQ(offer(old_b), Arrival::newer);
  const auto beaten = store.conflicts.take_beaten(path, now);
  ASSERT_EQ(beaten.size(), 1U);
  EXPECT_EQ(beaten.front().value.stamp(), other->stamp);
  EXPECT_EQ(store.raise("b", other->stamp, winner_of(beaten.front().value, now)), nullptr);
}

TEST_F(RetainedBetweenSites, deletions_have_a_bound) {
  const std::string name(1000, 't');
  for (uint64_t i = 0; i < RetainedHistory::kDeletionBytesMax / name.size(); ++i)
    keep(value(name + std::to_string(i), "", i));
  EXPECT_GT(store.forget_deletions(now).early, 0U);
  EXPECT_GT(counters.retained_deletions_evicted.get(), 0U);
  EXPECT_TRUE(store.forget_deletions(now).topics.empty());
}

}  // namespace
}  // namespace ph::broker
