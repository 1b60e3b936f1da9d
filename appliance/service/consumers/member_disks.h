// MemberDisks: notices the other members of a cluster that have lost their disk. Such a member has forgotten that it
// ever stored events, so only the others can tell a new consumer. Event plane's loop.
//
// Store entry f/member/<name>: u8 version 1, then Record in the format of codec/peer/fields.h
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/peers.h"
#include "service/consumers/call.h"
#include "store/commit/committer.h"

namespace ph::consumers {

class MemberDisks {
 public:
  static constexpr size_t kMembersMax = 1024;  // then those that have left are forgotten

  /// `peers` is null if the node is in no cluster.
  MemberDisks(port::Loop& loop, port::KeyedStore& store, commit::Committer& committer, const port::Peers* peers);

  /// Returns the latest loss of each member that has had one.
  std::vector<LostDisk> lost();

 private:
  struct Record {
    std::string node;
    uint64_t lost_ms = 0;  // when this node noticed the present id; 0: the member has had no other
    PH_FIELDS(node, lost_ms)
  };
  void watch();
  void compare();

  port::Loop& loop_;
  commit::Committer& committer_;
  const port::Peers* const peers_;
  std::map<std::string, Record> records_;
  const std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::consumers
