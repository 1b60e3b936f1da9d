#include "service/admin/status.h"

#include <fmt/core.h>

#include <algorithm>
#include <boost/json.hpp>

#include "codec/json/read.h"
#include "service/admin/consumer_rows.h"
#include "service/admin/input_rows.h"
#include "service/admin/json_text.h"
#include "service/admin/status_json.h"
#include "service/admin/status_summary.h"
#include "service/admin/text_table.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

json::object numbers(const Numbers& from, json::object to = {}) {
  for (const Number& n : from)
    if (!n.key.empty()) to[n.key] = n.value;
  return to;
}

json::object route(const RouteRow& row, WallTime now) {
  const port::TargetCounters& c = row.counters;
  json::object out{{"route", row.route}, {"target", row.target}};
  for (const auto& metric : port::TargetCounters::kMetrics) out[metric.key] = c.*metric.member;
  out["retried"] = row.retried;
  out["looped"] = row.looped;
  out["replayed"] = row.replayed;
  out["waiting_bytes"] = c.queued_bytes + c.unread_bytes;
  out["oldest_unacked_seconds"] = lag_seconds(row, now);
  out["drain_seconds"] = row.drain_seconds ? json::value(*row.drain_seconds) : json::value(nullptr);
  return out;
}

json::object upstream(const UpstreamRow& row) {
  json::array receivers;
  for (const ReceiverRow& r : row.receivers)
    receivers.push_back(numbers(r.numbers, {{"address", r.address},
                                            {"node", r.node},
                                            {"state", r.state},
                                            {"last_error", r.last_error},
                                            {"pause_reason", r.pause_reason}}));
  json::array waits_for;
  for (const OwnerRow& o : row.waits_for)
    waits_for.push_back(json::object{{"address", o.address},
                                     {"configured", o.configured},
                                     {"batches", o.batches},
                                     {"streams", json::value_from(o.streams)}});
  return numbers(row.numbers,
                 {{"name", row.name},
                  {"wanted_filters", row.wanted_filters ? json::value(*row.wanted_filters) : json::value(nullptr)},
                  {"waits_for", std::move(waits_for)},
                  {"receivers", std::move(receivers)}});
}

json::array gaps(const Status& s) {
  json::array out;
  for (const GapRow& g : s.gaps)
    out.push_back(json::object{{"sender", g.sender},
                               {"stream", g.stream},
                               {"first", g.first},
                               {"last", g.last},
                               {"events", g.events},
                               {"reason", g.reason},
                               {"at_ms", to_unix_ms(g.at)}});
  return out;
}

json::array lost_array(const std::vector<LossRow>& rows) {
  json::array out;
  for (const LossRow& r : rows)
    out.push_back(json::object{{"code", r.code},
                               {"about", r.about},
                               {"text", r.text},
                               {"unit", r.unit},
                               {"amount", r.amount},
                               {"resolved", r.resolved}});
  return out;
}

json::array consumers_array(const FilesRow& files) {
  json::array out;
  for (const ConsumerRow& row : files.consumers) out.push_back(to_object(row));
  return out;
}

void print_routes(const json::object& root, std::string& out) {
  TextTable table({"route", "target", "waiting", "lag", "time to drain", "queued", "in", "delivered", "dropped", "dead",
                   "possible duplicates", "duplicates"});
  for_each_object(root, "routes", [&](const json::object& r) {
    auto n = [&](std::string_view key) { return std::to_string(number_field(r, key)); };
    const bool waits = number_field(r, "queued") + number_field(r, "unread_bytes") > 0;
    const uint64_t again = retried_events(r);
    const json::value* drain = r.if_contains("drain_seconds");
    table.add({text_field(r, "route"), text_field(r, "target"),
               human_bytes(number_field(r, "queued_bytes") + number_field(r, "unread_bytes")),
               waits ? human_seconds(real_field(r, "oldest_unacked_seconds")) : "-",
               !waits                        ? "-"
               : drain && drain->is_number() ? human_seconds(drain->to_number<double>())
                                             : "?",
               n("queued"), std::to_string(number_field(r, "in") - again), n("delivered"), n("dropped"),
               std::to_string(number_field(r, "dead_lettered") - again), n("maybe_duplicate"), n("duplicate")});
  });
  if (table.empty()) return;
  out += "\nroutes (events)\n";
  table.print(out, 2);
}

