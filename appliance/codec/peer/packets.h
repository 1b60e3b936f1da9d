// Packets between the hubs of a cluster, encoded as fields.h describes. service/cluster/docs explains their use.
//
//   metadata channel   one Metadata
//   message channel    one or more of: varint position, varint size, Record
//
// Records and rows are also stored in this encoding. New members and alternatives go to the end. An unknown alternative
// is an error, so a node sends a new one only to peers with its feature bit.
//
// `message`, `record` and `will` have the encoding of the broker's store (core/session/records.h). A stamp is a value
// of the hybrid clock.
#pragma once

#include "codec/peer/fields.h"

namespace ph::peer {

// --- values of the routing table (core/cluster/route_table.h)

struct SessionValue {
  std::string key;
  std::string owner;         // empty: any owner
  uint64_t stamp = 0;        // of the last CONNECT; of several sessions with one key and owner, the latest remains
  uint64_t clean_stamp = 0;  // of the last clean start, which has ended all earlier sessions
  uint32_t expiry = 0;       // seconds
  bool online = false;
  // A forwarding record has four more values.
  std::string to;           // node that the session has moved to
  uint64_t next_stamp = 0;  // of the session there
  uint64_t position = 0;    // of the session in the queue for that node
  uint64_t settled = 0;     // version of that node's table that includes the move; 0: the session is on its way

  bool uses_qos2 = false;  // the session has subscribed or published with QoS 2
  bool backlog = false;    // of a forwarding record: its node still sends the queue, and needs all new messages
  PH_FIELDS(key, owner, stamp, clean_stamp, expiry, online, to, next_stamp, position, settled, uses_qos2, kMayEnd,
            backlog)
};

struct SubscriptionValue {
  uint32_t id = 0;
  uint16_t prefix = 0;  // size of "$share/<group>/" or "$exclusive/" in the filter
  uint8_t qos = 0;
  bool shared = false;
  bool no_local = false;
  bool retain_as_published = false;
  PH_FIELDS(id, prefix, qos, shared, no_local, retain_as_published)
  bool operator==(const SubscriptionValue&) const = default;
};

/// The whole value of a subscription's row. Only durable subscriptions with QoS 1 or 2 have the times.
struct SubscriptionRow : SubscriptionValue {
  uint64_t since_ms = 0;  // not after its SUBACK, by the clock of the row's shard
  uint64_t first_ms = 0;  // 0: a SUBSCRIBE has made this row; otherwise identity() of the row that it has made
  PH_FIELDS(id, prefix, qos, shared, no_local, retain_as_published, kMayEnd, since_ms, first_ms)

