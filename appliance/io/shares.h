// IoShares: port::Shares on Linux (docs/file_shares.md). A strand is a fiber, and a disk thread. Owned by the daemon.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "port/shares.h"

namespace ph::io {

class IoLoop;
class ShareTable;

class IoShares final : public port::Shares {
 public:
  /// Call it on the thread that runs `loop`. `loop` and `disk` must outlive this object.
  IoShares(IoLoop& loop, port::DiskQueue& disk, std::shared_ptr<port::Files> files, const std::string& data_directory);
  ~IoShares() override;

  /// Lets all calls on shares fail, and ends the disk threads. Call it after the loop has ended, before the objects
  /// that their jobs use are destroyed. Idempotent.
  void end();
  /// In a task of `strand`: takes the DirectoryLock of a directory on a share. Its release does not wait for the share.
  Result<std::shared_ptr<void>> lock(port::Strand& strand, const std::string& directory, const std::string& use);

  port::SharePlace locate(const std::string& path) override;
  port::Files& files() override { return *limited_files_; }
  port::Strand& strand(const std::string& name, port::Patience patience) override;
  void end_patience() override;
  bool busy() const override;
  std::vector<port::SlowShare> slow() override;

 private:
  class FiberStrand;

  IoLoop& loop_;
  port::DiskQueue& disk_;
  const std::shared_ptr<port::Files> files_;
  const std::shared_ptr<ShareTable> table_;
  const std::unique_ptr<port::Files> limited_files_;
  std::map<std::string, std::unique_ptr<FiberStrand>> strands_;
  const std::unique_ptr<port::Timer> patience_timer_;
};

}  // namespace ph::io
