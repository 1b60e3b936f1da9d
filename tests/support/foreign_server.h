// ForeignServer: a model of an HTTP server whose responses a test decides.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "codec/http/parser.h"
#include "port/loop.h"
#include "port/network.h"

namespace ph::test {

class ForeignServer {
 public:
  static constexpr int kClose = 0;     // as a status: the connection ends without a response
  static constexpr int kSilence = -1;  // as a status: the connection stays without a response

  ForeignServer(port::Network& network, const port::Endpoint& at) {
    const auto accept = [this](std::unique_ptr<port::Connection>&& connection) -> port::ConnectionHandler* {
      return sessions_.emplace_back(std::make_unique<Session>(*this, std::move(connection))).get();
    };
    listener_ = network.listen(at, {}, accept).value();
  }

  std::function<http::Response(const http::Request&)> respond = [](const http::Request&) { return http::Response{}; };
  std::vector<http::Request> requests;
  std::string accepted;  // bodies with a status of 200

  /// Sends each further response after `latency`.
  void delay(port::Loop& loop, Duration latency) {
    loop_ = &loop;
    latency_ = latency;
  }
  size_t connections() const { return sessions_.size(); }
  std::vector<std::string> ids() const {
    std::vector<std::string> out;
    out.reserve(requests.size());
    for (const http::Request& r : requests) out.emplace_back(r.fields.single("Idempotency-Key"));
    return out;
  }

 private:
  class Session : public port::ConnectionHandler {
   public:
    Session(ForeignServer& server, std::unique_ptr<port::Connection> connection)
        : server_(server), connection_(std::move(connection)) {}
    void on_open(port::Connection&) override {}
    port::Consumed on_data(port::Connection&, ByteView bytes) override {
      size_t taken = 0;
      for (size_t n = 1; n > 0 && !parser_.complete(); taken += n) n = parser_.parse(bytes.substr(taken)).value();
      if (parser_.complete()) answer(std::exchange(parser_, http::RequestParser(kHeadMax, kBodyMax)).message());
      return {taken, 0};
    }
    void on_close(port::Connection&, const Error&) override { connection_.reset(); }

   private:
    static constexpr size_t kHeadMax = 8192, kBodyMax = 1 << 24;
    void answer(const http::Request& request) {
      server_.requests.push_back(request);
      const http::Response response = server_.respond(request);
      if (response.status == 200) server_.accepted += request.body;
      if (response.status == kClose) connection_ = nullptr;
      if (response.status == kClose || response.status == kSilence) return;
      auto send = [this, text = http::head_text(response, response.body.size()) + response.body] {
        if (connection_) connection_->send_copy(text);
      };
      if (!server_.loop_) return send();
      timer_ = server_.loop_->make_timer();
      timer_->start(server_.latency_, std::move(send));
    }
    ForeignServer& server_;
    std::unique_ptr<port::Connection> connection_;
    std::unique_ptr<port::Timer> timer_;
    http::RequestParser parser_{kHeadMax, kBodyMax};
  };
  port::Loop* loop_ = nullptr;
  Duration latency_{};
  std::vector<std::unique_ptr<Session>> sessions_;
  std::unique_ptr<port::Listener> listener_;
};

}  // namespace ph::test
