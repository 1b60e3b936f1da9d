// ActionDesk: keeps the actions of operators until their gateways ask, and then the results
// (core/fleet/docs/requests.md). All state is in the tables, so any manager of a cluster can take each step. Event
// plane's loop.
//
//   fleet-actions/<gateway>/<serial>  ActionRow, encoded as in records.h; the serial has 20 digits
//   fleet-results/<gateway>/<serial>  the text of the gateway: any bytes
//
// The keys lack table::kRecordPrefix, so a backup contains no logs, and a restore brings no action back.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/metrics.h"
#include "core/fleet/action.h"
#include "store/table/table_store.h"

namespace ph::fleet {

struct ActionRow {
  Action action;
  std::string bytes;  // the SignedAction
  std::string by;     // the caller of the API
  ActionState state = ActionState::waiting;
  PH_FIELDS(action, bytes, by, state)
};

struct ActionNumbers {
  uint64_t actions_accepted = 0;
  uint64_t actions_refused = 0;
  uint64_t actions_displaced = 0;

  using Self = ActionNumbers;
  static constexpr MetricFamily kActions{"fleet_actions_total",
                                         "Diagnostics and actions that were requested at this node.", "result"};
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(actions_accepted, kActions, "accepted"),
      PH_METRIC(actions_refused, kActions, "refused"),
      PH_METRIC(actions_displaced, {"fleet_action_results_displaced_total", "Results that were deleted to make room."}),
  };
};
static_assert(all_declared<ActionNumbers>());

class ActionDesk {
 public:
  static constexpr size_t kRowsMax = 500;  // a further action replaces the oldest one that has ended, or is refused
  static constexpr size_t kOpenMax = 16;   // of one gateway; a further one is refused
  static constexpr uint64_t kResultWaitMs = 30ULL * 60 * 1000;  // after the expiry; a restart can take 15 minutes
  static constexpr uint64_t kKeepMs = 7ULL * 24 * 3600 * 1000;

  ActionDesk(table::TableStore& tables, port::Loop& loop) : tables_(tables), loop_(loop) {}

  // --- operators

  /// Stores an action. A diagnostic needs no `bytes`, and can get a higher serial. Errors: access.*, table.*
  void request(ActionRow row, std::function<void(const Result<ActionRow>&)> done);
  /// Returns the actions of a gateway, oldest first; with an empty name, those of each gateway.
  std::vector<ActionRow> rows(const std::string& gateway) const;
  std::string text_of(const Action& action) const;

  // --- gateways

  /// Returns a callback that sets Orders::action in an answer if the gateway has an open action.
  link::OnAnswer announcing(const std::string& gateway, link::OnAnswer done) const;
  /// Answers an ASK of the kind `action`.
  void serve(const std::string& gateway, ByteView body, const link::OnAnswer& done);

  /// Stores and logs the end of overdue actions, and deletes old ones. Call it every few seconds.
  void sweep();
  uint64_t now() const { return static_cast<uint64_t>(to_unix_ms(loop_.wall_now())); }
  const ActionNumbers& numbers() const { return numbers_; }

 private:
  Result<table::Transaction> admit(ActionRow& row, bool& displaces) const;
  std::optional<ActionRow> first_open(const std::string& gateway) const;
  void offer(const std::string& gateway, const link::OnAnswer& done);
  void take(const std::string& gateway, ActionReport report, const link::OnAnswer& done);

  table::TableStore& tables_;
  port::Loop& loop_;
  ActionNumbers numbers_;
  bool sweeping_ = false;
};

}  // namespace ph::fleet
