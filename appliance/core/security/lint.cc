#include "core/security/lint.h"

#include <fmt/core.h>
#include <re2/re2.h>

#include <algorithm>

#include "base/printable.h"

namespace ph::security {
namespace {

using RulePointers = std::span<const Rule* const>;

std::string quoted_name(ByteView text) {
  return "\"" + printable(text.substr(0, 80)) + "\"";
}

std::string described(const Rule& rule, const TopicRule* topic) {
  std::string out = rule.permission == Permission::allow ? "the rule that allows " : "the rule that denies ";
  out += topic ? quoted_name(to_string(*topic)) : "all topics";
  if (rule.username) out += " to the user " + quoted_name(*rule.username);
  if (rule.client_id)
    out += (rule.username ? " with" : " to") + std::string(" the client id ") + quoted_name(*rule.client_id);
  return out;
}

// --- what a rule matches

enum Request : uint8_t { kPublishes = 1, kSubscribes = 2, kReceives = 4 };

unsigned requests_of(const Rule& rule, Reads reads) {
  const unsigned reading = reads == Reads::both ? kSubscribes | kReceives : kSubscribes;
  if (rule.action == Action::all) return kPublishes | reading;
  if (rule.action == Action::publish) return kPublishes;
  return rule.action == Action::receive && reads == Reads::both ? kReceives : kSubscribes;
}

/// Returns true if `wide` applies to every client that `narrow` applies to.
bool includes_clients(const Rule& wide, const Rule& narrow) {
  const bool network = !wide.address || (narrow.address && wide.address->prefix <= narrow.address->prefix &&
                                         wide.address->contains(narrow.address->base));
  return network && (!wide.username || wide.username == narrow.username) &&
         (!wide.client_id || wide.client_id == narrow.client_id) &&
         (wide.name_has.empty() || wide.name_has == narrow.name_has);
}

bool shares_clients(const Rule& a, const Rule& b) {
  if (a.username && b.username && a.username != b.username) return false;
  if (a.client_id && b.client_id && a.client_id != b.client_id) return false;
  return !a.address || !b.address || a.address->contains(b.address->base) || b.address->contains(a.address->base);
}

/// Returns a client of the rule. A name that the rule leaves open gets a text that no rule spells out.
Identity client_of(const Rule& rule) {
  Identity out{rule.client_id.value_or("\1client"), rule.username.value_or("\1user"), {}};
  if (out.username->empty()) out.username.reset();
  if (rule.address) out.address = rule.address->base;
  return out;
}

bool has_wildcard(ByteView filter) {
  return filter.find_first_of("+#") != filter.npos;
}

/// One topic of a rule, among the rules before it.
class Shadow {
 public:
  Shadow(const Policy& earlier, const Rule& rule)
      : reads_(earlier.options().reads), rule_(rule), who_(client_of(rule)) {
    for (const Rule* other : earlier.rules_of(who_))
      if (includes_clients(*other, rule)) earlier_.push_back(other);
  }

  /// Returns an earlier rule with the other permission, if such rules decide all requests of this action for the topic.
  /// Null for `topic` stands for all topics.
  const Rule* overruling(const TopicRule* topic, Action action) const {
    const std::optional<std::string> filter = topic ? expand(*topic, who_).filter : "#";
    if (!filter || subject_of(*filter).size() != filter->size()) return nullptr;
    unsigned requests = requests_of(rule_, reads_);
    if (action != rule_.action) requests &= action == Action::publish ? kPublishes : kSubscribes | kReceives;
    const Rule* found = nullptr;
    for (const Request request : {kPublishes, kSubscribes, kReceives}) {
      if ((requests & request) == 0) continue;
      found = first_covering(request, *filter, topic);
      // "a" and "a/+/#" together cover "a/#".
      if (const std::string parent = filter->substr(0, filter->size() - 2); !found && filter->ends_with("/#"))
        if (is_opposed(first_covering(request, parent, topic))) found = first_covering(request, parent + "/+/#", topic);
      if (!is_opposed(found)) return nullptr;
    }
    return found;
  }

