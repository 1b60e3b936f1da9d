// Requester: sends the requests of the fleet to the receivers of one upstream, and matches their answers
// (core/fleet/docs/requests.md). If a receiver is unavailable, the next one gets the request. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "codec/link/frames.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph::relay {

class Requester {
 public:
  static constexpr Duration kTimeout = 30s;  // for each receiver
  static constexpr size_t kOpenMax = 4096;

  struct Options {
    std::vector<port::Endpoint> receivers;
    port::ConnectOptions connect;
    /// Sends a frame over the link of events. Returns the reason if that is not possible; empty: the frame is sent.
    std::function<std::string(size_t receiver, const link::Ask& ask)> send_on_link;
    /// Returns true if this node refuses the receiver for events, because of its release. Requests then use the second
    /// connection, so the gateway still gets its certificate, and a plan with another receiver or release.
    std::function<bool(size_t receiver)> lacks_link = [](size_t) { return false; };
  };
  Requester(Options options, port::Loop& loop, port::Network& network);
  /// Open requests end as `unavailable`.
  ~Requester();

  /// Sends a request over the link. Pieces of updates use a second connection, so that no ACK waits behind them. `done`
  /// runs once, never inside a call of this class.
  void ask(link::Ask ask, link::OnAnswer done);
  /// Like ask(), but over a new connection with these credentials.
  void ask_alone(link::Ask ask, std::shared_ptr<port::TlsContext> tls, link::OnAnswer done);

  void answered(size_t receiver, link::Answer answer);
  void link_ended(size_t receiver);

 private:
  class SideLink;
  struct Request {
    link::Ask ask;
    link::OnAnswer done;
    std::shared_ptr<port::TlsContext> tls;  // null: the request shares a connection
    size_t receiver = 0;
    size_t attempts = 0;
    bool answered = false;
    std::shared_ptr<SideLink> side;  // null: the link of events
    std::unique_ptr<port::Timer> timer;
  };

  void send(Request request);
  void end_attempt(Request request, link::Answer answer);
  void finish(Request request, link::Answer answer);
  void connection_ended(size_t receiver, const SideLink* side, const std::string& reason);

  const Options options_;
  port::Loop& loop_;
  port::Network& network_;
  std::map<uint64_t, Request> open_;
  std::vector<std::shared_ptr<SideLink>> side_links_;  // by receiver, which closes an idle one
  bool slow_ = false;                                  // a side link has opened, but its answer was late
  uint64_t last_id_ = 0;
  size_t preferred_;
};

}  // namespace ph::relay
