// RetainedSync: keeps the retained messages equal on all nodes (docs/retained.md). It has the version of each topic,
// shares the payloads with the workers, and stores tombstones. The workers store the messages.
//
// New values travel with their messages. To find missed ones, a node compares the digests of 256 buckets with each
// peer, requests the versions of the buckets that differ, and sends its own newer values.
#pragma once

#include <array>
#include <map>

#include "service/cluster/context.h"

namespace ph::cluster {

class RetainedSync {
 public:
  explicit RetainedSync(Context& context) : context_(context) {}

  /// Adds a stored message. Returns its version, which changes if the clock was wrong when it was stored.
  uint64_t restore(const session::MessagePtr& message, uint64_t version);
  /// Reads the tombstones. Call after restore(). Errors: of the store.
  Result<> load();

  /// Sets the value of a topic; an empty payload deletes it. Returns false if there is a newer one. The
  /// member that has admitted the value has applied the limits.
  bool set(const session::MessagePtr& message, uint64_t version);
  /// Does the same for a value of another node, whose clock may be wrong.
  bool accept(const session::MessagePtr& message, uint64_t version);
  /// Sets the value in the index of the workers and lets them store it, without delivering it.
  void send_to_workers(const session::MessagePtr& message, uint64_t version);
  /// Returns whether the topic was set to the payload of the message since the message was received.
  bool has(const session::Message& message) const;
  uint64_t digest() const;

  void add_peer(uint32_t node) { reset_at(rounds_, node); }
  void on_connected(uint32_t node) { rounds_[node] = {}, begin_round(node); }
  /// Compares soon with a peer that has not got a new value.
  void missed(uint32_t node) { rounds_[node].missed = true; }
  /// Returns whether a comparison with the peer has ended since it has connected.
  bool compared(uint32_t node) const { return rounds_[node].ended.has_value(); }
  void on(uint32_t node, const peer::RetainedQuery& query);
  void on(uint32_t node, const peer::RetainedAnswer& answer);
  void tick();

 private:
  static constexpr uint32_t kBuckets = 256;

  struct Entry {
    uint64_t version = 0;
    uint64_t since = 0;           // stamp at which this node got the topic
    session::MessagePtr message;  // null: a tombstone
  };
  using Bucket = std::map<std::string, Entry, std::less<>>;
  /// The comparison with one peer.
  struct Round {
    bool running = false;
    bool missed = false;
    std::optional<Instant> ended;
    uint64_t began = 0;             // stamp
    uint64_t connected = 0;         // stamp; later values may differ because they are on their way
    std::vector<uint32_t> buckets;  // that differ; the last one is being compared,
    std::string after;              // and its topics up to this one are done
    uint32_t repeats = 0;           // rounds in a row that have found differences
    bool differs = false;
    bool lacks = false;  // the peer has no entry for some topic
  };

  uint64_t stored_version(uint64_t version);
  void replace(std::string topic, std::optional<Entry> entry);
  void begin_round(uint32_t node);
  bool compare(uint32_t node, const peer::RetainedAnswer& answer, std::vector<peer::RetainedValue>& newer);
  void report_gap(uint32_t node, const session::Message& message);
  void raise_horizon(uint64_t horizon);
  void sweep(Bucket& bucket);

  Context& context_;
  std::array<Bucket, kBuckets> buckets_;
  std::array<uint64_t, kBuckets> digests_{};
  std::map<std::pair<uint64_t, ByteView>, size_t> tombstones_;  // their memory, by version and topic
  size_t tombstone_bytes_ = 0;
  size_t messages_ = 0;
  std::vector<Round> rounds_;  // by node
  uint32_t next_sweep_ = 0;
  bool loading_ = true;
};

}  // namespace ph::cluster
