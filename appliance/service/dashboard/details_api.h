// Paths of the HTTP API that show details of one node.
//
//   GET /api/v5/logs                                     the last lines of the log
//   GET /api/v5/clients/<clientid>/inflight_messages     the first ones; only administrators see payloads
//   GET /api/v5/clients/<clientid>/mqueue_messages
//   GET /api/v5/machine                                  disks and certificates; of an appliance also slots and updates
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "port/client_inspector.h"
#include "port/files.h"
#include "service/http/router.h"

namespace ph::dashboard {

struct MachineView {
  struct Version {
    std::string version;  // empty: the slot is empty
    std::string state;
    std::string changed_at;  // of an update
    bool running = false;    // of a slot
  };
  bool appliance = false;
  std::string version;
  std::map<std::string, port::DiskSpace> disks;  // by directory
  std::map<std::string, WallTime> certificates;  // their ends, by file
  std::vector<Version> slots;
  std::vector<Version> updates;  // newest first
};

void add_log_route(http::Router& router);
/// `inspector` returns null while the node has no broker.
void add_queue_routes(http::Router& router, const std::function<port::ClientInspector*()>& inspector);
void add_machine_route(http::Router& router, std::function<MachineView()> view);

}  // namespace ph::dashboard
