#include "core/settings/http_upstream.h"

#include <algorithm>

#include "base/ascii.h"
#include "core/settings/at.h"
#include "core/settings/key.h"
#include "core/settings/upstream.h"

namespace ph::settings {
namespace {

/// A token of RFC 9110, without the characters that hardly any name has.
bool is_field_name(const std::string& name) {
  return is_word(name, "-_");
}

bool is_label(const std::string& name) {
  return is_word(name, "_") && !is_digit(name[0]);
}

/// Reports words in braces that have no value.
void check_words(std::string_view text, Place place, Diagnostics& out) {
  for (size_t at = text.find('{'); at != text.npos; at = text.find('{', at + 1)) {
    const std::string_view word = text.substr(at, text.find('}', at) - at + 1);
    const bool name = word.size() > 2 && std::ranges::all_of(word.substr(1, word.size() - 2), is_letter);
    static constexpr std::string_view kWords[] = {"{category}", "{site}", "{node}", "{batch}"};
    if (!name || std::ranges::find(kWords, word) != std::end(kWords)) continue;
    out.error(place, in_quotes(word.substr(0, 40)) + " has no value",
              "known are {category}, {site}, {node} and {batch}");
  }
}

void check_header(const std::string& text, const Upstream& upstream, Place place, Diagnostics& out) {
  const auto [name, value] = name_and_value(text, ':');
  check_words(value, place, out);
  if (!is_field_name(name) || value.empty())
    return out.error(place, "`headers` must have texts like \"X-Scope-OrgID: site1\"");
  std::string lower = name;
  std::ranges::transform(lower, lower.begin(),
                         [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c + 32) : c; });
  static constexpr std::string_view kOwn[] = {"connection",      "content-encoding",  "content-length", "host",
                                              "idempotency-key", "transfer-encoding", "user-agent"};
  const bool has_login = !upstream.login.token.empty() || !upstream.login.username.empty();
  if (std::ranges::find(kOwn, lower) != std::end(kOwn) || (lower == "authorization" && has_login))
    out.error(place, "the node sets the header " + in_quotes(name) + " itself");
}

}  // namespace

void check_event_fields(const Upstream& upstream, const At& at, Diagnostics& out) {
  static constexpr std::string_view kNames[] = {"node",  "stream", "namespace", "pod",     "container",
                                                "image", "host",   "program",   "severity"};
  const HttpUpstream& http = *upstream.http;
  std::vector<std::string> taken;
  for (const std::string& label : http.labels) taken.push_back(name_and_value(label, '=').first);
  for (size_t i = 0; i < http.fields.size(); ++i) {
    const std::string& name = http.fields[i];
    if (std::ranges::count(kNames, name) == 0)
      out.error(at.item("fields", i), "events have no field " + in_quotes(name.substr(0, 40)),
                "known are node, stream, namespace, pod, container, image, host, program and severity");
    else if (std::ranges::count(taken, name) > 0)
      out.error(at.item("fields", i), in_quotes(name) + " is already in `fields` or `labels`");
    taken.push_back(name);
  }
  if (!http.fields.empty() && http.format == PostFormat::lines && !upstream.envelope)
    out.error(at.place("fields"), "plain lines cannot carry `fields`", "set `envelope = true`, or another `format`");
  else if (!http.fields.empty() && http.format != PostFormat::loki)
    out.warning(at.place("fields"), "`fields` has no effect: this output always gets all fields", "remove it");
}

std::pair<std::string, std::string> name_and_value(const std::string& text, char separator) {
  const auto trimmed = [](std::string_view part) {
    while (part.starts_with(' ')) part.remove_prefix(1);
    while (part.ends_with(' ')) part.remove_suffix(1);
    return std::string(part);
  };
  const size_t at = std::min(text.find(separator), text.size());
  return {trimmed(std::string_view(text).substr(0, at)),
          trimmed(std::string_view(text).substr(std::min(at + 1, text.size())))};
}

