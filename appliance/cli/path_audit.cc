#include "cli/path_audit.h"

#include <CLI/CLI.hpp>
#include <memory>

#include "cli/cli.h"
#include "cli/events_client.h"
#include "cli/ssh.h"
#include "codec/json/read.h"
#include "service/tally/documents.h"

namespace ph::cli {
namespace {

constexpr Duration kPathAuditTimeout = 30s;
constexpr int kAnswerUnknown = 3;

struct PathAuditOptions {
  bool path = false;
  std::string origin, category, ca_file;
  std::vector<std::string> others, keys, secret_files;
};

boost::json::object object_in(std::string_view document) {
  return parse_object_or_empty(document);
}

/// Returns the body for the request to this node, or nullopt after an error message.
std::optional<std::string> fetch_views(const PathAuditOptions& o, bool json, int& code) {
  const auto is_url = [](const std::string& address) { return address.contains("://"); };
  const auto urls = static_cast<size_t>(std::ranges::count_if(o.others, is_url));
  for (const size_t given : {o.keys.size(), o.secret_files.size()})
    if (given != urls && given != 1) {
      code = report_error(kInvalid,
                          {"cli.bad_input", "--with URL needs --key and --secret-file: once, or once for each URL"});
      return std::nullopt;
    }
  boost::json::array views;
  size_t index = 0;
  for (const std::string& address : o.others) {
    EventsOptions other;
    other.json = json;
    (is_url(address) ? other.url : other.socket) = address;
    if (is_url(address)) {
      other.key = o.keys[index % o.keys.size()];
      other.secret_file = o.secret_files[index++ % o.secret_files.size()];
      other.ca_file = o.ca_file;
    }
    EventsClient client(other);
    boost::json::object document = object_in(client.send({.target = std::string(tally::kViewsPath)}).value_or(""));
    const boost::json::array* const more = document["views"].if_array();
    if (!more) {
      code = report_error(std::max(client.code(), kFailed),
                          {"cli.no_answer", "--with " + address + ": no counts from the API of a node"});
      return std::nullopt;
    }
    views.insert(views.end(), more->begin(), more->end());
  }
  return boost::json::serialize(boost::json::object{{"views", std::move(views)}});
}

int audit_path(const NodeOptions& node, const PathAuditOptions& o) {
  int code = kDone;
  http::Request request{.target = std::string(tally::kAuditPath)};
  for (const auto& [name, value] : Parameters{{"origin", o.origin}, {"category", o.category}})
    if (!value.empty())
      request.target.append(request.target.contains('?') ? "&" : "?")
          .append(name)
          .append("=" + http::percent_encode(value));
  if (!o.others.empty()) {
    auto body = fetch_views(o, node.json, code);
    if (!body) return code;
    request.method = "POST";
    request.body = std::move(*body);
  }
  const auto document = ask_node(node, std::move(request), code, kPathAuditTimeout);
  if (!document) return code;
  code = print_document(node, *document, tally::rows_text);
  const boost::json::object result = object_in(*document);
  const bool not_found = number_field(result, "count") == 0 && !(o.origin.empty() && o.category.empty());
  if (not_found || number_field(result, "missing") > 0) return kFailed;
  return code == kDone && text_field(result, "state") == "unknown" ? kAnswerUnknown : code;
}

}  // namespace

std::function<std::optional<int>(const NodeOptions&)> add_path_audit(CLI::App& audit) {
  const auto o = std::make_shared<PathAuditOptions>();
  CLI::Option* const path =
      audit.add_flag("--path", o->path, "at a receiver: check that the events of each origin have arrived");
  audit.add_option("--origin", o->origin, "only this origin: a name, a pattern with *, or a node id")->needs(path);
  audit.add_option("--category", o->category, "only this category: a name, or a pattern with *")->needs(path);
  if (!over_ssh()) {
    CLI::Option* const with =
        audit
            .add_option("--with", o->others, "further receivers that share the stream: URL of the API, or Unix socket")
            ->needs(path);
    audit.add_option("--key", o->keys, "name of an API key: one for all URLs, or one for each")->needs(with);
    audit.add_option("--secret-file", o->secret_files, "file with its secret: one for all URLs, or one for each")
        ->needs(with);
    audit.add_option("--ca", o->ca_file, "authority of their certificates; default: those of the system")->needs(with);
  }
  return [o](const NodeOptions& node) { return o->path ? std::optional(audit_path(node, *o)) : std::nullopt; };
}

}  // namespace ph::cli
