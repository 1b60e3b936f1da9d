#include "service/admin/input_rows.h"

#include <fmt/core.h>

#include <boost/json.hpp>

#include "base/counted.h"
#include "base/printable.h"
#include "codec/json/read.h"
#include "service/admin/text_table.h"

namespace ph::admin {
namespace {

uint64_t dropped_of_input(const boost::json::object& input) {
  return number_field(input, "dropped_full") + number_field(input, "dropped_kernel");
}

}  // namespace

int64_t input_difference(const boost::json::object& input) {
  uint64_t left = number_field(input, "received") - dropped_of_input(input);
  for (const char* result : {"stored", "repeated", "refused", "waiting"}) left -= number_field(input, result);
  return static_cast<int64_t>(left);
}

std::string inputs_table(const boost::json::object& document) {
  TextTable table(
      {"input", "protocol", "received", "stored", "repeated", "refused", "dropped", "waiting", "difference"});
  for_each_object(document, "inputs", [&](const boost::json::object& input) {
    const auto number = [&](std::string_view key) { return std::to_string(number_field(input, key)); };
    table.add({text_field(input, "name"), text_field(input, "protocol"), number("received"), number("stored"),
               number("repeated"), number("refused"), std::to_string(dropped_of_input(input)), number("waiting"),
               std::to_string(input_difference(input))});
  });
  std::string out;
  if (!table.empty()) table.print(out, 2);
  for_each_object(document, "inputs", [&](const boost::json::object& input) {
    const uint64_t senders = number_field(input, "refused_senders"), requests = number_field(input, "bad_requests");
    if (senders + requests > 0)
      out += fmt::format("  input {} has refused {} and {}; see the log\n", printable(text_field(input, "name")),
                         counted(senders, "sender"), counted(requests, "bad request"));
  });
  return out;
}

}  // namespace ph::admin
