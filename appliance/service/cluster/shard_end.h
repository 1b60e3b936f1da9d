// ShardEnd: the two ways in which a shard becomes empty (service/replica/docs/README.md).
//
//   drain     All sessions move to other nodes and all spools are delivered. Then each peer confirms that it has the
//             empty table and nothing more to send.
//   discard   Another node has the shard. This node drops its obsolete copy while its memory sessions continue.
#pragma once

#include "service/cluster/publisher.h"
#include "service/cluster/session_moves.h"

namespace ph::cluster {

class ShardEnd {
 public:
  ShardEnd(Context& context, PeerQueues& queues, Forwarder& forwarder, Publisher& publisher, ForwardingRecords& records,
           SessionMoves& moves, KeptMessages& kept)
      : context_(context),
        queues_(queues),
        forwarder_(forwarder),
        publisher_(publisher),
        records_(records),
        moves_(moves),
        kept_(kept) {}

  /// Begins to drain the shard or, if `done` is null, ends that.
  void drain(port::Task done);
  void on(uint32_t node, const peer::Drained& question);
  void on(uint32_t node, const peer::Released& answer);

  /// See Hub::discard(). The links must be disabled.
  void discard(port::Task quiet, port::Task done);
  void on(uint32_t worker, const broker::DiscardDone& m);

  /// Call at the end of each turn.
  void pump();
  void tick();

 private:
  enum class Step : uint8_t { none, closing_clients, dropping, flushing };

  bool empty() const;
  void ask_workers(Step step);
  void drop_some();
  void finish_discard();

  Context& context_;
  PeerQueues& queues_;
  Forwarder& forwarder_;
  Publisher& publisher_;
  ForwardingRecords& records_;
  SessionMoves& moves_;
  KeptMessages& kept_;

  port::Task drained_;
  std::optional<peer::Drained> question_;  // since the shard is empty
  uint64_t arrivals_ = 0;                  // of the context at that time
  std::set<std::string> released_;         // shards that have answered

  Step step_ = Step::none;
  uint32_t workers_missing_ = 0;
  port::Task quiet_;
  port::Task discarded_;
};

}  // namespace ph::cluster
