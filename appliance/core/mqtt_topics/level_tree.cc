#include "core/mqtt_topics/level_tree.h"

#include <cstring>

namespace ph::topics {

LevelTree::LevelTree() : nodes_(1), table_(16) {}

uint32_t LevelTree::hash(NodeIndex parent, ByteView level) {
  // Levels are short: eight bytes a step, and no call.
  uint64_t h = (static_cast<uint64_t>(parent) + 1) * 0x9E3779B97F4A7C15 ^ level.size();
  auto mix = [&h](uint64_t word) {
    h = (h ^ word) * 0x94D049BB133111EB;
    h ^= h >> 29;
  };
  const char* at = level.data();
  size_t left = level.size();
  for (; left >= 8; at += 8, left -= 8) {
    uint64_t word;
    std::memcpy(&word, at, 8);
    mix(word);
  }
  uint64_t tail = 0;
  for (size_t i = 0; i < left; ++i) tail |= static_cast<uint64_t>(static_cast<uint8_t>(at[i])) << (8 * i);
  mix(tail);
  return static_cast<uint32_t>(h >> 32);
}

/// Where a parent keeps that child's number a second time; null for other names.
NodeIndex* LevelTree::wildcard_child(NodeIndex parent, ByteView level) {
  if (level == "+") return &nodes_[parent].plus;
  return level == "#" ? &nodes_[parent].hash_sign : nullptr;
}

NodeIndex LevelTree::child(NodeIndex parent, ByteView level) const {
  const NodeIndex first = nodes_[parent].first_child;
  if (first == kNone) return kNone;
  // Most levels of a topic are fixed words, so most nodes have one child, which needs no hash.
  if (nodes_[first].next == kNone) return nodes_[first].level == level ? first : kNone;
  const uint32_t h = hash(parent, level);
  const size_t mask = table_.size() - 1;
  for (size_t i = h & mask; table_[i].node != kNone; i = (i + 1) & mask) {
    if (table_[i].hash != h) continue;
    const Node& n = nodes_[table_[i].node];
    if (n.parent == parent && n.level == level) return table_[i].node;
  }
  return kNone;
}

NodeIndex LevelTree::find(ByteView path) const {
  NodeIndex node = kRoot;
  bool more = true;
  while (more && node != kNone) node = child(node, take_level(path, more));
  return node;
}

NodeIndex LevelTree::insert(ByteView path) {
  NodeIndex node = kRoot;
  bool more = true;
  while (more) {
    const ByteView level = take_level(path, more);
    const NodeIndex next = child(node, level);
    node = next != kNone ? next : add(node, level);
  }
  return node;
}

NodeIndex LevelTree::add(NodeIndex parent, ByteView level) {
  NodeIndex at;
  if (free_ != kNone) {
    at = free_;
    free_ = nodes_[at].parent;
  } else {
    at = static_cast<NodeIndex>(nodes_.size());
    nodes_.emplace_back();
  }
  Node& n = nodes_[at];
  n.level = level;
  n.parent = parent;
  n.first_child = kNone;
  n.previous = kNone;
  n.next = nodes_[parent].first_child;
  n.payload = n.plus = n.hash_sign = kNone;
  if (n.next != kNone) {
    nodes_[n.next].previous = at;
    if (nodes_[n.next].next == kNone) table_insert(n.next);
    table_insert(at);
  }
  nodes_[parent].first_child = at;
  if (NodeIndex* known = wildcard_child(parent, level)) *known = at;
  ++used_;
  return at;
}

void LevelTree::remove(NodeIndex node) {
  Node& n = nodes_[node];
  if (n.previous != kNone)
    nodes_[n.previous].next = n.next;
  else
    nodes_[n.parent].first_child = n.next;
  if (n.next != kNone) nodes_[n.next].previous = n.previous;
  if (const NodeIndex sibling = nodes_[n.parent].first_child; sibling != kNone) {
    table_erase(node);
    if (nodes_[sibling].next == kNone) table_erase(sibling);
  }
  if (NodeIndex* known = wildcard_child(n.parent, n.level)) *known = kNone;
  n.level = std::string();
  n.parent = free_;
  free_ = node;
  --used_;
}

void LevelTree::table_insert(NodeIndex node) {
  if (++slots_used_ * 4 > table_.size() * 3) grow();
  place({node, hash(nodes_[node].parent, nodes_[node].level)});
}

void LevelTree::place(Slot slot) {
  const size_t mask = table_.size() - 1;
  size_t i = slot.hash & mask;
  while (table_[i].node != kNone) i = (i + 1) & mask;
  table_[i] = slot;
}

void LevelTree::table_erase(NodeIndex node) {
  const size_t mask = table_.size() - 1;
  size_t hole = hash(nodes_[node].parent, nodes_[node].level) & mask;
  while (table_[hole].node != node) hole = (hole + 1) & mask;
  // Close the hole: an entry further on moves back unless its home lies after the hole.
  for (size_t i = (hole + 1) & mask; table_[i].node != kNone; i = (i + 1) & mask) {
    const size_t home = table_[i].hash & mask;
    if (((i - home) & mask) < ((i - hole) & mask)) continue;
    table_[hole] = table_[i];
    hole = i;
  }
  table_[hole] = {};
  --slots_used_;
}

void LevelTree::grow() {
  const std::vector<Slot> old = std::move(table_);
  table_.assign(old.size() * 2, {});
  for (const Slot& slot : old)
    if (slot.node != kNone) place(slot);
}

std::string LevelTree::path(NodeIndex node) const {
  std::vector<NodeIndex> way;
  for (NodeIndex n = node; n != kRoot; n = nodes_[n].parent) way.push_back(n);
  std::string out;
  for (size_t i = way.size(); i-- > 0;) {
    out += nodes_[way[i]].level;
    if (i > 0) out += '/';
  }
  return out;
}

}  // namespace ph::topics
