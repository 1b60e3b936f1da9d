#include "store/table/limits.h"

#include <algorithm>

namespace ph::table {

Result<> check_limits(const Transaction& transaction, uint64_t table_bytes) {
  constexpr size_t kOwnBytesMax = 256;  // of request id and fence
  size_t conditions = 0, changes = 0, bytes = 0, own_bytes = 0;
  const auto count = [&](const std::string& key, size_t value_size, size_t& rows) {
    const bool own = key.starts_with('!');
    (own ? own_bytes : bytes) += key.size() + value_size;
    rows += own ? 0 : 1;
  };
  for (const auto& condition : transaction.conditions) count(condition.key, 0, conditions);
  for (const auto& [key, value] : transaction.changes) count(key, value ? value->size() : 0, changes);
  const auto is_put = [](const port::TableChange& change) { return change.value.has_value(); };
  const bool too_much_own = own_bytes > kOwnBytesMax && std::ranges::any_of(transaction.changes, is_put);
  if (std::max(changes, conditions) > kChangesMax || bytes > kTransactionBytesMax || too_much_own)
    return fail(errors::too_large, "one change in a cluster is limited to 120 rows and 1 MiB");
  const auto grows = [](const port::TableChange& change) { return change.value && !change.key.starts_with('!'); };
  if (table_bytes + bytes > kTableBytesMax && std::ranges::any_of(transaction.changes, grows))
    return fail(errors::too_large, "the tables of a cluster are limited to 256 MiB");
  return {};
}

}  // namespace ph::table
