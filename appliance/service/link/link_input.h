// LinkInput: the receiving side of the link as an Input. It owns the server, the intake, the staged batches and the
// rights of peers. Event plane's loop.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/elapsed_clock.h"
#include "port/files.h"
#include "service/events/input.h"
#include "service/events/seen_events.h"
#include "service/link/category_shares.h"
#include "service/link/intake.h"
#include "service/link/link_server.h"
#include "service/link/peers.h"
#include "service/link/staging.h"

namespace ph::relay {

class LinkInput final : public Input {
 public:
  /// The parts that only the link needs.
  struct Parts {
    port::Files& files;
    SeenEvents& seen;
    link::Reports& reports;
    fleet::Registry& gateways;
    LocalInterest* interest = nullptr;      // of this node, for peers that ask
    std::shared_ptr<port::TlsContext> tls;  // of links
    uint64_t incarnation = 0;               // a random number that differs in each run of the event plane
    uint64_t segment_bytes = 0;             // maximum size of a file of a log
    RequestDesk* desk = nullptr;
    port::TallySink* tallies = nullptr;
    CommandSwitch* commands = nullptr;
    const ElapsedClock* clock = nullptr;
    std::vector<FormerRoute> former_routes{};
    Statements* statements = nullptr;
    LetterDebts::LettersWait letters_wait{};
  };
  /// Requires `receiver.link`. Errors: of the store, file.*, net.bad_address.
  static Result<std::unique_ptr<LinkInput>> open(const InputContext& context, const Parts& parts);

  Result<> start() override { return server_->start(); }
  void stop() override { server_->stop(); }
  std::vector<commit::Participant*> participants() override { return {intake_.get(), &staging_->log()}; }
  uint64_t events() const override { return intake_->counters().events; }
  std::map<std::string, IntakeCounters> direct_counters() const override { return intake_->direct_counters(); }
  std::vector<MetricValue> metrics() const override;
  void add_conditions(Conditions& to) const override;

  /// Applies a changed list of peers.
  void set_peers(const settings::Receiver& from);
  Intake& intake() const { return *intake_; }
  const Staging& staging() const { return *staging_; }
  LinkServer& server() const { return *server_; }

 private:
  LinkInput(const SeenEvents& seen, uint32_t peer_categories_max)
      : seen_(seen), peer_categories_max_(peer_categories_max) {}
  Result<> open_intake(const InputContext& context, const Parts& parts);
  Result<> open_staging(const InputContext& context, const Parts& parts);
  Result<> open_server(const InputContext& context, const Parts& parts);

  const SeenEvents& seen_;
  const uint32_t peer_categories_max_;
  std::shared_ptr<Peers> peers_;            // null: links without TLS
  std::unique_ptr<CategoryShares> shares_;  // null: no directory for received files
  CommandSwitch* commands_ = nullptr;
  std::unique_ptr<Intake> intake_;
  std::unique_ptr<Staging> staging_;
  std::unique_ptr<LinkServer> server_;
};

}  // namespace ph::relay
