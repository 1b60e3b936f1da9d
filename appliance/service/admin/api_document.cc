#include "service/admin/api_document.h"

#include <algorithm>
#include <boost/json.hpp>
#include <optional>

#include "service/admin/json_text.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

json::object object_schema(const std::vector<http::Property>& fields);

json::object schema_of(const http::Property& property) {
  std::string_view type = property.type;
  if (type.empty()) return {{"description", property.help}};  // of any type
  const bool nullable = type.ends_with('?');
  if (nullable) type.remove_suffix(1);
  json::object out = type == "object" && !property.members.empty() ? object_schema(property.members) : json::object();
  out["type"] = nullable ? json::value(json::array{type, "null"}) : json::value(type);
  if (type == "array") out["items"] = property.members.empty() ? json::object() : object_schema(property.members);
  if (!property.help.empty()) out["description"] = property.help;
  return out;
}

json::object object_schema(const std::vector<http::Property>& fields) {
  json::object properties;
  json::value others = false;
  for (const http::Property& property : fields) {
    if (property.name == "*")
      others = schema_of(property);
    else
      properties[property.name] = schema_of(property);
  }
  return {{"type", "object"}, {"properties", std::move(properties)}, {"additionalProperties", std::move(others)}};
}

json::object page_schema(json::object row) {
  const json::object meta = object_schema({{"limit", "integer", "Maximum number of rows."},
                                           {"count", "integer", "Number of rows on all pages."},
                                           {"page", "integer", "Number of the page, from 1."},
                                           {"hasnext", "boolean", "Whether there is a next page."},
                                           {"cursor", "string", "Leads to the next page."},
                                           {"unreachable", "array", "Nodes of the cluster whose rows are missing."}});
  return {{"type", "object"},
          {"properties", {{"data", {{"type", "array"}, {"items", std::move(row)}}}, {"meta", meta}}},
          {"required", {"data", "meta"}}};
}

json::object json_content(json::object schema) {
  return {{"application/json", {{"schema", std::move(schema)}}}};
}

/// Returns the content of a response; empty: it has none.
json::object content_of(const http::RouteHelp& help) {
  if (help.shape == http::Shape::text) return {{help.media, {{"schema", {{"type", "string"}}}}}};
  if (help.response.empty()) return {};
  json::object row = object_schema(help.response);
  if (help.shape == http::Shape::page) return json_content(page_schema(std::move(row)));
  if (help.shape == http::Shape::array) return json_content({{"type", "array"}, {"items", std::move(row)}});
  return json_content(std::move(row));
}

/// Returns the parameters in the path and those of the query.
json::array parameters_of(const http::Route& route) {
  json::array out;
  const std::string_view path = route.path;
  for (size_t at = path.find('{'); at != path.npos; at = path.find('{', at + 1)) {
    const std::string_view name = path.substr(at + 1, path.find('}', at) - at - 1);
    out.push_back({{"name", name}, {"in", "path"}, {"required", true}, {"schema", {{"type", "string"}}}});
  }
  std::vector<http::Property> query = route.help.query;
  if (route.forwardable() && !path.contains("{node}") && std::ranges::count(query, "node", &http::Property::name) == 0)
    query.push_back({"node", "string", "Node of the cluster that runs the request."});
  for (const http::Property& property : query)
    out.push_back({{"name", property.name}, {"in", "query"}, {"schema", schema_of(property)}});
  return out;
}

json::object operation_of(const http::Route& route) {
  const http::RouteHelp& help = route.help;
  json::object done{{"description", "Done."}};
  if (json::object content = content_of(help); !content.empty()) done["content"] = std::move(content);
  json::object out{{"summary", help.summary},
                   {"parameters", parameters_of(route)},
                   {"responses",
                    {{"2XX", std::move(done)},
                     {"default",
                      {{"description", "Refused or failed."},
                       {"content", json_content({{"$ref", "#/components/schemas/Error"}})}}}}}};
  if (!help.body.empty()) out["requestBody"] = {{"content", json_content(object_schema(help.body))}};
  if (route.role == http::Role::anyone) out["security"] = json::array();
  return out;
}

}  // namespace

std::string api_document(const http::Router& router, std::string_view version) {
  json::object paths;
  for (const http::Route& route : router.routes()) {
    if (route.role == http::Role::owner) continue;  // no caller from the network can use it
    if (!route.help.listed) continue;
    std::string method = route.method;
    for (char& c : method) c = static_cast<char>(c | 0x20);  // letters only
    auto& path = paths[route.path];
    if (!path.is_object()) path.emplace_object();
    path.get_object()[method] = operation_of(route);
  }
  const json::object error =
      object_schema({{"code", "string", "Stable name of the error."}, {"message", "string", "Explanation."}});
  return json_text(json::object{
      {"openapi", "3.1.0"},
      {"info", {{"title", "posthouse"}, {"version", version}}},
      {"paths", std::move(paths)},
      {"components",
       {{"schemas", {{"Error", error}}},
        {"securitySchemes",
         {{"key", {{"type", "http"}, {"scheme", "basic"}}}, {"token", {{"type", "http"}, {"scheme", "bearer"}}}}}}},
      {"security", json::array{json::object{{"key", json::array()}}, json::object{{"token", json::array()}}}}});
}

}  // namespace ph::admin
