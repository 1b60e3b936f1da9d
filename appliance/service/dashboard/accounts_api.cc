#include "service/dashboard/accounts_api.h"

#include "base/log.h"
#include "codec/json/read.h"
#include "service/admin/api_login.h"
#include "service/admin/change_response.h"
#include "service/admin/columns.h"
#include "service/admin/list_page.h"
#include "service/dashboard/json.h"
#include "service/dashboard/paths.h"

namespace ph::dashboard {
namespace {

using security::PasswordHash;

constexpr admin::Column<Account> kAccountColumns[] = {
    {"username", "string", "Name of the account.", PH_VALUE(row.name)},
    {"role", "administrator|viewer", "\"administrator\" or \"viewer\".", PH_VALUE(admin::role_name(row.role))},
    {"created_at", "string", "Time of creation.", PH_VALUE(row.created_at)},
};

std::optional<Role> role_in(const json::object& body) {
  for (const Role role : {Role::viewer, Role::administrator})
    if (text_field(body, "role") == admin::role_name(role)) return role;
  return std::nullopt;
}

/// Refuses a request with a member that could be meant to restrict the account.
bool check_account_members(const ExchangePtr& exchange, const json::object& body) {
  const std::string unknown = unknown_member(body, {"username", "password", "role", "description", "created_at"});
  if (!unknown.empty())
    refuse(exchange, 400, "BAD_REQUEST", "an account has username, password and role, but no " + unknown);
  return unknown.empty();
}

void add_account(const ExchangePtr& exchange, Accounts& accounts, Passwords& passwords, WallTime now) {
  const json::object body = parse_object_or_empty(exchange->body());
  const std::string name = text_field(body, "username");
  const auto role = role_in(body);
  if (!check_account_members(exchange, body) || !check_account_name(exchange, name)) return;
  if (!role) return refuse(exchange, 400, "BAD_REQUEST", "role is administrator or viewer");
  passwords.hash(exchange, text_field(body, "password"), [=, &accounts](const PasswordHash& hash) {
    change_account(exchange, accounts, name, [=](std::optional<Account>& account) -> Result<> {
      if (account) return fail(errors::exists, "account " + name + " already exists");
      account = Account{name, *role, now, hash};
      return {};
    });
  });
}

/// Changes the existing account that the path names.
void edit_account(const ExchangePtr& exchange, Accounts& accounts, std::function<void(std::optional<Account>&)> edit) {
  const std::string& name = exchange->parameter("name");
  change_account(exchange, accounts, name, [name, edit = std::move(edit)](std::optional<Account>& account) -> Result<> {
    if (!account) return fail(errors::not_found, "account " + name + " does not exist");
    edit(account);
    return {};
  });
}

void put_account(const ExchangePtr& exchange, Accounts& accounts, Passwords& passwords) {
  const json::object body = parse_object_or_empty(exchange->body());
  const auto role = role_in(body);
  if (!check_account_members(exchange, body)) return;
  if (!role && (body.contains("role") || !body.contains("password")))
    return refuse(exchange, 400, "BAD_REQUEST", "a password is needed, or the role administrator or viewer");
  const auto apply = [=, &accounts](const std::optional<PasswordHash>& hash) {
    edit_account(exchange, accounts, [=](std::optional<Account>& account) {
      account->role = role.value_or(account->role);
      account->hash = hash.value_or(account->hash);
    });
  };
  if (!body.contains("password")) return apply(std::nullopt);
  passwords.hash(exchange, text_field(body, "password"), apply);
}

}  // namespace

bool check_account_name(const ExchangePtr& exchange, ByteView name) {
  if (Accounts::name_valid(name)) return true;
  refuse(exchange, 400, "BAD_USERNAME", "a name has 1 to 64 letters and digits, after the first one also . _ @ -");
  return false;
}

void refuse_account_change(const ExchangePtr& exchange, const Error& error) {
  if (error.code == errors::not_found) return refuse(exchange, 404, "NOT_FOUND", error.detail);
  if (error.code == errors::exists) return refuse(exchange, 409, "ALREADY_EXISTS", error.detail);
  if (error.code == errors::full) return refuse(exchange, 409, "TOO_MANY", error.detail);
  if (error.code == errors::last_administrator) return refuse(exchange, 409, "LAST_ADMINISTRATOR", error.detail);
  if (error.code == errors::set_up)
    return refuse(exchange, 409, "ALREADY_SET_UP", "the dashboard has an administrator");
  admin::respond_to_change(exchange, 204, "")(std::unexpected(error));
}

void change_account(const ExchangePtr& exchange, Accounts& accounts, const std::string& name, Accounts::Change change) {
  accounts.update(name, std::move(change), [exchange, name](const Result<>& outcome) {
    if (!outcome) return refuse_account_change(exchange, outcome.error());
    log_info("account_changed",
             {{"username", name}, {"method", exchange->request().method}, {"by", exchange->caller().name}});
    exchange->respond(204, "");
  });
}

void add_account_routes(http::Router& router, Accounts& accounts, Passwords& passwords, const port::Loop& loop) {
  const auto add = [&](const char* method, const char* rest, http::Handler handler, http::RouteHelp help) {
    router.add({.method = method,
                .path = std::string(kAccountsPath) + rest,
                .role = Role::administrator,
                .handler = std::move(handler),
                .help = std::move(help),
                .direct_only = true});
  };
  const auto list = [&accounts](const ExchangePtr& e) {
    const std::string* const part = e->query().find("like_username");
    json::array rows;
    for (const Account& account : accounts.all())
      if (!part || account.name.contains(*part)) rows.push_back(admin::row_json(kAccountColumns, account));
    admin::respond_rows(e, std::move(rows));
  };
  const std::vector<http::Property> fields = admin::fields_of(kAccountColumns);
  const http::Property &name = fields[0], &role = fields[1], password{"password", "string", "8 to 256 bytes."};
  add("GET", "", list,
      {.summary = "Lists the accounts of the dashboard.",
       .query = admin::rows_query({{"like_username", "string", "Part of the user name."}}),
       .response = fields,
       .shape = http::Shape::page});
  add("POST", "", [&](const ExchangePtr& e) { add_account(e, accounts, passwords, loop.wall_now()); },
      {.summary = "Creates an account.", .body = {name, password, role}});
  add("PUT", "/{name}", [&](const ExchangePtr& e) { put_account(e, accounts, passwords); },
      {.summary = "Changes role or password. A new password ends all sessions of the account.",
       .body = {password, role}});
  add("DELETE", "/{name}",
      [&](const ExchangePtr& e) { edit_account(e, accounts, [](auto& account) { account.reset(); }); },
      {.summary = "Deletes an account, and ends its sessions."});
}

Result<std::string> accounts_text(std::string_view document) {
  return admin::table_text<kAccountColumns>(
      document, {{"username", "name"}, {"role", "role"}, {"created_at", "created"}}, "no accounts");
}

}  // namespace ph::dashboard
