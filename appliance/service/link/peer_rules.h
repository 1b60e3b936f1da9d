// PeerRules: the [[receiver.peer]] tables, with indexes of their names and grants. Peers asks it for each block, so no
// answer may cost more with a thousand tables or grants than with one. Immutable; owned by Peers.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/mask_index.h"
#include "base/time.h"
#include "core/mqtt_topics/filter_index.h"

namespace ph::relay {

/// One [[receiver.peer]] table. For each certificate the first rule with a matching name applies.
struct PeerRule {
  std::string name;                     // mask of certificate names
  std::string node_id;                  // hex; belongs to this name, also if another certificate used it before
  std::vector<std::string> categories;  // masks; empty: every category
  std::vector<std::string> relays;      // origins: "*", node ids in hex, or masks of the names that own a node id
  std::vector<std::string> commands{};  // topic filters; {node} is the certificate's name
  Duration command_expiry{};
  std::vector<std::string> relay_commands{};  // masks of the gateways whose commands the peer may carry
  std::vector<std::string> send_commands{};   // topic filters in which its own messages may become commands
  std::vector<std::string> topics{};          // topic filters of the messages that it may send; empty: all
};

class PeerRules {
 public:
  explicit PeerRules(std::vector<PeerRule> rules);

  const std::vector<PeerRule>& all() const { return rules_; }
  /// Returns the first rule that matches the name; null if there is none.
  const PeerRule* find(std::string_view name) const;
  bool any_has_topics() const { return any_has_topics_; }

  /// Returns true if one of the rule's `categories` matches. `rule` is a result of find().
  bool in_categories(const PeerRule& rule, std::string_view category) const;
  /// The same for its `topics`, with `name` for {node}.
  bool in_topics(const PeerRule& rule, std::string_view name, std::string_view topic) const;
  /// The same for its `send_commands`.
  bool in_send_commands(const PeerRule& rule, std::string_view name, std::string_view topic) const;
  /// Returns true if the `commands` of any rule match the topic for a node other than the one of this name.
  bool in_commands_of_others(std::string_view name, std::string_view topic) const;

 private:
  struct Filter {
    std::string text;
    size_t rule = 0;
  };
  /// Its keys have "+" in the place of each level with {node}. So it only finds candidates, and their text decides.
  using Index = topics::FilterIndex<std::vector<Filter>>;
  struct Grants {
    MaskIndex categories;
    Index topics;
    Index send_commands;
  };

  const Grants& grants_of(const PeerRule& rule) const;

  std::vector<PeerRule> rules_;
  MaskIndex names_;
  std::vector<Grants> grants_;  // of each rule
  Index commands_;              // of all rules
  bool any_has_topics_ = false;
};

}  // namespace ph::relay
