#include "core/http_output/answer.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <boost/json.hpp>

#include "base/ascii.h"
#include "base/number_text.h"
#include "base/printable.h"
#include "codec/json/size.h"
#include "core/http_output/otlp.h"

namespace ph::post {
namespace {

namespace json = boost::json;

constexpr size_t kReasonMax = 200;
/// Error codes of ClickHouse for data that it cannot parse or that does not fit its column, ascending. Codes of a wrong
/// query or table, such as UNKNOWN_FORMAT, are not among them: they would move all events to the dead letters.
constexpr int kClickHouseDataErrors[] = {6,  25,  26,  27,  32,  33,  38,  41,  53,  69,
                                         72, 117, 130, 131, 321, 349, 376, 441, 467, 469};
/// Error codes of ClickHouse for a lack of resources or of replicas, ascending. 252 is "too many parts".
constexpr int kClickHouseBusyErrors[] = {201, 202, 203, 225, 242, 243, 252, 285, 286, 439, 745, 999};
/// Those for timeouts and the memory limit, which a large request can also cause, ascending.
constexpr int kClickHouseUnansweredErrors[] = {159, 209, 210, 241, 319};
/// Those for a missing table or database, a syntax error in the query, and missing rights, ascending.
constexpr int kClickHouseTableErrors[] = {60, 62, 81, 164, 497};
/// Many servers have no status of their own for a large request. The Collector answers 400 with "http: request body too
/// large", and passes on the "received message larger than max" of a next hop with gRPC as 429 or 500.
constexpr std::string_view kSizePhrases[] = {"body too large",    "body is too large",    "entity too large",
                                             "request too large", "request is too large", "payload too large",
                                             "content too large", "larger than max ("};
/// Errors of the bulk API with status 400 that no document causes. The third is the limit for the shards of a cluster.
constexpr std::string_view kIndexErrors[] = {"index_closed",   "invalid_index_name", "validation_exception",
                                             "index_creation", "invalid_alias_name", "routing_missing"};
/// Likewise, reasons of an illegal_argument_exception. A document can cause other ones.
constexpr std::string_view kIndexReasons[] = {"shards open", "pipeline with id", "no write index",
                                              "unrecognized parameter"};

/// Causes that a reason names also to those who may not read the server's text, besides kIndexReasons.
constexpr std::string_view kKnownCauses[] = {"Invalid index name",  "no such index",         "timestamp too new",
                                             "timestamp too old",   "entry too far behind",  "entry out of order",
                                             "rate limit exceeded", "stream limit exceeded", "no org id"};

Outcome outcome_of(int status) {
  switch (status) {
    case 413:
      return Outcome::too_large;
    case 400:
    case 409:
    case 422:
      return Outcome::refused;
    case 429:
      return Outcome::throttled;
    case 401:
    case 408:
    case 425:
    case 503:
    case 511:  // of a captive portal (RFC 6585)
      return Outcome::busy;
    case 502:
    case 504:
      return Outcome::unanswered;
    default:
      return status < 200 || status >= 500 ? Outcome::failed : status < 300 ? Outcome::accepted : Outcome::denied;
  }
}

/// Returns ClickHouse's error code in a response; 0: there is none. Old versions have it only in the body:
/// "Code: 27, e.displayText() = DB::Exception: Cannot parse input".
int clickhouse_error(const http::Response& response) {
  constexpr std::string_view kPrefix = "Code: ";
  ByteView code = response.fields.single("X-ClickHouse-Exception-Code");
  const ByteView body = response.body;
  if (code.empty() && body.starts_with(kPrefix) && body.find("DB::Exception") != body.npos)
    code = body.substr(kPrefix.size());
  return number_at_start<int>(code);
}

Outcome clickhouse_outcome(const http::Response& response, Outcome otherwise) {
  const int code = clickhouse_error(response);
  if (code == 252 && response.body.contains("Too many partitions")) return Outcome::too_large;  // in one INSERT
  if (std::ranges::binary_search(kClickHouseBusyErrors, code)) return Outcome::busy;
  if (std::ranges::binary_search(kClickHouseUnansweredErrors, code)) return Outcome::unanswered;
  if (std::ranges::binary_search(kClickHouseTableErrors, code)) return Outcome::denied;
  return response.status == 500 && std::ranges::binary_search(kClickHouseDataErrors, code) ? Outcome::refused
                                                                                           : otherwise;
}

/// Returns the type of an error of the bulk API, from error_text(); empty if it has none of the usual form.
ByteView error_type(ByteView error) {
  const ByteView type = error.substr(0, std::min(error.find(':'), kReasonMax));
  const bool is_name = std::ranges::all_of(type, [](char c) { return is_letter(c) || c == '_'; });
  return is_name && type.ends_with("_exception") ? type : ByteView();
}

/// `text` is the server's, and has the form of base/server_text.h in the result. `remark` must not quote an event.
std::string reason_of(int status, ByteView text, ByteView remark = {}) {
  const std::string_view phrase = http::reason_phrase(status);
  std::string out = fmt::format("HTTP {}{}{}", status, phrase.empty() ? "" : " ", phrase);
  std::string remarks(remark);
  const auto add_known = [&remarks, start = text.substr(0, 2 * kReasonMax)](std::string_view cause) {
    if (start.contains(cause)) remarks.append(remarks.empty() ? "" : ", ").append(cause);
  };
  std::ranges::for_each(kKnownCauses, add_known);
  std::ranges::for_each(kIndexReasons, add_known);
  if (!remarks.empty()) out += " (" + remarks + ")";
  while (!text.empty() && (text.back() == '\n' || text.back() == ' ')) text.remove_suffix(1);
  if (!text.empty()) out += ": " + printable(text.substr(0, kReasonMax));
  return out;
}

const json::value* find(const json::value* in, std::string_view key) {
  return in && in->is_object() ? in->get_object().if_contains(key) : nullptr;
}

bool names_size(int status, ByteView text) {
  if (status != 400 && status != 422 && status != 429 && status < 500) return false;
  const std::string lower = ascii_lower(text.substr(0, 2 * kReasonMax));
  return std::ranges::any_of(kSizePhrases, [&](std::string_view phrase) { return lower.contains(phrase); });
}

/// Returns "type: reason" of the member "error".
std::string error_text(const json::value* parent) {
  std::string text;
  for (const char* key : {"type", "reason"})
    if (const json::value* part = find(find(parent, "error"), key); part && part->is_string())
      text += (text.empty() ? "" : ": ") + std::string(part->get_string());
  return text;
}

bool concerns_index(ByteView error) {
  return std::ranges::any_of(kIndexErrors, [&](std::string_view type) { return error.starts_with(type); }) ||
         (error.starts_with("illegal_argument") &&
          std::ranges::any_of(kIndexReasons, [&](std::string_view reason) { return error.contains(reason); }));
}

/// Returns the error of a bulk request that has failed as a whole.
std::string bulk_error(ByteView response) {
  boost::system::error_code failed;
  const json::value body = json::parse(json_values_within(response, 10'000) ? response : "", failed);
  return error_text(failed ? nullptr : &body);
}

/// Reads the result of one action: {"create": {"status": 400, "error": {"type": ..., "reason": ...}}}.
void read_item(const json::value& item, uint64_t place, Answer& to) {
  const json::value* action =
      item.is_object() && !item.get_object().empty() ? &item.get_object().begin()->value() : nullptr;
  const json::value* status = find(action, "status");
  const int code = status && status->is_int64() ? static_cast<int>(status->get_int64()) : 0;
  if (code == 409) {  // version_conflict_engine_exception: a document with this _id exists
    ++to.duplicates;
    return;
  }
  Outcome outcome = outcome_of(code);
  if (outcome == Outcome::accepted) return;
  if (outcome == Outcome::too_large) outcome = Outcome::refused;
  const std::string text = error_text(action);
  if (outcome == Outcome::refused && concerns_index(text)) outcome = Outcome::denied;
  to.faults.push_back({place, outcome, reason_of(code, text, error_type(text))});
}

/// Makes the outcome of the request of those of its events if none was stored, unless all were refused.
void summarize(uint64_t events, Answer& to) {
  if (to.faults.size() < events || to.faults.empty()) return;
  const auto other = std::ranges::find_if(to.faults, [](const EventFault& f) { return f.outcome != Outcome::refused; });
  if (other == to.faults.end()) return;
  to.outcome = other->outcome;
  to.reason = other->reason;
  to.faults.clear();
}

/// A response of the bulk API has status 200 even if no event was stored.
void read_bulk(const http::Response& response, uint64_t events, Answer& to) {
  boost::system::error_code failed;
  json::monotonic_resource memory;
  const bool plausible = json_values_within(response.body, 10'000 + 100 * events);  // an item has about 30
  const json::value body = json::parse(plausible ? ByteView(response.body) : "", failed, &memory);
  const json::value* errors = failed ? nullptr : find(&body, "errors");
  const json::value* items = failed ? nullptr : find(&body, "items");
  if (errors && errors->is_bool() && !errors->get_bool()) return;
  if (!errors || !items || !items->is_array() || items->get_array().size() != events) {
    to.outcome = Outcome::failed;
    to.uncertain = events;
    to.reason = reason_of(response.status, response.body, "the response is not one of the bulk API");
    return;
  }
  uint64_t place = 0;
  for (const json::value& item : items->get_array()) read_item(item, place++, to);
  summarize(events, to);
}

void read_partial_success(const http::Response& response, uint64_t events, Answer& to) {
  const OtlpPartialSuccess partial = read_otlp_response(response.body);
  if (partial.rejected == 0) return;
  to.reason = reason_of(response.status, partial.message);
  if (partial.rejected >= events)
    to.outcome = Outcome::rejected;
  else
    to.discarded = partial.rejected;
}

/// Returns true for a web page or a text, as a login portal or the wrong port sends it with status 200. Loki answers
/// without a body, and OTLP servers with protobuf or JSON, which some of them label as text.
bool is_for_people(const http::Response& response) {
  const ByteView type = response.fields.single("Content-Type");
  const size_t first = response.body.find_first_not_of(" \t\r\n");
  if (first == std::string::npos || type.contains("protobuf") || response.body[first] == '{') return false;
  // Each such protobuf message has a control character: the tag of a field, or a length of zero.
  return std::ranges::none_of(response.body,
                              [](unsigned char c) { return c < ' ' && !ByteView("\t\r\n").contains(c); });
}

}  // namespace

bool is_page(const http::Response& response) {
  ByteView text = response.body;
  if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);
  for (ByteView end; true; text.remove_prefix(text.find(end) + end.size())) {
    text.remove_prefix(std::min(text.find_first_not_of(" \t\r\n"), text.size()));
    if (!text.starts_with("<!--") && !text.starts_with("<?xml")) break;
    end = text[1] == '!' ? "-->" : "?>";
    if (!text.contains(end)) return false;
  }
  if (text.starts_with('<') && (text.contains("</html>") || text.contains("</HTML>"))) return true;
  // Portals omit the optional tags, too.
  static constexpr ByteView kStarts[] = {"<!doctype html", "<html", "<head", "<body", "<meta", "<title", "<script"};
  return std::ranges::any_of(kStarts, [text](ByteView start) {
    return text.size() > start.size() && equal_ignoring_case(text.substr(0, start.size()), start) &&
           ByteView("> \t\r\n").contains(text[start.size()]);
  });
}

bool proves_path(Format format, const http::Response& response, bool may_be_portal) {
  if (response.status / 100 == 4) return response.status != 408 && !is_page(response);
  return response.status / 100 == 2 && !(may_be_portal && is_page(response)) &&
         (format == Format::lines || !is_for_people(response));
}

bool names_entries(ByteView reason) {
  return reason.contains("stream '") || reason.contains("entry size") || reason.contains("structured metadata");
}

std::optional<WallTime> parse_http_date(ByteView value) {
  const auto number = [&value](size_t at, size_t size) -> int64_t {
    return parse_number<int64_t>(value.substr(std::min(at, value.size()), size)).value_or(-1);
  };
  static constexpr std::array<std::string_view, 12> kMonths = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                                               "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
  if (value.size() != 29 || !value.ends_with(" GMT")) return std::nullopt;
  const auto month = std::ranges::find(kMonths, value.substr(8, 3));
  const std::chrono::year_month_day date(std::chrono::year(static_cast<int>(number(12, 4))),
                                         std::chrono::month(static_cast<unsigned>(month - kMonths.begin() + 1)),
                                         std::chrono::day(static_cast<unsigned>(number(5, 2))));
  const int64_t hours = number(17, 2), minutes = number(20, 2), seconds = number(23, 2);
  if (!date.ok() || hours < 0 || minutes < 0 || seconds < 0) return std::nullopt;
  return std::chrono::sys_days(date) + std::chrono::seconds(hours * 3600 + minutes * 60 + seconds);
}

std::optional<Duration> parse_retry_after(ByteView value, WallTime now) {
  int64_t seconds = parse_number<int64_t>(value).value_or(-1);
  if (seconds < 0) {
    const auto at = parse_http_date(value);
    if (!at) return std::nullopt;
    seconds = std::chrono::duration_cast<std::chrono::seconds>(*at - now).count();
  }
  return std::min<Duration>(std::chrono::seconds(std::clamp<int64_t>(seconds, 0, 1'000'000)), kRetryAfterMax);
}

Answer read_answer(Format format, const http::Response& response, uint64_t events, WallTime now, bool may_be_portal) {
  Answer out;
  out.outcome = outcome_of(response.status);
  if (out.outcome == Outcome::accepted) {
    // The events are not at fault, so they wait in their order and never become dead letters.
    if ((format == Format::otlp || format == Format::loki) && is_for_people(response))
      return {.outcome = Outcome::busy,
              .reason = reason_of(response.status, {},
                                  format == Format::otlp ? "a text, not a response of OTLP; check the address"
                                                         : "a text, not a response of Loki; check the address"),
              .uncertain = events};
    if (may_be_portal && is_page(response))
      return {.outcome = Outcome::busy,
              .reason = reason_of(response.status, {},
                                  "a web page, as from a captive portal; if a server of lines confirms with it, set "
                                  "upstream.answers_with_page"),
              .uncertain = events};
    if (format == Format::elasticsearch) read_bulk(response, events, out);
    if (format == Format::otlp) read_partial_success(response, events, out);
    return out;
  }
  ByteView text = format == Format::otlp ? otlp_status_message(response.body) : response.body;
  if (clickhouse_error(response) == 0 && names_size(response.status, text)) out.outcome = Outcome::too_large;
  out.outcome = clickhouse_outcome(response, out.outcome);
  const std::string of_bulk = format == Format::elasticsearch ? bulk_error(text) : "";
  if (out.outcome == Outcome::refused && concerns_index(of_bulk)) out.outcome = Outcome::denied;
  if (format == Format::otlp && out.outcome == Outcome::refused) out.outcome = Outcome::rejected;
  if (response.status >= 500 && out.outcome != Outcome::refused && out.outcome != Outcome::too_large)
    out.uncertain = events;
  if (const ByteView place = response.fields.single("Location"); response.status < 400 && !place.empty())
    out.reason = reason_of(response.status, {}, "to " + printable(place.substr(0, kReasonMax)));
  else if (const int code = clickhouse_error(response); code != 0)
    out.reason = reason_of(response.status, text, fmt::format("ClickHouse error {}", code));
  else
    out.reason = reason_of(response.status, text, error_type(of_bulk));
  if (const ByteView after = response.fields.single("Retry-After"); !after.empty())
    out.retry_after = parse_retry_after(after, now);
  return out;
}

}  // namespace ph::post
