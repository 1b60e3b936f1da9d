// The part of the HTTP API that shows MQTT sessions and subscriptions and removes sessions, with EMQX's paths and field
// names.
//
//   GET     /api/v5/clients                             sessions, online and offline
//   GET     /api/v5/clients/<clientid>                  one session; 404 if there is none
//   GET     /api/v5/clients/<clientid>/subscriptions    an array
//   DELETE  /api/v5/clients/<clientid>                  204; 404 if there is none
//   POST    /api/v5/clients/<clientid>/disconnect       204; 404 if the client is not connected. The session stays
//   POST    /api/v5/clients/remove                      {"clientids": [...], "username": U, "ip_address": A}: all that
//                                                       are given must fit. {"removed": number}
//   POST    /api/v5/clients/kickout/bulk                ["clientid", ...]; 204
//   GET     /api/v5/subscriptions                       subscriptions of all sessions
// Lists have pages (list_page.h). Only kScansMax lists that examine many sessions are read at a time: those with a
// filter, and pages with a high number. Further requests get 429. Errors are {code, message}.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "port/session_directory.h"
#include "service/admin/page_ends.h"
#include "service/http/router.h"

namespace ph::admin {

inline constexpr std::string_view kClientsPath = "/api/v5/clients";
inline constexpr std::string_view kSubscriptionsPath = "/api/v5/subscriptions";

class ClientsApi {
 public:
  static constexpr int kScansMax = 2;

  /// Returns whether a ban refuses the client of a session.
  using IsBanned = std::function<bool(const port::SessionRow&)>;

  /// `sessions` must outlive this object. `node`: name of the node, a member of each row.
  explicit ClientsApi(port::SessionDirectory& sessions, std::string node = {}, IsBanned is_banned = nullptr)
      : sessions_(sessions), node_(std::move(node)), is_banned_(std::move(is_banned)) {}

  /// Requires that this object outlives the router's requests.
  void add_routes(http::Router& router);

 private:
  void add_removals(http::Router& router);
  void list(const http::ExchangePtr& exchange);
  void show(const http::ExchangePtr& exchange);
  void list_subscriptions(const http::ExchangePtr& exchange);
  void list_subscriptions_of(const http::ExchangePtr& exchange);
  void remove(const http::ExchangePtr& exchange);
  void remove_one(const http::ExchangePtr& exchange);
  void kick_out(const http::ExchangePtr& exchange);
  void disconnect(const http::ExchangePtr& exchange);
  /// Responds with a page of a list. `read`: as `ask` of respond_page(). `filtered`: it examines all sessions.
  template <class Row, class Read, class ToJson>
  void respond_list(const http::ExchangePtr& exchange, bool filtered, Read read, ToJson row);

  port::SessionDirectory& sessions_;
  const std::string node_;
  const IsBanned is_banned_;  // null: the bans are unknown
  PageEnds ends_;
  int scans_ = 0;  // under way
};

// --- for the command line

/// The target of a list.
std::string clients_target(const port::SessionChoice& choice, size_t limit);
/// The body of a removal.
std::string choice_json(const port::SessionChoice& choice);
/// Lists as tables. Errors: admin.malformed.
Result<std::string> clients_text(std::string_view json);
Result<std::string> subscriptions_text(std::string_view json);
Result<std::string> client_subscriptions_text(std::string_view json);
/// Errors: admin.malformed.
Result<uint64_t> removed_clients(std::string_view json);

}  // namespace ph::admin
