#include "service/admin/alarms.h"

#include <algorithm>
#include <boost/json.hpp>
#include <set>

#include "base/log.h"
#include "base/printable.h"
#include "codec/json/read.h"
#include "service/admin/status.h"
#include "service/admin/text_table.h"

namespace ph::admin {

const Alarm* Alarms::find(const std::vector<Alarm>& in, const Alarm& what) const {
  auto it = std::ranges::find_if(in, [&](const Alarm& a) { return a.code == what.code && a.about == what.about; });
  return it == in.end() ? nullptr : &*it;
}

/// Logs a change, and reports it.
void Alarms::note(const Alarm& a) {
  ++changes_;
  const Severity severity = severity_of(a.code);
  const auto log_severe = severity == Severity::critical ? log_critical
                          : severity == Severity::error  ? log_error
                                                         : log_warn;
  if (a.until)
    log_info("alarm_cleared", {{"code", a.code}, {"about", a.about}});
  else
    log_severe("alarm_raised", {{"code", a.code}, {"about", a.about}, {"text", a.text}, {"severity", name(severity)}});
  if (changed_) changed_(a);
}

void Alarms::update(std::vector<Alarm> present, WallTime now) {
  std::vector<Alarm> next;
  for (Alarm& a : present) {
    if (next.size() == kMax || find(next, a)) continue;
    const Alarm* before = find(list_, a);
    if (a.since == WallTime{}) a.since = before ? before->since : now;
    if (!before) note(a);
    next.push_back(std::move(a));
  }
  for (Alarm& a : list_) {
    if (find(next, a)) continue;
    a.until = now;
    note(a);
    history_.push_front(std::move(a));
    if (history_.size() > kHistoryMax) history_.pop_back();
  }
  list_ = std::move(next);
}

std::string take_table(std::string_view code, std::string& text) {
  const size_t begin = text.find('\n');
  if ((code != "peer_without_role" && code != "peer_without_table") || begin == text.npos) return {};
  std::string out;
  for (size_t at = begin; at < text.size();) {
    const size_t end = std::min(text.find('\n', at + 1), text.size());
    out += printable(std::string_view(text).substr(at + 1, end - at - 1)) + "\n";
    at = end;
  }
  text.resize(begin);
  return out;
}

Result<std::string> alarms_text(std::string_view document) {
  const boost::json::value parsed = parse_json(document);
  const boost::json::value* data = parsed.is_object() ? parsed.get_object().if_contains("data") : nullptr;
  if (!data || !data->is_array()) return fail(errors::malformed, "the node's answer is not a list of alarms");
  TextTable table({"severity", "code", "about", "since", "until", "cause"});
  std::string remedies, tables;
  std::set<std::string> explained;
  for (const boost::json::value& v : data->get_array()) {
    if (!v.is_object()) continue;
    const boost::json::object& a = v.get_object();
    const std::string until = text_field(a, "until_at"), node = text_field(a, "node");
    std::string text = text_field(a, "text");
    if (const std::string lines = take_table(text_field(a, "code"), text); !lines.empty() && until.empty())
      tables += "\n" + (node.empty() ? "" : "# node " + printable(node) + "\n") + lines;
    if (const std::string code = text_field(a, "code");
        until.empty() && !remedy_of(code).empty() && explained.insert(code).second)
      remedies += code + ": " + std::string(remedy_of(code)) + "\n";
    table.add({text_field(a, "severity"), text_field(a, "code"), text_field(a, "about"), text_field(a, "since_at"),
               until.empty() ? "now" : until, (node.empty() ? "" : "node " + node + ": ") + text});
  }
  if (table.empty()) return std::string("no alarms\n");
  std::string out;
  table.print(out, 6);
  return out + (remedies.empty() ? "" : "\n") + remedies + tables;
}

}  // namespace ph::admin
