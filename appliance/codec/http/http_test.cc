#include <gtest/gtest.h>

#include "codec/http/message.h"
#include "codec/http/parser.h"
#include "codec/http/url.h"

namespace ph::http {
namespace {

constexpr size_t kHeadMax = 1024;

/// Parses as a connection does: unparsed bytes are passed again. Returns the fault, if there is one.
template <class Message>
std::optional<ParseFault> feed(Parser<Message>& parser, ByteView bytes, size_t piece) {
  std::string tail;
  for (size_t at = 0; at < bytes.size() && !parser.complete(); at += piece) {
    tail.append(bytes.substr(at, piece));
    for (size_t taken = 1; taken > 0 && !parser.complete();) {
      const auto n = parser.parse(tail);
      if (!n) return n.error();
      taken = *n;
      tail.erase(0, taken);
    }
  }
  return std::nullopt;
}

template <class Message>
std::optional<ParseFault> fault_of(ByteView bytes, uint64_t body_max = 100) {
  std::optional<ParseFault> first;
  for (const size_t piece : {bytes.size(), size_t{1}, size_t{7}}) {
    Parser<Message> parser(kHeadMax, body_max);
    const auto fault = feed(parser, bytes, piece);
    if (piece == bytes.size()) first = fault;
    EXPECT_EQ(fault.has_value(), first.has_value()) << bytes.substr(0, 80) << " in pieces of " << piece;
  }
  return first;
}

TEST(RequestParser, reads_messages_however_they_are_cut) {
  const std::string text =
      "POST /api/v5/banned?x=1 HTTP/1.1\r\nHost: gw\r\nContent-Type: application/json\r\nContent-Length: "
      "5\r\n\r\nhello";
  for (size_t piece = 1; piece <= text.size(); ++piece) {
    RequestParser parser(kHeadMax, 5);
    EXPECT_FALSE(feed(parser, text, piece));
    ASSERT_TRUE(parser.complete()) << piece;
    const Request& request = parser.message();
    EXPECT_EQ(request.method, "POST");
    EXPECT_EQ(request.target, "/api/v5/banned?x=1");
    EXPECT_EQ(request.fields.single("content-type"), "application/json");
    EXPECT_EQ(request.body, "hello");
    EXPECT_TRUE(request.keep_alive);
  }
}

TEST(RequestParser, stops_behind_the_head_and_behind_the_message) {
  const std::string text = "PUT /x HTTP/1.1\r\nContent-Length: 2\r\n\r\nabGET /y HTTP/1.0\r\n\r\n";
  RequestParser first(kHeadMax, 2);
  const size_t head = first.parse(text).value();
  EXPECT_EQ(text.substr(head, 2), "ab");
  EXPECT_TRUE(first.has_head() && !first.complete());
  const size_t body = first.parse(text.substr(head)).value();
  EXPECT_TRUE(first.complete());
  RequestParser second(kHeadMax);
  EXPECT_EQ(second.parse(text.substr(head + body)).value(), text.size() - head - body);
  EXPECT_TRUE(second.complete());
  EXPECT_FALSE(second.message().keep_alive) << "HTTP/1.0";
}

TEST(RequestParser, accepts_the_forms_of_simple_clients) {
  for (const std::string text :
       {"POST /a?b HTTP/1.1\nContent-Length: 3\n\nx\ny", "POST /a?b HTTP/1.1\r\nContent-Length: 3\n\r\nx\ny",
        "\r\n\nPOST /a?b HTTP/1.0\r\nContent-Length: 3\r\n\r\nx\ny",
        "POST http://gw:80/a?b HTTP/1.1\r\nContent-Length: 3\r\n\r\nx\ny"})
    for (size_t piece = 1; piece <= text.size(); ++piece) {
      RequestParser parser(kHeadMax, 3);
      EXPECT_FALSE(feed(parser, text, piece));
      ASSERT_TRUE(parser.complete()) << text << piece;
      EXPECT_EQ(parser.message().target, "/a?b");
      EXPECT_EQ(parser.message().body, "x\ny");
    }
  EXPECT_EQ(fault_of<Request>(std::string(kHeadMax + 1, '\n')), ParseFault::head_too_long);
  EXPECT_EQ(fault_of<Request>("\x10\x0C"), ParseFault::malformed) << "MQTT, which sends no line";
}

TEST(RequestParser, joins_chunks_and_discards_trailers) {
  const std::string text =
      "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n3;a=b\r\nabc\r\n2\r\nde\r\n0\r\nAuthorization: x\r\n\r\n";
  for (const size_t piece : {size_t{1}, size_t{9}, text.size()}) {
    RequestParser parser(kHeadMax, 5);
    EXPECT_FALSE(feed(parser, text, piece));
    ASSERT_TRUE(parser.complete()) << piece;
    EXPECT_EQ(parser.message().body, "abcde");
    EXPECT_EQ(parser.message().fields.count("authorization"), 0u);
  }
}

TEST(RequestParser, refuses_what_is_too_long_as_soon_as_it_is) {
  const std::string post = "POST / HTTP/1.1\r\n";
  EXPECT_EQ(fault_of<Request>("GET /" + std::string(kHeadMax, 'x')), ParseFault::head_too_long);
  EXPECT_EQ(fault_of<Request>(post + "A: " + std::string(kHeadMax, 'x')), ParseFault::head_too_long);
  std::string many = post;
  while (many.size() <= kHeadMax) many += "A: b\r\n";
  EXPECT_EQ(fault_of<Request>(many), ParseFault::head_too_long) << "short fields, too many of them";
  EXPECT_EQ(fault_of<Request>(post + "Content-Length: 101\r\n\r\nx"), ParseFault::body_too_long);
  const std::string chunked = post + "Transfer-Encoding: chunked\r\n\r\n";
  EXPECT_EQ(fault_of<Request>(chunked + "65\r\n" + std::string(101, 'x')), ParseFault::body_too_long);
  EXPECT_TRUE(fault_of<Request>(chunked + "1;" + std::string(2 * kHeadMax, 'x')));
  RequestParser parser(kHeadMax);
  EXPECT_TRUE(parser.parse(post + "Content-Length: 6\r\n\r\n").has_value());
  EXPECT_TRUE(parser.limit_body(6));
  EXPECT_FALSE(parser.limit_body(5));
}

TEST(RequestParser, refuses_what_another_reader_could_take_for_another_message) {
  const std::string post = "POST / HTTP/1.1\r\n";
  for (const std::string& text :
       {post + "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n",
        post + "Content-Length: 5\r\nContent-Length: 6\r\n\r\n", post + "Content-Length: -1\r\n\r\n",
        post + "Content-Length: 99999999999999999999999\r\n\r\n", post + "A : b\r\n\r\n",
        std::string("GET / HTTP/9.9\r\n\r\n"), std::string("\x10\x10 hello\r\n\r\n"),
        std::string("GET  / HTTP/1.1\r\n\r\n"), post + "Transfer-Encoding: chunked\r\n\r\nxyz\r\n"})
    EXPECT_EQ(fault_of<Request>(text), ParseFault::malformed) << text;
}

TEST(ResponseParser, knows_where_a_body_ends) {
  const auto body_of = [](ByteView text, bool ended, bool head = false) -> std::optional<std::string> {
    ResponseParser parser(kHeadMax, 100);
    if (head) parser.skip_body();
    EXPECT_FALSE(feed(parser, text, 5));
    if (ended && !parser.end()) return std::nullopt;
    return parser.complete() ? std::optional(parser.message().body) : std::nullopt;
  };
  EXPECT_EQ(body_of("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabcd", false), "abc");
  EXPECT_EQ(body_of("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nab", true), std::nullopt);
  EXPECT_EQ(body_of("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n", false), "a");
  EXPECT_EQ(body_of("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n", true), std::nullopt);
  EXPECT_EQ(body_of("HTTP/1.0 200 OK\r\n\r\nabc", false), std::nullopt);
  EXPECT_EQ(body_of("HTTP/1.0 200 OK\r\n\r\nabc", true), "abc");
  EXPECT_EQ(body_of("HTTP/1.1 204 No Content\r\n\r\n", false), "");
  EXPECT_EQ(body_of("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n", false, true), "");
  EXPECT_EQ(body_of("", true), std::nullopt);
}

TEST(HttpText, is_what_the_parsers_read) {
  Request request{.method = "POST", .target = "/x?y", .body = "body", .fields = {{"X-Id", "a\r\nEvil: 1"}}};
  RequestParser requests(kHeadMax, 100);
  EXPECT_FALSE(feed(requests, to_text(request, "gw:80"), 1000));
  ASSERT_TRUE(requests.complete());
  EXPECT_EQ(requests.message().fields.single("host"), "gw:80");
  EXPECT_EQ(requests.message().fields.single("x-id"), "a  Evil: 1") << "no field of its own";
  EXPECT_EQ(requests.message().body, "body");

  ResponseParser responses(kHeadMax, 100);
  const Response response{.status = 404, .fields = {{"Content-Type", "text/plain"}}, .keep_alive = false};
  EXPECT_FALSE(feed(responses, head_text(response, 2) + "no", 1000));
  ASSERT_TRUE(responses.complete());
  EXPECT_EQ(responses.message().status, 404);
  EXPECT_FALSE(responses.message().keep_alive);
  EXPECT_EQ(responses.message().body, "no");

  ResponseParser chunks(kHeadMax, 100);
  const std::string events = chunk_text(event_text("alarm", "a\nb")) + chunk_text("x") + std::string(kLastChunk);
  EXPECT_FALSE(feed(chunks, head_text({}, std::nullopt) + events, 3));
  ASSERT_TRUE(chunks.complete());
  EXPECT_EQ(chunks.message().body, "event: alarm\ndata: a\ndata: b\n\nx");
  EXPECT_EQ(head_text({.status = 204}, 0).find("Content-Length"), std::string::npos);
  EXPECT_TRUE(head_text({.status = 426}, 0).starts_with("HTTP/1.1 426 Upgrade Required\r\n"));
}

TEST(Fields, compare_without_case_and_know_lists) {
  const Fields fields{{"Connection", "keep-alive, Upgrade"}, {"A", "1"}, {"a", "2"}, {"connection", "x"}};
  EXPECT_TRUE(fields.lists("CONNECTION", "upgrade"));
  EXPECT_TRUE(fields.lists("connection", "x"));
  EXPECT_FALSE(fields.lists("connection", "up"));
  EXPECT_EQ(fields.count("a"), 2u);
  EXPECT_EQ(fields.single("a"), "") << "it is not clear which one counts";
}

TEST(Url, decodes_what_it_encodes) {
  std::string all;
  for (int c = 0; c < 256; ++c) all.push_back(static_cast<char>(c));
  EXPECT_EQ(percent_decode(percent_encode(all)), all);
  for (const char* bad : {"%", "%4", "a%zz", "%4x"}) EXPECT_EQ(percent_decode(bad), std::nullopt) << bad;
  EXPECT_EQ(path_of("/a?b=c"), "/a");
}

TEST(Url, queries_are_pairs) {
  const auto query = Query::of_target("/x?limit=5&clientid=a%2Fb&clientid=c+d&flag&&=");
  ASSERT_TRUE(query);
  EXPECT_EQ(*query->find("limit"), "5");
  EXPECT_EQ(*query->find("clientid"), "a/b");
  EXPECT_EQ(*query->find("flag"), "");
  EXPECT_EQ(query->find("no"), nullptr);
  EXPECT_EQ(std::distance(query->begin(), query->end()), 5);
  EXPECT_FALSE(Query::of_target("/x?a=%"));
  EXPECT_TRUE(Query::of_target("/x"));
}

}  // namespace
}  // namespace ph::http
