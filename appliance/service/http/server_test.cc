#include "service/http/server.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "codec/http/parser.h"
#include "service/http/client.h"
#include "support/memory_network.h"

namespace ph::http {
namespace {

using testing::HasSubstr;
using testing::StartsWith;

/// A client that sends the bytes of a test.
struct RawPeer final : port::ConnectionHandler {
  void on_open(port::Connection&) override {}
  port::Consumed on_data(port::Connection&, ByteView bytes) override {
    data += bytes;
    return {bytes.size(), 0};
  }
  void on_close(port::Connection&, const Error&) override { closed = true; }
  size_t count(ByteView text) const {
    size_t n = 0;
    for (size_t at = data.find(text); at != data.npos; at = data.find(text, at + 1)) ++n;
    return n;
  }
  std::unique_ptr<port::Connection> connection;
  std::string data;
  bool closed = false;
};

struct HttpServer : testing::Test {
  void SetUp() override {
    router.get("/hello", [](const ExchangePtr& e) { e->respond(200, "hello " + e->caller().name); });
    router.add({"POST",
                "/echo/{name}",
                Role::administrator,
                [](const ExchangePtr& e) { e->respond(201, e->parameter("name") + "=" + e->body()); },
                {.query = {{"x", "string", ""}}}});
    router.get("/late", [this](const ExchangePtr& e) { late.push_back(e); });
    router.get("/forgets", [](const ExchangePtr&) {});
    router.get("/stream", [this](const ExchangePtr& e) {
      e->begin("text/event-stream");
      late.push_back(e);
    });
    router.add({"GET", "/public", Role::anyone, [](const ExchangePtr& e) { e->respond(204, ""); }});
    start({});
  }
  void start(const ServerOptions& options) {
    server.reset();
    server = std::make_unique<Server>(
        loop, router,
        [this](const Request& request, const port::Peer&, std::function<void(Caller)> done) {
          const ByteView key = request.fields.single("authorization");
          Caller caller{key == "root"  ? Role::administrator
                        : key == "eve" ? Role::viewer
                                       : Role::anyone,
                        std::string(key)};
          if (slow_login)
            loop.post([caller, done = std::move(done)] { done(caller); });
          else
            done(caller);
        },
        options);
    ASSERT_TRUE(server->listen(network, at));
  }
  std::unique_ptr<RawPeer> connect() {
    auto peer = std::make_unique<RawPeer>();
    peer->connection = network.connect(at, {}, *peer);
    loop.run_posted();
    return peer;
  }
  /// Sends bytes, and returns the peer after all that happens at once.
  std::unique_ptr<RawPeer> send(std::string_view bytes) {
    auto peer = connect();
    peer->connection->send_copy(bytes);
    loop.run_posted();
    return peer;
  }
  static std::string get(std::string_view path, std::string_view more = "Authorization: root\r\n") {
    return "GET " + std::string(path) + " HTTP/1.1\r\nHost: x\r\n" + std::string(more) + "\r\n";
  }

