// Context: the parts of a node that the routes for consumers use, and the checks that all of them make. Event plane's
// loop.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "core/settings/files.h"
#include "port/crypto.h"
#include "service/http/router.h"
#include "store/chunk/chunk_reader.h"
#include "store/chunk/consumers.h"

namespace ph::consumers {

inline constexpr std::string_view kEventsPath = "/api/v5/events";
inline constexpr std::string_view kConsumersPath = "/api/v5/consumers";

namespace errors {
inline constexpr ErrorCode bad_request{"consumer.bad_request"};
inline constexpr ErrorCode forbidden{"consumer.forbidden"};
inline constexpr ErrorCode conflict{"consumer.conflict"};
}  // namespace errors

/// Responds with the status that belongs to the error's code.
void refuse(http::Exchange& exchange, const Error& error);
/// Returns a handler that responds with the error of `begin`, if it has one.
http::Handler refusing(std::function<Result<>(const http::ExchangePtr& exchange)> begin);
/// Checks that the name is valid, and that the caller may read this category.
Result<> check_reader(const http::Exchange& exchange, const std::string& category);
/// Returns the name of the caller's key if it has the role `consumer`; otherwise an empty string.
const std::string& owner_of(const http::Exchange& exchange);

/// The referenced objects outlive the context. `jobs` ends before `files` and `store` do.
struct Context {
  port::Loop& loop;
  port::JobPool& jobs;
  port::Files& files;
  port::KeyedStore& store;
  chunk::Consumers& consumers;
  NodeId node;
  std::function<const settings::Files*()> files_in_use;  // returns null if the node writes no files

  /// Returns the category in the path of a request, if the caller may read its events.
  Result<chunk::CategoryPlace> place_of(const http::Exchange& exchange) const;
  /// Returns the range in the parameters `after`, `since` and `until`.
  Result<chunk::ReadRange> range_of(const http::Exchange& exchange, const std::string& category) const;

  /// Runs `job` on the thread for files, then `done` with its result on the loop. Jobs of different sources take turns.
  template <class Value>
  void run(const std::string& source, std::move_only_function<Result<Value>()> job,
           std::function<void(Result<Value>)> done) const {
    const auto result = std::make_shared<Result<Value>>();
    port::Task work = [job = std::move(job), result]() mutable { *result = job(); };
    if (jobs.run(source, std::move(work), loop, [done, result] { done(std::move(*result)); })) return;
    ++consumers.counters().refused_requests;
    loop.post([done] { done(fail(chunk::consumer_errors::full, "too many requests wait for the disk")); });
  }
};

/// The parameters that Context::range_of() reads, followed by `others`.
std::vector<http::Property> range_query(std::vector<http::Property> others);

}  // namespace ph::consumers
