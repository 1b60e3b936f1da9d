// Turns: the streams of a sender that wait for a receiver. Pure; part of the sender.
//
// A stream waits in the group of the receivers that may take it. A group whose receivers have no room is skipped as a
// whole, so a turn costs the same with one stream as with 100,000. The streams of a group take turns in the order in
// which they were added, and the groups take turns as well.
#pragma once

#include <cstddef>
#include <list>
#include <map>
#include <utility>
#include <vector>

namespace ph::link {

struct SenderQueue;

class Turns {
 public:
  using Receivers = std::vector<bool>;  // by ReceiverIndex

 private:
  struct Waiting;
  using Groups = std::map<Receivers, std::list<Waiting*>>;
  struct Waiting {
    SenderQueue* stream = nullptr;
    bool listed = false;
    Groups::iterator group;
    std::list<Waiting*>::iterator at;
  };

 public:
  /// The entry of one stream. The stream owns it and removes it before it ends.
  class Place : Waiting {
   public:
    explicit Place(SenderQueue& of) { stream = &of; }
    Place(const Place&) = delete;
    Place& operator=(const Place&) = delete;

   private:
    friend class Turns;
  };

  /// Adds the stream behind the others of its group. A waiting stream keeps its turn, unless `any_of` has additional
  /// receivers. `first`: adds it before the others.
  void add(Place& place, Receivers any_of, bool first = false) {
    if (place.listed) {
      bool covered = true;
      for (size_t r = 0; r < any_of.size(); ++r) covered = covered && (!any_of[r] || place.group->first[r]);
      if (covered) return;
      remove(place);
    }
    place.group = groups_.try_emplace(std::move(any_of)).first;
    place.at = place.group->second.insert(first ? place.group->second.begin() : place.group->second.end(), &place);
    place.listed = true;
    ++size_;
  }
  void remove(Place& place) { take_out(place); }

  /// Removes and returns the next stream that has a receiver for which has_room(receiver) is true; null if there is
  /// none.
  template <class HasRoom>
  SenderQueue* next(const HasRoom& has_room) {
    auto it = groups_.upper_bound(last_);
    for (size_t left = groups_.size(); left > 0; --left, ++it) {
      if (it == groups_.end()) it = groups_.begin();
      bool open = false;
      for (size_t r = 0; r < it->first.size() && !open; ++r) open = it->first[r] && has_room(r);
      if (!open) continue;
      last_ = it->first;
      Waiting& first = *it->second.front();
      take_out(first);
      return first.stream;
    }
    return nullptr;
  }
  /// Returns true if a stream waits for this receiver.
  bool waits_for(size_t receiver) const {
    for (const auto& [receivers, streams] : groups_)
      if (receivers[receiver]) return true;
    return false;
  }
  size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }

 private:
  void take_out(Waiting& waiting) {
    if (!std::exchange(waiting.listed, false)) return;
    waiting.group->second.erase(waiting.at);
    if (waiting.group->second.empty()) groups_.erase(waiting.group);
    --size_;
  }

  Groups groups_;
  Receivers last_;  // the group with the latest turn
  size_t size_ = 0;
};

}  // namespace ph::link
