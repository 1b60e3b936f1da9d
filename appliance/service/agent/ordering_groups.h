// OrderingGroups: the order in which a target gets the lines of its files. Owned by an AgentSource.
//
// A group has the files with a common order: a category's directory, or a log with its rotations, also if each has a
// date or an index in its name. Groups with data take turns, one batch each. A group's turn goes to its oldest file
// that has data, so no line overtakes an older one of its log.
//
// If a receiver does not take a category (quota, full spool, blocked files), its group is held: it has no turns, so
// that its events use no memory of others.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <unordered_map>
#include <unordered_set>

#include "service/agent/generation.h"

namespace ph::agent {

class OrderingGroups {
 public:
  struct Group {
    std::map<uint64_t, Cursor*> with_data;  // by order of the generation
    bool queued = false;                    // it waits for its turn, or has it
    const std::string* name = nullptr;      // its key

    /// Returns the cursor that the turn is for; the group has data.
    Cursor& oldest() const { return *with_data.begin()->second; }
  };

  /// The cursor has data.
  void add(Cursor& c);
  /// If the group is suspended, it gets a turn again, because it may have waited for this cursor.
  void remove(Cursor& c);
  /// Returns the number of files with data in a group.
  size_t unread(const std::string& group) const {
    const auto found = groups_.find(group);
    return found == groups_.end() ? 0 : found->second.with_data.size();
  }
  /// Returns true if a group waits for its turn.
  bool any() const { return !turns_.empty(); }
  /// Returns true if a group has data, but is suspended.
  bool any_suspended() const { return !suspended_.empty(); }

  /// Begins the turn of the next group. Null: there is none. End the turn by end_turn() or suspend().
  Group* next_turn();
  /// The group waits for its next turn. A group without data costs no memory.
  void end_turn(Group& group);
  /// The group has no turn until add() or remove() is called for it.
  void suspend(Group& group);

  /// Holds the group of the cursor because of its stream.
  void hold(const Cursor& c);
  /// Ends the hold of this stream. Returns true if the group waits for its turn again.
  bool release(const Cursor& c);
  size_t held() const { return held_.size(); }

 private:
  void enqueue(Group& group);

  std::unordered_map<std::string, Group> groups_;
  std::deque<Group*> turns_;
  std::unordered_set<const Group*> suspended_;
  std::unordered_map<std::string, std::set<StreamId>> held_;  // by group: the streams that hold it
};

}  // namespace ph::agent
