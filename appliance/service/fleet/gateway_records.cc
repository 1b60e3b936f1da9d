#include "service/fleet/gateway_records.h"

#include <algorithm>

#include "service/fleet/course_rows.h"
#include "service/fleet/rollout_changes.h"

namespace ph::fleet {

void GatewayRecords::forget(const std::vector<std::string>& names) {
  forget_plans(tables_, names);
}

void GatewayRecords::add_plans(const Row& row, GatewayRecord& record) {
  const Course course = course_of(tables_, row.name());
  Course::Context context{.online = row.state(loop_.now()) == State::online,
                          .enrolled = record.enrolled,
                          .fleet_has_plans = !tables_.scan(kPlanPrefix).empty()};
  if (const auto& current = course.current) {
    record.group = current->group;
    record.serial = current->plan.serial;
    record.phase = name_of(current->place.phase);
    record.failed = is_failure(current->place.phase);
    record.detail = current->place.detail;
    if (current->plan.sets.configuration == 0 && plan_with(course.goal(), parts::configuration))
      templated_[record.group] = record.serial;
    context.group_has_template = templated_[record.group] == record.serial;
  }
  if (!record.revoked) record.differences = course.differences(context);
}

void GatewayRecords::sweep() {
  const Registry::Rows& rows = registry_.rows();
  auto at = rows.lower_bound(next_);
  for (size_t i = 0; i < kRowsOfSweep && at != rows.end(); ++i, ++at)
    if (!at->second.forgotten) renew(at->second);
  next_ = at == rows.end() ? "" : at->first;
}

void GatewayRecords::renew(const Row& row) {
  using Lasts = Difference::Lasts;
  const Instant now = loop_.now();
  const auto enrolment = decode_row<Enrolment>(tables_.find(kEnrolmentPrefix + row.name()));
  GatewayRecord record{.enrolled = enrolment.has_value(),
                       .revoked = enrolment && revocations_.contains(enrolment->key)};
  // The stored report decides, so the role is also known after a restart, and on each node of a cluster.
  const bool sends_nothing = row.report.state && row.totals.routes == 0;
  record.datacenter = !enrolment && sends_nothing && may_be_datacenter_ && may_be_datacenter_(row.name());
  add_plans(row, record);
  if (verdict_of_) record.verdict = verdict_of_(row.report.origin);
  for (const Check& check : checks_) check(row, record.differences);
  for (Difference& each : record.differences) {
    const auto before = std::ranges::find(row.record.differences, each.kind, &Difference::kind);
    const bool known = before != row.record.differences.end();
    each.since = known ? before->since : now;
    each.due_since = known && each.lasts != Lasts::no ? before->due_since : now;
    if (each.lasts == Lasts::soon && now - each.due_since > kGrace + link::extra_silence(row.report))
      each.lasts = Lasts::now;
  }
  registry_.set_record(row.name(), std::move(record));
}

}  // namespace ph::fleet
