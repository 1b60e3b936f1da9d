#include "store/access/access_store.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/stored_records.h"
#include "core/security/lint.h"
#include "core/security/records.h"
#include "core/security/saslprep.h"

namespace ph::access {
namespace {

using table::Transaction;

constexpr Duration kSweep = std::chrono::minutes(1);
// Flapping clients cause bans. They must not delay the other writes of a cluster.
constexpr size_t kBanWritesMax = 16;

/// Returns the ban that results from adding `fresh` while `present` has the same kind and name. Only `remove_ban()`
/// shortens a ban. A ban for flapping, which is limited to one network, gives way to any other.
security::Ban merged_ban(const security::Ban& present, security::Ban fresh, WallTime now) {
  if (present.from || (present.until && *present.until <= now)) return fresh;
  if (fresh.from || (fresh.until && (!present.until || *fresh.until < *present.until))) return present;
  if (fresh.reason.empty()) fresh.reason = present.reason;
  return fresh;
}

}  // namespace

AccessStore::AccessStore(port::Loop& loop, table::TableStore& tables, security::PolicyData configured,
                         std::function<void(const security::PolicyPtr&)> changed)
    : loop_(loop),
      tables_(tables),
      configured_(std::move(configured)),
      changed_(std::move(changed)),
      policy_(configured_),
      sweeper_(loop.make_timer()) {
  for (const auto& [key, row] : tables_.scan(table::kRecordPrefix))
    if (read(key)) apply(key);
  watch_ = tables_.watch(std::string(table::kRecordPrefix), [this](const table::Keys& keys) {
    bool any = false;
    for (const std::string& key : keys) {
      if (!read(key)) continue;
      apply(key);
      any = true;
    }
    if (any) changed_(std::make_shared<security::Policy>(policy_));
  });
  changed_(std::make_shared<security::Policy>(policy_));
  remove_expired_bans();
}

/// Reads a row anew; a user goes into the policy at once. Returns false if it is not a user, rule or ban.
bool AccessStore::read(const std::string& key) {
  const table::Row* const row = tables_.find(key);
  const auto unreadable = [&](std::string_view kind, const Error& why) {
    stored::skipping("access_record", key);
    ++unreadable_;
    log_error("access_record_unreadable", {{"kind", kind}, {"error", why.to_string()}});
    return true;
  };
  const auto replace = [&](std::string_view kind, auto& records, const auto& id, const auto& decode) {
    records.erase(id);
    if (!row) return true;
    auto record = decode(row->value);
    if (!record) return unreadable(kind, record.error());
    records.emplace(id, std::move(*record));
    return true;
  };
  if (key.starts_with(security::kUserPrefix)) {
    std::optional<security::User> added;
    if (row) {
      if (auto record = security::decode_user(row->value))
        added = std::move(*record);
      else
        unreadable("user", record.error());
    }
    replace_added_user(key.substr(security::kUserPrefix.size()), added);
    return true;
  }
  if (key.starts_with(security::kRulePrefix)) {
    const auto id = security::rule_id(key);
    if (!id) return unreadable("rule", {security::errors::malformed});
    last_rule_ = std::max(last_rule_, *id);
    return replace("rule", rules_, *id, &security::decode_rule);
  }
  if (!key.starts_with(security::kBanPrefix)) return false;
  const std::string name = key.substr(security::kBanPrefix.size());
  if (name.empty()) return unreadable("ban", {security::errors::malformed});
  return replace("ban", bans_, Bans::key_type(static_cast<security::BanBy>(name[0]), name.substr(1)),
                 [&](ByteView value) { return security::decode_ban(key, value); });
}

void AccessStore::configure(security::PolicyData configured) {
  dead_rules_.reset();
  const security::PolicyData before = std::exchange(configured_, std::move(configured));
  for (const security::Users* users : {&before.users, &std::as_const(configured_.users)})
    for (const auto& [name, user] : *users) apply_user(name, added_user(name));
  // Adding 100,000 users again would block the loop at each change of the configuration.
  const security::Policy with_users = std::exchange(policy_, security::Policy(configured_));
  policy_.set_users_of(with_users);
  for (const auto& [id, rule] : rules_) policy_.set_rule(configured_.rules.size() + id, &rule);
  for (const auto& [key, ban] : bans_) policy_.set_ban(key.first, key.second, &ban);
  changed_(std::make_shared<security::Policy>(policy_));
}

/// Copies the rule or ban of a row into the policy.
void AccessStore::apply(const std::string& key) {
  const auto entry = [](const auto& records, const auto& id) {
    const auto found = records.find(id);
    return found == records.end() ? nullptr : &found->second;
  };
  if (const auto id = security::rule_id(key)) {
    policy_.set_rule(configured_.rules.size() + *id, entry(rules_, *id));
    // A new rule was checked, and ends no other one's effect. So a long import causes no search.
    if (dead_rules_ && (!dead_rules_->empty() || !rules_.contains(*id))) dead_rules_.reset();
  } else if (key.starts_with(security::kBanPrefix) && key.size() > security::kBanPrefix.size()) {
    const Bans::key_type ban(static_cast<security::BanBy>(key[security::kBanPrefix.size()]),
                             key.substr(security::kBanPrefix.size() + 1));
    policy_.set_ban(ban.first, ban.second, entry(bans_, ban));
  }
}

size_t AccessStore::changes_max() const {
  return tables_.shared() ? table::kChangesMax : SIZE_MAX;
}

// --- users

std::optional<security::User> AccessStore::added_user(std::string_view name) const {
  const table::Row* const row = tables_.find(security::user_key(name));
  if (!row) return std::nullopt;
  auto user = security::decode_user(row->value);  // read() has counted an unreadable one
  return user ? std::optional(std::move(*user)) : std::nullopt;
}

void AccessStore::visit_added_users(
    const std::function<void(const std::string& name, const security::User& user)>& visit) const {
  for (const auto& [key, row] : tables_.scan(security::kUserPrefix))
    if (const auto user = security::decode_user(row.value)) visit(key.substr(security::kUserPrefix.size()), *user);
}

/// Follows a change of a user's row. The old row is gone, so the policy has to tell whether there was one.
void AccessStore::replace_added_user(const std::string& name, const std::optional<security::User>& added) {
  if (configured_.users.contains(name) ? added_and_configured_.contains(name) : policy_.user(name) != nullptr)
    --added_users_;
  if (added) ++added_users_;
  apply_user(name, added);
}

/// Gives the policy the user that results from the added one and the configuration.
void AccessStore::apply_user(const std::string& name, const std::optional<security::User>& added) {
  const auto found = configured_.users.find(name);
  const security::User* const written = found == configured_.users.end() ? nullptr : &found->second;
  const bool superuser = (added && added->superuser) || (written && written->superuser);
  if (dead_rules_ && (!dead_rules_->empty() || superuser)) dead_rules_.reset();
  if (!added || !written) {
    added_and_configured_.erase(name);
    return policy_.set_user(name, added ? &*added : written);
  }
  added_and_configured_.insert(name);
  security::User both = *added;  // it has the password, but the restrictions of the configuration apply
  both.disabled = written->disabled;
  both.client_id = written->client_id;
  policy_.set_user(name, &both);
}

Result<> AccessStore::check_superuser(const std::string& name, const security::User& user) const {
  if (const security::User* const present = policy_.user(name); !user.superuser || (present && present->superuser))
    return {};
  const auto denies = [&](const security::Rule& rule) {
    return rule.permission == security::Permission::deny && rule.username == name;
  };
  const auto refuse = [&](const std::string& rule) {
    return fail(errors::invalid, "no rule applies to a superuser, so " + rule + " that denies something to " + name +
                                     " would have no effect; remove that rule first, or make an ordinary user");
  };
  if (std::ranges::any_of(configured_.rules, denies)) return refuse("the [[broker.acl]]");
  for (const auto& [id, rule] : rules_)
    if (denies(rule)) return refuse("the rule " + std::to_string(id));
  return {};
}

void AccessStore::add_user(std::string name, const security::User& user, Done done) {
  if (!security::username_valid(name)) return done(fail(errors::invalid, "no valid user name"));
  // Two names that look alike must not be two users, and SCRAM would find one of them only.
  if (const auto prepared = security::saslprep(name); !prepared || *prepared != name)
    return done(fail(errors::invalid, "the user name is not in the form of RFC 4013: " +
                                          (prepared ? "write \"" + *prepared + "\"" : prepared.error().detail)));
  if (auto checked = check_superuser(name, user); !checked) return done(std::move(checked));
  auto plan = [this, name = std::move(name), record = encode(user)]() -> Result<Transaction> {
    if (added_user(name)) return fail(errors::exists, "user " + name);
    if (added_users_ >= security::kUsersMax) return fail(errors::full, "too many users");
    return replace_row(tables_, security::user_key(name), record);
  };
  tables_.update(std::move(plan), std::move(done));
}

void AccessStore::replace_user(const std::string& name, const std::optional<std::string>& record, Done done) {
  auto plan = [this, name, record]() -> Result<Transaction> {
    const auto written = configured_.users.find(name);
    const bool configured = written != configured_.users.end();
    if (!added_user(name)) return fail(configured ? errors::configured : errors::not_found, "user " + name);
    if (!record && configured && !written->second.disabled)
      return fail(errors::configured, "user " + name + ", whose password in the configuration would be valid again");
    return replace_row(tables_, security::user_key(name), record);
  };
  tables_.update(std::move(plan), std::move(done));
}

void AccessStore::change_user(const std::string& name, const security::User& user, Done done) {
  if (auto checked = check_superuser(name, user); !checked) return done(std::move(checked));
  replace_user(name, encode(user), std::move(done));
}

void AccessStore::remove_user(const std::string& name, Done done) {
  replace_user(name, std::nullopt, std::move(done));
}

void AccessStore::import_users(security::Users users, Done done) {
  size_t total = added_users_;
  for (const auto& [name, user] : users) {
    if (!security::username_valid(name)) return done(fail(errors::invalid, "no valid user name"));
    if (auto checked = check_superuser(name, user); !checked) return done(std::move(checked));
    if (!added_user(name)) ++total;
  }
  if (total > security::kUsersMax) return done(fail(errors::full, "too many users"));
  import_rest(std::move(users), 0, std::move(done));
}

void AccessStore::import_rest(security::Users users, size_t imported, Done done) {
  Transaction part;
  for (; !users.empty() && part.changes.size() < changes_max(); users.erase(users.begin()))
    part.put(security::user_key(users.begin()->first), encode(users.begin()->second));
  const size_t count = part.changes.size();
  auto plan = [this, puts = std::move(part)]() -> Result<Transaction> {
    Transaction out = puts;
    for (const auto& change : puts.changes) out.expect(change.key, tables_.revision_of(change.key));
    return out;
  };
  tables_.update(std::move(plan),
                 [this, imported, count, rest = std::move(users), then = std::move(done)](Result<> outcome) mutable {
                   const bool committed = outcome || outcome.error().code == table::errors::not_visible;
                   if (committed && !rest.empty())
                     return import_rest(std::move(rest), imported + count, std::move(then));
                   if (!committed && imported > 0)
                     outcome.error().detail = "repeat the import, which ended after " + std::to_string(imported) +
                                              " users; next part: " + outcome.error().detail;
                   then(std::move(outcome));
                 });
}

// --- rules

bool AccessStore::are_last_rules(const std::vector<security::Rule>& rules) const {
  if (rules_.size() < rules.size()) return false;
  const auto first = std::prev(rules_.end(), std::ssize(rules));
  return first->first + rules.size() - 1 == rules_.rbegin()->first &&
         std::equal(rules.begin(), rules.end(), first, [](const auto& a, const auto& b) { return a == b.second; });
}

void AccessStore::add_rules(std::vector<security::Rule> rules, std::move_only_function<void(Result<uint64_t>)> done) {
  if (rules.empty() || rules.size() > table::kChangesMax)
    return done(fail(errors::invalid, "one change has 1 to " + std::to_string(table::kChangesMax) + " rules"));
  const auto id = std::make_shared<uint64_t>();
  auto plan = [this, id, added = std::move(rules)]() -> Result<Transaction> {
    // An operator repeats the request after an unknown outcome. It then finds the first rules, or competes for their
    // ids.
    const bool repeated = tables_.shared() && are_last_rules(added);
    if (!repeated && rules_.size() + added.size() > security::kRulesMax) return fail(errors::full, "too many rules");
    *id = repeated ? rules_.rbegin()->first + 1 - added.size() : last_rule_ + 1;
    Transaction out;
    security::Policy earlier = policy_;
    for (uint64_t next = *id; const security::Rule& rule : added) {
      if (const auto fault = repeated ? std::nullopt : security::lint_last_rule(earlier, rule))
        return fail(errors::invalid, fault->message + "; " + fault->remedy);
      earlier.set_rule(configured_.rules.size() + next, &rule);
      const std::string key = security::rule_key(next++);
      out.expect(key, tables_.revision_of(key));
      out.put(key, encode(rule));
    }
    return out;
  };
  tables_.update(std::move(plan), [id, then = std::move(done)](Result<> outcome) mutable {
    if (!outcome && outcome.error().code != table::errors::not_visible)
      return then(std::unexpected(std::move(outcome.error())));
    then(*id);
  });
}

const std::map<uint64_t, std::string>& AccessStore::dead_rules() {
  constexpr size_t kFaultsMax = 1000, kShownMax = 10;
  if (dead_rules_) return *dead_rules_;
  dead_rules_.emplace();
  for (const security::Rule& rule : configured_.rules) {
    if (rule.permission != security::Permission::deny || !rule.username) continue;
    if (const auto user = added_user(*rule.username); user && user->superuser)
      dead_rules_->emplace(0, "no rule applies to the superuser " + *rule.username +
                                  "; run `posthouse users passwd --no-superuser` for it, or ban it");
  }
  if (rules_.empty()) return *dead_rules_;
  std::vector<const security::Rule*> all;
  std::vector<uint64_t> ids;
  for (const security::Rule& rule : configured_.rules) all.push_back(&rule);
  for (const auto& [id, rule] : rules_) {
    all.push_back(&rule);
    ids.push_back(id);
  }
  security::PolicyData options;
  static_cast<security::PolicyOptions&>(options) = configured_;
  security::Policy empty(options);
  empty.set_users_of(policy_);
  for (const security::RuleFault& fault : security::lint_rules(std::move(empty), all, kFaultsMax))
    if (fault.rule >= configured_.rules.size() && dead_rules_->size() < kShownMax)
      dead_rules_->emplace(ids[fault.rule - configured_.rules.size()], fault.message + "; " + fault.remedy);
  return *dead_rules_;
}

void AccessStore::remove_rule(uint64_t id, Done done) {
  auto plan = [this, id]() -> Result<Transaction> {
    if (!rules_.contains(id)) return fail(errors::not_found, "rule " + std::to_string(id));
    return replace_row(tables_, security::rule_key(id), std::nullopt);
  };
  tables_.update(plan, std::move(done));
}

// --- bans

void AccessStore::add_ban(security::Ban ban, Done done) {
  if (const std::string wrong = check_ban(ban); !wrong.empty()) return done(fail(errors::invalid, wrong));
  if (tables_.shared() && ban_writes_ >= kBanWritesMax) return done(fail(table::errors::busy, "too many bans at once"));
  auto plan = [this, ban]() -> Result<Transaction> {
    const std::string key = security::ban_key(ban.by, ban.who);
    if (const auto present = bans_.find({ban.by, ban.who}); present != bans_.end())
      return replace_row(tables_, key, encode(merged_ban(present->second, ban, loop_.wall_now())));
    if (bans_.size() >= security::kBansMax) return fail(errors::full, "too many bans");
    if (ban.by >= security::BanBy::network) {
      size_t same = 0;
      for (auto it = bans_.lower_bound({ban.by, {}}); it != bans_.end() && it->second.by == ban.by; ++it) ++same;
      if (same >= security::kBanPatternsMax) return fail(errors::full, "too many bans of this kind");
    }
    return replace_row(tables_, key, encode(ban));
  };
  ++ban_writes_;
  tables_.update(std::move(plan), [this, then = std::move(done)](Result<> outcome) mutable {
    --ban_writes_;
    then(std::move(outcome));
  });
}

void AccessStore::remove_ban(security::BanBy by, const std::string& who, Done done) {
  security::Ban ban{by, who, {}, {}, {}, {}};
  (void)check_ban(ban);  // brings an address into its form
  auto plan = [this, ban, who]() -> Result<Transaction> {
    if (!bans_.contains({ban.by, ban.who})) return fail(errors::not_found, "ban of " + who);
    return replace_row(tables_, security::ban_key(ban.by, ban.who), std::nullopt);
  };
  tables_.update(std::move(plan), std::move(done));
}

/// Expired bans have no effect, so a failed removal can wait for the next sweep.
void AccessStore::remove_expired_bans() {
  sweeper_->start(kSweep, [this] { remove_expired_bans(); });
  Transaction expired;
  const WallTime now = loop_.wall_now();
  for (const auto& [id, ban] : bans_) {
    if (!ban.until || now < *ban.until) continue;
    const std::string key = security::ban_key(id.first, id.second);
    expired.expect(key, tables_.revision_of(key)).remove(key);
    if (expired.changes.size() == changes_max()) break;
  }
  if (expired.changes.empty() || !tables_.current()) return;
  tables_.write(std::move(expired), [this](const Result<>& removed) {
    if (removed) remove_expired_bans();
  });
}

}  // namespace ph::access