  const port::Endpoint at{"gw", 8080};
  test::ManualLoop loop;
  test::MemoryFabric fabric;
  test::MemoryNetwork network{fabric, loop};
  Router router;
  std::vector<ExchangePtr> late;
  bool slow_login = false;
  std::unique_ptr<Server> server;
};

TEST_F(HttpServer, answers_requests_in_order_on_one_connection) {
  for (const bool slow : {false, true}) {
    slow_login = slow;
    for (const size_t piece : {size_t{1}, size_t{1000}}) {
      fabric.chunk_max = piece;
      const auto peer =
          send(get("/hello") + "POST /echo/a%2Fb?x HTTP/1.1\r\nAuthorization: root\r\nContent-Length: 4\r\n\r\nbody" +
               get("/public", "") + get("/hello", "Authorization: eve\r\nConnection: close\r\n"));
      EXPECT_EQ(peer->count("HTTP/1.1 "), 4u) << peer->data;
      EXPECT_THAT(peer->data, StartsWith("HTTP/1.1 200 OK\r\n"));
      EXPECT_THAT(peer->data, HasSubstr("a/b=body"));
      EXPECT_TRUE(peer->data.ends_with("hello eve")) << peer->data;
      EXPECT_TRUE(peer->closed);
    }
  }
}

TEST_F(HttpServer, asks_for_a_role_before_it_reads_a_body) {
  const std::string post = "POST /echo/x HTTP/1.1\r\nContent-Length: 500000\r\n";
  for (const bool slow : {false, true}) {
    slow_login = slow;
    const auto unknown = send(post + "\r\n");
    EXPECT_THAT(unknown->data, StartsWith("HTTP/1.1 401 "));
    EXPECT_THAT(unknown->data, HasSubstr("WWW-Authenticate: "));
    EXPECT_TRUE(unknown->closed);
    EXPECT_EQ(server->counters().refused_callers, slow ? 3u : 1u);
    const auto viewer = send(post + "Authorization: eve\r\n\r\n");
    EXPECT_THAT(viewer->data, StartsWith("HTTP/1.1 403 "));
    const auto patient = send(post + "Authorization: root\r\nExpect: 100-continue\r\n\r\n");
    EXPECT_EQ(patient->data, "HTTP/1.1 100 Continue\r\n\r\n");
    patient->connection->send_copy(std::string(500000, 'x'));
    loop.run_posted();
    EXPECT_THAT(patient->data, HasSubstr("HTTP/1.1 201 "));
    EXPECT_FALSE(patient->closed);
  }
}

TEST_F(HttpServer, refuses_with_the_status_that_says_why) {
  const std::string post = "POST /echo/x HTTP/1.1\r\nAuthorization: root\r\n";
  const std::pair<std::string, std::string> cases[] = {
      {get("/none"), "404"},
      {"DELETE /hello HTTP/1.1\r\n\r\n", "405"},
      {get("/hello?a=%"), "400"},
      {get("/hello?a=b"), "400"},
      {get("/%zz"), "404"},
      {"\x10\x10 hello\r\n\r\n", "400"},
      {get("/" + std::string(40'000, 'x')), "431"},
      {post + "Content-Length: 2000000\r\n\r\n", "413"},
      {post + "Transfer-Encoding: chunked\r\n\r\n200000\r\n" + std::string(0x1FFFFF, 'x'), "413"},
  };
  for (const auto& [text, status] : cases)
    EXPECT_THAT(send(text)->data, StartsWith("HTTP/1.1 " + status + " ")) << text.substr(0, 100);
  EXPECT_THAT(send("PUT /hello HTTP/1.1\r\n\r\n")->data, HasSubstr("Allow: GET\r\n"));
  const auto goes_on = send(get("/none") + get("/hello"));
  EXPECT_THAT(goes_on->data, HasSubstr("hello root"));
  EXPECT_TRUE(send("HEAD /hello HTTP/1.1\r\nAuthorization: root\r\n\r\n")->data.ends_with("\r\n\r\n"));
}

TEST_F(HttpServer, a_request_always_gets_a_response) {
  EXPECT_THAT(send(get("/forgets"))->data, StartsWith("HTTP/1.1 500 "));
  const auto waits = send(get("/late") + get("/hello"));
  EXPECT_EQ(waits->data, "");
  loop.advance(5min);
  EXPECT_THAT(waits->data, StartsWith("HTTP/1.1 504 "));
  EXPECT_THAT(waits->data, HasSubstr("hello root")) << "the next request is handled";
  late.at(0)->respond(200, "too late");
  loop.run_posted();
  EXPECT_EQ(waits->count("too late"), 0u);
}

TEST_F(HttpServer, a_late_result_is_not_the_response_to_the_next_request) {
  const auto waits = send(get("/late") + get("/late"));
  loop.advance(3min);
  ASSERT_EQ(late.size(), 2u);
  late[0]->respond(200, "first result");
  late[1]->respond(200, "second result");
  loop.run_posted();
  EXPECT_EQ(waits->count("first result"), 0u);
  EXPECT_EQ(waits->count("second result"), 1u);
}

TEST_F(HttpServer, closes_clients_that_send_or_read_nothing) {
  const auto silent = connect();
  const auto half = send("GET / HT");
  const auto idle = send(get("/hello"));
  EXPECT_EQ(server->connections(), 3u);
  loop.advance(11s);
  EXPECT_TRUE(silent->closed && half->closed && idle->closed);
  const auto deaf = connect();
  deaf->connection->pause_reading(true);
  deaf->connection->send_copy("POST /echo/x HTTP/1.1\r\nAuthorization: root\r\nContent-Length: 500000\r\n\r\n" +
                              std::string(500000, 'x'));
  loop.advance(20s);
  EXPECT_EQ(server->connections(), 1u) << "a slow client has more time for a long response";
  loop.advance(1min);
  EXPECT_EQ(server->connections(), 0u);
}

TEST_F(HttpServer, has_places_for_others_when_one_peer_takes_all_it_can) {
  start({.connections_max = 5, .connections_of_peer_max = 3});
  std::vector<std::unique_ptr<RawPeer>> peers;
  for (int i = 0; i < 5; ++i) peers.push_back(connect());
  EXPECT_EQ(server->connections(), 3u);
  EXPECT_EQ(server->counters().refused_connections, 2u);
  fabric.client_address = "10.0.0.2";
  for (int i = 0; i < 3; ++i) peers.push_back(connect());
  EXPECT_EQ(server->connections(), 5u);
  peers.clear();
  loop.run_posted();
  EXPECT_EQ(server->connections(), 0u);
  EXPECT_THAT(send(get("/hello"))->data, HasSubstr("hello root"));
}

TEST_F(HttpServer, limits_the_requests_of_each_peer) {
  start({.requests_a_second = 3});
  std::string requests;
  for (int i = 0; i < 5; ++i) requests += get("/hello");
  const auto peer = send(requests);
  EXPECT_EQ(peer->count("hello root"), 3u) << peer->data;
  EXPECT_EQ(peer->count("HTTP/1.1 429 "), 2u);
  EXPECT_EQ(peer->count("Retry-After: 1\r\n"), 2u);
  EXPECT_EQ(server->counters().limited_requests, 2u);
  EXPECT_EQ(send(get("/hello"))->count("hello root"), 0u) << "a new connection does not help";
  fabric.client_address = "10.0.0.2";
  EXPECT_EQ(send(get("/hello"))->count("hello root"), 1u) << "another peer";
  fabric.client_address = "127.0.0.1";
  loop.advance(2s);
  EXPECT_EQ(send(get("/hello"))->count("hello root"), 1u);
}

TEST_F(HttpServer, ends_a_connection_after_its_last_request) {
  start({.requests_max = 3});
  const auto peer = send(get("/hello") + get("/hello") + get("/hello") + get("/hello"));
  EXPECT_EQ(peer->count("hello root"), 3u);
  EXPECT_EQ(peer->count("Connection: close"), 1u);
  EXPECT_TRUE(peer->closed);
}

TEST_F(HttpServer, streams_for_as_long_as_the_client_reads) {
  const auto peer = send(get("/stream") + get("/hello"));
  EXPECT_THAT(peer->data, HasSubstr("Transfer-Encoding: chunked\r\n"));
  EXPECT_TRUE(late.at(0)->write(event_text("alarm", "disk_full")));
  loop.advance(1h);
  EXPECT_TRUE(peer->data.ends_with("event: alarm\ndata: disk_full\n\n\r\n")) << peer->data;
  late.clear();
  loop.run_posted();
  EXPECT_THAT(peer->data, HasSubstr("0\r\n\r\nHTTP/1.1 200 OK")) << "the next request is handled";

  const auto deaf = send(get("/stream"));
  deaf->connection->pause_reading(true);
  bool drained = false;
  late.at(0)->when_drained([&] { drained = true; });
  loop.run_posted();
  EXPECT_TRUE(drained);
  size_t parts = 0;
  while (late.at(0)->write(std::string(10'000, 'x'))) {
    loop.run_posted();
    ASSERT_LT(++parts * 10'000, 2 * kStreamUnsentMax);
  }
  loop.advance(1ms);
  EXPECT_EQ(server->connections(), 1u);
  late.clear();

  auto gone = send(get("/stream"));
  gone.reset();
  loop.run_posted();
  EXPECT_FALSE(late.at(0)->write("x"));
}

TEST_F(HttpServer, streams_to_old_clients_until_the_end_of_the_connection) {
  const auto peer = send("GET /stream HTTP/1.0\r\nAuthorization: root\r\n\r\n");
  late.at(0)->write("part");
  late.clear();
  loop.run_posted();
  EXPECT_TRUE(peer->data.ends_with("\r\n\r\npart")) << peer->data;
  EXPECT_TRUE(peer->closed);
}

TEST_F(HttpServer, may_go_while_handlers_are_at_work) {
  const auto peer = send(get("/late"));
  const auto stream = send(get("/stream"));
  server.reset();
  for (const ExchangePtr& e : late) EXPECT_FALSE(e->write("x"));
  late.at(0)->respond(200, "x");
  late.clear();
  loop.run_posted();
  EXPECT_TRUE(peer->closed && stream->closed);
  EXPECT_EQ(peer->data, "");
}

// --- the client

struct HttpClient : HttpServer {
  std::string ask(Request request, Destination to = {}) {
    if (to.endpoint.host.empty()) to.endpoint = at;
    std::string out = "nothing";
    client.send(to, std::move(request), [&](Result<Response> response) {
      out = response ? std::to_string(response->status) + " " + response->body
                     : std::string(response.error().code.name());
    });
    loop.run_posted();
    if (client.open() > 0) loop.advance(6s);
    return out;
  }
  /// Sends a request to a server that responds with these bytes and closes the connection.
  std::string ask_one_that_says(std::string_view text) {
    RawPeer peer;
    const auto listener = network.listen({"odd", 1}, {}, [&](std::unique_ptr<port::Connection>&& connection) {
      peer.connection = std::move(connection);
      peer.connection->send_copy(text);
      peer.connection->close(1s);
      return &peer;
    });
    return ask({}, {.endpoint = {"odd", 1}, .response_max = 100});
  }
  Client client{loop, network};
};

TEST_F(HttpClient, gets_whole_responses) {
  const Fields key{{"Authorization", "root"}};
  EXPECT_EQ(ask({.target = "/hello", .fields = key}), "200 hello root");
  EXPECT_EQ(ask({.method = "POST", .target = "/echo/x", .body = "b", .fields = key}), "201 x=b");
  EXPECT_EQ(ask({.method = "HEAD", .target = "/hello", .fields = key}), "200 ");
  EXPECT_EQ(ask({.target = "/none"}).substr(0, 3), "404");
  EXPECT_EQ(server->connections(), 0u);
}

TEST_F(HttpClient, keeps_a_connection_for_the_next_request) {
  const Request hello{.target = "/hello", .fields = {{"Authorization", "root"}}};
  const Destination kept{.endpoint = at, .keep = 5s};
  for (int i = 0; i < 3; ++i) EXPECT_EQ(ask(hello, kept), "200 hello root");
  EXPECT_EQ(server->connections(), 1u);
  EXPECT_EQ(ask(hello, {.endpoint = at}), "200 hello root") << "the last request on this connection";
  EXPECT_EQ(server->connections(), 0u);
  EXPECT_EQ(ask(hello, kept), "200 hello root");
  loop.advance(6s);
  EXPECT_EQ(server->connections(), 0u) << "an unused connection is closed";
}

TEST_F(HttpClient, tells_failures_apart) {
  EXPECT_EQ(ask({}, {.endpoint = {"nobody", 1}}), "net.refused");
  EXPECT_EQ(ask({.target = "/late", .fields = {{"Authorization", "root"}}}), "http.timeout");
  EXPECT_EQ(ask_one_that_says("SSH-2.0-x\r\n\r\n"), "http.malformed");
  EXPECT_EQ(ask_one_that_says("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nab"), "http.malformed");
  EXPECT_EQ(ask_one_that_says("HTTP/1.1 200 OK\r\n\r\n" + std::string(101, 'x')), "http.too_long");
  EXPECT_EQ(ask_one_that_says(""), "net.closed");
  EXPECT_EQ(ask_one_that_says("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 200 OK\r\n\r\nab"), "200 ab");
}

TEST_F(HttpClient, cancelled_requests_call_nothing) {
  const uint64_t request = client.send({.endpoint = at}, {.target = "/late", .fields = {{"Authorization", "root"}}},
                                       [](const Result<Response>&) { FAIL(); });
  loop.run_posted();
  EXPECT_EQ(server->connections(), 1u);
  client.cancel(request);
  client.cancel(request);
  loop.run_posted();
  EXPECT_EQ(client.open(), 0u);
  EXPECT_EQ(server->connections(), 0u);
}

// --- routes

TEST(HttpRouter, prefers_literal_segments_and_decodes_the_others) {
  Router router;
  std::string got;
  const auto handler = [&](std::string name) {
    return [&got, name](const ExchangePtr& e) {
      got = name;
      e->respond(204, "");
    };
  };
  router.add({"POST", "/clients/{clientid}", Role::administrator, handler("one"), {.query = {{"x", "string", ""}}}});
  router.add({"POST", "/clients/remove", Role::administrator, handler("remove")});
  router.add({"GET", "/password_based:built_in_database/users", Role::viewer, handler("users")});
  const auto ask = [&](const std::string& method, const std::string& target) {
    got.clear();
    int status = 0;
    router.handle({.method = method, .target = target}, [&](const Response& r) { status = r.status; });
    return std::to_string(status) + got;
  };
  EXPECT_EQ(ask("POST", "/clients/remove"), "204remove");
  EXPECT_EQ(ask("POST", "/clients/%72emove/"), "204remove");
  EXPECT_EQ(ask("POST", "/clients/a%2Fb?x=y"), "204one");
  EXPECT_EQ(ask("GET", "/password_based%3Abuilt_in_database/users"), "204users");
  EXPECT_EQ(ask("HEAD", "/password_based:built_in_database/users"), "204users");
  EXPECT_EQ(ask("POST", "/clients/"), "404");
  EXPECT_EQ(ask("POST", "/clients//"), "404");
  EXPECT_EQ(ask("POST", "/clients/a/b"), "404");
  EXPECT_EQ(ask("POST", "clients/a"), "404");
  EXPECT_EQ(ask("GET", "/clients/a"), "405");
  EXPECT_EQ(ask("POST", "/clients/a?%"), "400");
  EXPECT_EQ(ask("POST", "/clients/a?y=x"), "400");
}

}  // namespace
}  // namespace ph::http
