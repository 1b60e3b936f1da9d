// The records with which a link recovers from a lost or restored disk.
#include <gtest/gtest.h>

#include "codec/event/block.h"
#include "core/link/packed.h"
#include "service/link/pending_far_acks.h"
#include "service/link/renewed_ids.h"
#include "support/manual_loop.h"
#include "support/memory_store.h"

namespace ph::relay {

TEST(PendingFarAcks, owes_each_waiting_position_in_bounded_memory_and_none_afterwards) {
  test::MemoryStore store;
  PendingFarAcks acks(store);
  const link::StreamKey key;
  port::WriteBatch entries;
  for (uint64_t i = 1; i <= 1000; ++i) acks.put("r", i, key, {2 * i, 2 * i + 1}, entries);
  store.write(entries, true).value();
  store.write(acks.reached("r", {0, 11}).value().removals, true).value();
  EXPECT_LE(acks.owed(key).size(), PendingFarAcks::kOwedRangesMax + 1);
  link::RangeSet owed;
  for (const link::Span& span : acks.owed(key)) owed.add(span.first, span.last);
  for (uint64_t i = 1; i <= 1000; ++i) EXPECT_EQ(owed.contains(2 * i, 2 * i + 1), i > 10);
  EXPECT_EQ(PendingFarAcks::first_awaited(store, "r", 0), 11U);
  acks.reached("r", {0, 1001});
  EXPECT_TRUE(acks.owed(key).empty());
}

TEST(RenewedIds, only_own_events_of_the_restored_run_change_and_stay_so) {
  test::ManualLoop loop;
  test::MemoryStore store;
  const NodeId self = Random(1).node_id();
  const auto stream_of = [](const RenewedIds& ids, const NodeId& origin, WallTime at) {
    event::Block block;
    block.kind = event::BlockKind::message;
    block.id = {origin, StreamId{7}, 0, 1};
    block.accepted_at = at;
    std::string packed;
    put_varint(packed, 1);
    put_sized(packed, event::encode(block));
    port::Batch batch{StreamId{1}, 0, 1, 1, Slice(std::move(packed))};
    ids.apply(batch);
    return event::decode_header(link::blocks_within(batch.packed, 0, 1, 0, 1).at(0).block.view())
        .value()
        .id.stream.value;
  };
  const WallTime began = loop.wall_now();
  RenewedIds ids(self, loop, store);
  ids.renew(0);
  const uint64_t renewed = stream_of(ids, self, began);
  EXPECT_NE(renewed, 7U);
  EXPECT_EQ(stream_of(ids, self, began - 1s), 7U);
  EXPECT_EQ(stream_of(ids, Random(2).node_id(), began), 7U);
  ids.renew(0);  // a second receiver shows the same rollback
  loop.advance(1s);
  RenewedIds restarted(self, loop, store);
  restarted.load().value();
  EXPECT_EQ(stream_of(restarted, self, began), renewed);
  EXPECT_EQ(stream_of(restarted, self, loop.wall_now()), 7U);
}

}  // namespace ph::relay
