// UpdateCache: serves the pieces of updates at a relay, so that an update crosses the way to the manager once. The copy
// of a file grows only at its end, and the pieces of small updates go to a PieceLog. Gateways that need the same piece
// share one request. Without room on the disk, pieces pass without a copy. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <tuple>
#include <vector>

#include "core/fleet/messages.h"
#include "service/fleet/jobs.h"
#include "service/fleet/metrics.h"
#include "service/fleet/piece_log.h"
#include "service/fleet/update_files.h"

namespace ph::fleet {

class UpdateCache {
 public:
  static constexpr size_t kWaitingMax = 4096;  // requests; further ones get `unavailable`
  using Forward = std::function<void(link::Ask ask, link::OnAnswer done)>;

  UpdateCache(const Jobs& jobs, std::function<UpdateFiles()> files, Forward forward, RequestNumbers& numbers)
      : jobs_(jobs), files_(std::move(files)), forward_(std::move(forward)), numbers_(numbers) {}

  void serve(link::Ask ask, link::OnAnswer done);

 private:
  struct Waiter {
    link::Ask ask;
    PieceRequest piece;
    link::OnAnswer done;
  };
  using Position = std::tuple<std::string, uint64_t, uint64_t>;  // digest, offset and bytes of a PieceRequest

  void look_up(const Waiter& waiter);
  void fetch(Waiter waiter, uint64_t offset, bool keep);
  void deliver(const Position& position, const link::Answer& answer, bool kept);

  const Jobs jobs_;
  const std::function<UpdateFiles()> files_;
  const Forward forward_;
  RequestNumbers& numbers_;
  const std::shared_ptr<PieceLog> pieces_ = std::make_shared<PieceLog>();  // only for jobs
  std::map<Position, std::vector<Waiter>> fetching_;
  size_t waiting_ = 0;
};

}  // namespace ph::fleet
