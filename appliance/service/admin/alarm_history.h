// AlarmHistory: keeps the alarms of a node on disk, so that operators see after a restart why the node had stopped.
// Event plane's loop.
//
// Store key n/alarms: JSON {"schema": 1, "data": [{"code", "about", "text", "since_ms", "until_ms"}]}, the latest
// first. The record is written kSaveEvery at most; a crash loses later changes.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "port/keyed_store.h"
#include "service/admin/alarms.h"
#include "store/commit/committer.h"

namespace ph::admin {

class AlarmHistory {
 public:
  static constexpr Duration kSaveEvery = std::chrono::seconds(10);
  static constexpr Duration kResumeWithin = std::chrono::minutes(10);

  AlarmHistory(Alarms& alarms, port::KeyedStore& store, commit::Committer& committer)
      : alarms_(alarms), store_(store), committer_(committer) {}

  /// Restores the history. Alarms that were active when the earlier run ended count as over at `now`. A record that
  /// cannot be read costs the history only.
  void load(WallTime now);
  /// Continues the alarms that only an operator ends. If the node stops with events_missing, the audit reports the same
  /// loss again soon after the start. That alarm gets its earlier begin and leaves the history, because it never ended.
  /// Call with the conditions for Alarms::update().
  void resume(std::vector<Alarm>& present, Instant now);
  /// Saves changes if there are any. `last`: the node ends, so it saves them at once.
  void save(Instant now, bool last = false);

 private:
  Alarms& alarms_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  std::vector<Alarm> interrupted_;  // the resolvable alarms that the earlier run left active
  std::optional<Instant> resume_until_;
  uint64_t saved_ = 0;  // Alarms::changes()
  std::optional<Instant> saved_at_;
  std::shared_ptr<bool> writing_ = std::make_shared<bool>(false);
};

}  // namespace ph::admin
