// AuditApi: serves the path audit, and fetches the views of the other members of a cluster: for each request, and for
// the alarms while the flows change. Event plane's loop.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "port/loop.h"
#include "service/admin/api_forwarder.h"

namespace ph::tally {

class PathAudit;

class AuditApi {
 public:
  static constexpr Duration kFetchInterval = 10s;
  static constexpr int kFetchesAfterChange = 6;  // another member may get its tally later

  /// `audit` returns null while the settings change. Destroy this object after the loop has stopped.
  AuditApi(port::Loop& loop, http::Router& router, const admin::ApiForwarder& forwarder,
           std::function<PathAudit*()> audit);

  std::string metrics() const;
  /// Returns the number of alarms that have ended. An empty `about` means all.
  size_t resolve(std::string_view code, const std::string& about) const;

 private:
  void fetch_members(std::function<void()> done);
  void fetch_if_changed();
  void serve_rows(const http::ExchangePtr& exchange);
  void serve_views(const http::ExchangePtr& exchange) const;

  const admin::ApiForwarder& forwarder_;
  const std::function<PathAudit*()> audit_;
  std::unique_ptr<port::Timer> timer_;
  std::vector<std::function<void()>> waiting_;  // for the fetch that is under way
  std::vector<std::string> unreachable_;
  int fetches_left_ = 0;
};

}  // namespace ph::tally
