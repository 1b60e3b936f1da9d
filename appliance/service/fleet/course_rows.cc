#include "service/fleet/course_rows.h"

#include <algorithm>

#include "base/stored_records.h"

namespace ph::fleet {

constinit const char* const kDesiredPrefix = stored::prefix("fleet_desired");
constinit const char* const kReportedPrefix = stored::prefix("fleet_reported");
constinit const char* const kKeptDocumentPrefix = stored::prefix("fleet_kept_document");

Course course_of(const table::TableStore& tables, const std::string& name) {
  Course out{.name = name,
             .desired = decode_row<Desired>(tables.find(kDesiredPrefix + name)).value_or(Desired{}),
             .reported = decode_row<Reported>(tables.find(kReportedPrefix + name)),
             .key = decode_row<EnrolledKey>(tables.find(kEnrolmentPrefix + name)).value_or(EnrolledKey{}).key};
  auto row = decode_row<PlanRow>(tables.find(kPlanPrefix + name));
  auto rollout = row ? decode_row<Rollout>(tables.find(kRolloutPrefix + row->group)) : std::nullopt;
  if (!rollout || rollout->serial != row->serial || rollout->state == Rollout::State::withdrawn) return out;
  if (auto plan = KeptPlan::of(std::move(row->plan)))
    out.current = {row->group, std::move(*plan), std::move(*rollout), place_of(tables, *row, name)};
  return out;
}

void await_replacement(const table::TableStore& tables, const std::string& name, uint64_t now_ms,
                       table::Transaction& in) {
  std::optional<Course::Current> current = course_of(tables, name).current;
  if (!current || current->place.phase != Phase::done) return;
  current->rollout.await_replacement(name, current->place, now_ms);
  const std::string key = kRolloutPrefix + current->group;
  in.expect(key, tables.revision_of(key)).put(key, encode_row(current->rollout));
  in.put(place_key(current->group, name), encode_row(current->place));
}

void for_each_member(const table::TableStore& tables, const std::string& group,
                     const std::function<void(const Course&)>& visit) {
  for_each_row<PlanRow>(tables, kPlanPrefix, [&](const std::string& name, const PlanRow& row) {
    if (row.group != group) return;
    if (const Course course = course_of(tables, name); course.current) visit(course);
  });
}

std::set<std::string> needed_digests(const table::TableStore& tables) {
  std::set<std::string> out;
  for_each_row<Rollout>(tables, kRolloutPrefix, [&](const std::string&, const Rollout& rollout) {
    out.insert(rollout.updates.begin(), rollout.updates.end());
    out.insert(rollout.documents.begin(), rollout.documents.end());
  });
  for_each_row<Desired>(tables, kDesiredPrefix, [&](const std::string&, const Desired& desired) {
    for (const Chain* chain : {&desired.good, &desired.carried})
      for (const KeptPlan& kept : *chain) {
        // A spare with old software also carries out the outdated parts.
        const Plan plan = read_plan(kept.plan).value_or(Plan{});
        out.insert(plan.trust.authorities);
        for (std::string& digest : plan.configuration_documents()) out.insert(std::move(digest));
        if (kept.valid_parts() == 0) continue;  // an old change of the keys must not keep an update on the disk
        for (const PlanUpdate& update : plan.updates) out.insert(update.digest);
      }
  });
  return out;
}

std::optional<std::string> find_document(const table::TableStore& tables, const std::string& digest) {
  if (auto kept = decode_row<Document>(tables.find(kKeptDocumentPrefix + digest))) return std::move(kept->bytes);
  std::optional<std::string> out;
  for_each_row<Rollout>(tables, kRolloutPrefix, [&](const std::string& group, const Rollout& rollout) {
    if (out || std::ranges::count(rollout.documents, digest) == 0) return;
    Documents documents = decode_row<Documents>(tables.find(kDocumentsPrefix + group)).value_or(Documents{});
    for (Document& each : documents.all)
      if (each.digest == digest) out = std::move(each.bytes);
  });
  return out;
}

}  // namespace ph::fleet
