// The HTTP stack over real sockets: a node's API socket, and TLS.
#include "io/api_client.h"

#include <gtest/gtest.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <thread>

#include "io/socket_address.h"
#include "io/tls/pki.h"
#include "io/tls/tls.h"
#include "service/http/client.h"
#include "service/http/server.h"
#include "support/test_files.h"
#include "support/test_network.h"

namespace ph::io {
namespace {

struct ApiClient : testing::Test {
  ApiClient() {
    router.get("/big", [](const http::ExchangePtr& e) { e->respond(200, std::string(5'000'000, 'b')); });
    router.add({"POST", "/echo", http::Role::administrator,
                [](const http::ExchangePtr& e) { e->respond(200, e->caller().name + " " + e->body()); }});
    server = std::make_unique<http::Server>(loop, router, http::trust_local_user);
    EXPECT_TRUE(server->listen(loop, {path, 0}));
  }
  ~ApiClient() override {
    loop.stop();
    if (thread.joinable()) thread.join();
  }
  void start() {
    thread = std::thread([this] { loop.run(); });
  }

  TemporaryDirectory dir;
  const std::string path = dir / "api.sock";
  IoLoop loop;
  http::Router router;
  std::unique_ptr<http::Server> server;
  std::thread thread;
};

TEST_F(ApiClient, gets_responses_of_any_length_and_status) {
  start();
  const auto big = ask_api(path, {.target = "/big"});
  ASSERT_TRUE(big.has_value()) << big.error().to_string();
  EXPECT_EQ(big->body, std::string(5'000'000, 'b'));
  const std::string user = "uid " + std::to_string(::geteuid()) + " ";
  const std::string body(http::kBodyMax, 'p');
  EXPECT_EQ(ask_api(path, {"POST", "/echo", body})->body, user + body);
  EXPECT_EQ(ask_api(path, {"POST", "/echo", body + "x"})->status, 413);
  EXPECT_EQ(ask_api(path, {.target = "/none"})->status, 404);
}

TEST_F(ApiClient, answers_a_client_that_has_ended_its_half) {
  start();
  const int descriptor = connect_local(path).value();
  const std::string request = "GET /big HTTP/1.1\r\n\r\n";
  ASSERT_EQ(::send(descriptor, request.data(), request.size(), MSG_NOSIGNAL), static_cast<ssize_t>(request.size()));
  ::shutdown(descriptor, SHUT_WR);
  size_t size = 0;
  std::string buffer(65536, '\0');
  while (true) {
    const ssize_t got = ::recv(descriptor, buffer.data(), buffer.size(), 0);
    if (got > 0) size += static_cast<size_t>(got);
    if (got == 0) break;
  }
  EXPECT_GT(size, 5'000'000u);
  ::close(descriptor);
}

TEST_F(ApiClient, tells_why_no_node_answers) {
  const auto late = ask_api(path, {}, 50ms);  // the loop does not run
  ASSERT_FALSE(late.has_value());
  EXPECT_EQ(late.error().code, api_errors::timeout);
  EXPECT_NE(late.error().detail.find(path), std::string::npos);
  server.reset();
  EXPECT_EQ(ask_api(path, {}).error().code, api_errors::unreachable);
}

TEST_F(ApiClient, one_user_cannot_hold_all_connections) {
  if (::geteuid() != 0) GTEST_SKIP() << "needs root, to connect as another user";
  const http::ServerOptions limits;
  ASSERT_EQ(::chmod(dir.path().c_str(), 0711), 0);
  ASSERT_EQ(::chmod(path.c_str(), 0666), 0);
  ASSERT_EQ(::seteuid(65534), 0);
  std::vector<int> descriptors;
  for (size_t i = 0; i < limits.connections_of_peer_max + 3; ++i) descriptors.push_back(connect_local(path).value());
  ASSERT_EQ(::seteuid(0), 0);
  PH_EXPECT_SOON(loop, server->connections() == limits.connections_of_peer_max);
  for (size_t i = 0; i < limits.connections_max; ++i) {
    if (const auto one = connect_local(path)) descriptors.push_back(*one);
    bool turned = false;
    loop.post([&] { turned = true; });
    PH_EXPECT_SOON(loop, turned);
  }
  PH_EXPECT_SOON(loop, server->connections() == limits.connections_max);
  for (const int d : descriptors) ::close(d);
  PH_EXPECT_SOON(loop, server->connections() == 0);
}

TEST(HttpOverTls, is_the_same) {
  TemporaryDirectory dir;
  ASSERT_TRUE(pki_init(dir / "ca"));
  ASSERT_TRUE(pki_issue(dir / "ca", {"server", {"localhost"}, {"127.0.0.1"}}));
  const auto context = *port::TlsContext::load({dir / "ca/ca.crt", dir / "ca/server.crt", dir / "ca/server.key"});
  IoLoop loop;
  http::Router router;
  router.add({"GET", "/livez", http::Role::anyone, [](const http::ExchangePtr& e) { e->respond(200, "{}"); }});
  router.get("/secret", [](const http::ExchangePtr& e) { e->respond(200, "{}"); });
  http::Server server(loop, router, http::trust_local_user);
  ASSERT_TRUE(server.listen(loop, {"127.0.0.1", 0}, {.tls = context}));
  http::Client client(loop, loop);
  std::vector<int> statuses;
  for (const char* target : {"/livez", "/secret"})
    client.send({.endpoint = server.local(), .tls = context, .timeout = kTestBound}, {.target = target},
                [&](const Result<http::Response>& r) { statuses.push_back(r ? r->status : 0); });
  PH_EXPECT_SOON(loop, statuses.size() == 2);
  std::ranges::sort(statuses);
  EXPECT_EQ(statuses, (std::vector<int>{200, 401})) << "the trust in local users does not reach the network";
}

}  // namespace
}  // namespace ph::io
