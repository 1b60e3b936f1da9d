// The array "inputs" of the status document, for people.
#pragma once

#include <boost/json/fwd.hpp>
#include <cstdint>
#include <string>

namespace ph::admin {

/// Returns the received lines of an input minus all their results. It is 0 unless a counter is wrong.
int64_t input_difference(const boost::json::object& input);

/// Returns one row for each input of the document; empty if it has none.
std::string inputs_table(const boost::json::object& document);

}  // namespace ph::admin
