// RuleList: access rules that are made of the topic filters of another program. A filter that has no exact equivalent
// permits less, never more. Pure.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "core/security/acl.h"

namespace ph::migrate {

struct ConvertedRules {
  std::vector<security::Rule> rules;
  std::vector<std::string> notes;
};

class RuleList {
 public:
  enum class Filter : uint8_t {
    plain,    // %c and %u are text
    pattern,  // they stand for client id and user name
    exact,    // fits only a subscription with this text
  };

  /// `for_api`: without the keys that only the configuration has. `whole_filters`: rules for subscribing see "$share/".
  RuleList(bool for_api, bool whole_filters) : for_api_(for_api), whole_filters_(whole_filters) {}

  /// Sets the client of the following rules. Nullopt: all; empty: anonymous ones.
  void begin(std::optional<std::string> username) { username_ = std::move(username); }
  /// Requires a valid filter.
  void add(security::Permission permission, security::Action action, const std::string& filter, Filter kind);
  void add_all_topics(security::Permission permission, security::Action action);
  void add(security::Rule rule) { out_.rules.push_back(std::move(rule)); }
  /// Adds a note, unless it is there already.
  void note(std::string text);

  size_t size() const { return out_.rules.size(); }
  ConvertedRules take() { return std::move(out_); }

 private:
  bool for_api_, whole_filters_;
  std::optional<std::string> username_;
  ConvertedRules out_;
};

}  // namespace ph::migrate
