// Probes: the requests with which an operator looks at a running node: log level, packets of a client, events of a
// route, and the self-test. Event plane's loop.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "node/assembly.h"
#include "service/admin/log_level_api.h"
#include "service/admin/self_test_report.h"
#include "service/admin/tap_api.h"
#include "service/admin/trace_api.h"

namespace ph {

class PortalCheck;

/// Sends marked events over all routes (service/link/docs/self_test.md).
class SelfTests {
 public:
  /// Returns why a target accepts no events; empty: unknown.
  using Cause = std::function<std::string(const std::string& target)>;

  SelfTests(port::Loop& loop, port::Network& network, const node::Assembly& assembly, Cause cause);
  ~SelfTests();
  void run(const http::ExchangePtr& exchange);

 private:
  /// One test of all routes. It responds when the last path is tested.
  struct Run {
    http::ExchangePtr exchange;
    Duration timeout{};
    std::vector<admin::SelfTestRow> rows;
    size_t missing = 0;
    Instant began{};
  };
  using RunPtr = std::shared_ptr<Run>;
  void test_paths(const RunPtr& run);
  void test_path(const RunPtr& run, admin::SelfTestRow& row);
  void look_for_portal(const RunPtr& run, const settings::Upstream& upstream);
  std::string local_fault(const std::string& route) const;
  std::string fault_of(const admin::SelfTestRow& row, const relay::SelfTestSource::Outcome& outcome,
                       Duration timeout) const;
  static void end_path(const RunPtr& run);

  port::Loop& loop_;
  port::Network& network_;
  const node::Assembly& assembly_;
  const Cause cause_;
  std::weak_ptr<Run> running_;
  std::vector<std::unique_ptr<PortalCheck>> portal_checks_;  // of the latest test
};

class Probes {
 public:
  Probes(port::Loop& loop, port::Network& network, const node::Assembly& assembly, LogLevel configured,
         SelfTests::Cause cause);
  void add_routes(http::Router& router);
  /// The configuration has another log level.
  void set_log_level(LogLevel level) { log_level_.configure(level); }

 private:
  admin::LogLevelApi log_level_;
  admin::TraceApi traces_;
  admin::TapApi taps_;
  SelfTests self_tests_;
  std::shared_ptr<void> watch_;
};

}  // namespace ph
