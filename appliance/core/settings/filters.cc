#include "core/settings/filters.h"

#include <algorithm>

#include "core/event_routes/route_table.h"
#include "core/filter/filter.h"
#include "core/filter/pattern_mistakes.h"

namespace ph::settings {
namespace {

bool takes_only_peer_events(const Settings& settings, const Route& route) {
  return takes_peer_events(settings, route) && !settings.agent && settings.inputs.empty() &&
         settings.receiver->lsd.empty() && route.topics.empty();
}

Key<filter::Rule> replace_key() {
  return {"replace",
          "string",
          "",
          "With `mask`: the text that replaces a match. Default: \"***\".",
          [](filter::Rule& row, const Value& v, const Field& f) {
            if (f.expect(v, Value::Kind::string, "a string")) row.replace = v.text;
          },
          [](const filter::Rule& row) { return row.replace ? in_quotes(*row.replace) : std::string(); },
          "\"[card]\""};
}

/// A datacenter has `keep = 'ERROR'` for its own logs. Applied to all events, it would discard most of what the
/// gateways send. Applied only to its own, it would let events pass that the operator may have meant to stop.
void check_drop_scope(const Settings& settings, const Route& route, const At& at, Diagnostics& out) {
  const auto rule = std::ranges::find_if(
      route.filters, [](const filter::Rule& each) { return !each.keep.empty() || !each.drop.empty(); });
  if (rule == route.filters.end() || drops_all_events(settings, route)) return;
  const std::string key = rule->keep.empty() ? "drop" : "keep";
  const Place place = at.row("filter", static_cast<size_t>(rule - route.filters.begin())).place(key);
  if (takes_only_peer_events(settings, route))
    out.unsafe(place, "`" + key + "` would have no effect, because all events of its route come from other nodes",
               "to apply it to them, add drop_scope = \"all\" to the [[route]]");
  else if (!route.drop_scope)
    out.unsafe(place,
               "route " + route.name + " also takes the events of other nodes, and does not say whether `" + key +
                   "` applies to them",
               "add drop_scope = \"all\" to the [[route]], or drop_scope = \"local\" for only the events that enter at "
               "this node");
}

void check_mistakes(const filter::Rule& rule, const At& row, Diagnostics& out) {
  for (const auto& [key, pattern] : {std::pair("keep", &rule.keep), {"drop", &rule.drop}, {"mask", &rule.mask}})
    if (const auto mistake = filter::mistake_in(*pattern, pattern == &rule.mask))
      out.unsafe(row.place(key), "`" + std::string(key) + "` " + std::string(mistake->cause),
                 std::string(mistake->remedy));
}

}  // namespace

const Table<filter::Rule>& filter_table() {
  using filter::Rule;
  static const Table<Rule> table(
      "route.filter", true,
      "Drops or redacts the events of the route, before they are stored or sent. The tables apply in their order. In "
      "one table, keep comes first, then drop, then mask. Each setting is a regular expression (RE2, with Unicode), "
      "which searches the line or the MQTT payload. Masks also apply to the events of other nodes; for keep and drop, "
      "see `route.drop_scope`.",
      {
          text("keep", &Rule::keep, "Drop the events that do not match.").like("'ERROR|WARN'"),
          text("drop", &Rule::drop, "Drop the events that match.").like("'GET /health'"),
          text("mask", &Rule::mask, "Replace each match, or only its group with the name `secret`.")
              .like("'password=(?P<secret>\\S+)'"),
          replace_key(),
      });
  return table;
}

Key<Route> drop_scope_key() {
  return choice<Route, std::optional<DropScope>, DropScope>(
             "drop_scope", &Route::drop_scope, {{"local", DropScope::local}, {"all", DropScope::all}},
             "The events to which `keep` and `drop` of the filters apply. local: those that enter at this node. all: "
             "also those of other nodes. Required if the route has such a filter, and takes events from a link.")
      .like("\"all\"");
}

bool takes_peer_events(const Settings& settings, const Route& route) {
  return settings.receiver && !settings.receiver->link.empty() && (route.topics.empty() || !route.categories.empty());
}

bool drops_all_events(const Settings& settings, const Route& route) {
  return route.drop_scope == DropScope::all || !takes_peer_events(settings, route);
}

bool is_better_replay_route(const std::vector<Route>& routes, size_t one, size_t other, std::string_view category) {
  std::vector<route::Rule> rules;
  rules.reserve(routes.size());
  for (const Route& each : routes) rules.push_back({each.categories, each.topics});
  const std::optional<size_t> selected = route::RouteTable(rules).of_category(category);
  const auto rank = [&](size_t i) {
    return std::pair(!routes[i].topics.empty() && routes[i].category == category, selected == i);
  };
  return rank(one) > rank(other);
}

void check_filters(const Settings& settings, const Route& route, const At& at, Diagnostics& out) {
  if (route.filters.empty()) return;
  const Place first = at.row("filter", 0).place("");
  if (route.filters.size() > filter::Filter::kRulesMax)
    return out.error(first, "a route has at most " + std::to_string(filter::Filter::kRulesMax) + " filters");
  for (size_t i = 0; i < route.filters.size(); ++i) {
    const filter::Rule& rule = route.filters[i];
    const At row = at.row("filter", i);
    const auto made = filter::Filter::make({rule});
    const auto drops = [&rule](ByteView line) {  // without the rule's `keep`, which also drops most texts
      return filter::Filter::make({{.drop = rule.drop}}).value()->apply(line).dropped_by.has_value();
    };
    if (!made)
      out.error(row.place(!rule.mask.empty()   ? "mask"
                          : !rule.drop.empty() ? "drop"
                                               : "keep"),
                "[[route.filter]]: " + made.error(),
                rule.mask.contains("(?<secret>") ? "write the group as (?P<secret>...)" : "");
    else if (!rule.drop.empty() && drops("") && drops("\x01 0a"))
      out.warning(row.place("drop"), "`drop` matches an empty text, so it may drop every event");
    else if (rule.replace && (rule.replace->contains("$1") || rule.replace->contains("\\1")))
      out.warning(row.place("replace"), "`replace` is written as it is, without groups",
                  "to keep a part of the match, put the rest into (?P<secret>...)");
    if (made) check_mistakes(rule, row, out);
  }
  check_drop_scope(settings, route, at, out);
}

}  // namespace ph::settings
