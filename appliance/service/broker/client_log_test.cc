#include "service/broker/client_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/log_history.h"

namespace ph::broker {
namespace {

using testing::EndsWith;
using testing::HasSubstr;

class ClientLogTest : public testing::Test {
 protected:
  ClientLogTest() {
    log_set_level(LogLevel::info);
    take();
  }
  ~ClientLogTest() override { log_set_level(before_); }

  /// Returns the fields of the line that the call has written; empty: none.
  std::string write(const std::string& id, const std::string& address, Cause cause = Cause::publish_denied) {
    log_.write(cause, {id, address}, {}, now_);
    return take();
  }
  std::string take() {
    const std::vector<LogLine> lines = log_history(seen_);
    if (lines.empty()) return {};
    seen_ = lines.back().sequence;
    return lines.back().fields;
  }

  const LogLevel before_ = log_enabled(LogLevel::info)   ? LogLevel::info
                           : log_enabled(LogLevel::warn) ? LogLevel::warn
                                                         : LogLevel::off;
  ClientLog log_;
  Instant now_ = Instant() + 1h;
  uint64_t seen_ = 0;
};

TEST_F(ClientLogTest, each_cause_has_a_line_and_a_rate_of_its_own) {
  for (size_t i = 0; i < kCauses; ++i) {
    const auto cause = static_cast<Cause>(i);
    const CauseKind kind = kind_of(cause);
    SCOPED_TRACE(kind.reason);
    EXPECT_TRUE(mqtt::is_error(kind.code));
    EXPECT_GE(kind.level, LogLevel::info);
    for (int port = 0; port < ClientLog::kOfDevice.burst; ++port) {
      const std::string address = "192.0.2.1:" + std::to_string(port);
      EXPECT_THAT(write("pump", address, cause),
                  testing::AllOf(HasSubstr("client_id=pump"), HasSubstr("address=" + address),
                                 HasSubstr(" reason=" + std::string(kind.reason))));
    }
    EXPECT_EQ(write("pump", "192.0.2.1:99", cause), "");
    EXPECT_THAT(write("valve", "192.0.2.1:99", cause), HasSubstr("client_id=valve"));
  }
}

TEST_F(ClientLogTest, the_next_line_of_a_device_counts_its_suppressed_ones) {
  for (int i = 0; i < ClientLog::kOfDevice.burst + 7; ++i) write("pump", "192.0.2.1:1");
  now_ += ClientLog::kOfDevice.interval;
  EXPECT_THAT(write("valve", "192.0.2.1:1"), Not(HasSubstr("suppressed")));
  EXPECT_THAT(write("pump", "192.0.2.1:1"), EndsWith(" suppressed=7"));
  EXPECT_EQ(write("pump", "192.0.2.1:1"), "");
}

TEST_F(ClientLogTest, many_noisy_devices_of_one_address_leave_room_for_the_first_line_of_another) {
  for (int round = 0; round < 20; ++round)
    for (int device = 0; device < 80; ++device) write(std::to_string(device), "192.0.2.1:1");
  EXPECT_THAT(write("quiet", "192.0.2.1:1"), HasSubstr("client_id=quiet"));
}

TEST_F(ClientLogTest, random_ids_and_addresses_of_one_network_hide_no_other_network) {
  int lines = 0;
  for (int i = 0; i < 2000; ++i)
    lines += write(std::to_string(i), "[2001:db8::" + std::to_string(i) + "]:1").empty() ? 0 : 1;
  EXPECT_EQ(lines, ClientLog::kOfNetwork.burst);
  EXPECT_THAT(write("quiet", "192.0.2.1:1"), EndsWith(" suppressed_others=1800"));
}

TEST_F(ClientLogTest, all_networks_together_have_a_limit) {
  int lines = 0;
  for (int i = 0; i < 2000; ++i) lines += write("x", "[2001:db8:" + std::to_string(i) + "::1]:1").empty() ? 0 : 1;
  EXPECT_EQ(lines, ClientLog::kOfNode.burst);
}

}  // namespace
}  // namespace ph::broker
