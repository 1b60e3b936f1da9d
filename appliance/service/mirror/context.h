// Context: the objects that the classes of this room share. Used on the event plane's loop.
#pragma once

#include <functional>
#include <optional>

#include "port/event_source.h"
#include "port/files.h"
#include "port/peers.h"
#include "service/mirror/status.h"
#include "store/commit/committer.h"
#include "store/spool/segment_log.h"

namespace ph::mirror {

/// The cluster of the node.
struct Cluster {
  port::Peers* peers = nullptr;                                // null: the node is in none
  std::function<bool()> copy_required = [] { return false; };  // cluster.replicas_required
  std::function<bool()> has_left = [] { return false; };       // by the operator's command
  std::function<std::optional<Instant>()> quorum_since = [] { return std::nullopt; };
  std::function<bool()> has_replicas = [] { return false; };  // its sessions should have some
};

/// The log that gets the events of a failed node for one target.
struct Inbox {
  spool::SegmentLog* log = nullptr;
  port::EventSource* counts_duplicates = nullptr;  // null: the target drops duplicates, or is the broker
};

struct Context {
  Cluster cluster;
  port::Loop& loop;
  port::DiskQueue& disk;
  port::Files& files;
  port::KeyedStore& store;
  commit::Committer& committer;
  commit::DiskReserve& reserve;
  std::string directory;  // of the copies
  uint64_t segment_bytes = 0;
  /// Returns nullopt if the settings have no such target.
  std::function<std::optional<Inbox>(const std::string& route, const std::string& target)> inbox;
  Counters& totals;  // since the start of the process
};

}  // namespace ph::mirror
