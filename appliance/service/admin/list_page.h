// Pages of long lists in the API: {"data": [...], "meta": {"limit", "count", "hasnext", "cursor"}}.
//
// `cursor` of a response leads to the next page. `page`, a number that begins at 1, is there for programs that were
// written for EMQX (page_ends.h).
#pragma once

#include <boost/json.hpp>
#include <expected>
#include <string>
#include <string_view>
#include <vector>

#include "port/session_directory.h"
#include "service/admin/error_json.h"
#include "service/admin/json_text.h"
#include "service/admin/page_ends.h"
#include "service/http/router.h"

namespace ph::admin {

inline constexpr size_t kRowsDefault = 100;
inline constexpr size_t kRowsMax = 10'000;
inline constexpr size_t kSkippedMax = 1'000'000;

/// The parameters `limit`, `cursor` and `page`, followed by `others`.
std::vector<http::Property> page_query(std::vector<http::Property> others = {});
bool is_page_parameter(std::string_view name);
/// Returns the page that a query requests, or the reason why the query is invalid. A higher limit than `rows_max` is
/// reduced.
std::expected<port::ListPage, std::string_view> read_page(const http::Query& query, size_t rows_max = kRowsMax);
/// Returns the parameter `page`; 1 if it is missing.
size_t page_number(const http::Query& query);

std::string cursor_text(const port::ListPosition& position);
/// Returns nullopt for a text that is no cursor.
std::optional<port::ListPosition> parse_cursor(std::string_view text);

/// Returns whether the parameter `node` of a query names another node, whose lists are empty here.
bool names_other_node(const http::Query& query, const std::string& node);

/// Returns the member `meta` of a page. `end`: position of its last row, if further rows follow.
boost::json::object page_meta(const http::Query& query, PageEnds& ends, size_t limit, std::optional<uint64_t> count,
                              const std::optional<port::ListPosition>& end);

/// Responds with one page of a list. ask(page, answer) reads it; `row` makes the JSON object of a row.
template <class Row, class Ask, class ToJson>
void respond_page(const http::ExchangePtr& exchange, PageEnds& ends, Ask ask, ToJson row) {
  auto page = read_page(exchange->query());
  if (!page) return exchange->respond(400, error_json("BAD_REQUEST", page.error()));
  ends.recall(exchange->query(), *page);
  ask(*page, [exchange, &ends, limit = page->rows_max, row](const port::List<Row>& list) {
    boost::json::array data;
    data.reserve(list.rows.size());
    for (const Row& each : list.rows) data.push_back(row(each));
    const auto end = list.more && !list.rows.empty() ? std::optional(list.rows.back().position()) : std::nullopt;
    boost::json::object meta = page_meta(exchange->query(), ends, limit, list.count, end);
    exchange->respond(200, json_text(boost::json::object{{"data", std::move(data)}, {"meta", std::move(meta)}}));
  });
}

/// The parameters `limit` and `page`, for lists that are in memory.
std::vector<http::Property> rows_query(std::vector<http::Property> others = {});
/// Returns such a list: the whole one, or with `limit` or `page` a page of it; or the reason why the query is invalid.
std::expected<boost::json::object, std::string_view> page_of_rows(const http::Query& query, boost::json::array rows);
void respond_rows(const http::ExchangePtr& exchange, boost::json::array rows);

}  // namespace ph::admin
