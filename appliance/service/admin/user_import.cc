#include "service/admin/user_import.h"

#include <algorithm>

#include "base/saved_text.h"
#include "codec/json/read.h"
#include "codec/json/size.h"
#include "core/security/user_file.h"
#include "service/admin/change_response.h"
#include "service/admin/columns.h"
#include "service/admin/error_json.h"
#include "service/admin/json_text.h"
#include "service/http/form_data.h"

namespace ph::admin {
namespace {

namespace json = boost::json;

struct ImportCounts {
  size_t users, replaced;
};

constexpr Column<ImportCounts> kImportColumns[] = {
    {"imported", "integer", "Number of users.", PH_VALUE(row.users)},
    {"total", "integer", "The same.", PH_VALUE(row.users)},
    {"success", "integer", "The same.", PH_VALUE(row.users)},
    {"override", "integer", "Number of replaced users.", PH_VALUE(row.replaced)},
    {"skipped", "integer", "Always 0.", PH_VALUE(0)},
    {"failed", "integer", "Always 0.", PH_VALUE(0)},
};
using ImportedUsers = std::vector<security::ImportedUser>;

/// Each JSON value takes far more memory than its text.
constexpr size_t kImportValuesMax = 20 * security::kUsersMax;

/// Also counts within strings, because a file may have comments with quotes. CSV is read row by row.
bool has_too_many_values(ByteView file) {
  const size_t first = file.find_first_not_of(" \t\r\n");
  if (first == ByteView::npos || (file[first] != '[' && file[first] != '{')) return false;
  const auto values = std::ranges::count_if(file, [](char c) { return ByteView(",:[{").contains(c); });
  return static_cast<size_t>(values) > kImportValuesMax;
}

Result<ImportedUsers> users_in(ByteView body) {
  const auto too_large = [] { return fail(security::errors::bad_file, "it has too many users or values"); };
  if (!json_values_within(body, kImportValuesMax)) return too_large();
  json::value parsed = parse_json(body);
  const json::value* const list = parsed.is_object() ? parsed.get_object().if_contains("users") : nullptr;
  if (!list || !list->is_array()) {
    parsed = nullptr;
    PH_ASSIGN(const std::string text, decode_text(std::string(http::form_file(body).value_or(body))));
    if (has_too_many_values(text)) return too_large();
    PH_ASSIGN(ImportedUsers users, security::parse_user_file(text));
    // Unlike `users import`, the API of each release has refused a request without content.
    if (users.empty()) return fail(security::errors::bad_file, "it has no users");
    return users;
  }
  if (list->get_array().size() > 2 * security::kUsersMax) return too_large();
  ImportedUsers out;  // in this form, the list may be empty and repeat a name
  for (const json::value& each : list->get_array()) {
    if (!each.is_object()) return fail(security::errors::bad_file, "users must be objects");
    PH_ASSIGN(security::ImportedUser user, security::read_user_object(each.get_object()));
    out.push_back(std::move(user));
  }
  return out;
}

struct UserImport : std::enable_shared_from_this<UserImport> {
  UserImport(http::ExchangePtr e, access::AccessStore& s, const AccessApi::MakeUser& make, ImportedUsers all)
      : exchange(std::move(e)), store(s), make_user(make), users(std::move(all)) {}

  void hash_from(size_t i) {
    while (i < users.size() && !users[i].password) ++i;
    if (i == users.size()) return finish();
    const bool begun = make_user(std::move(*users[i].password), users[i].user.superuser,
                                 [self = shared_from_this(), i](security::User made) {
                                   self->users[i].user = std::move(made);
                                   self->hash_from(i + 1);
                                 });
    if (!begun) exchange->respond(503, error_json("BUSY", "too many passwords wait for their hash"));
  }

  void finish() {
    security::Users all;
    for (security::ImportedUser& each : users) all.insert_or_assign(std::move(each.name), std::move(each.user));
    const auto known =
        std::ranges::count_if(all, [this](const auto& user) { return store.added_user(user.first).has_value(); });
    std::string done = row_text(kImportColumns, {all.size(), static_cast<size_t>(known)});
    store.import_users(std::move(all), respond_to_change(exchange, 200, std::move(done)));
  }

  http::ExchangePtr exchange;
  access::AccessStore& store;
  const AccessApi::MakeUser& make_user;
  ImportedUsers users;
};

}  // namespace

void import_users(const http::ExchangePtr& exchange, access::AccessStore& store, const AccessApi::MakeUser& make_user) {
  const auto refuse = [&](const std::string& why) { refuse_request(exchange, why); };
  const std::string* const type = exchange->query().find("type");
  if (type && *type != "plain" && *type != "hash") return refuse("type is plain or hash");
  auto users = users_in(exchange->body());
  if (!users) return refuse(users.error().detail);
  const auto plain =
      static_cast<size_t>(std::ranges::count_if(*users, [](const auto& user) { return user.password.has_value(); }));
  if (plain > kImportPasswordsMax)
    return refuse("a request has at most " + std::to_string(kImportPasswordsMax) +
                  " passwords without a hash; `posthouse users import` takes more");
  std::make_shared<UserImport>(exchange, store, make_user, std::move(*users))->hash_from(0);
}

Properties import_fields() {
  return fields_of(kImportColumns);
}

}  // namespace ph::admin
