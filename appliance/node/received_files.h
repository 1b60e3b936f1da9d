// ReceivedFiles: the sink for `receiver.dir`, with the loop and the group commit that write to it. Owned by EventPaths.
//
// On a local disk, these are the ones of the node. On a file share, the sink has a strand and a commit of its own, and
// all events reach it through the spools of their routes (io/docs/file_shares.md).
#pragma once

#include <memory>

#include "node/ports.h"
#include "node/storage.h"
#include "store/chunk/files_sink.h"

namespace ph::node {

class ReceivedFiles {
 public:
  /// Returns null if the settings have no such directory. Errors: file.*, chunk.*, of the store.
  static Result<std::unique_ptr<ReceivedFiles>> open(const settings::Settings& settings, const Ports& ports,
                                                     Storage& storage);

  chunk::FilesSink& sink() const { return *sink_; }
  port::Loop& loop() const { return strand_ ? *strand_ : loop_; }
  commit::Committer& committer() const { return own_committer_ ? *own_committer_ : committer_; }
  const commit::DiskReserve& reserve() const { return *reserve_; }
  bool on_share() const { return strand_ != nullptr; }
  /// Runs `done` when the commits that targets have begun on the share have ended. Without a share, it runs at once.
  void after_share_commits(port::Task done) const;

 private:
  ReceivedFiles(port::Loop& loop, commit::Committer& committer) : loop_(loop), committer_(committer) {}

  port::Loop& loop_;
  commit::Committer& committer_;
  port::Strand* strand_ = nullptr;
  commit::DiskReserve* reserve_ = nullptr;
  std::unique_ptr<commit::Committer> own_committer_;
  std::unique_ptr<chunk::FilesSink> sink_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::node
