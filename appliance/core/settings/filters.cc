#include "core/settings/filters.h"

#include "core/filter/filter.h"
#include "core/filter/non_ascii.h"

namespace ph::settings {
namespace {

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

/// A note, because a new warning would fail `config check --deny-warnings` for a configuration that a release accepts.
void note_non_ascii(const filter::Rule& rule, const At& row, Diagnostics& out) {
  for (const auto& [key, pattern] : {std::pair("keep", &rule.keep), {"drop", &rule.drop}, {"mask", &rule.mask}})
    if (const auto pitfall = filter::non_ascii_pitfall(*pattern))
      out.note(row.place(key),
               "`" + std::string(key) + "` can match non-ASCII text wrongly: " + std::string(pitfall->cause),
               std::string(pitfall->remedy));
}

}  // namespace

const Table<filter::Rule>& filter_table() {
  using filter::Rule;
  static const Table<Rule> table(
      "route.filter", true,
      "Drops or redacts events that enter at this node, before they are stored or sent. The tables apply in their "
      "order. "
      "In one table, keep comes first, then drop, then mask. Each setting is a regular expression (RE2, on bytes), "
      "which "
      "searches the line or the MQTT payload. Events of other "
      "nodes pass unchanged.",
      {
          text("keep", &Rule::keep, "Drop the events that do not match.").like("'ERROR|WARN'"),
          text("drop", &Rule::drop, "Drop the events that match.").like("'GET /health'"),
          text("mask", &Rule::mask, "Replace each match, or only its group with the name `secret`.")
              .like("'password=(?P<secret>\\S+)'"),
          replace_key(),
      });
  return table;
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
                "[[route.filter]]: " + made.error());
    else if (!rule.drop.empty() && drops("") && drops("\x01 0a"))
      out.warning(row.place("drop"), "`drop` matches an empty text, so it may drop every event");
    else if (rule.replace && (rule.replace->contains("$1") || rule.replace->contains("\\1")))
      out.warning(row.place("replace"), "`replace` is written as it is, without groups",
                  "to keep a part of the match, put the rest into (?P<secret>...)");
    if (made) note_non_ascii(rule, row, out);
  }
  const bool has_link = settings.receiver && !settings.receiver->link.empty();
  if (!has_link || (!route.topics.empty() && route.categories.empty())) return;
  const bool enters =
      settings.agent || !settings.inputs.empty() || !settings.receiver->lsd.empty() || !route.topics.empty();
  const char* const hint = "write the filter at the nodes where these events enter";
  if (enters)
    out.warning(first, "events of other nodes pass this filter unchanged", hint);
  else
    out.error(first, "this filter would have no effect, because all events of its route come from other nodes", hint);
}

}  // namespace ph::settings
