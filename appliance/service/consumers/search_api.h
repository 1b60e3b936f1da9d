// Lists the categories of stored events, and searches several of them (docs/search.md).
//
//   GET /api/v5/events
//   GET /api/v5/search
//
// A search reads one category after the other, each in the order of storing, so its memory does not depend on the
// result. Each line of its response is one of these:
//   {"category": text, ..., "payload": text}   an event with its context (chunk::EventForm::json)
//   {"in": category, ...}                      the fields of add_losses()
//   {"note": text}                             for a person
//   {"error": text, "code": text}              the response ends here
//   an empty line                              no event came for kSilenceMax
#pragma once

#include <string>
#include <string_view>

#include "service/consumers/streams.h"

namespace ph::consumers {

inline constexpr std::string_view kSearchPath = "/api/v5/search";
inline constexpr std::string_view kFoundEventBegin = R"({"category":)";

/// `context` and `streams` must outlive the router's requests.
void add_search_routes(http::Router& router, const Context& context, Streams& streams);
/// Returns the list of categories as a text for people.
Result<std::string> categories_text(std::string_view document);

}  // namespace ph::consumers