std::vector<Key<HttpUpstream>> http_keys() {
  Key<HttpUpstream> headers =
      texts("headers", &HttpUpstream::headers,
            "Additional header fields of each request, with the same words in braces as addresses. "
            "For S3 without such words; fields that describe an object go only with uploads.");
  headers.show = [](const HttpUpstream& row) {  // values are often keys of an API
    std::vector<std::string> hidden;
    for (const std::string& text : row.headers) hidden.push_back(name_and_value(text, ':').first + ": (secret)");
    return hidden.empty() ? std::string() : quoted_list(hidden);
  };
  return {
      choice<HttpUpstream, PostFormat, PostFormat>(
          "format", &HttpUpstream::format,
          {{"lines", PostFormat::lines},
           {"loki", PostFormat::loki},
           {"elasticsearch", PostFormat::elasticsearch},
           {"otlp", PostFormat::otlp}},
          "Body of the requests. lines: one event per line, for ClickHouse, Vector and others. loki: for the path "
          "/loki/api/v1/push. elasticsearch: for the path /INDEX/_bulk, also of OpenSearch. otlp: logs of "
          "OpenTelemetry as protobuf, for the path /v1/logs."),
      std::move(headers).like("[\"X-Scope-OrgID: site1\"]"),
      texts("labels", &HttpUpstream::labels,
            "With format = \"loki\": labels of all events. Each event also has the labels category and site.")
          .like("[\"env=production\"]"),
      texts(
          "fields", &HttpUpstream::fields,
          "With format = \"loki\": parts of the context that are labels instead of structured metadata: node, stream, "
          "namespace, pod, container, image, host, program, severity.")
          .like("[\"stream\", \"pod\"]"),
      texts(
          "otlp_records", &HttpUpstream::otlp_records,
          "With format = \"otlp\": patterns for categories that hold only records of an OTLP input. Needed for records "
          "that are replayed, or that an earlier release has stored without their mark. Any sender to such a "
          "category can choose the resource of its events.")
          .like("[\"otel_*\"]"),
      size("batch_max", &HttpUpstream::batch_max, 16_KiB, 64_MiB,
           "Maximum size of a request's body before compression. For S3: of its events, and 16 MiB by default."),
      duration("batch_interval", &HttpUpstream::batch_interval, 10ms, std::chrono::hours(1),
               "Maximum time that events wait for further ones before they are sent together. Default for S3: 30 s."),
      flag("answers_with_page", &HttpUpstream::answers_with_page,
           "With format = \"lines\": the server confirms events with an HTML document. Otherwise such a response "
           "without TLS counts as that of a captive portal, and the events are sent again."),
  };
}

void check_http_upstream(const Upstream& upstream, const At& at, Diagnostics& out) {
  const HttpUpstream& http = *upstream.http;
  for (size_t i = 0; i < upstream.addresses.size(); ++i)
    check_words(upstream.addresses[i].address, at.item("addresses", i), out);
  for (size_t i = 0; i < http.headers.size(); ++i) check_header(http.headers[i], upstream, at.item("headers", i), out);
  for (size_t i = 0; i < http.labels.size(); ++i)
    if (const auto [name, value] = name_and_value(http.labels[i], '='); !is_label(name) || value.empty())
      out.error(at.item("labels", i), "`labels` must have texts like \"env=production\"");
  if (!http.labels.empty() && http.format != PostFormat::loki)
    out.error(at.place("labels"), "`upstream.labels` is for `format = \"loki\"`");
  if (!http.otlp_records.empty() && http.format != PostFormat::otlp)
    out.error(at.place("otlp_records"), "`upstream.otlp_records` is for `format = \"otlp\"`");
  check_event_fields(upstream, at, out);
  if (upstream.envelope && http.format == PostFormat::otlp)
    out.error(at.place("envelope"), "`envelope` cannot be used with `format = \"otlp\"`",
              "the attributes of each record have its origin");
  if (at.has("compress") && at.value("compress")->text == "auto")
    out.error(at.place("compress"), "HTTP servers accept only \"zstd\", \"gzip\" or \"none\"");
  if (!upstream.login.token.empty() && !upstream.login.username.empty())
    out.error(at.place("token"), "`token` and `username` are both there", "a request has one of them");
}

}  // namespace ph::settings
