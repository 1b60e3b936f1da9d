#include "service/agent/ordering_groups.h"

namespace ph::agent {
namespace {

/// In a tree, app-2027-01-02.log continues app-2027-01-01.log, unless the two have different categories.
std::string group_name(const Cursor& c) {
  const Generation& g = *c.generation;
  if (!in_tree(g.group)) return g.group;
  const size_t name = g.group.rfind('/') + 1;
  return g.group.substr(0, name) + base_name(std::string_view(g.group).substr(name)) + "/" + g.category;
}

}  // namespace

void OrderingGroups::add(Cursor& c) {
  auto entry = groups_.try_emplace(group_name(c)).first;
  Group& group = entry->second;
  group.name = &entry->first;
  if (!c.in_group) group.with_data[c.generation->order] = &c;
  c.in_group = true;
  if (!group.queued && !held_.contains(*group.name)) enqueue(group);
}

void OrderingGroups::enqueue(Group& group) {
  suspended_.erase(&group);
  group.queued = true;
  turns_.push_back(&group);
}

void OrderingGroups::remove(Cursor& c) {
  if (!c.in_group) return;
  c.in_group = false;
  const auto group = groups_.find(group_name(c));
  if (group == groups_.end()) return;
  group->second.with_data.erase(c.generation->order);
  if (suspended_.contains(&group->second)) enqueue(group->second);
}

OrderingGroups::Group* OrderingGroups::next_turn() {
  while (!turns_.empty()) {
    Group& group = *turns_.front();
    turns_.pop_front();
    if (!held_.contains(*group.name)) return &group;
    group.queued = false;
  }
  return nullptr;
}

void OrderingGroups::end_turn(Group& group) {
  if (group.with_data.empty())
    groups_.erase(groups_.find(*group.name));
  else
    turns_.push_back(&group);
}

void OrderingGroups::suspend(Group& group) {
  group.queued = false;
  suspended_.insert(&group);
}

void OrderingGroups::hold(const Cursor& c) {
  held_[group_name(c)].insert(c.stream);
  if (const auto group = groups_.find(group_name(c)); group != groups_.end()) suspended_.erase(&group->second);
}

bool OrderingGroups::release(const Cursor& c) {
  auto held = held_.find(group_name(c));
  if (held == held_.end() || held->second.erase(c.stream) == 0 || !held->second.empty()) return false;
  held_.erase(held);
  auto group = groups_.find(group_name(c));
  if (group == groups_.end() || group->second.queued || group->second.with_data.empty()) return false;
  enqueue(group->second);
  return true;
}

}  // namespace ph::agent
