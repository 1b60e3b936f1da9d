// Pages of the sorted lists of all nodes: sessions, subscriptions and topic filters.
//
// A cursor is a position in the common order, so it is valid on every node and needs no state. Each node returns one
// page behind the cursor, and the first rows of their union are the page of the cluster. Rows of several nodes with one
// position stay on one page, which can therefore exceed its limit by less than the number of nodes.
#pragma once

#include "service/admin/api_forwarder.h"
#include "service/admin/page_ends.h"

namespace ph::admin {

/// Bounds the time for which a merge occupies the loop. A higher limit is reduced.
inline constexpr size_t kMergedRowsMax = 1000;
/// Rows in front of a numbered page, unless the page before it was read through the same node.
inline constexpr size_t kMergedSkippedMax = 50'000;

void respond_merged_page(const ApiForwarder& forwarder, PageEnds& ends, const http::ExchangePtr& exchange);

}  // namespace ph::admin