void print_upstreams(const json::object& root, std::string& out) {
  TextTable table({"upstream", "address", "node", "state", "in flight", "failures", "last error"});
  for_each_object(root, "upstreams", [&](const json::object& u) {
    for_each_object(u, "receivers", [&](const json::object& r) {
      table.add({text_field(u, "name"), text_field(r, "address"), text_field(r, "node"), text_field(r, "state"),
                 human_bytes(number_field(r, "in_flight_bytes")), std::to_string(number_field(r, "failures")),
                 text_field(r, "state") != "ready" ? text_field(r, "last_error")
                 : text_field(r, "pause_reason").empty()
                     ? ""
                     : pause_text(text_field(r, "pause_reason"), text_field(r, "node"))});
    });
  });
  if (table.empty()) return;
  out += "\nupstreams\n";
  table.print(out, 4);
}

void print_spool(const json::object& root, std::string& out) {
  TextTable table({"spool", "size", "segments", "first", "next", "quarantined"});
  for_each_object(root, "spool", [&](const json::object& r) {
    table.add({text_field(r, "route"), human_bytes(number_field(r, "bytes")),
               std::to_string(number_field(r, "segments")), std::to_string(number_field(r, "first_sequence")),
               std::to_string(number_field(r, "next_sequence")), std::to_string(number_field(r, "quarantined"))});
  });
  if (table.empty()) return;
  out += "\nspool\n";
  table.print(out, 1);
}

void print_dead_letters(const json::object& root, std::string& out) {
  TextTable table({"dead letters", "waiting", "retried", "events", "dropped", "events"});
  for_each_object(root, "dead_letters", [&](const json::object& r) {
    auto n = [&](std::string_view key) { return std::to_string(number_field(r, key)); };
    table.add({text_field(r, "route"), n("waiting_events"), n("retried"), n("retried_events"), n("dropped"),
               n("dropped_events")});
  });
  if (table.empty()) return;
  out += "\n";
  table.print(out, 1);
}

void print_gaps(const json::object& root, std::string& out) {
  TextTable table({"gap from", "stream", "positions", "reason", "events"});
  for_each_object(root, "gaps", [&](const json::object& g) {
    table.add({text_field(g, "sender"), fmt::format("{:016x}", number_field(g, "stream")),
               fmt::format("{}..{}", number_field(g, "first"), number_field(g, "last")), text_field(g, "reason"),
               std::to_string(number_field(g, "events"))});
  });
  if (table.empty()) return;
  out += "\n";
  table.print(out, 4);
}

void print_numbers(const json::object& root, std::string_view key, bool zeros, std::string& out) {
  const json::value* v = root.if_contains(key);
  if (!v || !v->is_object()) return;
  out += fmt::format("\n{}\n ", key);
  for (const auto& item : v->get_object())
    if (zeros || number_field(v->get_object(), item.key()) > 0)
      out += fmt::format(" {} {} ", std::string_view(item.key()), number_field(v->get_object(), item.key()));
  while (out.ends_with(' ')) out.pop_back();
  out += "\n";
}

json::array files_array(const std::vector<FileRow>& files) {
  json::array out;
  for (const FileRow& f : files) out.push_back(json::object{{"path", f.path}, {"reason", f.reason}});
  return out;
}

void print_files(const json::object& root, std::string_view key, const std::string& heading, std::string& out) {
  TextTable table({heading, "why"});
  for_each_object(root, key,
                  [&](const json::object& f) { table.add({text_field(f, "path"), text_field(f, "reason")}); });
  if (table.empty()) return;
  out += "\n";
  table.print(out, 2);
}

}  // namespace

std::string pause_text(std::string_view reason, std::string_view node) {
  return node.empty() ? fmt::format("paused: {}", reason) : fmt::format("paused: {} at {}", reason, node);
}

double lag_seconds(const RouteRow& row, WallTime now) {
  const std::optional<WallTime> oldest = row.counters.oldest_unacked;
  return oldest ? static_cast<double>(std::max<int64_t>(0, to_unix_ms(now) - to_unix_ms(*oldest))) / 1000 : 0;
}

std::string to_json(const Status& s) {
  return json_text(status_object(s));
}

