// A web server for the tests of downloads.
#pragma once

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <atomic>
#include <functional>
#include <string>
#include <thread>
#include <vector>

#include "host/helper/descriptor.h"

namespace ph::update {

/// A web server on loopback that closes each connection after `part` bytes of the body.
class UpdateServer {
 public:
  UpdateServer(std::string body, size_t part, bool ranges, std::function<void(size_t begin)> on_request = {})
      : body_(std::move(body)), part_(part), ranges_(ranges), on_request_(std::move(on_request)) {
    listener_ = host::Descriptor(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    sockaddr_in address{.sin_family = AF_INET, .sin_port = 0, .sin_addr = {htonl(INADDR_LOOPBACK)}, .sin_zero = {}};
    socklen_t size = sizeof(address);
    EXPECT_EQ(::bind(listener_.get(), reinterpret_cast<sockaddr*>(&address), size), 0);
    EXPECT_EQ(::listen(listener_.get(), 4), 0);
    EXPECT_EQ(::getsockname(listener_.get(), reinterpret_cast<sockaddr*>(&address), &size), 0);
    port_ = ntohs(address.sin_port);
    thread_ = std::thread([this] { serve(); });
  }
  ~UpdateServer() {
    ::shutdown(listener_.get(), SHUT_RDWR);
    thread_.join();
  }
  std::string address() const { return "http://127.0.0.1:" + std::to_string(port_) + "/x.update"; }
  const std::vector<size_t>& begins() const { return begins_; }
  size_t sent() const { return sent_; }

 private:
  void serve() {
    for (;;) {
      const host::Descriptor connection(::accept(listener_.get(), nullptr, nullptr));
      if (!connection.open()) return;
      std::string request;
      char piece[1024];
      while (!request.contains("\r\n\r\n")) {
        const ssize_t count = ::recv(connection.get(), piece, sizeof(piece), 0);
        if (count <= 0) break;
        request.append(piece, static_cast<size_t>(count));
      }
      const size_t range = request.find("Range: bytes=");
      const bool partial = ranges_ && range != std::string::npos;
      const size_t begin = partial ? std::stoul(request.substr(range + 13)) : 0;
      const size_t last = partial ? std::strtoul(&request[request.find('-', range) + 1], nullptr, 10) : 0;
      const size_t end = last > 0 ? std::min(last + 1, body_.size()) : body_.size();
      begins_.push_back(begin);
      if (on_request_) on_request_(begin);
      std::string answer = partial ? "HTTP/1.1 206 Partial Content\r\n" : "HTTP/1.1 200 OK\r\n";
      if (partial)
        answer += "Content-Range: bytes " + std::to_string(begin) + "-" + std::to_string(end - 1) + "/" +
                  std::to_string(body_.size()) + "\r\n";
      answer += "Connection: close\r\nContent-Length: " + std::to_string(end - begin) + "\r\n\r\n";
      answer += body_.substr(begin, std::min(end - begin, ranges_ ? part_ : part_ * begins_.size()));
      sent_ += answer.size();
      for (size_t at = 0; at < answer.size();) {
        const ssize_t count = ::send(connection.get(), answer.data() + at, answer.size() - at, MSG_NOSIGNAL);
        if (count <= 0) break;
        at += static_cast<size_t>(count);
      }
    }
  }

  std::string body_;
  size_t part_;
  bool ranges_;
  std::function<void(size_t begin)> on_request_;
  std::atomic<size_t> sent_ = 0;
  uint16_t port_ = 0;
  host::Descriptor listener_;
  std::vector<size_t> begins_;
  std::thread thread_;
};

}  // namespace ph::update
