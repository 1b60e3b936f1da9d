// CSV as spreadsheets save it: with any usual separator, lines above the head, and empty rows.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/result.h"

namespace ph::csv {

using Cells = std::vector<std::string>;

struct Head {
  Cells names;  // in lower case, with '_' for each space
  char separator = ',';
  ByteView rows;  // the text behind the head
  size_t line = 0;
};

/// Returns the first of 32 lines that has this column, and `columns_min` in all.
std::optional<Head> find_head(ByteView text, std::string_view column, size_t columns_min);

/// Calls `visit` for each row with a cell that is not empty, until it fails. The detail of each error begins with the
/// line, such as "line 3: ". Errors: those of `visit`, and `code`.
Result<> for_each_row(Head head, ErrorCode code, const std::function<Result<>(const Cells& cells)>& visit);

}  // namespace ph::csv
