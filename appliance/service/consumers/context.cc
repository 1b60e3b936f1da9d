#include "service/consumers/context.h"

#include "codec/event/block.h"
#include "core/settings/units.h"
#include "service/admin/access_api.h"
#include "service/admin/error_json.h"

namespace ph::consumers {
namespace {

struct Refusal {
  ErrorCode error;
  int status;
  std::string_view code;
};

constexpr Refusal kRefusals[] = {
    {errors::bad_request, 400, "BAD_REQUEST"},
    {chunk::errors::bad_position, 400, "BAD_POSITION"},
    {chunk::consumer_errors::invalid, 400, "BAD_REQUEST"},
    {errors::forbidden, 403, "FORBIDDEN"},
    {chunk::consumer_errors::foreign, 403, "FORBIDDEN"},
    {chunk::consumer_errors::not_found, 404, "NOT_FOUND"},
    {errors::conflict, 409, "CONFLICT"},
    {chunk::consumer_errors::full, 429, "TOO_MANY_REQUESTS"},
};

Result<std::optional<WallTime>> time_in(const http::Query& query, std::string_view name, WallTime now) {
  const std::string* const text = query.find(name);
  if (!text) return std::nullopt;
  if (const auto time = admin::parse_rfc3339(*text)) return time;
  if (const auto ago = settings::parse_duration(*text))
    return now - std::chrono::floor<std::chrono::milliseconds>(*ago);
  return fail(errors::bad_request, std::string(name) + " is a time like 2026-11-30T09:00:00Z, or an age like 15m");
}

}  // namespace

void refuse(http::Exchange& exchange, const Error& error) {
  for (const Refusal& refusal : kRefusals)
    if (refusal.error == error.code)
      return exchange.respond(refusal.status, admin::error_json(refusal.code, error.detail));
  exchange.respond(500, admin::error_json("INTERNAL_ERROR", error.to_string()));
}

const std::string& owner_of(const http::Exchange& exchange) {
  return exchange.caller().consumer.name;
}

http::Handler refusing(std::function<Result<>(const http::ExchangePtr& exchange)> begin) {
  return [begin = std::move(begin)](const http::ExchangePtr& exchange) {
    if (const Result<> begun = begin(exchange); !begun) refuse(*exchange, begun.error());
  };
}

Result<> check_reader(const http::Exchange& exchange, const std::string& category) {
  if (const std::string_view fault = event::category_fault(category); !fault.empty())
    return fail(errors::bad_request, std::string(fault));
  if (!exchange.caller().may_read(category))
    return fail(errors::forbidden, "this caller may not read the category " + category);
  return {};
}

Result<chunk::CategoryPlace> Context::place_of(const http::Exchange& exchange) const {
  const std::string& category = exchange.parameter("category");
  PH_TRY(check_reader(exchange, category));
  const settings::Files* const in_use = files_in_use();
  if (!in_use) return fail(chunk::consumer_errors::not_found, "this node stores no events: receiver.dir is not set");
  if (settings::options_of(*in_use, category).mode != settings::FileMode::chunks)
    return fail(errors::conflict, "the category " + category + " has mode = \"plain\"; only chunks can be read");
  return chunk::CategoryPlace{files, store, in_use->dir, category};
}

Result<chunk::ReadRange> Context::range_of(const http::Exchange& exchange, const std::string& category) const {
  chunk::ReadRange out;
  if (const std::string* const after = exchange.query().find("after")) {
    PH_ASSIGN(out.after, chunk::PositionText(node, category).read(*after));
  }
  PH_ASSIGN(out.since, time_in(exchange.query(), "since", loop.wall_now()));
  PH_ASSIGN(out.until, time_in(exchange.query(), "until", loop.wall_now()));
  if (out.since && out.until && *out.since > *out.until) return fail(errors::bad_request, "since is later than until");
  out.chunk_interval = settings::options_of(*files_in_use(), category).chunk_interval;
  return out;
}

std::vector<http::Property> range_query(std::vector<http::Property> others) {
  others.insert(others.begin(),
                {{"after", "string", "Position of a batch; its events and earlier ones are left out."},
                 {"since", "string", "Earliest time at which the node stored an event: RFC 3339, or an age like 15m."},
                 {"until", "string", "Latest such time."}});
  return others;
}

}  // namespace ph::consumers
