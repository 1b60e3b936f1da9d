// SharedMap: an ordered map whose copies share their entries. A copy costs one pointer, and a change O(log n), because
// it replaces only the nodes on one path of the AVL tree. An entry keeps its address while any copy has it.
//
// Threads: different copies may be used by different threads.
#pragma once

#include <algorithm>
#include <memory>
#include <utility>

namespace ph {

template <class Key, class Value>
class SharedMap {
 public:
  size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  /// Returns whether both maps are unchanged copies of one map.
  bool same_as(const SharedMap& other) const { return root_ == other.root_; }

  /// Returns null if the key is missing.
  template <class Like>
  const Value* find(const Like& key) const {
    for (const Node* at = root_.get(); at; at = (key < at->entry->first ? at->left : at->right).get())
      if (key == at->entry->first) return &at->entry->second;
    return nullptr;
  }
  /// Calls visit(key, value) for the entries from the key `from` on, in order, until it returns false.
  template <class Visit>
  void visit_from(const Key& from, const Visit& visit) const {
    visit_below(root_.get(), from, visit);
  }

  void set(Key key, Value value) {
    size_ += find(key) == nullptr;
    root_ = with(root_, std::make_shared<const Pair>(std::move(key), std::move(value)));
  }
  void erase(const Key& key) {
    if (!find(key)) return;
    --size_;
    root_ = without(root_, key);
  }

 private:
  using Pair = std::pair<Key, Value>;
  using Entry = std::shared_ptr<const Pair>;
  struct Node;
  using Tree = std::shared_ptr<const Node>;
  struct Node {
    Tree left;
    Entry entry;
    Tree right;
    int height;
  };

  static int height_of(const Tree& tree) { return tree ? tree->height : 0; }
  static Tree joined(const Tree& left, const Entry& entry, const Tree& right) {
    return std::make_shared<const Node>(Node{left, entry, right, 1 + std::max(height_of(left), height_of(right))});
  }
  /// The heights of both trees may differ by two.
  static Tree balanced(const Tree& left, const Entry& entry, const Tree& right) {
    if (height_of(left) > height_of(right) + 1) {
      const Tree& inner = left->right;
      if (height_of(left->left) >= height_of(inner))
        return joined(left->left, left->entry, joined(inner, entry, right));
      return joined(joined(left->left, left->entry, inner->left), inner->entry, joined(inner->right, entry, right));
    }
    if (height_of(right) <= height_of(left) + 1) return joined(left, entry, right);
    const Tree& inner = right->left;
    if (height_of(right->right) >= height_of(inner))
      return joined(joined(left, entry, inner), right->entry, right->right);
    return joined(joined(left, entry, inner->left), inner->entry, joined(inner->right, right->entry, right->right));
  }

  // NOLINTBEGIN(misc-no-recursion): the depth is the height of a balanced tree
  static Tree with(const Tree& tree, const Entry& entry) {
    if (!tree) return joined(nullptr, entry, nullptr);
    if (entry->first < tree->entry->first) return balanced(with(tree->left, entry), tree->entry, tree->right);
    if (tree->entry->first < entry->first) return balanced(tree->left, tree->entry, with(tree->right, entry));
    return joined(tree->left, entry, tree->right);
  }
  static Tree without(const Tree& tree, const Key& key) {
    if (key < tree->entry->first) return balanced(without(tree->left, key), tree->entry, tree->right);
    if (tree->entry->first < key) return balanced(tree->left, tree->entry, without(tree->right, key));
    if (!tree->right) return tree->left;
    const Node* next = tree->right.get();
    while (next->left) next = next->left.get();
    return balanced(tree->left, next->entry, without(tree->right, next->entry->first));
  }
  template <class Visit>
  static bool visit_below(const Node* at, const Key& from, const Visit& visit) {
    if (!at) return true;
    const auto& [key, value] = *at->entry;
    return (key < from || (visit_below(at->left.get(), from, visit) && visit(key, value))) &&
           visit_below(at->right.get(), from, visit);
  }
  // NOLINTEND(misc-no-recursion)

  Tree root_;
  size_t size_ = 0;
};

}  // namespace ph
