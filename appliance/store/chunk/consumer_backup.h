// The named consumers in a backup. A restore adds them to the running node before the restored settings can start the
// retention. Consumers that the node has already keep their positions.
//
//   u8 version (1); a newer one is refused
//   sized: the id of the node, then its value of kFormerNodesKey (history.h)
//   for each consumer, all sized: category, name, owner, text of the position
#pragma once

#include <string>
#include <vector>

#include "store/chunk/consumers.h"

namespace ph::chunk {

struct ConsumerBackup {
  struct Row {
    Consumers::Use use;
    Position position;
    std::string text;
  };
  std::vector<NodeId> nodes;
  std::vector<Row> rows;
};

/// Returns no bytes if the node has neither a consumer nor a category. Errors: those of the store.
Result<std::string> back_up_consumers(port::KeyedStore& store, const NodeId& node);
/// Errors: consumer.invalid.
Result<ConsumerBackup> decode_consumer_backup(ByteView bytes);
/// Runs `durable` when all consumers are on disk. Errors: those of Consumers::open() and of the store.
Result<> restore_consumers(const ConsumerBackup& backup, const NodeId& node, Consumers& consumers,
                           commit::Committer& committer, port::Task durable);

/// Decodes a value below kConsumerKeys. Errors: chunk.damaged, chunk.newer_version.
Result<Consumer> decode_consumer(ByteView bytes);

}  // namespace ph::chunk
