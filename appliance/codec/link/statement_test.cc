#include "codec/link/statement.h"

#include <gtest/gtest.h>

#include "base/random.h"
#include "codec/link/frames.h"

namespace ph::link {
namespace {

Statement some_statement() {
  return {Random(1).node_id(), "relay-1", 1'800'000'000, {"leaf", "intermediate"}, "signature"};
}

TEST(Statement, is_read_back_and_refused_at_each_truncation) {
  const std::string body = encode_statement(some_statement());
  EXPECT_EQ(decode_statement(body), some_statement());
  EXPECT_EQ(decode_statement(body + "a later member"), some_statement());
  for (size_t size = 0; size < body.size(); ++size)
    EXPECT_FALSE(decode_statement(ByteView(body).substr(0, size))) << size;
}

TEST(Statement, has_limits) {
  const auto is_refused = [](const auto& change) {
    Statement statement = some_statement();
    change(statement);
    return !decode_statement(encode_statement(statement));
  };
  EXPECT_TRUE(is_refused([](Statement& s) { s.origin = {}; }));
  EXPECT_TRUE(is_refused([](Statement& s) { s.carrier.clear(); }));
  EXPECT_TRUE(is_refused([](Statement& s) { s.carrier.resize(Statement::kNameMax + 1); }));
  EXPECT_TRUE(is_refused([](Statement& s) { s.made = Statement::kMadeMax + 1; }));
  EXPECT_TRUE(is_refused([](Statement& s) { s.certificates.clear(); }));
  EXPECT_TRUE(is_refused([](Statement& s) { s.certificates.resize(Statement::kCertificatesMax + 1); }));
  EXPECT_TRUE(is_refused([](Statement& s) { s.signature.resize(Statement::kBytesMax); }));
}

TEST(Statement, signs_its_origin_its_relay_and_its_time) {
  Statement origin = some_statement(), carrier = origin, made = origin;
  origin.origin = Random(2).node_id();
  carrier.carrier = "relay-2";
  ++made.made;
  for (const Statement& other : {origin, carrier, made}) EXPECT_NE(signed_text(other), signed_text(some_statement()));
}

TEST(Statement, is_skipped_by_the_decoder_of_other_frames) {
  const std::string frame = statement_frame("body");
  const auto skipped = decode(frame);
  ASSERT_TRUE(skipped.has_value());
  EXPECT_EQ(skipped->consumed, frame.size());
  EXPECT_TRUE(std::holds_alternative<std::monostate>(skipped->frame));
  EXPECT_EQ(statement_in(frame), "body");
  EXPECT_FALSE(statement_in(encode(Ping{1}).head));
}

TEST(Statement, hello_lists_the_known_ones_behind_the_upstreams) {
  const Hello hello{.node = Random(1).node_id(),
                    .name = "dc",
                    .features = features::onward | features::statements,
                    .onward = "sin",
                    .statements = std::string(64'000, 'h')};
  EXPECT_EQ(std::get<Hello>(std::get<Frame>(decode(encode(hello).head).value().frame)), hello);
}

}  // namespace
}  // namespace ph::link
