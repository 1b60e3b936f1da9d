// AccessStore: users, rules and bans that were added while the node runs. They are regular tables (store/table), so all
// nodes of a cluster have the same. Each change of these tables, from any node, causes a new policy made of the
// configuration's part and this one; the response follows it. Owned by the node's event loop. Do not destroy it while a
// change is unfinished, unless the loop has ended.
//
// Limits: security::kUsersMax, kRulesMax, kBansMax in total; further entries are refused ("access.full"). Expired bans
// are removed once a minute. A new policy shares the unchanged entries with the previous one. The tables have
// nothing for a realm, except for the bans.
//
// An added user is in memory twice: as its row, and decoded in the policy. A third copy here would take 37 MiB for
// 100,000 users, so the functions for the API decode the row.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "core/security/policy.h"
#include "port/loop.h"
#include "store/table/table_store.h"

namespace ph::access {

namespace errors {
inline constexpr ErrorCode full{"access.full"};
inline constexpr ErrorCode exists{"access.exists"};
inline constexpr ErrorCode not_found{"access.not_found"};
inline constexpr ErrorCode configured{"access.configured"};  // part of the configuration: change it there
inline constexpr ErrorCode invalid{"access.invalid"};
}  // namespace errors

class AccessStore {
 public:
  using Done = std::move_only_function<void(Result<>)>;
  using Bans = std::map<std::pair<security::BanBy, std::string>, security::Ban>;

  /// `configured` is the access control of the configuration. `changed` gets each new policy, the first one at once.
  /// Unreadable records stay in the tables and are counted.
  AccessStore(port::Loop& loop, table::TableStore& tables, security::PolicyData configured,
              std::function<void(const security::PolicyPtr&)> changed);
  AccessStore(const AccessStore&) = delete;
  AccessStore& operator=(const AccessStore&) = delete;

  /// Replaces the users and rules of the configuration and calls `changed`.
  void configure(security::PolicyData configured);

  /// All changes can fail with the errors above and those of the tables. A user that a deny rule names cannot become a
  /// superuser.
  void add_user(std::string name, const security::User& user, Done done);
  void change_user(const std::string& name, const security::User& user, Done done);
  /// Refuses if the configuration has an enabled user of this name, whose password would take over.
  void remove_user(const std::string& name, Done done);
  /// Replaces existing users. A single node applies all or none; a cluster applies parts of table::kChangesMax.
  void import_users(security::Users users, Done done);
  /// Adds all or none of 1 to table::kChangesMax rules, and returns the id of the first; the others follow it. In a
  /// cluster, rules that equal the last ones are not added again. A rule without effect is invalid
  /// (core/security/lint.h).
  void add_rules(std::vector<security::Rule> rules, std::move_only_function<void(Result<uint64_t>)> done);
  void remove_rule(uint64_t id, Done done);
  /// Can extend a ban of the same kind and name, but never shortens it. bans() has the result.
  void add_ban(security::Ban ban, Done done);
  void remove_ban(security::BanBy by, const std::string& who, Done done);

  const security::PolicyData& configured() const { return configured_; }
  /// Returns an added user, without the restrictions of the configuration.
  std::optional<security::User> added_user(std::string_view name) const;
  /// Visits the added users in the order of their names.
  void visit_added_users(const std::function<void(const std::string& name, const security::User& user)>& visit) const;
  const std::map<uint64_t, security::Rule>& rules() const { return rules_; }
  const Bans& bans() const { return bans_; }
  const security::Policy& policy() const { return policy_; }
  /// Returns the first added rules without effect, by id. add_rule() refuses such rules, but an earlier release or a
  /// later change of the configuration can cause them. The id 0 stands for a rule of the configuration that denies
  /// something to an added superuser, which the check of the file cannot know.
  const std::map<uint64_t, std::string>& dead_rules();
  uint64_t unreadable() const { return unreadable_; }

 private:
  bool read(const std::string& key);
  void apply(const std::string& key);
  void replace_added_user(const std::string& name, const std::optional<security::User>& added);
  void apply_user(const std::string& name, const std::optional<security::User>& added);
  size_t changes_max() const;
  Result<> check_superuser(const std::string& name, const security::User& user) const;
  void replace_user(const std::string& name, const std::optional<std::string>& record, Done done);
  void import_rest(security::Users users, size_t imported, Done done);
  bool are_last_rules(const std::vector<security::Rule>& rules) const;
  void remove_expired_bans();

  port::Loop& loop_;
  table::TableStore& tables_;
  security::PolicyData configured_;
  std::function<void(const security::PolicyPtr&)> changed_;
  security::Policy policy_;
  size_t added_users_ = 0;
  std::set<std::string> added_and_configured_;  // names of users; the policy does not tell them from configured ones
  std::map<uint64_t, security::Rule> rules_;
  std::optional<std::map<uint64_t, std::string>> dead_rules_;  // nullopt: outdated
  Bans bans_;
  uint64_t last_rule_ = 0;
  uint64_t unreadable_ = 0;
  std::unique_ptr<port::Timer> sweeper_;
  size_t ban_writes_ = 0;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::access
