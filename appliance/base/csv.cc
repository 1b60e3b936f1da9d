#include "base/csv.h"

#include <algorithm>

#include "base/ascii.h"
#include "base/saved_text.h"

namespace ph::csv {
namespace {

/// Removes one row from the text.
std::expected<Cells, const char*> take_row(ByteView& text, char separator) {
  constexpr size_t kCellsMax = 16'384;  // of a spreadsheet
  Cells out;
  for (char end = separator; end == separator;) {
    if (out.size() == kCellsMax) return std::unexpected("the row has too many cells");
    std::string& cell = out.emplace_back();
    text.remove_prefix(std::min(text.find_first_not_of(' '), text.size()));
    for (bool again = false; text.starts_with('"'); again = true) {  // "" is a quote
      const size_t close = text.find('"', 1);
      if (close == text.npos) return std::unexpected("a quote is not closed");
      cell.append(again ? "\"" : "").append(text.substr(1, close - 1));
      text.remove_prefix(close + 1);
    }
    const size_t size = std::min(text.find_first_of(std::string{separator, '\n'}), text.size());
    cell.append(without_blanks(text.substr(0, size)));
    end = size < text.size() ? text[size] : '\n';
    text.remove_prefix(std::min(size + 1, text.size()));
  }
  return out;
}

}  // namespace

std::optional<Head> find_head(ByteView text, std::string_view column, size_t columns_min) {
  constexpr size_t kTitleLinesMax = 32;
  for (size_t line = 1; line <= kTitleLinesMax && !text.empty(); ++line) {
    const ByteView first = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(first.size() + 1, text.size()));
    for (const char separator : {',', ';', '\t', '|'}) {
      ByteView rest = first;
      Cells names = take_row(rest, separator).value_or(Cells{});
      for (std::string& name : names) {
        name = ascii_lower(name);
        std::ranges::replace(name, ' ', '_');
      }
      if (names.size() >= columns_min && std::ranges::count(names, column) > 0)
        return Head{names, separator, text, line};
    }
  }
  return std::nullopt;
}

Result<> for_each_row(Head head, ErrorCode code, const std::function<Result<>(const Cells& cells)>& visit) {
  for (size_t line = head.line + 1; !head.rows.empty();) {
    const std::string where = "line " + std::to_string(line) + ": ";
    const ByteView before = head.rows;
    const auto cells = take_row(head.rows, head.separator);
    line += count_newlines(before.substr(0, before.size() - head.rows.size()));
    if (!cells) return fail(code, where + cells.error());
    if (std::ranges::all_of(*cells, &std::string::empty)) continue;
    if (const auto taken = visit(*cells); !taken) return fail(taken.error().code, where + taken.error().detail);
  }
  return {};
}

}  // namespace ph::csv
