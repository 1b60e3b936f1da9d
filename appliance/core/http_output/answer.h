// Responses of HTTP servers to requests with events. Pure.
//
// | status | outcome |
// | --- | --- |
// | 2xx | accepted; with the bulk API of Elasticsearch, the body has a status for each event |
// | 2xx with an HTML document, without TLS | busy: a captive portal has answered |
// | 2xx with a partial success of OTLP | rejected if that concerns all events, else accepted: it names no event |
// | 400 of OTLP | rejected: the server may have stored the valid events, and its specification forbids a retry |
// | 413; 400, 422, 429 or 5xx with a text that names the size of the request | too_large: the request is divided |
// | 400 of the bulk API, also for one event, whose error concerns the index or the cluster | denied |
// | 400, 409, 422 | refused: the request is divided until the events that the server refuses are found |
// | 500 with an error code of ClickHouse for unreadable data | refused, because some versions do not send 400 |
// | 429 | throttled |
// | 401, 408, 425, 503, 511; an error code of ClickHouse for overload | busy: the same request is sent again later |
// | 502, 504; no response | unanswered: like busy, but the server may have the events |
// | 3xx and other 4xx | denied: the address or the rights are wrong, or the server lacks a table or index |
// | other 5xx | failed: the reason may be the server or one of the events |
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "codec/http/message.h"
#include "core/delivery/outcome.h"
#include "core/http_output/format.h"

namespace ph::post {

inline constexpr Duration kRetryAfterMax = std::chrono::minutes(10);

/// `events`: number of events in the request. `now` is for a Retry-After with a date. `may_be_portal`: the
/// connection has no TLS, and the server is not known to answer with a page.
Answer read_answer(Format format, const http::Response& response, uint64_t events, WallTime now,
                   bool may_be_portal = false);

/// Returns true if the body is an HTML document. The media type says nothing: many servers send "OK" as text/html.
bool is_page(const http::Response& response);
/// Returns true if the response shows a working server of this format, even if that refuses the request.
bool proves_path(Format format, const http::Response& response, bool may_be_portal);

/// Returns true if the reason of a rejection is one of Loki about some entries. It has then stored the others.
bool names_entries(ByteView reason);

/// Reads "Wed, 21 Oct 2015 07:28:00 GMT".
std::optional<WallTime> parse_http_date(ByteView value);
/// Returns the delay of a Retry-After field (RFC 9110 10.2.3), at most kRetryAfterMax; nullopt if it is not valid.
std::optional<Duration> parse_retry_after(ByteView value, WallTime now);

}  // namespace ph::post
