// ShareTable: the mounted file systems whose calls wait for a server: those of a network, and those of FUSE.
#pragma once

#include <chrono>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "io/share_calls.h"

namespace ph::io {

/// All threads may use it. It never makes a call on a share, and notices a new mount within a second.
class ShareTable {
 public:
  struct Place {
    std::string path;                   // without symbolic links, up to the share
    std::shared_ptr<ShareCalls> share;  // null: the path is local
    std::vector<std::string> below{};   // mount points of shares
  };
  /// Call it on the thread of the event loop. The share of `data_directory` counts as local: the node cannot run
  /// without it anyway.
  explicit ShareTable(const std::string& data_directory);

  /// Follows the symbolic links of an absolute path.
  Place resolve(const std::string& path);
  /// Takes a path as it is.
  Place find(std::string path);
  /// Returns the mounted shares, and detached ones that still have open files or calls.
  std::vector<std::shared_ptr<ShareCalls>> used();

 private:
  using Shares = std::map<std::string, std::shared_ptr<ShareCalls>>;  // by mount point
  std::shared_ptr<const Shares> shares();

  const std::thread::id loop_thread_ = std::this_thread::get_id();
  std::string ignored_;  // a mount point
  std::mutex mutex_;
  std::vector<std::weak_ptr<ShareCalls>> used_;
  std::shared_ptr<const Shares> shares_;
  std::chrono::steady_clock::time_point read_at_;
};

}  // namespace ph::io
