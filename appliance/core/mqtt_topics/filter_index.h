// FilterIndex: maps topic filters to values, and finds the filters that match a topic. Each broker worker
// has one: its own sessions' subscriptions and the mask of other workers hang on the same node, so a PUBLISH walks
// once.
//
// Matching takes, per topic level, one look-up on each path that is still alive: its cost
// depends on levels and matches, never on how many filters there are. '#' and '+' at the first level do not match
// topics that begin with '$' [MQTT-4.7.2-1]. Filters are stored as given; the caller removes "$share/<group>/".
//
// T has a default constructor and empty(); an empty T is dropped by release().
#pragma once

#include <utility>
#include <vector>

#include "core/mqtt_topics/level_order.h"

namespace ph::topics {

template <class T>
class FilterIndex {
 public:
  struct Place {
    NodeIndex node;
    T& value;
  };

  /// Returns the value of the filter; adds one if there is none. The reference is valid until the next insert(), the
  /// node until a release() that finds it empty.
  Place insert(ByteView filter) {
    const NodeIndex node = tree_.insert(filter);
    if (tree_.payload(node) == kNone) {
      if (free_.empty()) {
        tree_.set_payload(node, static_cast<uint32_t>(values_.size()));
        values_.emplace_back();
      } else {
        tree_.set_payload(node, free_.back());
        free_.pop_back();
      }
      ++filters_;
    }
    return {node, values_[tree_.payload(node)]};
  }

  T* find(ByteView filter) {
    const NodeIndex node = tree_.find(filter);
    return node == kNone ? nullptr : at(node);
  }
  NodeIndex node_of(ByteView filter) const { return tree_.find(filter); }

  /// Returns the value of a node from insert(); null if there is none.
  T* at(NodeIndex node) {
    const uint32_t payload = tree_.payload(node);
    return payload == kNone ? nullptr : &values_[payload];
  }

  /// To be called after something was taken away from a node: drops the node if nothing is left there.
  void release(NodeIndex node) {
    const uint32_t payload = tree_.payload(node);
    if (payload == kNone || !values_[payload].empty()) return;
    values_[payload] = T();
    free_.push_back(payload);
    tree_.set_payload(node, kNone);
    tree_.prune(node);
    --filters_;
  }

  std::string filter(NodeIndex node) const { return tree_.path(node); }
  size_t size() const { return filters_; }

  /// Calls visit(filter) for each filter, in no promised order, until it returns false.
  template <class Visit>
  void for_each_filter(Visit&& visit) const {
    walk_all(kRoot, visit);
  }

  /// Calls visit(filter) for the filters that follow `after`, in the order of level_order.h, until it returns false.
  template <class Visit>
  void visit_after(const std::optional<std::string>& after, Visit&& visit) const {
    visit_in_order(tree_, after, [&](NodeIndex node) { return visit(tree_.path(node)); });
  }

  /// Calls visit(T&) once for each filter that the topic matches, in no promised order. `visit` must not change the
  /// index.
  template <class Visit>
  void match(ByteView topic, Visit&& visit) {
    if (filters_ == 0) return;
    const auto visit_value = [&](uint32_t payload) { visit(values_[payload]); };
    walk(kRoot, topic, topic.starts_with('$'), visit_value);
  }
  /// The same for an index that threads share. If `reserved`, wildcards do not match the first level.
  template <class Visit>
  void match(ByteView topic, bool reserved, Visit&& visit) const {
    const auto visit_value = [&](uint32_t payload) { visit(values_[payload]); };
    walk(kRoot, topic, reserved, visit_value);
  }

 private:
  template <class Visit>
  bool walk_all(NodeIndex node, Visit& visit) const {
    if (tree_.payload(node) != kNone && !visit(tree_.path(node))) return false;
    for (NodeIndex child = tree_.first_child(node); child != kNone; child = tree_.next_sibling(child))
      if (!walk_all(child, visit)) return false;
    return true;
  }

  /// Depth is bounded by the deepest filter that was inserted.
  template <class Visit>
  [[gnu::flatten]] void walk(NodeIndex node, ByteView rest, bool reserved, Visit& visit) const {
    for (;;) {
      if (tree_.first_child(node) == kNone) return;
      if (!reserved) visit_node(tree_.hash_sign(node), visit);
      bool more;
      const ByteView level = take_level(rest, more);
      const NodeIndex plus = reserved ? kNone : tree_.plus(node);
      const NodeIndex exact = tree_.child(node, level);
      reserved = false;
      if (!more) {
        finish(plus, visit);
        finish(exact, visit);
        return;
      }
      if (plus != kNone && exact != kNone) {
        walk(plus, rest, false, visit);
        node = exact;
      } else if (plus != kNone) {
        node = plus;
      } else if (exact != kNone) {
        node = exact;
      } else {
        return;
      }
    }
  }

  /// The topic ends at this node: its own filter, and "#" below it, which covers its parent too.
  template <class Visit>
  void finish(NodeIndex node, Visit& visit) const {
    if (node == kNone) return;
    visit_node(node, visit);
    visit_node(tree_.hash_sign(node), visit);
  }

  template <class Visit>
  void visit_node(NodeIndex node, Visit& visit) const {
    if (node == kNone) return;
    const uint32_t payload = tree_.payload(node);
    if (payload != kNone) visit(payload);
  }

  LevelTree tree_;
  std::vector<T> values_;
  std::vector<uint32_t> free_;
  size_t filters_ = 0;
};

}  // namespace ph::topics
