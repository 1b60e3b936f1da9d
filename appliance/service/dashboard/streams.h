// Streams: keeps the open pages up to date with server-sent events. Loop only; destroy it after the loop has stopped.
//
//   GET /api/v5/dashboard/overview   the document of overview.h
//   GET /api/v5/dashboard/stream     overview   this document, at once and then each kInterval
//                                    changed    {"tables": [...]}: regular tables have changed
//                                    end        the credentials of the request are no longer valid
// Each document is complete, so a page that reconnects needs no history. A page that has not read the last document
// does not get the next one.
#pragma once

#include <functional>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "service/dashboard/overview.h"
#include "service/http/router.h"
#include "store/table/table_store.h"

namespace ph::dashboard {

class Streams {
 public:
  static constexpr Duration kInterval = 1s;
  // Further streams get 429, so that the server has connections left for requests.
  static constexpr size_t kStreamsMax = 24;
  static constexpr size_t kOfCallerMax = 16;
  /// Returns true while the credentials of a request are valid.
  using Permitted = std::function<bool(const http::Exchange&)>;

  Streams(port::Loop& loop, Overview& overview, table::TableStore& tables, Permitted permitted);
  void add_routes(http::Router& router);
  /// Keeps the tunnel of an exchange open for as long as its credentials are valid.
  void keep_tunnel(http::ExchangePtr exchange);

 private:
  struct Stream {
    http::ExchangePtr exchange;
    bool unread = false;
    std::set<std::string> changed;  // tables, since the last event
  };
  using StreamPtr = std::shared_ptr<Stream>;
  void open(const http::ExchangePtr& exchange);
  void remove_ended();
  void tick();
  static void send(const StreamPtr& stream, const std::string& document);

  Overview& overview_;
  const Permitted permitted_;
  std::vector<StreamPtr> streams_;
  std::vector<http::ExchangePtr> tunnels_;
  std::unique_ptr<port::Timer> timer_;
  std::shared_ptr<void> watch_;
};

}  // namespace ph::dashboard
