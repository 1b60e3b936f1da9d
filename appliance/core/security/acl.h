// Access rules for publishing and subscribing. The first matching rule decides; without one the policy's
// no_match does. Pure; the broker uses an Access (policy.h), which has the rules for one client.
//
// Topics of a rule are filters. "eq <filter>" matches only this filter or topic itself. %c and %u
// (also ${clientid} and ${username}) stand for the client's id and its verified user name. If a name could widen a
// filter, an allow rule with that name never fits and a deny rule always fits. These are names that contain '+', '#',
// '/' or the escape of such a character (as in "%2F"), and names that begin with '$' at the beginning of a filter.
//
// PUBLISH: the rule's filter matches the topic. SUBSCRIBE: an allow rule fits if its filter covers the whole wanted
// filter; a deny rule fits if the two have any topic in common, so that "#" is no way around `deny secret/#`.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "core/security/address.h"

namespace ph::security {

inline constexpr size_t kRulesMax = 100'000;
inline constexpr size_t kRuleTopicsMax = 256;

enum class Permission : uint8_t { allow, deny };
enum class Action : uint8_t { publish, subscribe, all, receive };

/// Identity of an authenticated client.
struct Identity {
  std::string client_id;
  std::optional<std::string> username;  // verified; nullopt: anonymous
  std::optional<Address> address;
  bool local = false;  // connected by a listener that only this machine reaches
  std::string mountpoint{};
};

/// A filter of a rule, as written but without "eq ".
struct TopicRule {
  std::string filter;
  bool exact = false;
  bool placeholders = false;
  bool operator==(const TopicRule&) const = default;
};
/// "eq a/+/b", "dev/%c/#". nullopt if it is no valid filter.
std::optional<TopicRule> parse_topic_rule(ByteView text);
std::string to_string(const TopicRule& topic);

/// The QoS and the retain flag of a PUBLISH or a will, or the QoS of a subscription.
struct Flags {
  uint8_t qos = 0;
  bool retain = false;
};

/// The flags to which a rule applies. As in EMQX, `retain` does not concern subscriptions.
struct FlagLimits {
  static constexpr uint8_t kEveryQos = 0b111;
  uint8_t qos = kEveryQos;  // bit n: QoS n
  std::optional<bool> retain{};

  bool limits_qos() const { return qos != kEveryQos; }
  bool any() const { return limits_qos() || retain.has_value(); }
  bool has_qos(uint8_t level) const { return (qos >> level & 1) != 0; }
  bool operator==(const FlagLimits&) const = default;
};

struct Rule {
  Permission permission = Permission::allow;
  Action action = Action::all;
  // All fields that are set must match; without any, the rule applies to all clients.
  std::optional<std::string> username;
  std::optional<std::string> client_id;
  std::optional<Network> address;
  std::vector<TopicRule> topics;  // empty: every topic
  // Only in the configuration:
  std::string name_has{};  // if not empty, the client id or the user name must have one of these characters
  bool literal = false;    // the topics have no "eq " and no placeholders
  std::string realm{};
  // Only in the rules that come with credentials, which are never stored:
  FlagLimits limits{};

  bool operator==(const Rule&) const = default;
  bool concerns(const Identity& who) const;
};

/// The filter with the names filled in. nullopt: it cannot fit. `widening`: a name could make it fit topics of others.
struct Expanded {
  std::optional<std::string> filter;
  bool widening = false;
};
Expanded expand(const TopicRule& topic, const Identity& who);
/// Returns false if expand() finds no filter widening for this client.
bool has_widening_name(const Identity& who);
bool has_placeholder(ByteView text);

/// Returns the topic or filter without the prefixes "$share/<group>/", "$queue/", "$exclusive/", "$delayed/<seconds>/".
ByteView subject_of(ByteView topic);

/// Returns true if `filter` matches every topic that `wanted` matches. A topic without wildcards is also a filter.
bool covers(ByteView filter, ByteView wanted);
/// Whether there can be a topic that both match.
bool intersects(ByteView a, ByteView b);

}  // namespace ph::security
