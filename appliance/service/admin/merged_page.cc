#include "service/admin/merged_page.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <memory>

#include "codec/json/read.h"
#include "service/admin/list_page.h"
#include "service/admin/node_documents.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

port::ListPosition position_of_row(const json::object& row) {
  return {text_field(row, "clientid"), text_field(row, "mountpoint"), text_field(row, "topic")};
}

/// The list of topic filters, whose rows have no client id, is sorted level by level (core/mqtt_topics/level_order.h).
port::ListPosition sort_key(const json::object& row) {
  port::ListPosition out = position_of_row(row);
  if (out.client_id.empty()) std::ranges::replace(out.filter, '/', '\0');
  return out;
}

/// Returns the first `limit` rows of all pages, and further ones with the position of the last.
port::List<json::object> merge_pages(NodeDocuments& pages, size_t limit) {
  port::List<json::object> out{.count = 0};
  std::multimap<port::ListPosition, json::object> sorted;
  for (NodeDocuments::Document& page : pages.found) {
    for (json::value& row : take_rows(page.value)) {
      port::ListPosition key = sort_key(row.get_object());
      sorted.emplace(std::move(key), std::move(row.get_object()));
    }
    const json::value& meta = member_or_null(page.value, "meta");
    out.more |= member_or_null(meta, "hasnext") == json::value(true);
    if (member_or_null(meta, "count").is_null()) out.count.reset();
    if (out.count) *out.count += number_field(meta.get_object(), "count");
  }
  auto it = sorted.begin();
  for (; it != sorted.end() && (out.rows.size() < limit || it->first == std::prev(it)->first); ++it)
    out.rows.push_back(std::move(it->second));
  out.more |= it != sorted.end();
  return out;
}

/// Returns the members of a row that the parameter `fields` names.
json::object chosen_members(json::object row, const std::string* fields) {
  if (!fields || *fields == "all") return row;
  const std::string list = ',' + *fields + ',';
  json::object out;
  for (auto& member : row)
    if (list.contains(',' + std::string(member.key()) + ',')) out[member.key()] = std::move(member.value());
  return out;
}

/// Reads one page. The rows in front of a numbered page are read and discarded first, in pages of their own.
class PageMerge : public std::enable_shared_from_this<PageMerge> {
 public:
  PageMerge(const ApiForwarder& forwarder, PageEnds& ends, http::ExchangePtr exchange, port::ListPage page)
      : forwarder_(forwarder), ends_(ends), exchange_(std::move(exchange)), page_(std::move(page)) {}

  void read() {
    const size_t limit = page_.skip > 0 ? std::min(page_.skip, kMergedRowsMax) : page_.rows_max;
    http::Request request = request_without(*exchange_, {"limit", "cursor", "page", "fields"});
    request.target += "limit=" + std::to_string(limit) + (page_.after ? "&cursor=" + cursor_text(*page_.after) : "");
    std::vector<std::string> nodes = forwarder_.nodes();
    for (const std::string& node : unreachable_) std::erase(nodes, node);
    forwarder_.ask(nodes, request, exchange_->caller(),
                   [self = shared_from_this(), limit](const std::vector<NodeResponse>& responses) {
                     self->take(NodeDocuments(responses), limit);
                   });
  }

 private:
  void take(NodeDocuments pages, size_t limit) {
    if (pages.refusal) return exchange_->respond(std::move(*pages.refusal));
    std::ranges::move(pages.unreachable, std::back_inserter(unreachable_));
    port::List<json::object> list = merge_pages(pages, limit);
    const bool more = list.more && !list.rows.empty();
    page_.after = more ? std::optional(position_of_row(list.rows.back())) : std::nullopt;
    if (page_.skip > 0 && more) {
      page_.skip -= std::min(page_.skip, list.rows.size());
      return read();
    }
    if (page_.skip > 0) list.rows.clear();
    json::array data;
    for (json::object& row : list.rows)
      data.push_back(chosen_members(std::move(row), exchange_->query().find("fields")));
    json::object meta = page_meta(exchange_->query(), ends_, page_.rows_max, list.count, page_.after);
    respond_merged(*exchange_, json::object{{"data", std::move(data)}, {"meta", std::move(meta)}}, unreachable_);
  }

  const ApiForwarder& forwarder_;
  PageEnds& ends_;
  const http::ExchangePtr exchange_;
  port::ListPage page_;
  std::vector<std::string> unreachable_;
};

}  // namespace

void respond_merged_page(const ApiForwarder& forwarder, PageEnds& ends, const http::ExchangePtr& exchange) {
  auto page = read_page(exchange->query(), kMergedRowsMax);
  if (!page) return refuse_request(exchange, page.error());
  ends.recall(exchange->query(), *page);
  if (page->skip > kMergedSkippedMax) return refuse_request(exchange, "page is too high; use cursor");
  std::make_shared<PageMerge>(forwarder, ends, exchange, std::move(*page))->read();
}

}  // namespace ph::admin
