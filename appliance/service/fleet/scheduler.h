// Scheduler: answers the reports of gateways from the rollouts in the tables (core/fleet/docs/rollouts.md). There is no
// leader: each manager commits the changes of many reports in one transaction that depends on their rollouts. A report
// that changes nothing needs no write. Event plane's loop.
#pragma once

#include <deque>
#include <string>

#include "core/fleet/registry.h"
#include "service/fleet/records.h"

namespace ph::fleet {

class Scheduler {
 public:
  static constexpr size_t kWaitingMax = 4096;  // reports; further ones get `unavailable`

  Scheduler(table::TableStore& tables, const Registry& registry, port::Loop& loop)
      : tables_(tables), registry_(registry), loop_(loop), hears_since_(loop.now()) {}

  void report(const std::string& name, Progress progress, link::OnAnswer done);
  /// Ends the places of silent gateways. Call it every few seconds.
  void sweep();

 private:
  struct Report {
    std::string name;
    Progress progress;
    link::OnAnswer done;
    Orders orders{};
  };
  void commit();
  table::Transaction silent_places() const;

  table::TableStore& tables_;
  const Registry& registry_;
  port::Loop& loop_;
  std::deque<Report> waiting_;
  Instant hears_since_;  // an outage of this manager makes no gateway silent
  bool committing_ = false;
  bool sweeping_ = false;
};

}  // namespace ph::fleet