  /// Returns true if `earlier` concerns clients or topics beyond this topic of the rule.
  bool is_wider(const Rule& earlier, const TopicRule& topic) const {
    if (!includes_clients(rule_, earlier) || earlier.topics.empty()) return true;
    const std::string filter = expand(topic, who_).filter.value_or("#");
    return std::ranges::any_of(earlier.topics, [&](const TopicRule& theirs) {
      const std::optional<std::string> own = expand(theirs, who_).filter;
      return own && covers(*own, filter) && !covers(filter, *own);
    });
  }

 private:
  bool is_opposed(const Rule* other) const { return other && other->permission != rule_.permission; }

  const Rule* first_covering(Request request, const std::string& filter, const TopicRule* topic) const {
    const bool exact = topic && topic->exact;
    const auto covering = [&](const TopicRule& theirs) {
      const std::optional<std::string> own = expand(theirs, who_).filter;
      if (!own) return false;
      if (theirs.exact) return *own == filter && (exact || !has_wildcard(filter));
      // With reads = "delivery", only exact filters decide about a subscription.
      return covers(*own, filter) && !(exact && request == kSubscribes && reads_ == Reads::delivery);
    };
    for (const Rule* other : earlier_) {
      if ((requests_of(*other, reads_) & request) == 0) continue;
      if (other->topics.empty()) return other;
      // After `allow #`, a rule without topics for the same clients is the way to deny $SYS.
      if (!topic && includes_clients(rule_, *other)) continue;
      if (std::ranges::any_of(other->topics, covering)) return other;
    }
    return nullptr;
  }

