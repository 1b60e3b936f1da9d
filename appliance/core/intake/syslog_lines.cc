#include "core/intake/syslog_lines.h"

#include <map>
#include <vector>

#include "base/json_text.h"
#include "base/utf8.h"
#include "codec/event/event_time.h"
#include "codec/event/source.h"
#include "core/intake/record_filters.h"

namespace ph::intake {
namespace {

void escape_newlines(std::string& out, ByteView bytes) {
  for (size_t end = bytes.find('\n'); end != ByteView::npos; end = bytes.find('\n')) {
    out.append(bytes.substr(0, end)).append("#012");
    bytes.remove_prefix(end + 1);
  }
  out.append(bytes);
}

void escape_for_json(std::string& out, ByteView bytes) {
  const size_t quote = out.size();
  append_json_string(out, bytes);
  out.erase(quote, 1).pop_back();
}

void append_quoted_part(filter::LineForm& form, ByteView part) {
  form.line.push_back('"');
  form.append(part, escape_for_json);
  form.line.push_back('"');
}

void append_syslog_member(filter::LineForm& form, std::string_view name, ByteView part) {
  if (part.empty()) return;
  form.line.append(",\"").append(name).append("\":");
  append_quoted_part(form, part);
}

/// RFC 5424 permits several parameters of one name. They become an array.
void append_structured_data(filter::LineForm& form, ByteView data) {
  std::map<ByteView, std::map<ByteView, std::vector<ByteView>>> elements;
  syslog::for_each_parameter(data, [&](ByteView element, ByteView name, ByteView value) {
    auto& parameters = elements[element];
    if (!name.empty()) parameters[name].push_back(value);
  });
  std::string& out = form.line;
  const auto begin_member = [&](ByteView name) {
    if (out.back() != '{') out.push_back(',');
    append_quoted_part(form, name);
    out.push_back(':');
  };
  out += ",\"data\":{";
  for (const auto& [element, parameters] : elements) {
    begin_member(element);
    out.push_back('{');
    for (const auto& [name, values] : parameters) {
      begin_member(name);
      if (values.size() > 1) out.push_back('[');
      for (const ByteView& value : values) {
        out += &value == values.data() ? "\"" : ",\"";
        for (ByteView rest = value; !rest.empty();) form.append(syslog::take_unescaped(rest), escape_for_json);
        out.push_back('"');
      }
      if (values.size() > 1) out.push_back(']');
    }
    out.push_back('}');
  }
  out.push_back('}');
}

std::optional<int64_t> time_of_message(const syslog::Message& message, WallTime received) {
  if (message.time.empty() || message.unsynchronized) return std::nullopt;
  if (const auto time = event::parse_time(message.time)) return time;
  if (const auto time = event::parse_epoch_time(message.time)) return time;
  return event::parse_time(syslog::rfc3339_of(message.time, received));
}

}  // namespace

SyslogLines::Line SyslogLines::make(const SyslogArrival& arrival, const filter::Filter* filter,
                                    SyslogMessageState& state) {
  const syslog::Piece& piece = arrival.piece;
  form_.reset(piece.context, {piece.first, piece.last});
  form_.open = !piece.has_end;
  if (json_)
    write_json(arrival);
  else
    form_.append(piece.bytes(), escape_newlines);
  if (filter && arrival.fields && !arrival.fields->text.empty()) {
    // The text of a split message continues behind its first piece.
    form_.add_text({arrival.fields->text.data(), piece.context.data() + piece.context.size()}, false);
  }
  if (filter && arrival.fields) {  // they become fields, and parts of categories
    form_.add_text(arrival.fields->host, false);
    form_.add_text(arrival.fields->program, false);
  }
  if (!piece.continued()) state.open_secret.end = 0;
  Line out = filter ? apply(*filter, piece, state.open_secret) : Line{};
  if (!piece.continued()) {
    find_details(arrival, out.masked, state);
    event::put_field(state.fields, event::kPeerField, filter ? masked_peer(arrival.peer, *filter) : arrival.peer);
  }
  if (out.dropped_by && !piece.continued()) {
    // The line is not masked, so its fields must not reach further pieces.
    state.fields.clear();
  }
  form_.line.push_back('\n');
  if (!out.dropped_by) out.text = form_.line;
  return out;
}

std::string SyslogLines::masked_peer(ByteView peer, const filter::Filter& filter) const {
  return json_ ? masked_member(filter, "{", "peer", peer) : filter.mask(peer).masked.value_or(std::string(peer));
}

void SyslogLines::write_json(const SyslogArrival& arrival) {
  if (arrival.received != received_ || received_text_.empty()) {
    received_ = arrival.received;
    received_text_ = to_rfc3339(received_);
  }
  std::string& out = form_.line;
  out.append(R"({"received":")").append(received_text_).push_back('"');
  if (!arrival.peer.empty()) append_json_string(out.append(R"(,"peer":)"), arrival.peer);
  const std::optional<syslog::Message>& fields = arrival.fields;
  if (fields) {
    append_json_string(out.append(R"(,"facility":)"), syslog::facility_name(*fields));
    append_json_string(out.append(R"(,"severity":)"), syslog::severity_name(*fields));
    append_syslog_member(form_, "time", fields->time);
    append_syslog_member(form_, "host", fields->host);
    append_syslog_member(form_, "program", fields->program);
    append_syslog_member(form_, "pid", fields->pid);
    append_syslog_member(form_, "message_id", fields->message_id);
    append_syslog_member(form_, "sequence", fields->sequence);
    if (!fields->data.empty()) append_structured_data(form_, fields->data);
  } else {
    out += arrival.piece.continued() ? R"(,"continued":true)" : R"(,"unparsed":true)";
  }
  out += R"(,"message":)";
  append_quoted_part(form_, fields ? fields->text : arrival.piece.bytes());
  if (!is_utf8(arrival.piece.bytes())) {
    out += R"(,"base64":")";
    form_.append_base64();
    out.push_back('"');
  }
  out.push_back('}');
}

