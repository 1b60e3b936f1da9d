// A node that cannot start for now: its disk is absent, full or fails to read, or its store is damaged. The process
// reports the reason in the status document and in the log, and tries the start again, instead of ending.
#pragma once

#include <memory>
#include <string>

#include "core/settings/settings.h"
#include "host/notify.h"
#include "io/loop.h"
#include "io/signals.h"
#include "service/admin/alarms.h"
#include "service/http/server.h"

namespace ph {

/// Returns true if a later start can succeed: after an operator freed space or restored the store, or when the disk can
/// be read again.
bool may_wait(const Error& why);

class WaitingStart {
 public:
  static constexpr Duration kRetry = 1s;

  explicit WaitingStart(const settings::Settings& settings);
  /// Answers at the API's socket and address while the start waits. Errors: net.*.
  Result<> listen();
  /// Waits because of `why`. False: the process is to end.
  bool wait(const Error& why);
  /// Whether it was asked to end meanwhile.
  bool stopping();

 private:
  Result<> listen_for_health_checks();
  std::string status_document() const;

  const settings::Settings& settings_;
  io::IoLoop loop_;
  io::Signals signals_;
  Instant started_;
  bool stopping_ = false;
  bool salvaged_ = false;
  admin::Alarms alarms_;
  http::Router api_routes_, health_routes_;
  std::unique_ptr<http::Server> api_, health_;
  std::unique_ptr<host::Watchdog> watchdog_;
};

}  // namespace ph
