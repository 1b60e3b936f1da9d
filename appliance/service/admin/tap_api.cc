#include "service/admin/tap_api.h"

#include <boost/json.hpp>
#include <utility>

#include "service/admin/json_text.h"
#include "service/admin/query_number.h"

namespace ph::admin {

std::string tap_path(std::string_view route) {
  return "/api/v5/routes/" + http::percent_encode(route) + "/tap";
}

void TapApi::add_routes(http::Router& router) {
  router.add(
      {"POST",
       "/api/v5/routes/{route}/tap",
       http::Role::administrator,
       [this](const http::ExchangePtr& e) { begin(e); },
       {.summary = "Sends the events that pass a route as JSON lines, until the time is up or the caller leaves.",
        .query = {{"count", "integer", "Number of events. Default: no limit."},
                  {"seconds", "integer", "Duration. Default: 86400."},
                  {"rate", "integer", "Maximum events per second; more are skipped. Default: 1000."}},
        .shape = http::Shape::text,
        .media = "application/x-ndjson"}});
}

void TapApi::begin(const http::ExchangePtr& exchange) {
  const auto refuse = [&](int status, std::string_view code, std::string_view reason) {
    exchange->respond(http::error_response(status, code, reason));
  };
  const http::Query& query = exchange->query();
  const auto count = query_number(query, "count", 0, 1, UINT64_MAX);
  const auto seconds = query_number(query, "seconds", kMax / 1s, 1, kMax / 1s);
  const auto rate = query_number(query, "rate", kRateDefault, 1, kRateMax);
  if (!count || !seconds || !rate)
    return refuse(400, "BAD_REQUEST", "count, seconds (up to 86400) and rate (up to 10000) are positive numbers");
  const std::string& route = exchange->parameter("route");
  auto points = find_(route);
  if (!points) return refuse(404, "NOT_FOUND", "no such route");
  std::erase_if(live_, [](const auto& live) { return !live.second.stream->connected(); });
  if (live_.size() >= kTapsMax) return refuse(429, "TOO_MANY_REQUESTS", "8 taps are active");
  const uint64_t id = ++last_;
  Live& live = live_[id];
  live.route = route;
  live.stream =
      std::make_unique<http::LineStream>(loop_, exchange, std::chrono::seconds(*seconds), [this, id] { end(id); });
  live.tap = std::make_unique<RouteTap>(loop_, *live.stream, *rate, *count);
  live.tap->open(std::move(*points));
}

void TapApi::end(uint64_t id) {
  const auto live = live_.find(id);
  if (const uint64_t skipped = live->second.tap->skipped())
    live->second.stream->send(json_text(boost::json::object{{"skipped", skipped}}));
  live_.erase(live);
}

void TapApi::paths_changed(bool open) {
  for (auto& [id, live] : live_) {
    auto points = open ? find_(live.route) : std::nullopt;
    if (points)
      live.tap->open(std::move(*points));
    else
      live.tap->close();
    if (open && !points) live.stream->end();
  }
}

}  // namespace ph::admin
