#include "core/intake/syslog_lines.h"

#include <map>
#include <vector>

#include "base/base64.h"
#include "base/json_text.h"
#include "base/utf8.h"

namespace ph::intake {
namespace {

void append_syslog_member(std::string& out, std::string_view name, ByteView value) {
  if (value.empty()) return;
  out.append(",\"").append(name).append("\":");
  append_json_string(out, value);
}

/// RFC 5424 permits several parameters of one name. They become an array.
void append_structured_data(std::string& out, ByteView data) {
  std::map<ByteView, std::map<ByteView, std::vector<std::string>>> elements;
  syslog::for_each_parameter(data, [&](ByteView element, ByteView name, const std::string& value) {
    auto& parameters = elements[element];
    if (!name.empty()) parameters[name].push_back(value);
  });
  const auto begin_member = [&out](ByteView name) {
    if (out.back() != '{') out.push_back(',');
    append_json_string(out, name);
    out.push_back(':');
  };
  out += ",\"data\":{";
  for (const auto& [element, parameters] : elements) {
    begin_member(element);
    out.push_back('{');
    for (const auto& [name, values] : parameters) {
      begin_member(name);
      if (values.size() > 1) out.push_back('[');
      for (const std::string& value : values) {
        if (&value != values.data()) out.push_back(',');
        append_json_string(out, value);
      }
      if (values.size() > 1) out.push_back(']');
    }
    out.push_back('}');
  }
  out.push_back('}');
}

}  // namespace

void append_raw_line(std::string& out, ByteView message) {
  for (size_t end = message.find('\n'); end != ByteView::npos; end = message.find('\n')) {
    out.append(message.substr(0, end)).append("#012");
    message.remove_prefix(end + 1);
  }
  out.append(message).push_back('\n');
}

void append_json_line(std::string& out, const SyslogArrival& arrival) {
  out.append(R"({"received":")").append(arrival.received).push_back('"');
  append_syslog_member(out, "peer", arrival.peer);
  const std::optional<syslog::Message>& fields = arrival.fields;
  if (fields) {
    append_syslog_member(out, "facility", syslog::facility_name(*fields));
    append_syslog_member(out, "severity", syslog::severity_name(*fields));
    append_syslog_member(out, "time", fields->time);
    append_syslog_member(out, "host", fields->host);
    append_syslog_member(out, "program", fields->program);
    append_syslog_member(out, "pid", fields->pid);
    append_syslog_member(out, "message_id", fields->message_id);
    append_syslog_member(out, "sequence", fields->sequence);
    if (!fields->data.empty()) append_structured_data(out, fields->data);
  } else {
    out += arrival.continued ? R"(,"continued":true)" : R"(,"unparsed":true)";
  }
  out += R"(,"message":)";
  append_json_string(out, fields ? fields->text : arrival.bytes);
  if (!is_utf8(arrival.bytes)) append_syslog_member(out, "base64", security::base64_encode(arrival.bytes));
  out += "}\n";
}

}  // namespace ph::intake
