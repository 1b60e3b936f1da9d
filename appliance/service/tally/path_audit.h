// PathAudit: the part of a node in the audit of whole paths (core/tally/docs/README.md), for one version of its routes.
// It passes changed flows to the outbox of each link and to the auditor. Event plane's loop.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "service/tally/auditor.h"
#include "service/tally/outbox.h"

namespace ph::tally {

class PathAudit final : public port::TallySink {
 public:
  static constexpr Duration kTick = 1s;

  /// The referenced objects outlive the audit.
  struct Parts {
    Books& books;
    port::Loop& loop;
    port::KeyedStore& store;
    commit::Committer& committer;
    std::string node_name;
    std::vector<ConfiguredUpstream> links;  // open() sets `used`
    std::vector<port::EventSource*> sources;
    TargetsOf targets_of;
    uint32_t run = 1;  // random
    SignOf sign_of;
    std::function<std::map<std::string, uint64_t>()> dead_letters;  // on disk, by route
  };
  /// Requires that all sources have their books. Errors: of the store.
  static Result<std::unique_ptr<PathAudit>> open(Parts parts);

  /// Calls `send` each kTick, when the outboxes are up to date.
  void start(std::function<void()> send);
  /// Updates and sends the tallies now.
  void tick();
  /// `done` runs when all records are durable.
  void write(port::Task done) { records_.write(std::move(done)); }
  void stop(port::Task done);

  /// Requires one of the links.
  port::TallySource& outbox(const std::string& upstream);
  Auditor& auditor();

  std::string onward() const override { return onward_; }
  void arrived(const event::Block& block, uint64_t events, Arrival arrival) override {
    auditor_.arrived(block, events, arrival);
  }
  void adopting(const NodeId& sender, const event::Block& block) override;
  bool take(const NodeId& sender, const std::string& name, ByteView bytes, const Permits& permits,
            const IsSender& is_sender) override;

 private:
  explicit PathAudit(Parts parts);
  void open_outboxes();
  void add_adopted(Tally& tally, const IsSender& is_sender);
  void note_unproven(const Tally& tally, const std::string& sender);
  std::optional<Bounds>& adopted_of(const Flow& flow, ByteView sender);
  void note_predecessor(const Tally& first, uint64_t taken);
  void set_exits(const Flow& flow);
  void note_dead_letters();
  void distribute(const Flow& flow);
  void distribute_changes();

  Parts parts_;
  Book& arrivals_;
  Records records_;
  Auditor auditor_;
  std::vector<const Entry*> adopters_;  // the entries with adopted events,
  uint64_t adopted_ = 0;                // when these were so many
  /// By flow and sender: the limit of its adopted events. nullopt: some were adopted since the last tally.
  std::map<std::string, std::optional<Bounds>> adopted_limits_;
  std::deque<Outbox> outboxes_;
  std::string onward_;
  std::map<uint64_t, uint64_t> periods_;  // by upstream: its untraced periods before the first event of a new flow
  std::function<void()> send_;
  std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::tally
