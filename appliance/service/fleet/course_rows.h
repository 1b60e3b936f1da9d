// The rows with the desired and the reported state of gateways, in the encoding of records.h.
//
//   x/f/w/<name>    Desired
//   x/f/s/<name>    Reported
//   x/f/t/<digest>  Document of a plan in a Desired
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>

#include "core/fleet/course.h"
#include "service/fleet/records.h"

namespace ph::fleet {

extern const char* const kDesiredPrefix;
extern const char* const kReportedPrefix;
extern const char* const kKeptDocumentPrefix;

Course course_of(const table::TableStore& tables, const std::string& name);
/// Adds the changes by which a gateway no longer counts as done, because another machine is to take its name.
void await_replacement(const table::TableStore& tables, const std::string& name, uint64_t now_ms,
                       table::Transaction& in);
/// Visits the gateways in the present rollout of a group.
void for_each_member(const table::TableStore& tables, const std::string& group,
                     const std::function<void(const Course&)>& visit);
/// Returns the digests of the documents and updates that a gateway can still need.
std::set<std::string> needed_digests(const table::TableStore& tables);
/// Returns a template or authorities.
std::optional<std::string> find_document(const table::TableStore& tables, const std::string& digest);

}  // namespace ph::fleet
