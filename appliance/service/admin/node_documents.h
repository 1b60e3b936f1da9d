// NodeDocuments: the responses of several nodes to one request, parsed for a merge (cluster_api.h).
#pragma once

#include <boost/json.hpp>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "codec/json/read.h"
#include "service/admin/api_forwarder.h"

namespace ph::admin {

struct NodeDocuments {
  struct Document {
    std::string node;
    boost::json::value value;  // null: the response has no JSON
  };
  /// Requires that the first response is that of this node.
  explicit NodeDocuments(const std::vector<NodeResponse>& responses);

  std::vector<Document> found;            // status 2xx
  std::vector<std::string> unreachable;   // other nodes with neither 2xx nor 404
  std::optional<http::Response> refusal;  // of this node, if it is the response to the client
};

/// Returns the request of an exchange without these parameters. Its target ends with '?' or '&'.
http::Request request_without(const http::Exchange& exchange, std::initializer_list<std::string_view> parameters);
/// Removes the rows of an array or a page from it, and returns them. Rows that are no objects are left out.
boost::json::array take_rows(boost::json::value& document);

/// Both mark the response as partial if there are unreachable nodes. A null document is the status 204.
void respond_partial(http::Exchange& exchange, http::Response response, const std::vector<std::string>& unreachable);
void respond_merged(http::Exchange& exchange, boost::json::value document, const std::vector<std::string>& unreachable);

}  // namespace ph::admin
