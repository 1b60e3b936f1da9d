// Filters for records in which masks must search more than the line. Pure.
#pragma once

#include "core/intake/lines.h"

namespace ph::intake {

/// As apply_filter(), for lines of read_otlp_logs(). Anchors of masks also match at the ends of each string value.
void filter_otlp_records(const filter::Filter& filter, Lines& lines);

/// As apply_filter(), for the bad records of a body whose good ones lose their white space. Patterns search both forms,
/// and a record with a secret gets the compact one.
void filter_bad_json(const filter::Filter& filter, Lines& lines);

}  // namespace ph::intake