SyslogLines::Line SyslogLines::apply(const filter::Filter& filter, const syslog::Piece& piece,
                                     filter::Secret& open_secret) {
  // The context may no longer have the beginning of this secret.
  const bool endless = open_secret.end == SIZE_MAX;
  if (const size_t size = std::min(open_secret.end, piece.context.size() - piece.first); size > 0)
    form_.removed.push_back({piece.first, piece.first + size, open_secret.replacement});
  filter::Filter::Outcome outcome = filter.apply(form_);
  open_secret.end = 0;
  for (const filter::Secret& secret : form_.removed) {
    if (secret.begin >= piece.last || secret.end <= piece.last) continue;
    const bool out_of_sight = secret.end == piece.context.size() && !piece.has_end;
    open_secret = {0, out_of_sight ? SIZE_MAX : secret.end - piece.last, secret.replacement};
  }
  if (outcome.dropped_by) return {.dropped_by = outcome.dropped_by};
  if (outcome.masked) form_.line.swap(*outcome.masked);
  return {.masked = outcome.masked.has_value(), .overrun = outcome.overrun || endless};
}

void SyslogLines::find_details(const SyslogArrival& arrival, bool masked, SyslogMessageState& state) const {
  state.time_ns.reset();
  state.fields.clear();
  if (!arrival.fields) return;
  const syslog::Message& message = *arrival.fields;
  if (!form_.has_removed(message.time)) state.time_ns = time_of_message(message, arrival.received);
  for (const auto& [name, value] : {std::pair{"host", message.host}, {"program", message.program}})
    event::put_field(state.fields, name, form_.has_removed(value) ? ByteView(form_.without_removed(value)) : value);
  const ByteView severity = syslog::severity_name(message);
  if (!json_ || !masked || form_.line.contains(std::string(R"("severity":")").append(severity).append("\"")))
    event::put_field(state.fields, "severity", severity);
}

}  // namespace ph::intake
