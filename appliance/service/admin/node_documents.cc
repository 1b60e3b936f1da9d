#include "service/admin/node_documents.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "codec/json/read.h"
#include "service/admin/cluster_api.h"
#include "service/admin/json_text.h"

namespace ph::admin {

NodeDocuments::NodeDocuments(const std::vector<NodeResponse>& responses) {
  for (const NodeResponse& each : responses) {
    boost::system::error_code failed;
    if (each.response.status < 300)
      found.push_back({each.node, boost::json::parse(each.response.body, failed)});
    else if (each.response.status != 404)
      unreachable.push_back(each.node);
  }
  const http::Response& own = responses.front().response;
  const bool own_error = own.status >= 300 && own.status != 404;
  if (own_error) unreachable.clear();
  if (own_error || found.empty()) refusal = own;
}

http::Request request_without(const http::Exchange& exchange, std::initializer_list<std::string_view> parameters) {
  http::Request out = exchange.request();
  out.target = std::string(http::path_of(out.target)) + '?';
  for (const auto& [name, value] : exchange.query())
    if (std::ranges::find(parameters, std::string_view(name)) == parameters.end())
      out.target += http::percent_encode(name) + '=' + http::percent_encode(value) + '&';
  return out;
}

boost::json::array take_rows(boost::json::value& document) {
  boost::json::array out;
  if (auto* const rows = (document.is_object() ? document.get_object()["data"] : document).if_array())
    for (boost::json::value& row : *rows)
      if (row.is_object()) out.push_back(std::move(row));
  return out;
}

void respond_partial(http::Exchange& exchange, http::Response response, const std::vector<std::string>& unreachable) {
  if (!unreachable.empty()) response.fields.add(kUnreachableField, fmt::to_string(fmt::join(unreachable, ",")));
  exchange.respond(std::move(response));
}

void respond_merged(http::Exchange& exchange, boost::json::value document,
                    const std::vector<std::string>& unreachable) {
  if (document.is_null()) return respond_partial(exchange, {.status = 204}, unreachable);
  if (member_or_null(document, "meta").is_object())
    document.get_object()["meta"].get_object()["unreachable"] =
        boost::json::array(unreachable.begin(), unreachable.end());
  respond_partial(exchange, {200, json_text(document), {{"Content-Type", "application/json"}}}, unreachable);
}

}  // namespace ph::admin
