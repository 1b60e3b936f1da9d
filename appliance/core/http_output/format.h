// Bodies of requests that carry events, and the values that addresses and header fields can contain. Pure.
//
//   lines          each event as a line, for ClickHouse, Vector and others
//   loki           JSON of Loki's push API. Times stay the same when a batch is sent again, so Loki drops repeated
//                  events (distinct_times.h).
//   elasticsearch  actions of the bulk API (also OpenSearch). Each event creates a document with the identity of the
//                  event as _id, so the server refuses repeated events. Its text is always the string `message`
//   otlp           logs of OpenTelemetry (otlp.h)
//
// An event has its own time, or else that of its acceptance. With envelopes, the envelope of an event replaces its
// line, or its document. core/envelope/context.h has the place of the context in each format.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "core/delivery/request.h"
#include "core/envelope/envelope.h"

namespace ph::post {

enum class Format : uint8_t { lines, loki, elasticsearch, otlp };

struct BodyOptions {
  Format format = Format::lines;
  std::string site;                                         // of events that entered at this node
  std::vector<std::pair<std::string, std::string>> labels;  // loki: of all events
  NodeId self{};
  std::string node{};
  bool envelopes = false;
  std::vector<std::string> fields{};        // loki: further parts of the context that are labels
  std::vector<std::string> otlp_records{};  // otlp: masks of the categories whose events are records without a mark

  envelope::Here here() const { return {self, node, site}; }
  /// Returns true if Loki gets this part as a label, and not as structured metadata.
  bool is_label(const envelope::PartRow& row) const;
};

struct Group;
/// Appends the body for groups of a request (outgoing.h). `metadata`: Loki takes structured metadata.
void append_body(std::string& out, const Request& request, const std::vector<Group>& groups, const BodyOptions& options,
                 bool metadata);
std::string_view content_type(Format format);

/// Returns the text of an MQTT message for `format`. Lines cannot contain a newline. In JSON documents it is white
/// space and becomes a space. In other payloads it is written as `\n`, and a backslash of that payload as `\\`.
Slice message_text(const event::Block& message, Format format);

/// Values for {category}, {site}, {node} and {batch}.
struct Values {
  std::string_view category;
  std::string_view site;
  std::string_view node;
  std::string_view batch;
  std::string_view query_category = {};  // the name of the category in a query, if it is not query_name()
};
/// Returns a value for a query, where it can become a part of SQL. Only letters, digits and single '-' stay; other
/// characters become '_'.
std::string query_name(std::string_view value);
/// Returns the path and query of an address. Values are percent-encoded in the path, and query names in the query.
std::string fill_target(std::string_view target, const Values& values);
std::string fill_field(std::string_view value, const Values& values);

}  // namespace ph::post
