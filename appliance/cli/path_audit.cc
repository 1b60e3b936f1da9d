#include "cli/path_audit.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>

#include "base/counted.h"
#include "base/printable.h"
#include "cli/cli.h"
#include "cli/events_client.h"
#include "cli/ssh.h"
#include "codec/json/read.h"
#include "service/admin/text_table.h"
#include "service/tally/documents.h"

namespace ph::cli {
namespace {

constexpr Duration kPathAuditTimeout = 30s;

struct PathAuditOptions {
  bool path = false;
  std::string origin, category, ca_file;
  std::vector<std::string> others, keys, secret_files;
};

boost::json::object object_in(std::string_view document) {
  return parse_object_or_empty(document);
}

std::string categories_text(const boost::json::object& document) {
  admin::TextTable table({"origin", "category", "state", "taken", "arrived", "on the way", "dropped", "missing"});
  std::string out, notes;
  for_each_object(document, "data", [&](const boost::json::object& row) {
    const auto number = [&](std::string_view field) { return std::to_string(number_field(row, field)); };
    const std::string origin = text_field(row, "origin"), category = text_field(row, "category");
    const std::string state = text_field(row, "state"), reason = text_field(row, "reason");
    table.add({origin, category, state, text_field(row, "tally_at").empty() ? "unknown" : number("taken"),
               number("arrived"), number("on_the_way"), number("dropped"),
               state == "unknown" ? state : number("missing")});
    if (!reason.empty()) notes += printable(fmt::format("{}, {}: {}", origin, category, reason)) + "\n";
  });
  table.print(out, 3);
  return out + notes;
}

/// Returns a line for each origin with trouble unless `details` replaces them, and one line for the rest.
std::string origins_text(const boost::json::object& document, bool details) {
  std::string out = details ? categories_text(document) : "", until;
  uint64_t troubled = 0, others = 0, arrived = 0, on_the_way = 0;
  for_each_object(document, "origins", [&](const boost::json::object& origin) {
    std::string state = text_field(origin, "state");
    const bool sound = state == "complete" || state == "on_the_way";
    if (sound && flag_field(origin, "intact")) {
      until =
          others++ == 0 ? text_field(origin, "complete_until") : std::min(until, text_field(origin, "complete_until"));
      arrived += number_field(origin, "arrived");
      on_the_way += number_field(origin, "on_the_way");
      return;
    }
    ++troubled;
    std::ranges::transform(state, state.begin(), [sound](char c) {
      return c == '_' ? ' ' : sound ? c : static_cast<char>(c - 'a' + 'A');
    });
    if (!details)
      out += printable(fmt::format("{} {} {}", text_field(origin, "origin"), state, text_field(origin, "reason")));
    if (number_field(origin, "unknown") > 0)
      out += fmt::format("{}`posthouse alarms resolve events_unconfirmed` closes {} as unverified", details ? "" : "; ",
                         counted(number_field(origin, "unknown"), "event"));
    if (!out.ends_with('\n')) out += "\n";
  });
  if (others == 0) return out;
  return out + fmt::format("{}: {} arrived, {}\n", counted(others, troubled > 0 ? "other origin" : "origin"),
                           counted(arrived, "event"),
                           until.empty() ? std::to_string(on_the_way) + " on the way" : "complete up to " + until);
}

std::string report_text(const boost::json::object& document, const std::string& origin) {
  const bool details = !(origin.empty() || origin.contains('*')) || !document.contains("origins");
  std::string out = number_field(document, "count") > 0
                        ? origins_text(document, details)
                        : "nothing to compare: no such events have come from another node to a target here\n";
  if (const boost::json::value* const members = document.if_contains("unreachable"); members && members->is_array())
    for (const boost::json::value& name : members->get_array())
      out += "no answer from the member " + printable(boost::json::serialize(name)) + " of the cluster\n";
  const uint64_t missing = number_field(document, "missing");
  return missing > 0 ? out + "MISSING: " + counted(missing, "event") + "\n" : out;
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
  const boost::json::object result = object_in(*document);
  node.json ? print_json(*document) : print_text(report_text(result, o.origin));
  const bool not_found = number_field(result, "count") == 0 && !(o.origin.empty() && o.category.empty());
  if (not_found || number_field(result, "missing") > 0) return kFailed;
  const std::string state = text_field(result, "state");
  return state == "complete" || state == "on_the_way" ? kDone : kAnswerUnknown;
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
