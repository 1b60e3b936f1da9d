// Policy: an immutable snapshot of all access control: users, rules, bans, defaults. A change creates a new one, which
// is sent to every worker. Access has the part for one client, with a cache of its results; it is used for each PUBLISH
// and each filter of a SUBSCRIBE.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/shared_map.h"
#include "core/security/acl.h"
#include "core/security/ban.h"
#include "core/security/password.h"
#include "core/security/rule_index.h"
#include "core/security/scram.h"

namespace ph::security {

struct User {
  PasswordHash hash;
  // Made together with the hash; null: an imported one. As a member, it would be half of each imported user.
  std::shared_ptr<const ScramSecret> scram;
  bool superuser = false;  // no rule is asked
  // Only in the configuration:
  bool disabled = false;
  std::string client_id{};  // if not empty, the only one that the user may have

  bool admits(ByteView id) const { return !disabled && (client_id.empty() || client_id == id); }
  bool operator==(const User& other) const {
    return hash == other.hash && (scram && other.scram ? *scram == *other.scram : scram == other.scram) &&
           superuser == other.superuser && disabled == other.disabled && client_id == other.client_id;
  }
};
using Users = std::map<std::string, User, std::less<>>;

/// Handling of a request that is not allowed. ignore: a version 5 client gets 0x87 if there is an acknowledgement;
/// otherwise the message is dropped and counted.
enum class DenyAction : uint8_t { ignore, disconnect };

/// How the rules decide about reading.
enum class Reads : uint8_t {
  subscription,  // once, for the filter
  delivery,      // for the topic of each message; a subscription may be wider than the rules
  both,          // rules of the action "subscribe" for the filter as it is written, those of "receive" for each message
};

struct PolicyOptions {
  bool default_rules =
      true;  // behind all others: deny $SYS/# and subscriptions to # and +/#; local clients may subscribe
  Permission no_match = Permission::allow;
  DenyAction deny_action = DenyAction::ignore;
  Reads reads = Reads::subscription;
  bool rules_see_mountpoint = false;
  bool no_match_unchosen = false;  // only its default permits what no rule matches (lint.h)
  bool operator==(const PolicyOptions&) const = default;
};

struct PolicyData : PolicyOptions {
  Users users;
  std::vector<Rule> rules;  // asked in this order
  std::vector<Ban> bans;
  std::string realm;               // empty: that of the listeners without a realm,
  std::vector<PolicyData> realms;  // which alone has the others, and the bans of all
};

/// Returns the rules behind all others. Administrators debug with `mosquitto_sub -t '#'` on the machine itself, so
/// local clients may subscribe to everything.
const std::vector<Rule>& default_rules(bool local);

class Policy;
using PolicyPtr = std::shared_ptr<const Policy>;

/// A copy shares its entries with the original, so a change of one entry costs O(log n).
class Policy {
 public:
  explicit Policy(const PolicyData& data);

  // --- changes of a copy. Null removes the entry.
  void set_user(const std::string& name, const User* user);
  /// Replaces all users, in constant time.
  void set_users_of(const Policy& other) {
    users_ = other.users_;
    costs_ = other.costs_;
  }
  /// `place`: the rule follows all with a lower one. The rules of PolicyData have the places from 0 on.
  void set_rule(uint64_t place, const Rule* rule);
  void set_ban(BanBy by, const std::string& who, const Ban* ban) { bans_.set(by, who, ban); }

  const User* user(ByteView name) const { return users_.find(name); }
  /// Returns a hash that no password matches, as expensive as the hash of the user that `draw` selects. Comparing the
  /// password of an unknown user with it hides from response times which users exist. Requires has_users().
  PasswordHash decoy(uint64_t draw) const;
  bool has_users() const { return !users_.empty(); }
  const BanList& bans() const { return bans_; }
  Permission no_match() const { return options_.no_match; }
  DenyAction deny_action() const { return options_.deny_action; }
  const PolicyOptions& options() const { return options_; }
  /// Some rule is for clients of certain addresses.
  bool asks_addresses() const { return address_rules_ > 0; }
  /// Returns true if the policies can differ only in their bans.
  bool same_rights(const Policy& other) const;
  /// Returns the rules that concern this client, in order, without the default ones.
  std::vector<const Rule*> rules_of(const Identity& who) const;
  /// Returns the rules without a condition on the client. The first call after a change of them builds the index.
  const RuleIndex& common_rules() const;
  /// Returns the other rules that concern this client.
  std::vector<PlacedRule> own_rules_of(const Identity& who) const;
  const std::map<std::string, PolicyPtr>& realms() const { return *realms_; }

