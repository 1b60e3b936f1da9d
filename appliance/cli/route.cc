// `posthouse route explain`: the routes of a configuration, and the one that a sample takes. Works offline.
#include <fmt/core.h>
#include <fmt/ranges.h>

#include <CLI/CLI.hpp>
#include <boost/json.hpp>
#include <memory>

#include "cli/cli.h"
#include "cli/node.h"
#include "cli/verbs.h"
#include "io/clock.h"
#include "io/posix_files.h"
#include "service/admin/json_text.h"
#include "service/admin/list_text.h"
#include "service/admin/route_explain.h"

namespace ph::cli {
namespace {

struct RouteOptions : NodeOptions {
  std::string sample, kind;
  std::optional<std::string> line;
};

/// Returns all routes, in the order of the configuration.
std::string routes_json(const settings::Settings& settings) {
  boost::json::array rows;
  for (const settings::Route& route : settings.routes) {
    boost::json::array targets;
    for (const settings::Target& target : route.to) targets.emplace_back(target.name());
    rows.push_back(boost::json::object{{"route", route.name},
                                       {"categories", boost::json::value_from(route.categories)},
                                       {"topics", boost::json::value_from(route.topics)},
                                       {"to", std::move(targets)}});
  }
  const size_t count = rows.size();
  return admin::json_text({{"data", std::move(rows)}, {"meta", boost::json::object{{"count", count}}}});
}

Result<std::string> routes_text(std::string_view document) {
  return admin::list_text(
      document, {{"route", "route"}, {"categories", "categories"}, {"topics", "topics"}, {"to", "to"}}, "no routes");
}

int route_explain(const RouteOptions& o) {
  const auto settings = load_settings(o.config);
  if (!settings) return kInvalid;
  if (o.sample.empty()) return print_document(o, routes_json(*settings), routes_text);
  const auto kind = o.kind == "category" ? admin::SampleKind::category
                    : o.kind == "file"   ? admin::SampleKind::file
                    : o.kind == "topic"  ? admin::SampleKind::topic
                                         : admin::guess_kind(*settings, o.sample);
  io::PosixFiles files;
  // Files beside the sample decide whether it is a rotated one. On another machine than the gateway there are none.
  std::string beside = o.sample.starts_with('/') || !settings->agent ? o.sample : settings->agent->dir + "/" + o.sample;
  beside.resize(beside.rfind('/') == std::string::npos ? 0 : beside.rfind('/') + 1);
  auto explained = admin::explain(*settings, kind, o.sample, [&](std::string_view name) {
    auto there = files.stat(beside + std::string(name));
    return there && *there;
  });
  explained.line = o.line;
  explained.now = io::wall_now();
  if (o.json)
    print_json(admin::to_json(explained));
  else
    print_text(admin::to_text(explained));
  return explained.refused.empty() ? kDone : kFailed;
}

}  // namespace

void add_route_verbs(CLI::App& app, int& code) {
  CLI::App* route = app.add_subcommand("route", "routes of events");
  route->require_subcommand(1);
  auto o = std::make_shared<RouteOptions>();
  CLI::App* explained = route->add_subcommand(
      "explain", "show which route a sample takes, and why; without a sample, all routes. Works offline");
  add_node_options(*explained, *o);
  CLI::Option* const sample =
      explained->add_option("SAMPLE", o->sample, "category, path of a source file, or MQTT topic");
  explained->add_option("--as", o->kind, "kind of the sample; default: guessed")
      ->check(CLI::IsMember({"category", "file", "topic"}));
  explained
      ->add_option("--line", o->line,
                   "lines, a syslog message or an MQTT payload: show them after decoding and filters")
      ->needs(sample);
  explained->footer("Exit: 0 a route takes it; 1 no route matches; 2 invalid arguments or configuration.");
  explained->callback([o, &code] { code = route_explain(*o); });
}

}  // namespace ph::cli
