// Finds rules and bans that do not do what their author expects. The configuration, the API and the conversion of other
// brokers' files all use it, so they refuse the same things. Pure.
//
// A rule has no effect if:
// - it denies a topic that an earlier rule allows completely, for all clients and actions of the rule. A partial
// overlap
//   is the usual way to write an exception, and is accepted;
// - it denies something to a superuser, whose rules are never read;
// - it allows a topic that nothing would deny. Its author expects that everything else is denied. The node cannot
// assume
//   so: if the only rule allows $SYS/# to a monitor, that would lock out all other clients. So no_match must be
//   written;
// - a name or topic has a stray character, or a wildcard or placeholder that does not exist.
#pragma once

#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "core/security/policy.h"

namespace ph::security {

/// Describes white space at an end of the text or of one of its levels, or an invisible character: "a space at its
/// end". Returns an empty string if there is none.
std::string stray_character(ByteView text);

/// Returns why a ban matches no client that its author means, with the remedy; empty if it is sound.
std::string lint_ban(const Ban& ban, const Policy& policy);

struct RuleFault {
  size_t rule = 0;                // index in the list
  std::optional<size_t> topic{};  // index in its topics
  std::string message;
  std::string remedy;
  std::optional<size_t> covered_by{};  // index of the earlier rule that allows the topic
};

/// Returns the faults of the rules of one realm, at most `faults_max`. `policy` has their options and users, and no
/// rules.
std::vector<RuleFault> lint_rules(Policy policy, std::span<const Rule* const> rules, size_t faults_max);

/// Returns the first fault of a rule that would follow all rules of the policy, without indexes.
std::optional<RuleFault> lint_last_rule(const Policy& policy, const Rule& rule);

}  // namespace ph::security
