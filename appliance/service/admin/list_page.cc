#include "service/admin/list_page.h"

#include <algorithm>

#include "base/base64.h"
#include "base/number_text.h"

namespace ph::admin {
namespace {

const std::vector<http::Property>& parameters() {
  static const std::vector<http::Property> all{
      {"limit", "integer", "Maximum number of rows."},
      {"cursor", "string", "`meta.cursor` of the page before."},
      {"page", "integer", "Number of the page, from 1. `cursor` is faster in long lists."},
  };
  return all;
}

std::optional<size_t> number_above_0(std::string_view text) {
  const auto number = parse_number<size_t>(text);
  return number && *number > 0 ? number : std::nullopt;
}

}  // namespace

std::vector<http::Property> page_query(std::vector<http::Property> others) {
  others.insert(others.begin(), parameters().begin(), parameters().end());
  return others;
}

bool is_page_parameter(std::string_view name) {
  return std::ranges::find(parameters(), name, &http::Property::name) != parameters().end();
}

std::expected<port::ListPage, std::string_view> read_page(const http::Query& query, size_t rows_max) {
  port::ListPage out{.rows_max = kRowsDefault};
  if (const std::string* limit = query.find("limit")) {
    const auto number = number_above_0(*limit);
    if (!number) return std::unexpected("limit is a number above 0");
    out.rows_max = std::min(*number, rows_max);
  }
  if (const std::string* cursor = query.find("cursor")) {
    out.after = parse_cursor(*cursor);
    if (!out.after) return std::unexpected("cursor is not a cursor of this list");
    out.count = false;
  }
  if (const std::string* page = query.find("page")) {
    const auto number = number_above_0(*page);
    if (!number) return std::unexpected("page is a number above 0");
    if (out.after) return std::unexpected("give either page or cursor");
    if (*number - 1 > kSkippedMax / out.rows_max) return std::unexpected("page is too high; use cursor");
    out.skip = (*number - 1) * out.rows_max;
  }
  return out;
}

namespace {

/// Returns the query without the number of its page.
std::string list_name(const http::Query& query) {
  std::string out;
  for (const auto& [name, value] : query)
    if (name != "page") out.append(name).append(1, '=').append(value).append(1, '\0');
  return out;
}

}  // namespace

size_t page_number(const http::Query& query) {
  const std::string* const page = query.find("page");
  return page ? number_above_0(*page).value_or(1) : 1;
}

void PageEnds::recall(const http::Query& query, port::ListPage& page) const {
  if (page.skip == 0) return;
  const auto found = ends_.find(list_name(query) + std::to_string(page_number(query)));
  if (found == ends_.end()) return;
  page.after = found->second;
  page.skip = 0;
}

void PageEnds::note(const http::Query& query, const port::ListPosition& end) {
  if (query.find("cursor")) return;
  if (ends_.size() >= kMax) ends_.clear();
  ends_[list_name(query) + std::to_string(page_number(query) + 1)] = end;
}

boost::json::object page_meta(const http::Query& query, PageEnds& ends, size_t limit, std::optional<uint64_t> count,
                              const std::optional<port::ListPosition>& end) {
  boost::json::object out{{"limit", limit}, {"hasnext", end.has_value()}};
  if (!query.find("cursor")) out["page"] = page_number(query);
  if (count) out["count"] = *count;
  if (end) {
    out["cursor"] = cursor_text(*end);
    ends.note(query, *end);
  }
  return out;
}

bool names_other_node(const http::Query& query, const std::string& node) {
  const std::string* const named = query.find("node");
  return named && *named != node;
}

std::vector<http::Property> rows_query(std::vector<http::Property> others) {
  others.push_back({"limit", "integer", "Maximum number of rows; default: all, with `page` 100."});
  others.push_back({"page", "integer", "Number of the page, from 1."});
  return others;
}

std::expected<boost::json::object, std::string_view> page_of_rows(const http::Query& query, boost::json::array rows) {
  const size_t count = rows.size();
  boost::json::object meta{{"count", count}, {"hasnext", false}};
  if (query.find("limit") || query.find("page")) {
    const auto page = read_page(query);
    if (!page) return std::unexpected(page.error());
    const size_t begin = std::min(page->skip, count), end = std::min(begin + page->rows_max, count);
    rows.erase(rows.begin() + end, rows.end());
    rows.erase(rows.begin(), rows.begin() + begin);
    meta["limit"] = page->rows_max;
    meta["page"] = page_number(query);
    meta["hasnext"] = end < count;
  }
  return boost::json::object{{"data", std::move(rows)}, {"meta", std::move(meta)}};
}

void respond_rows(const http::ExchangePtr& exchange, boost::json::array rows) {
  auto page = page_of_rows(exchange->query(), std::move(rows));
  if (!page) return refuse_request(exchange, page.error());
  exchange->respond(200, json_text(std::move(*page)));
}

// The three parts with U+0000 between them, which none of them can contain, in base64url.
std::string cursor_text(const port::ListPosition& position) {
  std::string parts = position.client_id;
  parts.append(1, '\0').append(position.mountpoint).append(1, '\0').append(position.filter);
  return security::base64url_encode(parts);
}

std::optional<port::ListPosition> parse_cursor(std::string_view text) {
  const auto parts = security::base64url_decode(text);
  if (!parts || std::ranges::count(*parts, '\0') != 2) return std::nullopt;
  const size_t first = parts->find('\0'), second = parts->find('\0', first + 1);
  return port::ListPosition{parts->substr(0, first), parts->substr(first + 1, second - first - 1),
                            parts->substr(second + 1)};
}

}  // namespace ph::admin
