// Finds rules and bans that do not do what their author expects. The configuration, the API and the conversion of other
// brokers' files all use it, so they refuse the same things. Pure.
//
// A rule has no effect if:
// - it denies a topic that an earlier rule allows completely, for all clients of the rule. A partial overlap is the
//   usual way to write an exception, and is accepted. So is `allow subscribe a/#` before `deny all a/#`, which denies
//   the rest. But behind that allow rule, `deny all a/secret` is meant as an exception that it does not make;
// - it denies something to a superuser, whose rules are never read;
// - it allows a topic that nothing would deny. Its author expects that everything else is denied. The node cannot
//   assume so: if the only rule allows $SYS/# to a monitor, that would lock out all other clients. So no_match must be
//   written;
// - a name or topic has a stray character, or a wildcard, list or placeholder that its field does not understand.
#pragma once

#include <cstddef>
#include <initializer_list>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "core/security/policy.h"

namespace ph::security {

/// Returns the filter with + for each level that has a placeholder.
std::string for_any_client(const TopicRule& topic);

/// Describes white space at an end of the text or of one of its levels, or an invisible character: "a space at its
/// end". Returns an empty string if there is none.
std::string stray_character(ByteView text);

/// Describes a placeholder in the text that is not one of `known`: "an unknown placeholder, ${user}". Returns an empty
/// string if there is none.
std::string unknown_placeholder(ByteView text, std::initializer_list<ByteView> known = {});

/// Describes a part of a name, mask or filter that looks like a list or like the pattern of another program, but that
/// matches only itself here. Returns an empty string if there is none. `stars`: * is a wildcard in this field.
std::string foreign_pattern(ByteView text, bool stars);

/// Returns why a ban matches no client that its author means, with the remedy; empty if it is sound.
std::string lint_ban(const Ban& ban, const Policy& policy);

struct RuleFault {
  size_t rule = 0;                // index in the list
  std::optional<size_t> topic{};  // index in its topics
  std::string message;
  std::string remedy;
  std::optional<size_t> covered_by{};  // index of the earlier rule that allows the topic
  std::optional<Action> remaining{};   // if only one action of the rule is without effect: the other one
};

/// Returns the fault in the spelling of one topic of a rule.
std::optional<RuleFault> lint_spelling(const Rule& rule, const TopicRule& topic);
/// Returns a fault if the filter has a prefix such as $share/ that this rule never sees.
std::optional<RuleFault> lint_prefix(const Rule& rule, ByteView filter, Reads reads);

/// Returns the faults of the rules of one realm, at most `faults_max`. `policy` has their options and users, and no
/// rules.
std::vector<RuleFault> lint_rules(Policy policy, std::span<const Rule* const> rules, size_t faults_max);

/// Returns the first fault of a rule that would follow all rules of the policy, without indexes.
std::optional<RuleFault> lint_last_rule(const Policy& policy, const Rule& rule);

}  // namespace ph::security