  Reads reads_;
  const Rule& rule_;
  Identity who_;
  std::vector<const Rule*> earlier_;  // that apply to all clients of rule_
};

/// Returns true if `deny` would refuse a request that this topic of `allow` permits.
bool is_exception(const Rule& allow, const TopicRule* topic, const Rule& deny, Reads reads) {
  const unsigned common = requests_of(allow, reads) & requests_of(deny, reads);
  if (common == 0 || !shares_clients(allow, deny)) return false;
  if (!topic || deny.topics.empty()) return true;
  return std::ranges::any_of(deny.topics, [&](const TopicRule& denied) {
    if (!denied.exact || !has_wildcard(denied.filter))
      return intersects(for_any_client(*topic), for_any_client(denied));
    if ((common & kSubscribes) == 0) return false;
    return topic->exact ? topic->filter == denied.filter
                        : reads != Reads::delivery && covers(topic->filter, denied.filter);
  });
}

// --- the faults of one rule

std::optional<RuleFault> fault_of_names(const Policy& policy, const Rule& rule) {
  const bool denies = rule.permission == Permission::deny;
  const User* const user = rule.username ? policy.user(*rule.username) : nullptr;
  if (denies && user && user->superuser)
    return RuleFault{.message = "no rule applies to the superuser " + quoted_name(*rule.username),
                     .remedy = "make it an ordinary user, or ban it"};
  if (denies && rule.client_id == "")
    return RuleFault{.message = "the clientid of a rule is empty, but each client has an id",
                     .remedy = "write the id, or remove the key"};
  if (rule.literal) return std::nullopt;
  for (const auto& [key, name] :
       {std::pair("username", user ? std::nullopt : rule.username), {"clientid", rule.client_id}}) {
    if (!name) continue;
    const std::string otherwise = "; if the name really has it, write `literal = true` in [[broker.acl]]";
    const auto fault = [&](const std::string& what, const std::string& remedy) {
      return RuleFault{.message = fmt::format("the {} {} of a rule has {}", key, quoted_name(*name), what),
                       .remedy = remedy + otherwise};
    };
    if (const std::string stray = stray_character(*name); !stray.empty()) return fault(stray, "remove it");
    if (!denies) continue;
    for (const std::string& what : {foreign_pattern(*name, false), unknown_placeholder(*name)})
      if (!what.empty()) return fault(what, "write a rule for each name, or leave the key out for all clients");
  }
  return std::nullopt;
}

std::string must_precede(const Rule& first) {
  return "the first match decides, so this rule must precede " +
         described(first, first.topics.empty() ? nullptr : first.topics.data());
}

/// Returns the fault of a deny rule for all actions, one of which an earlier and wider rule allows.
std::optional<RuleFault> fault_of_one_action(const Shadow& shadow, const Rule& rule, const TopicRule& topic) {
  if (rule.action != Action::all) return std::nullopt;
  for (const bool publishing : {true, false}) {
    const Rule* const first = shadow.overruling(&topic, publishing ? Action::publish : Action::subscribe);
    if (!first || !shadow.is_wider(*first, topic)) continue;
    return RuleFault{.message = fmt::format("{} never applies to {}, because an earlier rule allows that",
                                            described(rule, &topic), publishing ? "publishing" : "subscribing"),
                     .remedy = fmt::format("{}; or give it the action {}, if only that is meant", must_precede(*first),
                                           publishing ? "subscribe" : "publish"),
                     .remaining = publishing ? Action::subscribe : Action::publish};
  }
  return std::nullopt;
}

/// Calls `found` with each fault, and with the earlier rule that causes it. `later` are the deny rules behind `rule`.
template <class Found>
void find_faults(const Policy& earlier, const Rule& rule, RulePointers later, Found found) {
  if (auto fault = fault_of_names(earlier, rule)) return found(std::move(*fault), nullptr);
  const PolicyOptions& options = earlier.options();
  const bool allows = rule.permission == Permission::allow;
  std::optional<Shadow> shadow;
  if (!allows || options.no_match_unchosen) shadow.emplace(earlier, rule);
  for (size_t i = 0; i < std::max<size_t>(rule.topics.size(), 1); ++i) {
    const TopicRule* const topic = rule.topics.empty() ? nullptr : &rule.topics[i];
    const auto report = [&](RuleFault each, const Rule* cause) {
      if (topic) each.topic = i;
      found(std::move(each), cause);
    };
    auto fault = topic ? lint_spelling(rule, *topic) : std::nullopt;
    if (!fault && topic && !allows) fault = lint_prefix(rule, topic->filter, options.reads);
    if (fault) {
      report(std::move(*fault), nullptr);
      continue;
    }
    if (!shadow) continue;
    const Rule* const first = shadow->overruling(topic, rule.action);
    if (!allows) {
      if (first)
        report({.message = described(rule, topic) + " never applies, because an earlier rule allows all of it",
                .remedy = must_precede(*first)},
               first);
      else if (auto half = topic ? fault_of_one_action(*shadow, rule, *topic) : std::nullopt)
        report(std::move(*half), nullptr);
      continue;
    }
    const auto is_denied = [&](const Rule& deny) { return is_exception(rule, topic, deny, options.reads); };
    // A long list has one rule at its end that denies the rest, or a deny rule right behind each allow rule.
    const bool decides = (!later.empty() && is_denied(*later.back())) ||
                         std::ranges::any_of(later, [&](const Rule* deny) { return is_denied(*deny); }) ||
                         (options.default_rules && std::ranges::any_of(default_rules(false), is_denied));
    if (first || !decides)
      report({.message = described(rule, topic) + " changes no decision, because " +
                         (first ? "an earlier rule denies all of it" : "what no rule matches is allowed as well"),
              .remedy = fmt::format("write `no_match = \"deny\"` in {} to deny what no rule allows, or `no_match = "
                                    "\"allow\"` if that is meant",
                                    rule.realm.empty() ? "[broker.authz]" : "its [[broker.realm]]")},
             nullptr);
  }
}

}  // namespace

std::string for_any_client(const TopicRule& topic) {
  static const RE2 kLevel(R"([^/]*(%c|%u|\$\{clientid\}|\$\{username\})[^/]*)");
  std::string out = topic.filter;
  if (topic.placeholders) RE2::GlobalReplace(&out, kLevel, "+");
  return out;
}

std::string stray_character(ByteView text) {
  // Persian words and emojis have joiners between their characters.
  static const RE2 kJoined(R"(([^\x00-\x7F])[\x{200C}\x{200D}]([^\x00-\x7F]))");
  static const RE2 kInvisible(R"(([\p{Cc}\p{Cf}\p{Zl}\p{Zp}\x{A0}\x{2000}-\x{200A}\x{202F}\x{205F}\x{3164}]))");
  static const RE2 kBeside(R"(\p{Zs}/|/\p{Zs})"), kFirst(R"(^\p{Zs})"), kLast(R"(\p{Zs}$)");
  if (std::ranges::all_of(text, [](char c) { return c > ' ' && c < 0x7F; })) return {};
  std::string rest(text), invisible;
  RE2::GlobalReplace(&rest, kJoined, R"(\1\2)");
  if (RE2::PartialMatch(rest, kInvisible, &invisible))
    return "an invisible character (bytes " + to_hex(invisible) + ")";
  if (RE2::PartialMatch(rest, kFirst)) return "a space at its beginning";
  if (RE2::PartialMatch(rest, kLast)) return "a space at its end";
  return RE2::PartialMatch(rest, kBeside) ? "a space beside a /" : "";
}

std::string unknown_placeholder(ByteView text, std::initializer_list<ByteView> known) {
  // Neither "{3F2504E0-4F89}" nor the escape "%C3" is one.
  static const RE2 kPlaceholder(R"((\$\{[^/}]*\}?|\{+[A-Za-z_. -]+\}+|<[A-Za-z_]+>|(?i:[%$](?:user|client)[a-z_]*)))"
                                R"(|(%[A-Za-z])(?:[^A-Za-z0-9]|$))");
  if (text.find_first_of("$%{<") == text.npos) return {};
  re2::StringPiece rest(text.data(), text.size());
  for (std::string word, letter; RE2::FindAndConsume(&rest, kPlaceholder, &word, &letter);)
    if (std::ranges::count(known, word + letter) == 0) return "an unknown placeholder, " + quoted_name(word + letter);
  return {};
}

std::string foreign_pattern(ByteView text, bool stars) {
  // Real names have some of these characters: "auth0|17", "HOST$", "[::1]", "PLANT\dan", "geo/52.5,13.4".
  static const RE2 kPattern(R"((^[!^]|^\$all$|\[[^\]:]+\]|\(.*\|.*\)|\\[dw][+*{]|(?:^|[-_])\.[*+]|[*+]\$$))");
  static const RE2 kList(R"([^0-9],|,[^0-9])");
  if (text.find_first_of("*+?,!^$[(\\") == text.npos) return {};
  const std::string whole(text);
  if (!stars && text.contains('*')) return "a *, which matches only a *";
  if (std::string part; RE2::PartialMatch(whole, kPattern, &part))
    return quoted_name(part) + ", which is no pattern here";
  if (text.contains('=')) return {};  // "CN=meter,O=plant", or "meter/?api-version=2"
  if (text.contains('?')) return "a ?, which matches only a ?";
  return RE2::PartialMatch(whole, kList) ? "a comma, which makes no list here" : "";
}

std::optional<RuleFault> lint_spelling(const Rule& rule, const TopicRule& topic) {
  const auto fault = [&](const std::string& why, const std::string& remedy) {
    return RuleFault{.message = described(rule, &topic) + " " + why, .remedy = remedy};
  };
  const std::string otherwise = "; if the topic really has it, write `literal = true` in [[broker.acl]]";
  if (rule.literal) return std::nullopt;
  if (const std::string stray = stray_character(topic.filter); !stray.empty())
    return fault("has " + stray, "remove it" + otherwise);
  if (rule.permission == Permission::allow) return std::nullopt;  // it permits less than meant, which its author sees
  if (topic.exact && rule.action == Action::publish && has_wildcard(topic.filter))
    return fault("matches nothing, because no message has a wildcard in its topic", "remove \"eq \"");
  if (const std::string what = topic.exact ? "" : foreign_pattern(topic.filter, false); !what.empty())
    return fault("has " + what,
                 "write each filter by itself, with + for one level and # for all further ones" + otherwise);
  if (const std::string what = unknown_placeholder(topic.filter, {"%c", "%u", "${clientid}", "${username}"});
      !what.empty())
    return fault("has " + what, "write ${clientid} or ${username}" + otherwise);
  return std::nullopt;
}

std::optional<RuleFault> lint_prefix(const Rule& rule, ByteView filter, Reads reads) {
  const bool denies = rule.permission == Permission::deny;
  const bool sees_prefix = reads == Reads::both || (reads == Reads::delivery && denies);
  const ByteView subject = subject_of(filter);
  if (subject.size() == filter.size() || (sees_prefix && rule.action == Action::subscribe)) return std::nullopt;
  RuleFault out{.message = quoted_name(filter) + " fits nothing, because rules see the topic behind this prefix"};
  if (!subject.empty() && subject != "#")
    out.remedy = "write " + quoted_name(subject) + ", which applies with and without the prefix";
  else if (!denies)
    out.remedy = "remove it: a topic that a client may use is also allowed with the prefix";
  else if (filter.starts_with("$delayed/"))
    out.remedy = "remove it; `delayed_max = 0` in [broker] forbids all delayed messages";
  else
    out.remedy = R"(to forbid the prefix, give the rule the action subscribe, and write `reads = "delivery"` in )"
                 "[broker.authz]";
  return out;
}

std::string lint_ban(const Ban& ban, const Policy& policy) {
  if (ban.by == BanBy::username && policy.user(ban.who)) return {};
  const std::string otherwise = "; if the name really has it, set `literal` (--literal)";
  if (const std::string stray = stray_character(ban.who); !stray.empty())
    return quoted_name(ban.who) + " has " + stray + "; remove it" + otherwise;
  if (ban.by == BanBy::address || ban.by == BanBy::network) return {};
  const bool mask = ban.by == BanBy::client_id_pattern || ban.by == BanBy::username_pattern;
  for (const std::string& what : {foreign_pattern(ban.who, mask), unknown_placeholder(ban.who)})
    if (!what.empty())
      return fmt::format("{} has {}; ban each name by itself, or ban by {}{} with * for any characters{}",
                         quoted_name(ban.who), what, name(ban.by), mask ? "" : "_mask", otherwise);
  return {};
}

std::vector<RuleFault> lint_rules(Policy policy, std::span<const Rule* const> rules, size_t faults_max) {
  std::vector<const Rule*> denying;
  std::ranges::copy_if(rules, std::back_inserter(denying),
                       [](const Rule* rule) { return rule->permission == Permission::deny; });
  RulePointers later = denying;
  std::vector<RuleFault> out;
  for (size_t i = 0; i < rules.size() && out.size() < faults_max; ++i) {
    if (rules[i]->permission == Permission::deny) later = later.subspan(1);
    find_faults(policy, *rules[i], later, [&](RuleFault fault, const Rule* cause) {
      fault.rule = i;
      if (cause)
        fault.covered_by =
            std::ranges::find_if(rules, [&](const Rule* each) { return *each == *cause; }) - rules.begin();
      if (out.size() < faults_max) out.push_back(std::move(fault));
    });
    policy.set_rule(i, rules[i]);
  }
  return out;
}

std::optional<RuleFault> lint_last_rule(const Policy& policy, const Rule& rule) {
  std::optional<RuleFault> out;
  find_faults(policy, rule, {}, [&](RuleFault fault, const Rule*) {
    if (!out) out = std::move(fault);
  });
  return out;
}

}  // namespace ph::security
