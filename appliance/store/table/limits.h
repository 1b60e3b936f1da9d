// The limits of table_types.h, which a node checks for its own transactions, and a core for those of replicants.
#pragma once

#include "store/table/table_types.h"

namespace ph::table {

/// Checks a transaction for tables that have `table_bytes`. Full tables permit deletes. Errors: table.too_large.
Result<> check_limits(const Transaction& transaction, uint64_t table_bytes);

}  // namespace ph::table
