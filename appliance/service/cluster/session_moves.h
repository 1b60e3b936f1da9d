// SessionMoves: orders the operations on each session key of this node, and writes the rows of its sessions
// (docs/moves.md). At most one operation of a key is with a worker. The next one is, in this order:
//
//   import    a session has arrived from a peer
//   export    a peer has claimed the session, or has a later one of the same client
//   connect   a client's session is on this node, exists nowhere, or is given up because its node is away
//
// advance() derives the next step from the routing table alone. No step waits for the answer to a packet, so lost
// packets, restarts and concurrent claims need no states of their own.
#pragma once

#include <list>
#include <map>
#include <set>

#include "service/cluster/backlog_sender.h"

namespace ph::cluster {

class SessionMoves {
 public:
  SessionMoves(Context& context, TableSync& rows, PeerQueues& queues, Forwarder& forwarder, ForwardingRecords& records,
               BacklogSender& sender)
      : context_(context), rows_(rows), queues_(queues), forwarder_(forwarder), records_(records), sender_(sender) {}

  /// Continues with the sessions that had arrived before the start. Errors: of the store.
  Result<> recover();

  // --- from workers
  void on(uint32_t worker, const broker::SessionReported& m);
  void on(uint32_t worker, const broker::SubscriptionReported& m);
  void on(uint32_t worker, const broker::SessionGone& m);
  void on(uint32_t worker, broker::LockSession& m);
  void on(uint32_t worker, const broker::CancelLock& m);
  void on(uint32_t worker, const broker::UnlockSession& m);
  void on(uint32_t worker, broker::SessionExported& m);

  // --- from peers
  void on(uint32_t node, const peer::Claim& claim);
  /// Stores and imports a session. Returns false if it is not valid.
  bool arrived(uint32_t node, uint64_t position, peer::MovedSession session);
  /// Returns the position of the peer's queue up to which all sessions are imported.
  uint64_t installed(uint32_t node) const;

  /// Begins to move at most `count` durable sessions to the shards of these nodes, in turn; empty: of all nodes.
  void push(size_t count, const std::vector<std::string>& nodes, bool also_online);
  /// Begins to end at most `count` durable sessions.
  void end_sessions(size_t count);
  /// Returns the number of keys with an import or export.
  size_t transfers() const;
  /// Returns whether a session or a backlog is about to enter the queue for the node.
  bool exports_to(uint32_t node) const;
  bool has_backlogs() const { return !sender_.backlogs().empty(); }

  /// Begins the next operation on the key if there is one.
  void advance(const std::string& key);
  /// Does the same for all keys that wait.
  void tick();

 private:
  struct Connect {
    broker::LockSession request;
    uint32_t worker = 0;
    Instant since;
    uint64_t claimed_stamp = 0;  // of the last Claim,
    Instant claimed_at{};        // and its time
  };
  struct Import {
    broker::ImportSession task;
    std::pair<uint32_t, uint64_t> source;  // node and position; kSelf: unknown, because it is from before the start
    bool merges = false;
  };
  struct Export {
    uint32_t to = kSelf;  // kSelf: the session ends
    peer::Claim claim;
    bool superseded = false;  // by a later session, without a claim
  };
  struct Operations {
    std::variant<std::monostate, Connect, Import, Export> running;
    std::list<Import> imports;
    std::optional<Export> claimed;
    std::list<Connect> connects;
    Instant export_again{};  // after a failed export
  };

  std::vector<const SessionRow*> idle_sessions(size_t count, bool also_online);
  void set_times(const SessionRow& session, const std::string& filter, peer::SubscriptionRow& value);
  void merge_times(const SessionRow& local, const peer::MovedSession& older);
  void check_disk();
  bool queue_import(Import import);
  void begin_import(const std::string& key, Operations& operations);
  void note_import(const peer::MovedSession& moved, bool merged);
  void end_inflight(const peer::MovedSession& ended);
  std::optional<Export> due_export(const std::string& key, Operations& operations);
  void begin_connect(const std::string& key, Operations& operations);
  std::optional<mqtt::ReasonCode> decide(Connect& connect);
  bool belongs_to_another(const broker::LockSession& request);
  uint64_t next_stamp(const std::string& key);
  void finish(const std::string& key);

  Context& context_;
  TableSync& rows_;
  PeerQueues& queues_;
  Forwarder& forwarder_;
  ForwardingRecords& records_;
  BacklogSender& sender_;
  // See ExportSession::knows_sent, which is false for the sessions from before the start and for these imported ones.
  const uint64_t first_uid_ = context_.durable.next();
  std::set<uint64_t> uncertain_;
  std::map<std::string, Operations> keys_;
  std::set<std::pair<uint32_t, uint64_t>> importing_;  // Import::source
  uint64_t examined_ = 0;                              // uid of the last row that idle_sessions() has examined
  size_t pushed_ = 0;
  Instant had_room_at_{};
  bool recovered_ = false;
};

}  // namespace ph::cluster
