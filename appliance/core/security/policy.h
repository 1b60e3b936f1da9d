// Policy: an immutable snapshot of all access control: users, rules, bans, defaults. A change creates a new one, which
// is sent to every worker. Access has the part for one client, with a cache of its results; it is used for each PUBLISH
// and each filter of a SUBSCRIBE.
#pragma once

#include <cstdint>
#include <forward_list>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "core/security/acl.h"
#include "core/security/ban.h"
#include "core/security/password.h"
#include "core/security/scram.h"

namespace ph::security {

struct User {
  PasswordHash hash;
  std::optional<ScramSecret> scram;  // made together with the hash; nullopt: an imported one
  bool superuser = false;            // no rule is asked
  bool operator==(const User&) const = default;
};
using Users = std::map<std::string, User, std::less<>>;

/// Handling of a request that is not allowed. ignore: a version 5 client gets 0x87 if there is an acknowledgement;
/// otherwise the message is dropped and counted.
enum class DenyAction : uint8_t { ignore, disconnect };

struct PolicyData {
  Users users;
  std::vector<Rule> rules;    // asked in this order
  bool default_rules = true;  // behind them: deny $SYS/# and subscriptions to # and +/#; local clients may subscribe
  Permission no_match = Permission::allow;
  DenyAction deny_action = DenyAction::ignore;
  std::vector<Ban> bans;
};

/// Returns the rules behind all others. Administrators debug with `mosquitto_sub -t '#'` on the machine itself, so
/// local clients may subscribe to everything.
const std::vector<Rule>& default_rules(bool local);

class Policy {
 public:
  explicit Policy(PolicyData data);

  const User* user(ByteView name) const;
  /// Returns a hash that no password matches, as expensive as the hash of the user that `draw` selects. Comparing the
  /// password of an unknown user with it hides from response times which users exist. Requires has_users().
  PasswordHash decoy(uint64_t draw) const;
  bool has_users() const { return !data_.users.empty(); }
  const BanList& bans() const { return bans_; }
  Permission no_match() const { return data_.no_match; }
  DenyAction deny_action() const { return data_.deny_action; }
  const PolicyData& data() const { return data_; }
  /// Some rule is for clients of certain addresses.
  bool asks_addresses() const { return asks_addresses_; }
  /// Returns true if both policies allow the same requests to the same users.
  bool same_rules(const Policy& other) const;
  /// Returns the rules that concern this client, in order, without the default ones.
  std::vector<const Rule*> rules_of(const Identity& who) const;

 private:
  using Index = std::unordered_map<std::string, std::vector<uint32_t>>;
  PolicyData data_;
  BanList bans_;
  std::map<std::pair<PasswordHash::Scheme, uint32_t>, size_t> costs_;  // users by scheme and iterations of their hash
  std::vector<uint32_t> general_;                                      // places in data_.rules
  Index by_username_, by_client_id_;
  bool asks_addresses_ = false;
};
using PolicyPtr = std::shared_ptr<const Policy>;

/// Result of a client's own rules; open: no rule matches.
enum class Ruling : uint8_t { allow, deny, open };

class Access {
 public:
  /// `claims`: rules that came with the credentials (JWT).
  Access(PolicyPtr policy, Identity who, bool superuser, std::vector<Rule> claims = {});
  Access(const Access&) = delete;
  Access& operator=(const Access&) = delete;

  bool may_publish(ByteView topic);
  bool may_subscribe(ByteView filter) const;
  /// Evaluates only the rules, without the default ones and no_match.
  Ruling ruling(ByteView topic, Action action) const;
  /// Applies another policy, when it is another one.
  void follow(const PolicyPtr& policy, bool superuser);

  const Identity& who() const { return who_; }
  const PolicyPtr& policy() const { return policy_; }
  bool superuser() const { return superuser_; }

 private:
  static constexpr size_t kAnswersMax = 32;
  struct Line {
    ByteView filter;  // of the policy, or in expanded_
    Permission permission = Permission::allow;
    Action action = Action::all;
    bool exact = false;
    bool every = false;  // all topics
  };
  struct TextHash {
    using is_transparent = void;  // NOLINT(readability-identifier-naming): the standard's name
    size_t operator()(ByteView text) const { return std::hash<ByteView>{}(text); }
  };

  void compile();
  void add_lines(const Rule& rule);
  bool decide(ByteView topic, Action action) const;
  std::span<const Line> default_lines() const;
  static std::optional<bool> first_fit(ByteView topic, Action action, std::span<const Line> lines);
  std::optional<bool> ordinary_publish_answer() const;

  PolicyPtr policy_;
  Identity who_;
  bool superuser_;
  std::vector<Rule> claims_;
  std::vector<Line> lines_;                  // without the default rules
  std::forward_list<std::string> expanded_;  // an empty std::deque would allocate 600 bytes for each client
  std::optional<bool> publish_ordinary_;     // of ordinary_publish_answer()
  std::unordered_map<std::string, bool, TextHash, std::equal_to<>> answers_;  // of may_publish
};

}  // namespace ph::security
