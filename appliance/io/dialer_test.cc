// Outgoing connections: names with several addresses, slow name servers, and proxies.
#include "io/dialer.h"

#include <arpa/inet.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>

#include <thread>

#include "io/descriptor.h"
#include "support/test_network.h"

namespace ph::io {
namespace {

/// A listener with a full backlog. The kernel drops further SYN packets until open() is called.
class FullListener {
 public:
  FullListener()
      : listener_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)),
        filler_(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    PH_ASSERT(listener_.get() >= 0 && filler_.get() >= 0, "the test has descriptors");
    sockaddr_in at{.sin_family = AF_INET, .sin_port = 0, .sin_addr = {htonl(INADDR_LOOPBACK + 1)}, .sin_zero = {}};
    auto* const address = reinterpret_cast<sockaddr*>(&at);
    socklen_t size = sizeof at;
    EXPECT_EQ(::bind(listener_.get(), address, size), 0);
    EXPECT_EQ(::listen(listener_.get(), 0), 0);
    EXPECT_EQ(::getsockname(listener_.get(), address, &size), 0);
    EXPECT_EQ(::connect(filler_.get(), address, size), 0);
    port = ntohs(at.sin_port);
  }
  void open() { EXPECT_EQ(::listen(listener_.get(), 16), 0); }
  uint16_t port = 0;  // of 127.0.0.2

 private:
  Descriptor listener_;
  Descriptor filler_;
};

void resolve_to(IoLoop& loop, const std::vector<std::string>& hosts, Duration delay = {}) {
  loop.state().resolver->replace_lookup([hosts, delay](const std::string&) -> Result<Addresses> {
    std::this_thread::sleep_for(delay);
    Addresses out;
    for (const std::string& host : hosts) out.push_back(boost::asio::ip::make_address(host));
    return out;
  });
}

TEST(Dialer, the_lookup_of_a_name_does_not_use_the_connect_timeout) {
  IoLoop loop;
  const Server server(loop);
  resolve_to(loop, {"127.0.0.1"}, 1200ms);
  Recorder client;
  client.connection = loop.connect({"slow.example", server.at().port}, {}, client);
  PH_EXPECT_SOON(loop, client.opened || client.closed);
  EXPECT_TRUE(client.opened);
}

TEST(Dialer, uses_the_last_known_address_until_a_server_denies_the_name) {
  IoLoop loop;
  const Server server(loop);
  const auto expect_opens = [&](bool opens) {
    Recorder client;
    client.connection = loop.connect({"known.example", server.at().port}, {}, client);
    PH_EXPECT_SOON(loop, client.opened || client.closed);
    EXPECT_EQ(client.opened, opens);
  };
  const auto fail_with = [&loop](int os_error) {
    loop.state().resolver->replace_lookup([os_error](const std::string& host) -> Result<Addresses> {
      return fail(port::net_errors::name, host, os_error);
    });
  };
  resolve_to(loop, {"127.0.0.1"});
  expect_opens(true);
  fail_with(EAGAIN);
  expect_opens(true);
  fail_with(0);
  expect_opens(false);
  fail_with(EAGAIN);
  expect_opens(false);
}

TEST(Dialer, a_later_address_wins_while_an_earlier_one_is_silent) {
  IoLoop loop;
  const FullListener silent;
  const Server server(loop, {}, {}, {"127.0.0.3", silent.port});
  resolve_to(loop, {"127.0.0.2", "127.0.0.4", "127.0.0.3"});
  Recorder client;
  client.connection = loop.connect({"three.example", silent.port}, {.connect_timeout = 60s}, client);
  PH_EXPECT_SOON(loop, client.opened);
  EXPECT_EQ(client.connection->peer().address, server.at().to_string());
}

TEST(Dialer, an_earlier_attempt_stays_open_while_later_ones_fail) {
  IoLoop loop;
  FullListener late;
  resolve_to(loop, {"127.0.0.2", "127.0.0.4", "127.0.0.5"});
  Recorder client;
  client.connection = loop.connect({"three.example", late.port}, {.connect_timeout = 60s}, client);
  loop.run_until([] { return false; }, 2 * Dialer::kAttemptDelay);
  late.open();  // the kernel repeats the SYN after a second
  PH_EXPECT_SOON(loop, client.opened || client.closed);
  EXPECT_TRUE(client.opened);
}

TEST(Dialer, a_proxy_gets_the_name_and_passes_the_bytes_behind_its_response) {
  IoLoop loop;
  Server proxy(loop);
  Recorder client;
  client.connection = loop.connect({"far.invalid", 443}, {.proxy = port::Proxy{proxy.at(), "Basic eA=="}}, client);
  PH_EXPECT_SOON(loop, !proxy.clients.empty() && proxy.clients[0]->data.ends_with("\r\n\r\n"));
  EXPECT_EQ(proxy.clients[0]->data,
            "CONNECT far.invalid:443 HTTP/1.1\r\nHost: far.invalid:443\r\nProxy-Authorization: Basic eA==\r\n\r\n");
  proxy.clients[0]->connection->send_copy("HTTP/1.0 200 Connection established\r\n\r");
  loop.run_until([] { return false; }, 20ms);
  EXPECT_FALSE(client.opened);
  proxy.clients[0]->connection->send_copy("\nhello");
  PH_EXPECT_SOON(loop, client.data == "hello");
  EXPECT_EQ(client.connection->peer().address, "far.invalid:443");
}

TEST(Dialer, the_cause_of_a_failure_names_the_proxy) {
  const std::pair<std::string, std::string> cases[] = {
      {"HTTP/1.1 407 Proxy Authentication Required\r\nA: b\r\n\r\n", "CONNECT refused: 407 Proxy Authentication"},
      {"SSH-2.0-OpenSSH\r\n", "is not HTTP"},
      {"HTTP/1.1 200 " + std::string(Dialer::kProxyHeadMax, 'x'), "is not HTTP"},
      {"", "no answer to CONNECT"}};
  for (const auto& [response, cause] : cases) {
    IoLoop loop;
    if (response.empty()) loop.set_handshake_timeout(50ms);
    const Server proxy(loop, {}, [&text = response](Recorder& r) {
      r.at_open = [&text](port::Connection& connection) { connection.send_copy(text); };
    });
    Recorder client;
    client.connection = loop.connect({"far.invalid", 443}, {.proxy = port::Proxy{proxy.at(), ""}}, client);
    PH_EXPECT_SOON(loop, client.closed.has_value());
    EXPECT_THAT(port::connection_cause(client.closed.value_or(Error{})),
                testing::AllOf(testing::StartsWith("proxy " + proxy.at().to_string()), testing::HasSubstr(cause)));
  }
}

}  // namespace
}  // namespace ph::io
