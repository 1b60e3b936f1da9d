// PathProbe: the second step of `config check --connect`. An open connection may end at a captive portal, or lead over
// a path that drops large packets. So it sends more than a packet's worth of bytes that make no server store anything.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "codec/http/parser.h"
#include "core/settings/upstream.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph {

class PathProbe {
 public:
  static constexpr Duration kTimeout = 8s;
  using Done = std::function<void(const std::string& fault)>;  // empty: the path works

  /// `address` is one of the upstream. `done` may run several times; the first one counts.
  PathProbe(port::Loop& loop, const settings::Upstream& upstream, const std::string& address, const std::string& node,
            Done done);

  void start(port::Connection& connection);
  bool started() const { return connection_ != nullptr; }
  bool met_portal() const { return met_portal_; }
  /// Returns the number of bytes that it has consumed.
  size_t on_data(ByteView bytes);
  void on_close(const Error& why);

 private:
  void look();
  void judge(const http::Response& response);

  port::Loop& loop_;
  bool is_bucket_ = false;
  bool expects_page_ = false;
  bool expects_redirect_ = true;
  bool met_portal_ = false;
  std::string bytes_;
  std::string empty_post_;   // can trigger a webhook, so it is only sent to confirm a portal
  bool is_request_ = false;  // of HTTP, which must get a response
  Done done_;
  http::ResponseParser parser_;
  std::unique_ptr<port::Timer> timer_;
  port::Connection* connection_ = nullptr;
  Instant give_up_{};
};

}  // namespace ph
