// Login: identifies the people who use the dashboard by their session cookie (docs/dashboard.md). Loop only; destroy it
// after the loop has stopped.
//
//   GET    /api/v5/dashboard/session    {"state": "setup" | "login" | "active", ...}; needs no credentials
//   POST   /api/v5/dashboard/setup      {"code", "username", "password"}: creates the first account, and logs in
//   POST   /api/v5/dashboard/login      {"username", "password"}
//   POST   /api/v5/dashboard/logout
//   POST   /api/v5/dashboard/password   {"old_password", "password"}: ends all sessions of the account
// With the cookie, each method other than GET needs the field X-CSRF-Token. A request with the field X-Background does
// not count as use of its session.
#pragma once

#include <functional>
#include <list>
#include <string>

#include "service/dashboard/passwords.h"
#include "service/dashboard/sessions.h"
#include "service/dashboard/setup_code.h"
#include "service/http/router.h"

namespace ph::dashboard {

inline constexpr ByteView kStreamPath = "/api/v5/dashboard/stream";

class Login {
 public:
  Login(std::string node, port::Loop& loop, const port::Crypto& crypto, port::JobPool& jobs, table::TableStore& tables);

  /// Adds the routes above and those of accounts_api.h. `served` returns true while the API listens on the network.
  void add_routes(http::Router& router, std::function<bool()> served);
  /// Returns the refusal of a change that has a session cookie, but not its CSRF token.
  std::optional<http::Response> refuse_forged(const http::Request& request, const port::Peer& peer,
                                              const http::Route& route) const;
  /// Identifies the sender of a request by its cookie, now or later, and counts the request as use of the session.
  void identify(const http::Request& request, const port::Peer& peer, std::function<void(http::Caller)> done);
  /// Returns the account of the session that a request has now.
  std::optional<Account> account(const http::Exchange& exchange) const;

 private:
  std::string id_of(ByteView token) const;
  std::string csrf_token(ByteView token) const;
  http::Response describe(ByteView token, const port::Peer& peer) const;
  void show_setup_code(const http::ExchangePtr& exchange, bool served);
  void set_up(const http::ExchangePtr& exchange);
  void log_in(const http::ExchangePtr& exchange);
  void begin_session(const http::ExchangePtr& exchange, const Account& owner);
  void log_out(const http::ExchangePtr& exchange);
  void change_password(const http::ExchangePtr& exchange);
  void after(Duration delay, port::Task task);

  const std::string node_;
  port::Loop& loop_;
  const port::Crypto& crypto_;
  const table::TableStore& tables_;
  Accounts accounts_;
  Sessions sessions_;
  Passwords passwords_;
  SetupCode setup_code_;
  std::list<std::unique_ptr<port::Timer>> timers_;  // of after()
};

}  // namespace ph::dashboard
