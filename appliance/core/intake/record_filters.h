// Filters for records in which masks must search more than the line. Pure.
#pragma once

#include <string>

#include "core/filter/line_form.h"
#include "core/intake/lines.h"

namespace ph::intake {

/// As apply_filter(), for lines of read_otlp_logs(). Anchors of masks also match at the ends of each string value.
void filter_otlp_records(const filter::Filter& filter, Lines& lines);
/// The same for one record with its fields.
filter::Filter::Outcome filter_otlp_record(const filter::Filter& filter, ByteView line, ByteView fields);

/// Begins `form` with a record of a JSON body, which may be invalid. Its line lacks the white space between the parts.
void describe_json_record(filter::LineForm& form, ByteView record);

/// Returns the value of a JSON member without the secrets that masks find in it, alone or behind its name. `opening`
/// leads to the member in its line, as {"resource":{ does.
std::string masked_member(const filter::Filter& filter, ByteView opening, ByteView name, ByteView value);

/// As apply_filter(), for the bad records of a body whose good ones lose their white space. Patterns search both forms,
/// and a record with a secret gets the compact one.
void filter_bad_json(const filter::Filter& filter, Lines& lines);

/// Masks the filtered records that were cut within a string again, as if the string had an end. A pattern such as
/// "password":"(?P<secret>[^"]*)" would otherwise miss the beginning of its secret.
void mask_cut_strings(const filter::Filter& filter, Lines& lines);

}  // namespace ph::intake
