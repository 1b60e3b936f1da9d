// RuleIndex: finds the access rules that can concern a topic, without a scan of the others. Immutable. It points to
// its rules, which must outlive it.
//
// A level with a placeholder counts as "+", so all clients can share one index. The result is therefore a superset, and
// the caller applies each rule exactly.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "core/security/acl.h"

namespace ph::security {

/// A rule with its place in the order of evaluation.
using PlacedRule = std::pair<uint64_t, const Rule*>;

class RuleIndex {
 public:
  /// One topic of a rule.
  struct Entry {
    uint64_t place = 0;
    const Rule* rule = nullptr;
    const TopicRule* topic = nullptr;  // null: every topic
    std::string key;                   // the levels of the filter, each followed by a zero byte
  };
  using Visit = std::function<void(const Entry&)>;

  RuleIndex() = default;
  explicit RuleIndex(std::span<const PlacedRule> rules);

  /// Visits each entry that can have a topic in common with `filter`, in no order. A topic is also a filter.
  void visit_near(ByteView filter, const Visit& visit) const;
  /// Visits the deny rules with placeholders. They concern every topic if the client's name could widen them (acl.h).
  void visit_denied_names(const Visit& visit) const;
  /// Returns the first entry that can decide about a PUBLISH to a topic without '$' at its beginning, or null.
  const Entry* first_for_publish() const {
    return first_for_publish_ == kNone ? nullptr : &entries_[first_for_publish_];
  }

 private:
  static constexpr size_t kNone = SIZE_MAX;

  std::vector<Entry> entries_;  // by key, so the entries below a level of the topic tree are adjacent
  std::vector<size_t> denied_names_;
  size_t first_for_publish_ = kNone;
};

}  // namespace ph::security
