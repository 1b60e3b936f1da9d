#include "service/admin/incidents.h"

#include <gtest/gtest.h>

#include "support/memory_store.h"

namespace ph::admin {
namespace {

struct IncidentsTest : ::testing::Test {
  IncidentsTest() { restart(); }
  void restart() {
    incidents.emplace([this](const port::WriteBatch& entries, port::Task durable) {
      ++writes;
      EXPECT_TRUE(store.write(entries, true));
      durable();
    });
    incidents->load(store, from_unix_ms(1));
  }
  std::vector<Alarm> update(std::vector<Alarm> present = {}) {
    incidents->update(present, from_unix_ms(++now_ms));
    return present;
  }
  /// Returns the text of the first alarm.
  std::string report(const std::string& code, uint64_t count) {
    const std::vector<Alarm> alarms = update({{.code = code, .about = "a", .text = "lost", .count = count}});
    return alarms.empty() ? "" : alarms[0].text;
  }

  test::MemoryStore store;
  std::optional<Incidents> incidents;
  size_t writes = 0;
  int64_t now_ms = 0;
};

TEST_F(IncidentsTest, an_alarm_outlives_its_counter_and_keeps_its_begin) {
  EXPECT_EQ(report("input_drops", 3), "3 datagrams lost");
  restart();
  EXPECT_EQ(update().at(0).since, from_unix_ms(1));
  EXPECT_EQ(report("input_drops", 3), "6 datagrams lost");
  incidents->note_reload();
  EXPECT_EQ(report("input_drops", 3), "6 datagrams lost");
  EXPECT_EQ(report("input_drops", 1), "7 datagrams lost") << "the input was removed and added";
}

TEST_F(IncidentsTest, a_reload_begins_the_counts_of_the_paths_again) {
  report("upstream_discards", 2);
  incidents->note_reload();
  EXPECT_EQ(report("upstream_discards", 2), "4 events lost");
}

TEST_F(IncidentsTest, only_a_new_loss_raises_a_resolved_alarm_again) {
  report("events_damaged", 5);
  EXPECT_EQ(incidents->resolve("events_damaged", "b"), 0U);
  EXPECT_EQ(incidents->resolve("events_damaged", "a"), 1U);
  incidents->save([] {});
  restart();
  EXPECT_EQ(report("events_damaged", 5), "");
  EXPECT_EQ(report("events_damaged", 6), "1 event lost");
  EXPECT_EQ(incidents->losses().at(0).amount, 5U);
}

TEST_F(IncidentsTest, bytes_that_are_found_again_end_the_alarm) {
  report("source_bytes_lost", 9);
  EXPECT_EQ(report("source_bytes_lost", 0), "");
}

TEST_F(IncidentsTest, a_count_that_a_crash_set_back_neither_ends_nor_doubles_the_alarm) {
  report("source_bytes_lost", 9);
  restart();
  EXPECT_EQ(report("source_bytes_lost", 0), "9 bytes lost");
  restart();
  EXPECT_EQ(report("source_bytes_lost", 0), "9 bytes lost");
  EXPECT_EQ(report("source_bytes_lost", 9), "9 bytes lost");
}

TEST_F(IncidentsTest, nothing_is_written_without_a_change) {
  for (const uint64_t count : {0, 0, 4, 4}) report("input_drops", count);
  EXPECT_EQ(writes, 1U);
}

TEST_F(IncidentsTest, subjects_beyond_the_bound_share_a_record_and_displace_no_present_fault) {
  std::vector<Alarm> many;
  for (size_t i = 0; i < Incidents::kSubjectsMax + 7; ++i) many.push_back({"input_drops", std::to_string(i), "lost"});
  many.push_back({"disk_full", "store", "no room"});
  update(many);
  const std::vector<Alarm> alarms = update(many);
  EXPECT_EQ(alarms.front().code, "disk_full");
  EXPECT_EQ(alarms.back().about, Incidents::kOthers);
  EXPECT_EQ(alarms.back().text, "7 datagrams lost");
}

TEST_F(IncidentsTest, other_codes_need_a_resolver) {
  EXPECT_FALSE(incidents->resolve("disk_full", ""));
  incidents->add_resolver("disk_full", [](const std::string& about) { return about.size(); });
  EXPECT_EQ(incidents->resolve("disk_full", "ab"), 2U);
}

TEST_F(IncidentsTest, a_newer_record_is_ignored_and_a_cut_one_is_an_incident) {
  const auto start_with = [this](const std::string& value) {
    port::WriteBatch batch;
    batch.put("n/incident/input_drops/a", value);
    EXPECT_TRUE(store.write(batch, true));
    restart();
    return update();
  };
  EXPECT_TRUE(start_with("\x02").empty());
  EXPECT_EQ(start_with("\x01\x0b").at(0).code, "store_damaged");
}

}  // namespace
}  // namespace ph::admin
