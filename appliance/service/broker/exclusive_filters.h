// ExclusiveFilters: which session has each "$exclusive/<filter>". The home worker of a filter decides; the others ask
// it. In a cluster, the home worker then asks port::ExclusiveClaims. Owned by a worker.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <unordered_map>

#include "port/exclusive_claims.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

class ExclusiveFilters {
 public:
  explicit ExclusiveFilters(WorkerContext& context) : context_(context) {}
  /// Call it before the first session exists.
  void attach(port::ExclusiveClaims& claims) { claims_ = &claims; }

  /// Asks for the filter. Runs `done` with whether the session has it now, at once or later.
  void request(const std::string& filter, const Client& client, std::move_only_function<void(bool granted)> done);
  /// Reports that the session has the subscription. It may have come from the store or from another node.
  void hold(const std::string& filter, const Client& client);
  /// `moves`: the session keeps the filter on another node.
  void release(const std::string& filter, uint64_t uid, bool moves = false);
  /// Releases all filters of a session that leaves this node or ends.
  void release_all(Client& client, bool moves);

  void on(uint32_t from, const ExclusiveRequest& m);
  void on(uint32_t, const ExclusiveReply& m) { requests_.extract(m.request).mapped()(m.granted); }
  void on(uint32_t, const ExclusiveHeld& m);
  void on(uint32_t, const ExclusiveReleased& m);

 private:
  struct Holder {
    uint64_t uid = 0;
    std::string key;
    bool granted = false;  // false: the cluster has not decided yet
  };
  void on_decided(uint32_t from, const ExclusiveRequest& m, bool granted);
  void revoke(const ExclusiveRevoked& m);

  WorkerContext& context_;
  port::ExclusiveClaims* claims_ = nullptr;          // null: the node is in no cluster
  std::unordered_map<std::string, Holder> holders_;  // of filters with this home
  std::unordered_map<uint64_t, std::move_only_function<void(bool)>> requests_;
  uint64_t last_request_ = 0;
};

}  // namespace ph::broker
