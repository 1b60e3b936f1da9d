// ConfigApi: edits the cluster keys of the configuration over HTTP, also on a single node
// (docs/configuration.md). Only administrators may use it, and no response contains a secret.
#pragma once

#include <boost/json/object.hpp>
#include <string>
#include <string_view>
#include <vector>

#include "service/config/coordinator.h"
#include "service/http/router.h"

namespace ph::admin {

inline constexpr std::string_view kConfigsPath = "/api/v5/configs";

struct ConfigEdit;
struct RollbackPlan;

class ConfigApi {
 public:
  ConfigApi(const table::TableStore& tables, const config::Target& target, const config::Applier& applier,
            config::Coordinator& coordinator)
      : tables_(tables), target_(target), applier_(applier), coordinator_(coordinator) {}
  /// Requires that this object outlives the router's requests.
  void add_routes(http::Router& router);

 private:
  using Body = boost::json::object;

  // A handler responds, or returns the error for the response.
  using Handler = Result<> (ConfigApi::*)(const http::ExchangePtr& exchange, const Body& body);
  Result<> schema(const http::ExchangePtr& exchange, const Body& body);
  Result<> document(const http::ExchangePtr& exchange, const Body& body);
  Result<> history(const http::ExchangePtr& exchange, const Body& body);
  Result<> revision(const http::ExchangePtr& exchange, const Body& body);
  Result<> nodes(const http::ExchangePtr& exchange, const Body& body);
  Result<> check(const http::ExchangePtr& exchange, const Body& body);
  Result<> diff(const http::ExchangePtr& exchange, const Body& body);
  Result<> apply(const http::ExchangePtr& exchange, const Body& body);
  Result<> rollback(const http::ExchangePtr& exchange, const Body& body);
  template <bool kKeep>
  Result<> decide(const http::ExchangePtr& exchange, const Body& body);
  template <bool kToNewest>
  Result<> skip(const http::ExchangePtr& exchange, const Body& body);

  void add(http::Router& router, std::string method, std::string_view path, Handler handler, http::RouteHelp help);
  void add_changes(http::Router& router);
  std::string text_in_use() const;
  Result<ConfigEdit> read_edit(const Body& body) const;
  Result<config::Proposal> proposal_of(const http::Exchange& exchange, const Body& body, std::string keys) const;
  Result<RollbackPlan> plan_rollback(uint64_t revision, bool restore_credentials) const;
  config::Coordinator::Done responder(const http::ExchangePtr& exchange, std::vector<std::string> kept = {}) const;

  const table::TableStore& tables_;
  const config::Target& target_;
  const config::Applier& applier_;
  config::Coordinator& coordinator_;
};

}  // namespace ph::admin