  /// Returns a number above 0 that stays the same when the session moves.
  uint64_t identity() const { return first_ms != 0 ? first_ms : since_ms + 1; }
};

// --- metadata channel

/// Requests the changes of the receiver's table after a version; 0: a complete copy.
struct Sync {
  uint64_t version = 0;
  bool requests_lease = false;  // as LeaseRequest
  PH_FIELDS(version, kMayEnd, requests_lease)
};

struct Row {
  std::string key;
  std::string value;
  bool durable = false;  // each node stores the row
  bool removed = false;
  PH_FIELDS(key, value, durable, removed)
};

/// Rows of the sender's table. Is answered with RowsAck when the durable ones are on disk, or after a timeout.
struct Rows {
  bool begins_copy = false;
  uint64_t version = 0;  // of the table with these rows; 0: a copy is not complete yet
  bool current = false;  // the sender has no later change, and `digest` is that of its table
  uint64_t digest = 0;
  std::vector<Row> rows;
  PH_FIELDS(begins_copy, version, current, digest, rows)
};

struct RowsAck {
  uint64_t version = 0;
  PH_FIELDS(version)
};

struct TableVersion {
  std::string node;
  uint64_t version = 0;
  PH_FIELDS(node, version)
};

/// Lets the receiver end its forwarding records.
struct Progress {
  uint64_t installed = 0;            // sessions up to this position of the receiver's queue are in the sender's table
  std::vector<TableVersion> tables;  // that the sender has on disk, its own included
  PH_FIELDS(installed, tables)
};

/// Requests a session. There is no answer: the session arrives as a record, or its row changes.
struct Claim {
  std::string key;
  uint64_t stamp = 0;  // the claim is ignored if the session has another stamp by now
  uint64_t next_stamp = 0;
  bool clean_start = false;
  std::string address{};  // of the client, for the log line of its old connection; empty: unknown
  PH_FIELDS(key, stamp, next_stamp, clean_start, kMayEnd, address)
};

/// The sender has all records up to the position, the durable ones on disk.
struct Ack {
  uint64_t position = 0;
  PH_FIELDS(position)
};

/// A Fence of the receiver has reached its session, which is on the sender with this stamp.
struct FenceDone {
  std::string key;
  uint64_t id = 0;
  uint64_t stamp = 0;
  PH_FIELDS(key, id, stamp)
};

struct RetainedValue {
  std::string topic;
  uint64_t version = 0;
  std::string message;  // empty: deleted, or omitted in a list of versions
  PH_FIELDS(topic, version, message)
};

/// Corrects retained messages of the receiver, and asks for RetainedAnswer.
struct RetainedQuery {
  std::vector<RetainedValue> values;
  uint32_t bucket = 0;  // asks for its versions; 256: for the digests of all buckets; above: for nothing
  PH_FIELDS(values, bucket)
};

struct RetainedAnswer {
  uint64_t clock = 0;
  uint64_t horizon = 0;  // the sender has no tombstones below this stamp
  std::vector<uint64_t> digests;
  std::vector<RetainedValue> versions;
  PH_FIELDS(clock, horizon, digests, versions)
};

/// The sender's shard is empty, and is about to end. Is repeated until Released arrives.
struct Drained {
  uint64_t id = 0;
  uint64_t version = 0;  // of the sender's table
  PH_FIELDS(id, version)
};

/// The sender has this table, and its spool for the receiver is empty.
struct Released {
  uint64_t id = 0;
  PH_FIELDS(id)
};

/// Is answered with Lease. Only for a peer that has sent one.
struct LeaseRequest {
  PH_FIELDS(kMayEnd)
};

/// See service/cluster/route_leases.h.
struct Lease {
  uint64_t version = 0;     // of the sender's table; the lease counts when the receiver has it
  uint64_t clock_ms = 0;    // of the sender's shard
  uint64_t free_bytes = 0;  // of its disk, for sessions
  PH_FIELDS(version, clock_ms, free_bytes)
};

using Metadata = std::variant<Sync, Rows, RowsAck, Progress, Claim, Ack, FenceDone, RetainedQuery, RetainedAnswer,
                              Drained, Released, LeaseRequest, Lease>;

// --- message channel

/// The session that gets one copy of a message, on whichever node it is.
struct Recipient {
  std::string key;
  std::string owner;
  uint64_t stamp = 0;    // latest stamp of the session that a node on the way has seen
  uint8_t hops = 0;      // number of nodes that have sent the copy
  bool durable = false;  // each node stores the copy until the next one has it
  uint8_t qos = 0;
  bool retain = false;
  std::vector<uint32_t> subscription_ids;
  std::string group;    // shared subscription; empty: none
  bool spared = false;  // the copy has waited for the cluster, so the limits of the mqueue pause (Session::spare())
  PH_FIELDS(key, owner, stamp, hops, durable, qos, retain, subscription_ids, group, kMayEnd, spared)
};

/// Names an event that {mqtt} targets of several nodes may publish.
struct EventName {
  uint64_t hash = 0;  // of its identity and topic; 0: the message is no event
  uint64_t node = 0;  // hash of the name of the node that published this copy
  PH_FIELDS(hash, node)
};

struct Publish {
  bool by_filter = false;  // for all memory sessions of the receiver that subscribe to the topic
  uint64_t retained_version = 0;
  EventName event;
  std::vector<Recipient> recipients;
  std::string message;
  PH_FIELDS(by_filter, retained_version, event, recipients, message)
};

struct MovedSubscription {
  std::string filter;
  std::string record;
  uint64_t since_ms = 0;  // as in SubscriptionRow
  uint64_t first_ms = 0;
  PH_FIELDS(filter, record, kMayEnd, since_ms, first_ms)
};

struct MovedEntry {
  uint64_t sequence = 0;
  std::string record;
  std::string message;  // empty: the entry is released
  PH_FIELDS(sequence, record, message)
};

/// A session without its mqueue, which follows in Publish records.
struct MovedSession {
  SessionValue row;  // the sender's forwarding record
  std::string record;
  std::string will;  // empty: none
  std::vector<MovedSubscription> subscriptions;
  std::vector<MovedEntry> inflight;
  std::vector<uint16_t> awaiting_release;
  uint64_t spared_ms = 0;  // remaining time of Session::spare()
  PH_FIELDS(row, record, will, subscriptions, inflight, awaiting_release, kMayEnd, spared_ms)
};

/// Follows the earlier messages of node `origin` to their session. Is answered with FenceDone.
struct Fence {
  Recipient recipient;
  std::string origin;
  uint64_t id = 0;
  PH_FIELDS(recipient, origin, id)
};

using Record = std::variant<Publish, MovedSession, Fence>;

}  // namespace ph::peer
