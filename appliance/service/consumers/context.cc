#include "service/consumers/context.h"

#include "codec/event/block.h"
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
    {errors::no_files, 404, "NOT_FOUND"},
    {errors::conflict, 409, "CONFLICT"},
    {errors::leased, 409, "LEASED"},
    {errors::lease_lost, 409, "LEASE_LOST"},
    {errors::gap, 410, "GAP"},
    {errors::absent, 504, "NODE_UNREACHABLE"},
    {chunk::consumer_errors::full, 429, "TOO_MANY_REQUESTS"},
};

}  // namespace

void refuse(http::Exchange& exchange, const Error& error) {
  for (const Refusal& refusal : kRefusals)
    if (refusal.error == error.code)
      return exchange.respond(refusal.status, admin::error_json(refusal.code, error.detail));
  exchange.respond(500, admin::error_json("INTERNAL_ERROR", error.to_string()));
}

std::string_view api_code_of(const Error& error) {
  for (const Refusal& refusal : kRefusals)
    if (refusal.error == error.code) return refusal.code;
  return "INTERNAL_ERROR";
}

std::optional<ErrorCode> refusal_named(std::string_view name) {
  for (const Refusal& refusal : kRefusals)
    if (refusal.error.name() == name) return refusal.error;
  return std::nullopt;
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
  return place_of(category);
}

Result<chunk::CategoryPlace> Context::place_of(const std::string& category, bool follow) const {
  if (const std::string_view fault = event::category_fault(category); !fault.empty())
    return fail(errors::bad_request, std::string(fault));
  const settings::Files* const in_use = files_in_use();
  if (!in_use) return fail(errors::no_files, "this node stores no events: receiver.dir is not set");
  if (settings::options_of(*in_use, category).mode != settings::FileMode::chunks &&
      (follow || (!on_share(in_use->dir) && !files.open_directory(in_use->dir + "/" + category))))
    return fail(errors::conflict, "the category " + category + " has mode = \"plain\"; only chunks can be read");
  return chunk::CategoryPlace{files, store, in_use->dir, category, context_directory};
}

void Context::fail_later(const BatchDone& done, const Error& error) const {
  loop.post([done, error] { done(std::unexpected(error)); });
}

}  // namespace ph::consumers
