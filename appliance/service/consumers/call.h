// Call and Batch: a request of a consumer whose rights are checked, and its result. They are the same for this node
// (local_store.h) and for a cluster (cluster_store.h), whose members exchange them. Append new members behind kMayEnd.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "base/result.h"
#include "codec/peer/fields.h"
#include "store/chunk/selection.h"

namespace ph::consumers {

struct Call {
  enum class Kind : uint8_t {
    read,
    confirm,
    forget,
    renew,
    release,
    expire,      // another run may take the lease at once; until then it stays valid
    categories,  // their names are the lines of the result
  };
  Kind kind = Kind::read;
  std::string category;
  std::string consumer;  // empty: none
  std::string owner;     // see chunk::Consumers::Use
  std::string caller;
  std::string position;                 // to read after, or to confirm
  std::string lease;                    // id of the run
  uint32_t lease_ms = 0;                // above 0: the read takes the lease for so long
  bool lease_of_read = false;           // the client has named no lease, so the read neither needs nor takes one
  uint64_t since_ms = 0, until_ms = 0;  // Unix time; 0: no limit
  bool since_reached = false;
  bool follow = false;
  uint32_t batch_bytes = 0;
  uint32_t waited_ms = 0;    // for the lease, since the client has chosen `position`
  bool asks_oldest = false;  // for the members of Batch about lost disks
  chunk::EventForm form = chunk::EventForm::line;
  std::string origin, topic, pattern;  // these and the next as in chunk::Selection
  uint64_t event_since_ms = 0, event_until_ms = 0;

  chunk::Selection selection() const { return {origin, topic, pattern, event_since_ms, event_until_ms}; }
  PH_FIELDS(kind, category, consumer, owner, caller, position, lease, lease_ms, lease_of_read, since_ms, until_ms,
            since_reached, follow, batch_bytes, waited_ms, peer::kMayEnd, asks_oldest, peer::kMayEnd, form, origin,
            topic, pattern, event_since_ms, event_until_ms)
};

struct Gap {
  std::string after, until;  // positions on one node
  bool certain = true;
  std::string node;  // empty without a cluster
  PH_FIELDS(after, until, certain, node)
};

struct LostDisk {
  std::string member;
  uint64_t at_ms = 0;  // Unix time; its events from before are gone
  PH_FIELDS(member, at_ms)
};

/// The result of other calls than reads has at most `position` and `absent`.
struct Batch {
  std::string lines;
  uint64_t events = 0;
  std::string position;
  std::string end;     // behind all stored events; empty for a follower
  bool moved = false;  // `position` is a new one
  bool at_end = false;
  uint64_t missed_bytes = 0;
  std::vector<Gap> gaps;
  std::vector<std::string> damaged;
  std::vector<std::string> absent;  // members
  std::vector<std::string> notes;
  bool consumer_is_new = false;
  bool consumer_has_confirmed = false;
  // In the first batch, if the call asks for the oldest events:
  std::vector<LostDisk> lost_disks;  // of other members
  uint64_t oldest_ms = 0;            // when the oldest event was stored; 0: there is none, or no record of that
  bool has_older_files = false;      // the oldest chunk is older than the store
  bool selected = true;              // release 0.5.0 takes a member without it for one that cannot search
  PH_FIELDS(lines, events, position, end, moved, at_end, missed_bytes, gaps, damaged, absent, notes, consumer_is_new,
            consumer_has_confirmed, peer::kMayEnd, lost_disks, oldest_ms, has_older_files, peer::kMayEnd, selected)
};

/// Runs once, later on the loop.
using BatchDone = std::function<void(Result<Batch>)>;
/// Reads the next batch. Call it again only after `done`, and not after an error.
using BatchSource = std::function<void(const BatchDone& done)>;

}  // namespace ph::consumers
