// Accounts: the people who may log in to the dashboard. They are a regular table, so all nodes have the same ones, and
// a change needs a quorum. If there are accounts, at least one is an administrator. Loop only.
//
//   x/d/a/<name>   u8 version 1, u8 role (1 viewer, 2 administrator), i64 creation (Unix ms), sized password hash
//   x/d/changed    empty. Each change writes it under a condition, so two changes cannot each remove one of the last
//   two
//                  administrators.
// An account of a newer version cannot log in.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "core/security/api_key.h"
#include "core/security/password.h"
#include "store/table/table_store.h"

namespace ph::dashboard {

namespace errors {
inline constexpr ErrorCode exists{"account.exists"};
inline constexpr ErrorCode not_found{"account.not_found"};
inline constexpr ErrorCode full{"account.full"};
inline constexpr ErrorCode last_administrator{"account.last_administrator"};
inline constexpr ErrorCode set_up{"account.set_up"};
}  // namespace errors

struct Account {
  std::string name;
  security::ApiRole role = security::ApiRole::viewer;
  WallTime created_at{};
  security::PasswordHash hash;
};

class Accounts {
 public:
  static constexpr size_t kAccountsMax = 200;
  static constexpr size_t kNameMax = 64;
  /// Changes the account, which is nullopt if it does not exist or is to be deleted. May run several times.
  using Change = std::function<Result<>(std::optional<Account>& account)>;

  explicit Accounts(table::TableStore& tables) : tables_(tables) {}

  static bool name_valid(ByteView name);
  bool empty() const;
  std::optional<Account> find(ByteView name) const;
  std::vector<Account> all() const;
  /// Errors: of `change`, account.full, account.last_administrator, and those of TableStore::update().
  void update(const std::string& name, Change change, table::Done done);

 private:
  table::TableStore& tables_;
};

}  // namespace ph::dashboard
