// [broker] and the arrays of tables in it, except for access control (access.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/limits.h"
#include "base/time.h"
#include "core/mqtt_topics/shared_group.h"
#include "core/mqtt_topics/topic_rewrite.h"
#include "core/settings/diagnostic.h"
#include "core/settings/document.h"

namespace ph::settings {

struct TableInfo;
struct Broker;

using topics::SharedStrategy;
using Rewrite = topics::RewriteRule;
enum class Overlapping : uint8_t { once, each };
struct AutoSubscribe {
  std::string filter;
  uint32_t qos = 0;
  bool no_local = false;
  bool retain_as_published = false;
  uint32_t retain_handling = 0;
};

/// When MQTT acknowledgements are sent: after the data is on disk, or at once.
enum class Durability { fsync, lazy };

/// Limits and features that all workers of the broker share.
struct BrokerLimits {
  uint32_t wildcard_levels_max = limits::kWildcardLevelsMax;  // of filters with "+"
  uint32_t subscriptions_max = limits::kSubscriptionsMax;
  std::optional<Duration> session_expiry;  // nullopt: sessions of MQTT 3 do not expire
  uint32_t sessions_max = limits::kMqttSessionsMax;
  uint32_t sessions_per_user_max = 0;     // 0: 80 % of sessions_max, at least 1000
  uint32_t sessions_per_address_max = 0;  // 0: 50 % of sessions_max, at least 1000
  uint32_t retained_max = limits::kRetainedMessagesMax;
  uint32_t retained_per_user_max = 0;  // 0: 80 % of retained_max, at least 1000
  uint32_t delayed_max = limits::kDelayedMessagesMax;
  Duration sys_interval = 60s;       // of $SYS; 0: none
  std::string response_information;  // template; %c: client id, %u: user name; empty: none
  Overlapping overlapping_subscriptions = Overlapping::once;
  SharedStrategy shared_strategy = SharedStrategy::round_robin;
  std::vector<Rewrite> rewrites;
  std::vector<AutoSubscribe> auto_subscriptions;

  /// The default is 136 years, not the value for "never". Such a session has a timer and counts its absence like any
  /// other, so a later setting applies to it.
  uint32_t session_expiry_seconds() const {
    return session_expiry ? static_cast<uint32_t>(*session_expiry / 1s) : UINT32_MAX - 1;
  }
};

std::vector<TableInfo> broker_tables();
void keep_fixed_broker(const Broker& running, Broker& fresh);
void write_broker(const Broker& from, std::string& out);
void read_broker(const Value& broker, Broker& into, Diagnostics& out);

}  // namespace ph::settings