json::object status_object(const Status& s) {
  json::object root{{"node", s.node},
                    {"site", s.site},
                    {"node_id", s.node_id},
                    {"version", s.version},
                    {"pid", s.pid},
                    {"uptime_seconds", s.uptime_seconds},
                    {"time_ms", to_unix_ms(s.now)},
                    {"configuration", json::object{{"reloads", s.reloads.reloads}, {"error", s.reloads.error}}}};
  if (!s.data_level.empty()) {
    root["data_level"] = s.data_level;
    root["awaiting_finalize"] = json::array(s.awaiting_finalize.begin(), s.awaiting_finalize.end());
  }
  json::array routes, upstreams, spool, alarms;
  for (const RouteRow& r : s.routes) routes.push_back(route(r, s.now));
  for (const UpstreamRow& u : s.upstreams) upstreams.push_back(upstream(u));
  for (const SpoolRow& r : s.spool) spool.push_back(numbers(r.numbers, json::object{{"route", r.route}}));
  for (const Alarm& a : s.alarms)
    alarms.push_back(json::object{{"code", a.code},
                                  {"severity", name(severity_of(a.code))},
                                  {"about", a.about},
                                  {"text", a.text},
                                  {"since_ms", to_unix_ms(a.since)}});
  root["routes"] = std::move(routes);
  root["upstreams"] = std::move(upstreams);
  root["spool"] = std::move(spool);
  json::array dead_letters;
  for (const DeadLetterRow& r : s.dead_letters)
    dead_letters.push_back(numbers(
        r.numbers, json::object{{"route", r.route}, {"letters", r.letters}, {"waiting_events", r.waiting_events}}));
  root["dead_letters"] = std::move(dead_letters);
  root["dead_letters_deleted"] = s.dead_letters_deleted;
  root["mask_overruns"] = s.mask_overruns;
  if (s.agent) root["agent"] = numbers(*s.agent);
  if (s.agent) root["kept_files"] = files_array(s.kept_files);
  if (s.agent) root["skipped_files"] = files_array(s.skipped_files);
  if (s.receiver) root["receiver"] = numbers(*s.receiver);
  if (s.receiver) root["gaps"] = gaps(s);
  if (s.fleet) root["fleet"] = numbers(*s.fleet);
  json::array inputs;
  for (const InputRow& r : s.inputs)
    inputs.push_back(
        numbers(r.numbers, json::object{{"name", r.name}, {"protocol", r.protocol}, {"address", r.address}}));
  if (!inputs.empty()) root["inputs"] = std::move(inputs);
  if (s.tables)
    root["tables"] = numbers(s.tables->numbers, json::object{{"source", s.tables->source},
                                                             {"digest", fmt::format("{:016x}", s.tables->digest)}});
  if (s.files) root["files"] = numbers(s.files->numbers);
  if (s.files) root["consumers"] = consumers_array(*s.files);
  if (s.mqtt) root["mqtt"] = numbers(*s.mqtt);
  if (s.cluster) root["cluster"] = cluster_object(*s.cluster);
  root["network"] = numbers(s.network);
  root["lost"] = lost_array(s.lost);
  root["alarms"] = std::move(alarms);
  return root;
}

Result<std::string> to_text(std::string_view document, bool zeros) {
  json::value parsed = parse_json(document);
  if (!parsed.is_object()) return fail(errors::malformed, "the daemon's answer is not a JSON object");
  const json::object& root = parsed.get_object();
  std::string out = status_head(root) + data_level_lines(root);
  for_each_object(root, "alarms", [&](const json::object& a) { out += alarm_lines(root, a); });
  if (const json::value* view = root.if_contains("cluster"); view && view->is_object()) {
    out += "\n";
    print_cluster(view->get_object(), out);
  }
  if (const std::string table = inputs_table(root); !table.empty()) out += "\n" + table;
  print_routes(root, out);
  print_upstreams(root, out);
  print_spool(root, out);
  if (const std::string table = consumers_table(root, "consumers"); !table.empty()) out += "\n" + table;
  for (std::string_view key : {"agent", "receiver", "files", "mqtt", "tables", "network"})
    print_numbers(root, key, zeros, out);
  print_dead_letters(root, out);
  print_gaps(root, out);
  print_files(root, "kept_files", "kept file", out);
  print_files(root, "skipped_files", "skipped file", out);
  return out;
}

}  // namespace ph::admin
