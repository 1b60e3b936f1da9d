#include "core/http_output/format.h"

#include <algorithm>
#include <array>
#include <charconv>

#include "base/fill_template.h"
#include "base/json_text.h"
#include "codec/event/event_time.h"
#include "codec/http/url.h"
#include "codec/json/read.h"
#include "core/http_output/otlp.h"

namespace ph::post {
namespace {

void append_envelopes(std::string& out, const Request& request, const BodyOptions& options) {
  SharedTexts texts(options);
  for (const Piece& piece : request.pieces)
    for_each_outgoing(piece, 0, [&](const Outgoing& one) {
      texts.append_open_envelope(out, one);
      (out += '}') += '\n';
    });
}

void append_lines(std::string& out, const Request& request) {
  for (const Piece& piece : request.pieces) {
    out.append(piece.entry->text.view().substr(piece.offset, piece.size));
    if (piece.entry->block.kind == event::BlockKind::message) out.push_back('\n');
  }
}

void append_original_time(std::string& out, const Outgoing& one) {
  event::append_time(out.append("\"original_time\":\""), one.original_ns());
  out.push_back('"');
}

/// Appends the structured metadata of an entry, if it has any. Each of `members` has a comma before it.
void append_metadata(std::string& out, const Outgoing& one, ByteView members) {
  if (members.empty() && !one.replaced) return;
  const size_t object = (out += ',').size();
  out.append(members);
  if (one.replaced) append_original_time(out += ',', one);
  out[object] = '{';
  out.push_back('}');
}

void append_loki_streams(std::string& out, const std::vector<Group>& groups, const BodyOptions& options,
                         bool metadata) {
  SharedTexts texts(options);
  std::string envelope, buffer;
  std::array<char, 32> head{'[', '"'};
  const char* plain_fields = nullptr;  // the last set of fields whose lines have no escapes; most lines share theirs
  const auto text_of = [&](const Outgoing& one) {
    const ByteView fields = one.details().fields;
    if (fields.data() != plain_fields && event::has_escapes(fields)) return one.text(buffer);
    plain_fields = fields.data();
    return one.line();
  };
  const auto append_entry = [&](const Outgoing& one) {
    char* const end = std::copy_n("\",", 2, std::to_chars(head.begin() + 2, head.end() - 2, one.time_ns).ptr);
    out.append(head.data(), static_cast<size_t>(end - head.data()));
    envelope.clear();
    if (options.envelopes) texts.append_open_envelope(envelope, one);
    append_json_string(out, options.envelopes ? ByteView(envelope += '}') : text_of(one));
    if (metadata) append_metadata(out, one, options.envelopes ? ByteView() : texts.metadata(one));
    (out += ']') += ',';
  };
  out.append("{\"streams\":[");
  // Loki reports the refusals of the last stream, which must therefore be one with original times.
  for (const bool replaced : {true, false})
    for (const Group& group : groups) {
      if (std::ranges::find(group.events, replaced, &Outgoing::replaced) == group.events.end()) continue;
      out.append(out.back() == '[' ? "" : ",").append("{\"stream\":{").append(group.labels);
      out.append(replaced ? ",\"time_replaced\":\"true\"" : "").append("},\"values\":[");
      for (const Outgoing& one : group.events)
        if (one.replaced == replaced) append_entry(one);
      out.back() = ']';
      out.push_back('}');
    }
  out.append("]}");
}

/// Replaces the last member of the open envelope at `begin`. An index has one type for each field, so after a payload
/// that is an object it refuses each text, and each object whose members have other types.
void make_payload_a_message(std::string& out, size_t begin, ByteView line) {
  constexpr ByteView kMember = ",\"payload\":";  // within a string, its quotes would be escaped
  const size_t member = out.find(kMember, begin);
  if (member == std::string::npos) return;  // payload_base64
  const std::string value = out.substr(member + kMember.size());
  out.erase(member).append(",\"message\":");
  if (value.starts_with('"') && !line.contains(value))
    out.append(value);
  else
    append_json_string(out, value);  // embedded JSON
}

void append_bulk(std::string& out, const std::vector<Outgoing>& events, const BodyOptions& options) {
  SharedTexts texts(options);
  std::string buffer;
  for (const Outgoing& one : events) {
    out.append("{\"create\":{\"_id\":\"").append(texts.id(one)).append("\"}}\n{\"@timestamp\":\"");
    event::append_time(out, one.time_ns);
    if (!one.has_own_time || one.replaced) out.erase(out.size() - 7, 6);  // the node's clock has milliseconds
    const size_t members = (out += '"').size();
    if (options.envelopes) {
      texts.append_open_envelope(out, one);
      make_payload_a_message(out, members, one.text(buffer));
      out[members] = ',';
    } else {
      append_json_string(out.append(",\"message\":"), one.text(buffer));
      out.append(texts.document_members(one));
    }
    if (one.replaced) append_original_time(out += ',', one);
    (out += '}') += '\n';
  }
}

void append_query_name(std::string& out, std::string_view value) {
  for (const char c : value) {
    const bool word = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
    out.push_back(word || (c == '-' && !out.ends_with('-')) ? c : '_');
  }
}

std::string fill(std::string_view text, const Values& values, const auto& write) {
  return fill_template(
      text,
      {{"{category}", values.category}, {"{site}", values.site}, {"{node}", values.node}, {"{batch}", values.batch}},
      write);
}

}  // namespace

bool BodyOptions::is_label(const envelope::PartRow& row) const {
  return row.loki == envelope::InLoki::label || std::ranges::find(fields, row.name) != fields.end();
}

void append_body(std::string& out, const Request& request, const std::vector<Group>& groups, const BodyOptions& options,
                 bool metadata) {
  // Pages that stay untouched cost nothing, whereas growth holds the body twice.
  const size_t for_event = options.envelopes ? 512 : options.format == Format::lines ? 1 : 256;
  if (const size_t size = request.bytes + request.events * for_event; out.capacity() < size)
    out.reserve(size + size / 2);
  switch (options.format) {
    case Format::lines:
      return options.envelopes ? append_envelopes(out, request, options) : append_lines(out, request);
    case Format::loki:
      return append_loki_streams(out, groups, options, metadata);
    case Format::elasticsearch:
      return append_bulk(out, groups.front().events, options);
    case Format::otlp:
      return append_otlp_body(out, groups.front().events, options);
  }
}

std::string_view content_type(Format format) {
  switch (format) {
    case Format::lines:
      return "text/plain; charset=utf-8";
    case Format::loki:
      return "application/json";
    case Format::elasticsearch:
      return "application/x-ndjson";
    case Format::otlp:
      return "application/x-protobuf";
  }
  return {};
}

Slice message_text(const event::Block& message, Format format) {
  const ByteView payload = message.payload.view();
  if (format != Format::lines || !payload.contains('\n')) return message.payload;
  std::string out;
  if (is_json(payload)) {
    out = payload;
    std::ranges::replace(out, '\n', ' ');
    return Slice(std::move(out));
  }
  out.reserve(payload.size() + 16);
  for (const char c : payload) {
    if (c == '\\' || c == '\n') out.push_back('\\');
    out.push_back(c == '\n' ? 'n' : c);
  }
  return Slice(std::move(out));
}

std::string query_name(std::string_view value) {
  std::string out;
  append_query_name(out, value);
  return out;
}

std::string fill_target(std::string_view target, const Values& values) {
  const size_t query = std::min(target.find('?'), target.size());
  Values names = values;
  if (!values.query_category.empty()) names.category = values.query_category;
  return fill(target.substr(0, query), values,
              [](std::string& out, std::string_view value) { out.append(http::percent_encode(value)); }) +
         fill(target.substr(query), names, append_query_name);
}

std::string fill_field(std::string_view value, const Values& values) {
  return fill(value, values, [](std::string& out, std::string_view part) { out.append(part); });
}

}  // namespace ph::post
