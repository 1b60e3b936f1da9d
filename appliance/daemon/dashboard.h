// Dashboard: joins the parts of service/dashboard with a running node, decides which callers may use the API over the
// network, and sends the reports of links. Event plane's loop; destroy it after the loop has stopped.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "daemon/lazy_jobs.h"
#include "node/assembly.h"
#include "service/dashboard/details_api.h"
#include "service/dashboard/links.h"
#include "service/dashboard/login.h"
#include "service/dashboard/streams.h"

namespace ph {
namespace dashboard {
class Recorder;
}

/// Returns a file of the dashboard, compressed with gzip; empty if this build has none. tools/dashboard.cmake generates
/// the definition.
std::string_view dashboard_file(std::string_view path);

class Dashboard {
 public:
  struct Parts {
    const node::Ports& ports;
    const node::Assembly& assembly;
    std::function<admin::Status()> status;
    std::function<void(admin::Status&)> fill_links;  // only routes and upstreams, which cost less
    std::function<link::NodeState()> state;
  };
  explicit Dashboard(Parts parts);
  ~Dashboard();

  /// Stores the history of the charts. Call it before the assembly stops.
  void stop();
  void add_routes(http::Router& router);
  // For http::Server:
  std::optional<http::Response> screen(const http::Request& request, const port::Peer& peer, const http::Route& route);
  void identify(const http::Request& request, const port::Peer& peer, std::function<void(http::Caller)> done);
  bool still_permitted(const http::Exchange& exchange);

 private:
  const settings::Settings& in_use() const { return *parts_.assembly.settings(); }
  port::ClientInspector* inspector() const;
  dashboard::Overview::Parts overview_parts();
  void summarize(std::function<void(std::string)> done);
  dashboard::MachineView machine() const;
  void sample_rates();
  void report_links();
  void record(const admin::Status& status, bool last);
  admin::Status status_of_links() const;

  const Parts parts_;
  LazyJobs hashes_{1024};
  LazyJobs scans_{16};
  dashboard::Login login_;
  dashboard::Overview overview_;
  dashboard::Streams streams_;
  std::vector<std::string> hosts_;
  node::SettingsPtr hosts_of_;
  dashboard::Rates node_rates_;
  dashboard::Rates route_rates_;
  std::unique_ptr<dashboard::Recorder> recorder_;
  node::SettingsPtr recorded_with_;
  std::unique_ptr<port::Timer> rate_timer_;
  std::unique_ptr<port::Timer> report_timer_;
};

}  // namespace ph
