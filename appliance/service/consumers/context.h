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
#include "port/peers.h"
#include "service/consumers/leases.h"
#include "service/http/router.h"
#include "store/chunk/chunk_reader.h"
#include "store/chunk/consumers.h"

namespace ph::consumers {

inline constexpr std::string_view kEventsPath = "/api/v5/events";
inline constexpr std::string_view kConsumersPath = "/api/v5/consumers";
inline constexpr uint32_t kReadLeaseMs = 30'000;  // if the client names no time

namespace errors {
inline constexpr ErrorCode bad_request{"consumer.bad_request"};
inline constexpr ErrorCode forbidden{"consumer.forbidden"};
inline constexpr ErrorCode conflict{"consumer.conflict"};
inline constexpr ErrorCode no_files{"consumer.no_files"};
inline constexpr ErrorCode gap{"consumer.gap"};
inline constexpr ErrorCode absent{"consumer.absent"};
}  // namespace errors

/// Responds with the status that belongs to the error's code.
void refuse(http::Exchange& exchange, const Error& error);
/// Returns the field "code" of that response.
std::string_view api_code_of(const Error& error);
/// Returns the error code with this name; nullopt if it is one of an internal error.
std::optional<ErrorCode> refusal_named(std::string_view name);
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
  Leases& leases;
  port::Peers* peers;  // null: the node is in no cluster
  NodeId node;
  std::function<const settings::Files*()> files_in_use;  // returns null if the node writes no files
  std::function<std::vector<LostDisk>()> lost_disks = [] { return std::vector<LostDisk>(); };
  std::string context_directory{};  // of chunks
  /// Returns true for a directory that only `jobs` may use, because it is on a file share.
  std::function<bool(const std::string& path)> on_share = [](const std::string&) { return false; };

  /// Returns the category in the path of a request, if the caller may read its events.
  Result<chunk::CategoryPlace> place_of(const http::Exchange& exchange) const;
  /// Stored chunks stay readable if the mode of their category changes, but none will follow.
  Result<chunk::CategoryPlace> place_of(const std::string& category, bool follow = false) const;
  void fail_later(const BatchDone& done, const Error& error) const;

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

}  // namespace ph::consumers
