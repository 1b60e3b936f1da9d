#include "service/admin/change_response.h"

#include <string_view>
#include <utility>

#include "service/admin/error_json.h"

namespace ph::admin {
namespace {

/// Returns a 4xx status for errors of the caller.
std::pair<int, std::string_view> status_of(const Error& error) {
  if (error.code == access::errors::exists) return {409, "ALREADY_EXISTS"};
  if (error.code == access::errors::not_found) return {404, "NOT_FOUND"};
  if (error.code == access::errors::configured) return {409, "CONFIGURED"};
  if (error.code == access::errors::full) return {409, "TOO_MANY"};
  if (error.code == access::errors::invalid) return {400, "BAD_REQUEST"};
  if (error.code == table::errors::too_large) return {409, "TOO_MANY"};
  if (error.code == table::errors::conflict) return {409, "CONFLICT"};
  if (error.code == table::errors::no_quorum) return {503, "NO_QUORUM"};
  if (error.code == table::errors::busy) return {503, "SERVICE_UNAVAILABLE"};
  return {500, "INTERNAL_ERROR"};
}

std::string refusal_text(const Error& error) {
  if (error.code == access::errors::exists) return error.detail + " already exists";
  if (error.code == access::errors::not_found) return error.detail + " does not exist";
  if (error.code == access::errors::configured) return error.detail + " is in the configuration; change it there";
  return error.detail;
}

}  // namespace

access::AccessStore::Done respond_to_change(const http::ExchangePtr& exchange, int status, std::string body) {
  return [exchange, status, body = std::move(body)](const Result<>& outcome) mutable {
    if (outcome) return exchange->respond(status, std::move(body));
    if (outcome.error().code == table::errors::not_visible)  // the body may have a secret that is shown only once
      return exchange->respond(http::Response{
          .status = status,
          .body = std::move(body),
          .fields = {{"Content-Type", "application/json"}, {"Posthouse-Notice", outcome.error().detail}}});
    const auto [code, name] = status_of(outcome.error());
    exchange->respond(code,
                      error_json(name, code == 500 ? outcome.error().to_string() : refusal_text(outcome.error())));
  };
}

}  // namespace ph::admin
