#include "service/admin/top.h"

#include <fmt/core.h>

#include <algorithm>
#include <array>
#include <boost/json.hpp>

#include "base/printable.h"
#include "codec/json/read.h"
#include "service/admin/status.h"
#include "service/admin/text_table.h"

namespace ph::admin {
namespace {

namespace json = boost::json;
using Kind = TopLine::Kind;

struct TopColumn {
  std::string_view title;
  size_t width = 0;
  bool number = false;
};

bool begins_character(char c) {
  return (static_cast<unsigned char>(c) & 0xC0U) != 0x80U;
}

/// Cuts a text to a number of characters. A '~' at the end shows that something is missing.
std::string fit(std::string text, size_t characters) {
  size_t count = 0;
  size_t last = 0;  // where the last character that fits begins
  for (size_t at = 0; at < text.size(); ++at) {
    if (!begins_character(text[at])) continue;
    if (count == characters) return text.substr(0, last) + (characters > 0 ? "~" : "");
    last = at;
    ++count;
  }
  return text;
}

size_t width_of(std::string_view text) {
  return static_cast<size_t>(std::ranges::count_if(text, begins_character));
}

std::string short_seconds(double seconds) {
  if (seconds < 60) return fmt::format("{:.1f}s", seconds);
  const auto whole = static_cast<uint64_t>(seconds);
  if (whole < 3600) return fmt::format("{}m{:02}s", whole / 60, whole % 60);
  if (whole < 86400) return fmt::format("{}h{:02}m", whole / 3600, whole / 60 % 60);
  return fmt::format("{}d{:02}h", whole / 86400, whole / 3600 % 24);
}

std::string short_rate(std::optional<double> rate) {
  if (!rate) return "-";
  if (*rate >= 1'000'000) return fmt::format("{:.1f}M", *rate / 1'000'000);
  if (*rate >= 10'000) return fmt::format("{:.1f}k", *rate / 1000);
  return *rate < 10 && *rate > 0 ? fmt::format("{:.1f}", *rate) : fmt::format("{:.0f}", *rate);
}

template <size_t N>
std::string table_line(const TopColumn (&columns)[N], const std::array<std::string, N>& cells) {
  std::string out;
  for (size_t i = 0; i < N; ++i) {
    const std::string cell = fit(printable(cells[i]), columns[i].width);
    const std::string space(columns[i].width - width_of(cell), ' ');
    out += (i > 0 ? "  " : "") + (columns[i].number ? space + cell : cell + space);
  }
  while (out.ends_with(' ')) out.pop_back();
  return out;
}

template <size_t N>
TopLine table_head(const TopColumn (&columns)[N]) {
  std::array<std::string, N> titles;
  for (size_t i = 0; i < N; ++i) titles[i] = columns[i].title;
  return {table_line(columns, titles), Kind::head};
}

constexpr TopColumn kLinkColumns[] = {{"upstream", 14}, {"receiver", 30}, {"state", 12}, {"in flight", 10, true}};
constexpr TopColumn kRouteColumns[] = {{"route", 14},        {"target", 14},    {"waiting", 10, true}, {"lag", 7, true},
                                       {"drained", 7, true}, {"in/s", 6, true}, {"out/s", 6, true}};

void add_alarms(const json::object& status, size_t rows_max, TopFrame& out) {
  size_t count = 0;
  for_each_object(status, "alarms", [&](const json::object& alarm) {
    if (++count > rows_max) return;
    out.push_back({fmt::format("ALARM {} {}: {}", text_field(alarm, "code"), text_field(alarm, "about"),
                               text_field(alarm, "text")),
                   Kind::alarm});
  });
  if (count > rows_max) out.push_back({fmt::format("{} more: posthouse alarms list", count - rows_max), Kind::alarm});
}

/// Adds a line for each receiver, and below it the reason why it gets nothing.
void add_links(const json::object& status, TopFrame& out) {
  for_each_object(status, "upstreams", [&](const json::object& upstream) {
    for_each_object(upstream, "receivers", [&](const json::object& receiver) {
      const std::string state = text_field(receiver, "state"), paused = text_field(receiver, "pause_reason");
      const bool ready = state == "ready";
      out.push_back({table_line(kLinkColumns, {text_field(upstream, "name"), text_field(receiver, "address"),
                                               ready && !paused.empty() ? "paused" : state,
                                               human_bytes(number_field(receiver, "in_flight_bytes"))})});
      const std::string reason = !ready           ? text_field(receiver, "last_error")
                                 : paused.empty() ? ""
                                                  : pause_text(paused, text_field(receiver, "node"));
      if (!reason.empty()) out.push_back({"  " + reason});
    });
  });
}

/// Appends the lines of a section under their head, at most `rows_max` in all.
void add_section(const TopLine& head, TopFrame lines, size_t rows_max, TopFrame& out) {
  if (lines.empty() || rows_max < 3) return;
  out.push_back({});
  out.push_back(head);
  const size_t room = rows_max - 2;
  const size_t shown = lines.size() <= room ? lines.size() : room - 1;
  std::move(lines.begin(), lines.begin() + static_cast<ptrdiff_t>(shown), std::back_inserter(out));
  if (shown < lines.size()) out.push_back({fmt::format("{} more lines", lines.size() - shown)});
}

TopFrame finished(TopFrame frame, TopSize size) {
  if (frame.size() > size.rows) frame.resize(size.rows);
  for (TopLine& line : frame) line.text = fit(printable(line.text), size.columns);
  return frame;
}

}  // namespace

std::optional<double> TopView::rate(const std::string& counter, uint64_t value) {
  latest_.counters[counter] = value;
  const auto before = before_.counters.find(counter);
  const double seconds = std::chrono::duration<double>(latest_.at - before_.at).count();
  if (before == before_.counters.end() || before->second > value || seconds <= 0) return std::nullopt;
  return static_cast<double>(value - before->second) / seconds;
}

Result<TopFrame> TopView::frame(std::string_view document, Instant now, TopSize size) {
  const json::value parsed = parse_json(document);
  if (!parsed.is_object()) return fail(errors::malformed, "the answer of the node is no JSON object");
  const json::object& status = parsed.get_object();
  before_ = std::exchange(latest_, {now, {}});

  struct Row {
    double lag = 0;
    uint64_t waiting = 0;
    std::string text;
  };
  std::vector<Row> rows;
  uint64_t waiting = 0;
  double in = 0, out_rate = 0;
  for_each_object(status, "routes", [&](const json::object& route) {
    const std::string name = text_field(route, "route"), target = text_field(route, "target");
    const std::string key = name + '\n' + target;
    const auto arrived = rate(key + "\nin", number_field(route, "in"));
    auto delivered = rate(key + "\nout", number_field(route, "delivered"));
    if (const auto looped = rate(key + "\nlooped", number_field(route, "looped")); delivered && looped)
      delivered = std::max(0.0, *delivered - *looped);
    const uint64_t bytes = number_field(route, "queued_bytes") + number_field(route, "unread_bytes");
    const double lag = real_field(route, "oldest_unacked_seconds");
    const json::value* const drain = route.if_contains("drain_seconds");
    const std::string drained = bytes == 0                    ? "-"
                                : drain && drain->is_number() ? short_seconds(drain->to_number<double>())
                                                              : "?";
    rows.push_back({lag, bytes,
                    table_line(kRouteColumns, {name, target, human_bytes(bytes), short_seconds(lag), drained,
                                               short_rate(arrived), short_rate(delivered)})});
    waiting += bytes;
    in += arrived.value_or(0);
    out_rate += delivered.value_or(0);
  });
  // Routes that are behind come first, because a small terminal does not show all.
  std::ranges::stable_sort(
      rows, [](const Row& a, const Row& b) { return std::pair(a.lag, a.waiting) > std::pair(b.lag, b.waiting); });

  TopFrame out;
  out.push_back({fmt::format("{}  site {}  up {}  posthouse {}", text_field(status, "node"), text_field(status, "site"),
                             short_seconds(real_field(status, "uptime_seconds")), text_field(status, "version")),
                 Kind::title});
  out.push_back({fmt::format("events {}/s in, {}/s out, {} waiting", short_rate(in), short_rate(out_rate),
                             human_bytes(waiting))});
  if (const json::value* const mqtt = status.if_contains("mqtt"); mqtt && mqtt->is_object()) {
    const json::object& m = mqtt->get_object();
    out.push_back(
        {fmt::format("mqtt {}/s in, {}/s out, {} clients", short_rate(rate("in", number_field(m, "messages_in"))),
                     short_rate(rate("out", number_field(m, "messages_out"))), number_field(m, "connections"))});
  }
  add_alarms(status, std::max<size_t>(size.rows / 6, 1), out);
  TopFrame links;
  add_links(status, links);
  add_section(table_head(kLinkColumns), std::move(links), size.rows * 2 / 5, out);
  TopFrame routes;
  for (Row& row : rows) routes.push_back({std::move(row.text)});
  add_section(table_head(kRouteColumns), std::move(routes), size.rows - std::min(size.rows, out.size()), out);
  return finished(std::move(out), size);
}

TopFrame TopView::failure(const Error& why, TopSize size) {
  return finished({{"no answer from the node", Kind::title}, {why.detail, Kind::alarm}}, size);
}

}  // namespace ph::admin
