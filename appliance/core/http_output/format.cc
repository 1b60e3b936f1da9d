#include "core/http_output/format.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "base/fill_template.h"
#include "base/json_text.h"
#include "codec/http/url.h"
#include "codec/json/read.h"
#include "core/http_output/otlp.h"

namespace ph::post {
namespace {

/// Returns the site where the event entered.
ByteView site_of(const Entry& entry, const BodyOptions& options) {
  return envelope::site_of(entry.block, options.site);
}

/// Calls visit(piece, envelope) for each event. The time is that of the piece, so a request that is sent again after a
/// restart has the same text.
void for_each_envelope(const Piece& piece, const BodyOptions& options, const auto& visit) {
  const envelope::Envelope envelopes(piece.entry->block, options.here(), from_unix_ms(piece.time_ns / 1'000'000));
  std::string text;
  for_each_event(piece, [&](const Piece& one) {
    text.clear();
    envelopes.append(text, one.offset);
    visit(one, ByteView(text));
  });
}

std::string envelopes_body(const Request& request, const BodyOptions& options) {
  std::string out;
  for (const Piece& piece : request.pieces)
    for_each_envelope(piece, options, [&](const Piece& one, ByteView text) {
      if (options.format == Format::elasticsearch) {
        envelope::append_id(out.append("{\"create\":{\"_id\":\""), one.entry->block, one.offset);
        out.append("\"}}\n{\"@timestamp\":\"").append(to_rfc3339(from_unix_ms(one.time_ns / 1'000'000))).append("\",");
        text.remove_prefix(1);
      }
      out.append(text).push_back('\n');
    });
  return out;
}

std::string lines_body(const Request& request) {
  std::string out;
  out.reserve(request.bytes + request.pieces.size());
  for (const Piece& piece : request.pieces) {
    out.append(piece.entry->text.view().substr(piece.offset, piece.size));
    if (piece.entry->block.kind == event::BlockKind::message) out.push_back('\n');
  }
  return out;
}

std::string loki_body(const Request& request, const BodyOptions& options) {
  std::map<std::pair<ByteView, ByteView>, std::vector<const Piece*>> streams;  // by category and site
  for (const Piece& piece : request.pieces)
    streams[{piece.entry->block.category, site_of(*piece.entry, options)}].push_back(&piece);
  std::string out = "{\"streams\":[";
  out.reserve(request.bytes + request.bytes / 8 + request.events * 28 + 256);
  for (const auto& [labels, pieces] : streams) {
    out.append(out.back() == '[' ? "{\"stream\":{\"category\":" : ",{\"stream\":{\"category\":");
    append_json_string(out, labels.first);
    out.append(",\"site\":");
    append_json_string(out, labels.second);
    for (const auto& [name, value] : options.labels) {
      out.push_back(',');
      append_json_string(out, name);
      out.push_back(':');
      append_json_string(out, value);
    }
    out.append("},\"values\":[");
    const auto add = [&out](const Piece& one, ByteView text) {
      fmt::format_to(std::back_inserter(out), "{}[\"{}\",", out.back() == '[' ? "" : ",", one.time_ns);
      append_json_string(out, text);
      out.push_back(']');
    };
    for (const Piece* piece : pieces)
      if (options.envelopes)
        for_each_envelope(*piece, options, add);
      else
        for_each_event(*piece, [&add](const Piece& one) { add(one, one.line()); });
    out.append("]}");
  }
  return out.append("]}");
}

std::string bulk_body(const Request& request, const BodyOptions& options) {
  std::string out;
  out.reserve(request.bytes + request.bytes / 8 + request.events * 192);
  for (const Piece& piece : request.pieces) {
    const event::Block& block = piece.entry->block;
    const std::string origin = fmt::format("{}-{:x}", block.id.origin.hex(), block.id.stream.value);
    std::string rest = ",\"category\":";  // of the document
    append_json_string(rest, block.category);
    rest.append(",\"site\":");
    append_json_string(rest, site_of(*piece.entry, options));
    if (block.kind == event::BlockKind::message) {
      rest.append(",\"topic\":");
      append_json_string(rest, block.topic);
    }
    rest.append("}\n");
    for_each_event(piece, [&](const Piece& one) {
      fmt::format_to(std::back_inserter(out),
                     "{{\"create\":{{\"_id\":\"{}-{:x}\"}}}}\n{{\"@timestamp\":\"{}\",\"message\":", origin,
                     one.position(), to_rfc3339(from_unix_ms(one.time_ns / 1'000'000)));
      append_json_string(out, one.line());
      out.append(rest);
    });
  }
  return out;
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

std::string body_of(const Request& request, const BodyOptions& options) {
  switch (options.format) {
    case Format::lines:
      return options.envelopes ? envelopes_body(request, options) : lines_body(request);
    case Format::loki:
      return loki_body(request, options);
    case Format::elasticsearch:
      return options.envelopes ? envelopes_body(request, options) : bulk_body(request, options);
    case Format::otlp:
      return otlp_body(request, options.here());
  }
  return {};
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
  const bool plain = payload.find_first_of("\n\\") == payload.npos;
  if (format != Format::lines || plain) return message.payload;
  std::string out;
  if (is_json(payload)) {
    if (payload.find('\n') == payload.npos) return message.payload;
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
