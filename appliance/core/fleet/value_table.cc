#include "core/fleet/value_table.h"

#include <algorithm>
#include <set>

#include "base/csv.h"
#include "base/name.h"
#include "base/printable.h"
#include "base/utf8.h"

namespace ph::fleet {
namespace {

constexpr ErrorCode kBadTable{"fleet.bad_table"};

Result<ValueRow> value_row(const csv::Cells& columns, const csv::Cells& cells) {
  ValueRow out;
  for (size_t i = 0; i < std::max(columns.size(), cells.size()); ++i) {
    const std::string text = i < cells.size() ? cells[i] : "";
    if (!is_utf8(text)) return fail(kBadTable, "the text is not UTF-8; save the file as \"CSV UTF-8\"");
    if (i >= columns.size() || columns[i].empty()) {
      if (text.empty()) continue;
      return fail(kBadTable, "cell " + std::to_string(i + 1) + " has no column in the head");
    }
    if (columns[i] == "name") out.name = text;
    out.values.push_back({columns[i], text});
  }
  if (!is_name(out.name))
    return fail(kBadTable, "the name \"" + printable(out.name.substr(0, 80)) + "\" is not " + std::string(kNameRule));
  return out;
}

}  // namespace

Result<std::vector<ValueRow>> read_value_table(ByteView text) {
  const auto head = csv::find_head(text, "name", 1);
  if (!head) return fail(kBadTable, "no line is a head with the column \"name\"");
  std::set<std::string> columns, names;
  for (const std::string& column : head->names)
    if (!column.empty() && !columns.insert(column).second)
      return fail(kBadTable, "line " + std::to_string(head->line) + ": the head has " + printable(column) + " twice");
  std::vector<ValueRow> out;
  PH_TRY(csv::for_each_row(*head, kBadTable, [&](const csv::Cells& cells) -> Result<> {
    PH_ASSIGN(ValueRow row, value_row(head->names, cells));
    if (!names.insert(row.name).second) return fail(kBadTable, "the gateway " + row.name + " is there already");
    if (out.size() == kGroupGatewaysMax)
      return fail(kBadTable, "more than " + std::to_string(kGroupGatewaysMax) + " gateways");
    out.push_back(std::move(row));
    return {};
  }));
  if (out.empty()) return fail(kBadTable, "the table has no gateways");
  return out;
}

}  // namespace ph::fleet
