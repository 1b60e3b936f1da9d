#include "service/fleet/text.h"

#include <fmt/core.h>

#include <boost/json.hpp>
#include <map>

#include "base/counted.h"
#include "base/join.h"
#include "codec/json/read.h"
#include "core/fleet/summary.h"
#include "service/admin/status.h"
#include "service/admin/text_table.h"

namespace ph::fleet {
namespace {

using Object = boost::json::object;

constexpr const char* kUnknown = "-";
constexpr size_t kNotesMax = 5;

bool is_known(const Object& row, std::string_view key) {
  return row.contains(key) && !row.at(key).is_null();
}

std::string word_cell(const Object& row, std::string_view key) {
  return is_known(row, key) ? text_field(row, key) : kUnknown;
}

std::string seconds_cell(const Object& row, std::string_view key) {
  if (!is_known(row, key)) return kUnknown;
  const double seconds = real_field(row, key);
  return seconds < 60 ? fmt::format("{:.0f} s", seconds) : admin::human_seconds(seconds);
}

std::string bytes_cell(const Object& row, std::string_view key) {
  return is_known(row, key) ? admin::human_bytes(number_field(row, key)) : kUnknown;
}

std::string alarms_cell(const Object& row) {
  if (!is_known(row, "alarms_count")) return kUnknown;
  std::string first;
  for_each_object(row, "alarms", [&](const Object& alarm) {
    if (first.empty()) first = text_field(alarm, "code");
  });
  const uint64_t count = number_field(row, "alarms_count");
  return count == 0 ? "none" : count == 1 ? first : fmt::format("{} +{}", first, count - 1);
}

/// Returns a member of the verdict of the path audit; empty without one.
std::string verdict_field(const Object& row, std::string_view key) {
  return is_known(row, "verdict") && row.at("verdict").is_object() ? text_field(row.at("verdict").get_object(), key)
                                                                   : "";
}

std::string state_cell(const Object& row) {
  return text_field(row, "enrolment") == "revoked" ? "revoked" : text_field(row, "state");
}

/// A difference that does not last is in parentheses.
std::string differences_cell(const Object& row) {
  std::vector<std::string> kinds;
  for_each_object(row, "differences", [&](const Object& each) {
    kinds.push_back(flag_field(each, "lasting") ? text_field(each, "kind") : "(" + text_field(each, "kind") + ")");
  });
  return kinds.empty() ? "none" : join_texts(kinds, ",");
}

int urgency(const Object* row) {
  const std::string state = state_cell(*row);
  if (state == "revoked") return -1;
  if (verdict_field(*row, "state") == "missing") return 5;
  if (state != "online") return state == "silent" ? 4 : 3;
  if (number_field(*row, "alarms_count") > 0 || differences_cell(*row) != "none") return 2;
  return real_field(*row, "lag_seconds") > static_cast<double>(kBehindAfter / 1s) ? 1 : 0;
}

/// Returns the lines about a gateway whose events are in doubt, or whose row hides other gateways.
std::string notes_of(const Object& row) {
  const std::string name = printable(text_field(row, "name"));
  std::string out;
  if (const std::string state = verdict_field(row, "state"); state == "missing" || state == "unknown")
    out += fmt::format("{}: events of {}, {}\n", state, name, printable(verdict_field(row, "reason")));
  if (flag_field(row, "name_shared"))
    out += fmt::format("note: several nodes have the name {}; give each its own node.name\n", name);
  if (flag_field(row, "relays_refused"))
    out += fmt::format(
        "note: gateways behind {0} are not listed; add [[receiver.peer]] with name = \"{0}\" and relays = [\"*\"]\n",
        name);
  return out;
}

Result<std::string> list_as_text(std::string_view document, bool whole) {
  PH_ASSIGN(const Object list, parse_document(document));
  std::vector<const Object*> rows;
  for_each_object(list, "data", [&](const Object& row) { rows.push_back(&row); });
  if (rows.empty()) return whole ? "no gateway has connected to this node or its cluster\n" : "no gateway matches\n";
  std::ranges::stable_sort(rows, std::greater(), urgency);
  const auto is_datacenter = [](const Object* row) { return text_field(*row, "role") == "datacenter"; };
  const auto datacenters = static_cast<size_t>(std::ranges::count_if(rows, is_datacenter));
  std::vector<std::string> titles = {
      "NAME", "STATE", "SITE", "VIA", "VERSION", "ALARMS", "CERTIFICATE ENDS", "LAST CONTACT", "LAG", "FREE DISK"};
  const bool planned = std::ranges::any_of(
      rows, [](const Object* row) { return is_known(*row, "group") || differences_cell(*row) != "none"; });
  if (planned) titles.insert(titles.end(), {"GROUP", "DIFFERENCES"});
  if (datacenters > 0) titles.emplace_back("ROLE");
  admin::TextTable table(std::move(titles));
  std::map<std::string, size_t> states;
  std::string notes;
  size_t watched = 0, noted = 0;
  for (const Object* row : rows) {
    std::vector<std::string> cells = {
        text_field(*row, "name"),
        state_cell(*row),
        text_field(*row, "site"),
        word_cell(*row, "via"),
        word_cell(*row, "version"),
        alarms_cell(*row),
        word_cell(*row, "certificate_expires_at").substr(0, 10),
        seconds_cell(*row, "last_contact_seconds") + " ago",
        text_field(*row, "state") == "online" ? seconds_cell(*row, "lag_seconds") : kUnknown,
        bytes_cell(*row, "disk_free_bytes")};
    if (planned) cells.insert(cells.end(), {word_cell(*row, "group"), differences_cell(*row)});
    if (datacenters > 0) cells.push_back(text_field(*row, "role"));
    table.add(std::move(cells));
    if (is_datacenter(row)) continue;
    ++states[state_cell(*row)];
    watched += is_known(*row, "silent_after_seconds") ? 1 : 0;
    if (const std::string note = notes_of(*row); !note.empty() && ++noted <= kNotesMax) notes += note;
  }
  std::string out;
  table.print(out, 7);
  out += fmt::format("\n{}: {} online, {} away, {} silent{}{}\n", counted(rows.size() - datacenters, "gateway"),
                     states["online"], states["away"], states["silent"],
                     states.contains("revoked") ? fmt::format(", {} revoked", states["revoked"]) : "",
                     datacenters > 0 ? "; " + counted(datacenters, "further datacenter") : "");
  if (const auto* meta = list.if_contains("meta");
      meta && meta->is_object() && flag_field(meta->get_object(), "hasnext"))
    out += "note: further gateways follow by name; raise --limit\n";
  else if (whole && watched == 0 && rows.size() > datacenters)
    out += "note: silence raises no alarm, because no [[fleet.watch]] table matches a gateway\n";
  return out + notes;
}

std::string change_lines(const Object& diff) {
  std::string out;
  for_each_object(diff, "changes", [&](const Object& change) {
    out += printable(text_field(change, "part")) + ", " + counted(number_field(change, "gateways"), "gateway") + "\n";
    if (const auto* lines = is_known(change, "lines") ? change.at("lines").if_array() : nullptr)
      for (const boost::json::value& line : *lines)
        if (line.is_string()) out += printable(line.get_string()) + "\n";
    out += "\n";
  });
  return out;
}

}  // namespace

Result<std::string> fleet_text(std::string_view document) {
  return list_as_text(document, true);
}

Result<std::string> selection_text(std::string_view document) {
  return list_as_text(document, false);
}

Result<std::string> gateway_text(std::string_view document) {
  PH_ASSIGN(const Object row, parse_document(document));
  std::string out;
  const auto line = [&out](std::string_view title, const std::string& text) {
    out += fmt::format("{:<18}{}\n", title, printable(text));
  };
  line("name", text_field(row, "name"));
  if (text_field(row, "role") == "datacenter") line("role", "datacenter");
  line("state", state_cell(row));
  line("last contact", text_field(row, "last_contact_at") + ", " + seconds_cell(row, "last_contact_seconds") + " ago");
  line("watched",
       is_known(row, "silent_after_seconds") ? "alarm after " + seconds_cell(row, "silent_after_seconds") : "no");
  line("site", text_field(row, "site"));
  line("via", word_cell(row, "via"));
  line("node id", text_field(row, "node_id"));
  line("version", word_cell(row, "version"));
  line("architecture", word_cell(row, "architecture"));
  line("uptime", seconds_cell(row, "uptime_seconds"));
  line("free disk", bytes_cell(row, "disk_free_bytes"));
  line("certificate ends", word_cell(row, "certificate_expires_at"));
  if (const Object* plan = is_known(row, "plan") ? row.at("plan").if_object() : nullptr) {
    line("group", word_cell(row, "group"));
    line("plan", fmt::format("{}, signed {}: {}", number_field(*plan, "serial"), text_field(*plan, "signed_at"),
                             text_field(*plan, "phase")));
    if (const std::string detail = text_field(*plan, "detail"); !detail.empty()) line("", detail);
  }
  for_each_object(row, "differences", [&](const Object& each) {
    line("difference", text_field(each, "kind") + ": " + text_field(each, "text"));
    line("", text_field(each, "remedy"));
  });
  line("alarms", is_known(row, "alarms_count") ? std::to_string(number_field(row, "alarms_count")) : kUnknown);
  for_each_object(row, "alarms", [&](const Object& alarm) {
    line("", text_field(alarm, "severity") + " " + text_field(alarm, "code") + ": " + text_field(alarm, "about"));
  });
  admin::TextTable routes({"ROUTE", "UPSTREAM", "STATE", "LAG", "WAITING", "EVENTS/S"});
  std::string causes;
  for_each_object(row, "routes", [&](const Object& route) {
    routes.add({text_field(route, "route"), text_field(route, "upstream"), text_field(route, "state"),
                seconds_cell(route, "lag_seconds"), bytes_cell(route, "waiting_bytes"),
                fmt::format("{:.1f}", real_field(route, "events_rate"))});
    if (const std::string cause = text_field(route, "cause"); !cause.empty())
      causes +=
          "  " + printable(text_field(route, "route") + " to " + text_field(route, "upstream") + ": " + cause) + "\n";
  });
  if (!routes.empty()) routes.print(out += "\n", 3);
  out += causes;
  if (!is_known(row, "version")) out += "note: the gateway, or a relay on its way, is too old to report all values\n";
  return out + notes_of(row);
}

Result<std::string> forgotten_text(std::string_view document) {
  PH_ASSIGN(const Object done, parse_document(document));
  const uint64_t online = number_field(done, "online");
  return counted(number_field(done, "forgotten"), "gateway") + " forgotten" +
         (online == 0 ? "\n" : fmt::format("; {} online, which will be listed again after the next report\n", online));
}

Result<Object> parse_document(std::string_view document) {
  boost::json::value parsed = parse_json(document);
  if (!parsed.is_object()) return fail(admin::errors::malformed, "the answer of the node is no JSON object");
  return std::move(parsed.get_object());
}

Result<std::string> rollouts_text(std::string_view document) {
  PH_ASSIGN(const Object list, parse_document(document));
  admin::TextTable table({"group", "state", "signed", "wave", "pending", "under way", "done", "edited", "failed"});
  std::string out, notes;
  for_each_object(list, "data", [&](const Object& row) {
    size_t waves = 0;
    for_each_object(row, "waves", [&](const Object&) { ++waves; });
    std::vector<std::string> cells = {text_field(row, "group"), text_field(row, "state"), text_field(row, "signed_at"),
                                      fmt::format("{} of {}", number_field(row, "wave"), waves)};
    for (const char* key : {"pending", "under_way", "done", "edited", "failed"})
      cells.push_back(std::to_string(number_field(row, key)));
    if (const std::string reason = text_field(row, "reason"); !reason.empty())
      notes += printable(cells.front() + " was stopped by " + reason) + "\n" +
               printable("`posthouse fleet diff " + cells.front() + "` shows its changes and the way back") + "\n";
    table.add(std::move(cells));
  });
  if (table.empty()) return "no rollouts\n";
  table.print(out, 4);
  return out + notes;
}

Result<std::string> preview_text(std::string_view document) {
  PH_ASSIGN(const Object preview, parse_document(document));
  std::string out;
  for_each_object(preview, "groups", [&](const Object& group) {
    const std::string changes = change_lines(group);
    out += "group " + printable(text_field(group, "group")) + (changes.empty() ? ": no change\n" : ": " + changes);
    for_each_object(group, "downloads", [&](const Object& row) {
      out += fmt::format("download from {} to {} ({}): {}{:.1f} MB for each of {}\n",
                         is_known(row, "from") ? printable(text_field(row, "from")) : "an unknown version",
                         printable(text_field(row, "to")), printable(text_field(row, "architecture")),
                         flag_field(row, "exact") ? "" : "at most ",
                         static_cast<double>(number_field(row, "size_bytes")) / 1e6,
                         counted(number_field(row, "gateways"), "gateway"));
    });
  });
  return out;
}

Result<std::string> diff_text(std::string_view document) {
  PH_ASSIGN(const Object diff, parse_document(document));
  std::string out = change_lines(diff);
  if (out.empty()) out = "no difference from the last good plans\n";
  const Object* const back = is_known(diff, "way_back") ? diff.at("way_back").if_object() : nullptr;
  if (!back) return out + "No gateway has an earlier good configuration.\n";
  return out + fmt::format("To roll back to the configuration signed at {}, run one of these:\n  {}\n  {}\n",
                           printable(text_field(*back, "signed_at")), printable(text_field(*back, "command")),
                           printable(text_field(*back, "remote_command")));
}

}  // namespace ph::fleet
