#include "service/admin/audit_findings.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/printable.h"
#include "codec/json/read.h"
#include "service/admin/incident_kinds.h"

namespace ph::admin {
namespace {

/// Alarms that the node derives from its disk, for events that no sum covers.
constexpr std::string_view kOutsideTheSums[] = {
    "categories_refused",  "cluster_spool_orphaned", "events_missing", "events_unconfirmed",  "file_unreadable",
    "records_quarantined", "source_orphaned",        "source_refused", "spool_copy_stranded", "spool_orphaned"};

boost::json::object open_finding(std::string_view code, std::string_view about, std::string_view text) {
  return {{"code", code}, {"about", about}, {"text", text}, {"resolved", false}};
}

bool is_unresolved(const boost::json::value& finding) {
  return !flag_field(finding.get_object(), "resolved");
}

}  // namespace

boost::json::array audit_findings(const boost::json::object& status) {
  boost::json::array out;
  for_each_object(status, "lost", [&](const boost::json::object& row) { out.push_back(row); });
  // A node that waits to start has checked nothing. Its alarm has the cause.
  const bool waits = text_field(status, "node_id").empty();
  for_each_object(status, "alarms", [&](const boost::json::object& alarm) {
    const std::string code = text_field(alarm, "code");
    if (waits || std::ranges::count(kOutsideTheSums, std::string_view(code)) > 0)
      out.push_back(open_finding(code, text_field(alarm, "about"), text_field(alarm, "text")));
  });
  return out;
}

size_t count_unresolved(const boost::json::array& findings) {
  return std::ranges::count_if(findings, is_unresolved);
}

bool has_unresolved_loss(const boost::json::array& findings) {
  return std::ranges::any_of(findings, [](const boost::json::value& finding) {
    const std::string code = text_field(finding.get_object(), "code");
    return is_unresolved(finding) && (code == "events_missing" || find_incident_kind(code));
  });
}

std::string findings_text(const boost::json::array& findings) {
  std::string out;
  for (const boost::json::value& finding : findings) {
    const auto field = [&](std::string_view key) { return printable(text_field(finding.get_object(), key)); };
    out += fmt::format("{} {} {}: {}\n", is_unresolved(finding) ? "ALARM" : "resolved", field("code"), field("about"),
                       field("text"));
  }
  return out;
}

}  // namespace ph::admin
