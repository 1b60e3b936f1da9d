#include "host/update/source.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <thread>

#include "host/update/feed.h"
#include "io/clock.h"
#include "support/test_machine.h"

namespace ph::update {
namespace {

/// A web server on loopback that closes each connection after `part` bytes of the body.
class BrokenServer {
 public:
  BrokenServer(std::string body, size_t part, bool ranges) : body_(std::move(body)), part_(part), ranges_(ranges) {
    listener_ = host::Descriptor(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    sockaddr_in address{.sin_family = AF_INET, .sin_port = 0, .sin_addr = {htonl(INADDR_LOOPBACK)}, .sin_zero = {}};
    socklen_t size = sizeof(address);
    EXPECT_EQ(::bind(listener_.get(), reinterpret_cast<sockaddr*>(&address), size), 0);
    EXPECT_EQ(::listen(listener_.get(), 4), 0);
    EXPECT_EQ(::getsockname(listener_.get(), reinterpret_cast<sockaddr*>(&address), &size), 0);
    port_ = ntohs(address.sin_port);
    thread_ = std::thread([this] { serve(); });
  }
  ~BrokenServer() {
    ::shutdown(listener_.get(), SHUT_RDWR);
    thread_.join();
  }
  std::string address() const { return "http://127.0.0.1:" + std::to_string(port_) + "/x.update"; }
  const std::vector<size_t>& begins() const { return begins_; }

 private:
  void serve() {
    for (;;) {
      const host::Descriptor connection(::accept(listener_.get(), nullptr, nullptr));
      if (!connection.open()) return;
      std::string request;
      char piece[1024];
      while (request.find("\r\n\r\n") == std::string::npos) {
        const ssize_t count = ::recv(connection.get(), piece, sizeof(piece), 0);
        if (count <= 0) break;
        request.append(piece, static_cast<size_t>(count));
      }
      const size_t range = request.find("Range: bytes=");
      const size_t begin = ranges_ && range != std::string::npos ? std::stoul(request.substr(range + 13)) : 0;
      begins_.push_back(begin);
      std::string answer = begin == 0 ? "HTTP/1.1 200 OK\r\n" : "HTTP/1.1 206 Partial Content\r\n";
      if (begin > 0)
        answer += "Content-Range: bytes " + std::to_string(begin) + "-" + std::to_string(body_.size() - 1) + "/" +
                  std::to_string(body_.size()) + "\r\n";
      answer += "Content-Length: " + std::to_string(body_.size() - begin) + "\r\n\r\n";
      answer += body_.substr(begin, ranges_ ? part_ : part_ * begins_.size());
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
  uint16_t port_ = 0;
  host::Descriptor listener_;
  std::vector<size_t> begins_;
  std::thread thread_;
};

std::string read_all(UpdateSource& source) {
  std::string out, piece(30'000, '\0');
  for (;;) {
    const auto count = source.read(piece);
    EXPECT_TRUE(count) << count.error().to_string();
    if (!count || *count == 0) return out;
    out.append(piece, 0, *count);
  }
}

TEST(Download, continues_where_the_connection_ended) {
  const std::string body = noise(500'000, 1);
  BrokenServer server(body, 300'000, true);
  const auto source = UpdateSource::open(server.address());
  EXPECT_TRUE(read_all(**source) == body);
  EXPECT_EQ(server.begins(), (std::vector<size_t>{0, 300'000}));
}

TEST(Download, works_with_a_server_that_has_no_ranges) {
  const std::string body = noise(500'000, 1);
  BrokenServer server(body, 200'000, false);
  const auto source = UpdateSource::open(server.address());
  EXPECT_TRUE(read_all(**source) == body);
}

TEST(Download, does_not_transfer_what_is_skipped) {
  const std::string body = noise(500'000, 1);
  BrokenServer server(body, 500'000, true);
  const auto source = UpdateSource::open(server.address());
  std::string start(1000, '\0');
  ASSERT_TRUE((*source)->read(start));
  ASSERT_TRUE((*source)->skip(400'000));
  EXPECT_TRUE(read_all(**source) == body.substr(401'000));
  EXPECT_EQ(server.begins(), (std::vector<size_t>{0, 401'000}));
}

TEST(Download, fails_at_once_without_a_server) {
  std::string piece(10, '\0');
  const auto source = UpdateSource::open("http://127.0.0.1:9/x.update");
  EXPECT_EQ((*source)->read(piece).error().code, source_errors::failed);
}

TEST(Download, takes_proxy_and_certificates_from_the_settings) {
  const io::TemporaryDirectory files;
  ::setenv("PH_TEST_PROXY", "own", 1);
  io::write_file(files / "x", "# written by posthouse\nhttps_proxy=http://proxy:3128\nPH_TEST_PROXY=other\n\n=x\n");
  const std::vector<std::string> variables = download_environment(files / "x");
  const auto count = [&](const char* text) { return std::count(variables.begin(), variables.end(), text); };
  EXPECT_EQ(count("https_proxy=http://proxy:3128"), 1);
  EXPECT_EQ(count("PH_TEST_PROXY=own"), 1);
  EXPECT_EQ(count("PH_TEST_PROXY=other") + count("=x") + count("") + count("# written by posthouse"), 0);
}

TEST(Feed, keeps_the_rate) {
  const io::TemporaryDirectory files;
  io::write_file(files / "x", noise(300'000, 1));
  const auto source = UpdateSource::open(files / "x");
  const Instant begin = io::steady_now();
  const auto feed = Feed::start("header", source->get(), 1'000'000);
  ASSERT_TRUE(feed);
  std::string got, piece(10'000, '\0');
  for (ssize_t count = 0; (count = ::read((*feed)->descriptor(), piece.data(), piece.size())) > 0;)
    got.append(piece, 0, static_cast<size_t>(count));
  EXPECT_TRUE(got == "header" + noise(300'000, 1));
  EXPECT_GE(io::steady_now() - begin, 290ms);
  EXPECT_TRUE((*feed)->finish());
}

}  // namespace
}  // namespace ph::update