 private:
  enum class Subject : uint8_t { common, unnamed, username, client_id };
  using RuleKey = std::tuple<Subject, std::string, uint64_t>;  // the last part is the place
  struct CommonRules {
    std::atomic<const RuleIndex*> index = nullptr;  // null: it is not built yet
    ~CommonRules() { delete index; }
  };
  static RuleKey key_of(const Rule& rule, uint64_t place);
  void add_rules_of(Subject subject, const std::string& name, const Identity& who, std::vector<PlacedRule>& out) const;

  PolicyOptions options_;
  SharedMap<std::string, User> users_;
  std::map<std::pair<PasswordHash::Scheme, uint32_t>, size_t> costs_;  // users by scheme and iterations of their hash
  SharedMap<uint64_t, Rule> rules_;                                    // by place
  SharedMap<RuleKey, const Rule*> by_subject_;
  std::shared_ptr<CommonRules> common_ = std::make_shared<CommonRules>();  // of all copies with the same such rules
  size_t address_rules_ = 0;
  BanList bans_;
  std::shared_ptr<const std::map<std::string, PolicyPtr>> realms_;
};

/// Returns the users and rules for the listeners of a realm. An unknown realm has no users, and permits nothing.
const PolicyPtr& realm_of(const PolicyPtr& policy, const std::string& realm);

/// Result of a client's own rules; open: no rule matches.
enum class Ruling : uint8_t { allow, deny, open };

class Access {
 public:
  /// `claims`: rules that came with the credentials (JWT).
  Access(PolicyPtr policy, Identity who, bool superuser, std::vector<Rule> claims = {});
  Access(const Access&) = delete;
  Access& operator=(const Access&) = delete;

  /// Only the rules of `claims` depend on QoS and retain flag.
  bool may_publish(ByteView topic, Flags flags = {});
  bool may_subscribe(ByteView filter, uint8_t qos = 0) const;
  /// Returns whether a message may go to the client. Always true if the policy checks only subscriptions.
  bool may_receive(ByteView topic) const;
  /// Evaluates only the rules, without the default ones and no_match.
  Ruling ruling(ByteView topic, Action action, Flags flags = {}) const;
  /// Applies another policy, when it is another one.
  void follow(const PolicyPtr& policy, bool superuser);

  const Identity& who() const { return who_; }
  const PolicyPtr& policy() const { return policy_; }
  bool superuser() const { return superuser_; }

 private:
  static constexpr size_t kAnswersMax = 32;
  struct Line {
    uint64_t place = 0;
    ByteView filter;  // with the client's names
    Permission permission = Permission::allow;
    Action action = Action::all;
    bool exact = false;
    bool every = false;  // all topics
    FlagLimits limits{};

    bool applies_to(Action asked, Flags flags) const;
  };
  struct TextHash {
    using is_transparent = void;  // NOLINT(readability-identifier-naming): the standard's name
    size_t operator()(ByteView text) const { return std::hash<ByteView>{}(text); }
  };

  void compile();
  template <class Visit>
  void visit_lines(const RuleIndex& rules, ByteView filter, const Visit& visit) const;
  template <class Visit>
  void visit_own_lines(ByteView filter, const Visit& visit) const;
  template <class Predicate>
  std::optional<bool> first_own_line(ByteView filter, const Predicate& fits) const;
  bool decide(ByteView topic, Action action, Flags flags) const;
  std::optional<bool> own_fit(ByteView topic, Action action, Flags flags) const;
  const RuleIndex& default_index() const;
  bool fits(const Line& line, ByteView topic, Action action, Flags flags) const;
  bool has_action(const Line& line, Action action) const;
  bool exceeds_qos_limit(ByteView filter, uint8_t qos) const;
  std::optional<bool> ordinary_publish_answer() const;

  PolicyPtr policy_;
  Identity who_;
  bool superuser_;
  bool limited_ = false;  // some rule has limits
  const bool widening_ = has_widening_name(who_);
  std::vector<Rule> claims_;
  std::unique_ptr<const RuleIndex> own_;  // its rules besides the common ones; null: it has none
  std::optional<bool> publish_ordinary_;  // of ordinary_publish_answer()
  std::unordered_map<std::string, bool, TextHash, std::equal_to<>> answers_;  // of may_publish
};

}  // namespace ph::security
