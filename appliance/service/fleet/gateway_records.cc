#include "service/fleet/gateway_records.h"

#include <algorithm>

namespace ph::fleet {

void GatewayRecords::sweep() {
  const Registry::Rows& rows = registry_.rows();
  auto at = rows.lower_bound(next_);
  for (size_t i = 0; i < kRowsOfSweep && at != rows.end(); ++i, ++at)
    if (!at->second.forgotten) renew(at->second);
  next_ = at == rows.end() ? "" : at->first;
}

const Row& GatewayRecords::renew(const Row& row) {
  using Lasts = Difference::Lasts;
  const Instant now = loop_.now();
  const auto enrolment = decode_row<Enrolment>(tables_.find(kEnrolmentPrefix + row.name()));
  GatewayRecord record{.enrolled = enrolment.has_value(),
                       .revoked = enrolment && revocations_.contains(enrolment->key)};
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
  return row;
}

}  // namespace ph::fleet
