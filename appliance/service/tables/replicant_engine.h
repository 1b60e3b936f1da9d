// ReplicantEngine: the port::TableEngine of a replicant. It sends each call to one core (table_server.h), and its watch
// is a sequence of long polls. Event plane's loop.
//
// Cores keep no state for a replicant, so any core can continue at any call. The engine selects the core that serves
// the fewest other replicants: at the start, after each failed call, and about twice a minute.
#pragma once

#include <memory>
#include <string>

#include "port/loop.h"
#include "port/peers.h"
#include "port/table_engine.h"
#include "service/tables/calls.h"

namespace ph::tables {

class ReplicantEngine final : public port::TableEngine {
 public:
  /// The destructor does not use `peers`.
  ReplicantEngine(port::Loop& loop, port::Peers& peers)
      : loop_(loop), peers_(peers), select_timer_(loop.make_timer()), poll_timer_(loop.make_timer()) {}

  void head(Duration timeout, Done<port::TableHead> done) override;
  void commit(const port::TableTransaction& transaction, Duration timeout, Done<port::TableOutcome> done) override;
  void page(const std::string& from, uint64_t revision, Duration timeout, Done<port::TablePage> done) override;
  void watch(const std::string& history, uint64_t after, OnRevisions deliver) override;
  std::string source() const override { return core_.empty() ? "no core" : "core " + core_; }

 private:
  void ask(const std::string& core, const calls::Request& request, Duration timeout, Done<calls::Answer> done);
  void call(const calls::Request& request, Duration timeout, Done<calls::Answer> done);
  void select(const std::string& except);
  void use(const std::string& core);
  void poll();
  void on_polled(Result<calls::Answer> answer);

  port::Loop& loop_;
  port::Peers& peers_;
  std::string core_;
  size_t loads_missing_ = 0;  // of the running selection
  std::unique_ptr<port::Timer> select_timer_;
  calls::Poll position_;
  OnRevisions deliver_;  // null: no watch
  Duration poll_timeout_{};
  std::unique_ptr<port::Timer> poll_timer_;
  std::shared_ptr<void> poll_;  // token of the only poll whose answer counts
  std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::tables
