// Reconciler: the changes of membership that need no operator. Each core removes expired invitations and replicants.
// The core that leads etcd also executes the steps of core/members/etcd_plan.h.
#pragma once

#include <map>

#include "service/members/etcd_member.h"

namespace ph::members {

class Reconciler {
 public:
  Reconciler(Context& context, EtcdMember& etcd) : context_(context), etcd_(etcd) {}
  void tick();

 private:
  void watch_replicants();
  bool expire(Roster& roster) const;
  void execute(EtcdStep step);
  void record_version(uint32_t recorded);
  void finish(const Result<>& outcome);

  Context& context_;
  EtcdMember& etcd_;
  std::map<std::string, Instant> failed_over_;  // absent replicants, with the time at which this core saw the failover
  bool busy_ = false;
  uint64_t compared_version_ = 0;
  Instant compare_at_{};
  uint64_t learner_ = 0;  // ticket
  Instant learner_since_{};
};

}  // namespace ph::members
