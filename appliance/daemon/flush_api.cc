#include "daemon/flush_api.h"

#include <string>
#include <utility>

namespace ph {
namespace {

constexpr Duration kFlushKeepAlive = 1s;

}  // namespace

FlushApi::FlushApi(node::Flush::Parts parts, http::Router& router) : parts_(std::move(parts)) {
  router.add({.method = "POST",
              .path = std::string(admin::kFlushPath),
              .role = http::Role::administrator,
              .handler = [this](const http::ExchangePtr& exchange) { begin(exchange); },
              .help = admin::flush_help(),
              .direct_only = true});
}

void FlushApi::begin(const http::ExchangePtr& exchange) {
  const auto request = admin::flush_request(exchange->body());
  if (!request)
    return exchange->respond(http::error_response(
        400, "BAD_REQUEST",
        "the body is a JSON object with at most timeout_seconds (1 to 86400) and upkeep_only (a boolean)"));
  runs_.remove_if([](const Run& run) { return run.flush->ended() || !run.exchange->write({}); });
  if (runs_.size() >= kRunsMax)
    return exchange->respond(http::too_many_response("BUSY", "too many flushes are active", 1));
  exchange->begin("application/json");
  auto respond = [exchange](const admin::FlushReport& report) {
    exchange->write(admin::to_json(report));
    exchange->end();
  };
  runs_.push_back({exchange, std::make_unique<node::Flush>(parts_, *request, std::move(respond))});
  if (!timer_->pending()) timer_->start(kFlushKeepAlive, [this] { tend(); });
}

void FlushApi::tend() {
  runs_.remove_if([](const Run& run) { return run.flush->ended() || !run.exchange->write(" "); });
  if (!runs_.empty()) timer_->start(kFlushKeepAlive, [this] { tend(); });
}

}  // namespace ph
