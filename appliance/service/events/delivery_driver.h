// DeliveryDriver: delivers the events of an upstream with any DeliveryProtocol, at least once. It owns the windows, the
// writes before a request, the parking of blocked destinations, the rate, and the health of the servers. Event plane's
// loop. core/delivery/docs/README.md describes the design.
//
// Memory, for each source: the window, two batches, and kHeldBytesMax of failing and refused events.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "core/delivery/request_size.h"
#include "service/events/delivery_queue.h"
#include "service/events/pump.h"
#include "service/events/shared_parking.h"
#include "store/commit/committer.h"

namespace ph::relay {

class DeliveryDriver final : public UpstreamOutput {
 public:
  DeliveryDriver(DeliveryOptions options, std::unique_ptr<DeliveryProtocol> protocol, port::KeyedStore& store,
                 commit::Committer& committer, std::vector<port::EventSource*> sources);
  void start() override;
  void finish() override { finishing_ = true; }
  bool drained() const override { return calls_.empty() || !protocol_->reachable(); }
  void stop() override;
  bool settling() const override { return ending_; }
  void hurry(const port::EventSource& source) override;
  UpstreamStatus status() const override;
  std::vector<MetricValue> metrics() const override { return protocol_->metrics(); }
  void add_conditions(const UpstreamStatus& now, Conditions& to) const override;

 private:
  /// A request in flight.
  struct Call {
    size_t server = 0;
    std::vector<std::pair<post::Lane*, post::Post*>> posts;
    post::Request combined;
    size_t bytes = 0;
  };
  using Lanes = std::map<std::string, post::Lane>;  // by destination

  void restore();
  void pump();
  void read_answers();
  void answered(Call& call, post::Answer answer);
  void share_discarded(const Call& call, uint64_t discarded);
  void learn_size(const Call& call, post::Outcome outcome);
  void judge_server(size_t index, post::Lane::Verdict verdict, const post::Answer& answer);
  void find_stuck_queues();
  bool tend_lanes();
  void park(post::Lane& lane);
  bool park(post::Post& post, bool begins, bool blocked);
  bool pull(size_t source, bool blocked, bool room);
  std::vector<bool> rooms();
  void begin(size_t source, post::Batch& batch);
  std::vector<post::Request> parts_of(const post::Batch& batch, const post::Request& request) const;
  port::Task waited(post::Batch& batch);
  void dispatch();
  void dispatch(bool healthy);
  void send(Lanes::iterator lane, post::Post& first, size_t server);

  const DeliveryOptions options_;
  const std::unique_ptr<DeliveryProtocol> protocol_;
  port::Loop& loop_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  const std::vector<port::EventSource*> sources_;
  port::WriteBatch obsolete_;  // removes store entries with the next write
  std::vector<std::unique_ptr<DeliveryQueue>> queues_;
  std::vector<SharedParking> shared_;  // of each queue
  post::LaneContext context_;
  post::RefusedSize refused_size_;
  Lanes lanes_;
  std::map<bool, std::string> last_served_;  // lanes take turns: the healthy ones, and the others
  bool healthy_turn_ = true;
  std::map<uint64_t, Call> calls_;
  std::vector<std::pair<uint64_t, post::Answer>> answers_;  // until the next turn
  uint64_t last_call_ = 0;
  uint64_t last_batch_ = 0;
  Instant rate_allows_at_{};
  Pump pump_{loop_, [this] { pump(); }};
  bool finishing_ = false;
  bool ending_ = false;
  const std::shared_ptr<void> token_ = std::make_shared<bool>();
};

}  // namespace ph::relay
