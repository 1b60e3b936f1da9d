// The parts that the routes for enrolment and for rollouts share.
#pragma once

#include <boost/json.hpp>
#include <functional>
#include <string>

#include "base/log.h"
#include "service/admin/access_api.h"
#include "service/admin/change_response.h"
#include "service/admin/json_text.h"

namespace ph::fleet {

inline std::string time_text(uint64_t unix_ms) {
  return admin::rfc3339(from_unix_ms(static_cast<int64_t>(unix_ms)));
}

/// Returns the mask of names for the parameter `search`, which is a mask or a part of a name.
inline std::string search_mask(const http::Query& query) {
  const std::string text = query.find("search") ? query.find("search")->substr(0, 128) : "";
  return text.contains('*') ? text : "*" + text + "*";
}

/// Returns a callback that responds with the outcome of a change, and logs a success with its caller.
inline table::Done logged_change(const http::ExchangePtr& exchange, const char* event, const std::string& about,
                                 const std::function<boost::json::object()>& document) {
  return [=](const Result<>& outcome) {
    if (outcome) log_info(event, {{"name", about}, {"by", exchange->caller().name}});
    admin::respond_to_change(exchange, 200, admin::json_text(document()))(outcome);
  };
}

}  // namespace ph::fleet
