#include "io/tls/handshake_records.h"

#include <gtest/gtest.h>

#include <array>

#include "base/random.h"
#include "io/tls/hello_mismatch.h"

namespace ph::io {
namespace {

std::string length_of(size_t size) {
  return {static_cast<char>(size / 256), static_cast<char>(size % 256)};
}
std::string record(ByteView content, char type = 22) {
  return std::string{type, 3, 3} + length_of(content.size()).append(content);
}
std::string message(char type, size_t size) {
  return std::string{type, 0} + length_of(size) + std::string(size, type);
}

std::string joined(ByteView input, size_t piece) {
  HandshakeJoiner joiner;
  std::string out;
  for (size_t at = 0; at < input.size(); at += piece)
    joiner.joins() ? joiner.feed(input.substr(at, piece), out) : void(out.append(input.substr(at, piece)));
  return out;
}

TEST(HandshakeJoiner, gives_each_message_one_record_for_any_records_and_reads) {
  Random random(1);
  for (int round = 0; round < 200; ++round) {
    std::string messages, expected, wire;
    for (const char type : {'\1', '\13', '\20'}) {
      const std::string each = message(type, random.below(3000));
      messages += each;
      expected += record(each);
    }
    for (size_t at = 0, size = 0; at < messages.size(); at += size) {
      size = 1 + random.below(round % 2 == 0 ? 8 : 4000);
      wire += record(ByteView(messages).substr(at, size));
    }
    const std::string encrypted = record("\1", 20) + record("fin");
    EXPECT_EQ(joined(wire + encrypted, 1 + random.below(700)), expected + encrypted) << round;
  }
}

TEST(HandshakeJoiner, leaves_invalid_input_to_the_library) {
  for (const std::string& wire :
       {std::string("GET / HTTP/1.1"), record(""), record("hello"), record(message(2, 9)), record("\1\xFF\xFF\xFF"),
        std::string("\26\3\3\xFF\xFF"), record(message(1, 9).substr(0, 6)) + record("\2\50", 21)})
    for (const size_t piece : {size_t{1}, wire.size()}) EXPECT_EQ(joined(wire, piece), wire);
}

TEST(SplitHandshake, cuts_only_long_records_of_the_handshake) {
  const std::string content = message(11, 1100);
  std::string out;
  split_handshake(record(content), 512, out);
  EXPECT_EQ(out, record(content.substr(0, 512)) + record(content.substr(512, 512)) + record(content.substr(1024)));
  for (const std::string& whole : {record(content, 23), record(content.substr(0, 512))}) {
    out.clear();
    split_handshake(whole, 512, out);
    EXPECT_EQ(out, whole);
  }
}

TEST(HelloMismatch, names_the_key_type_and_survives_each_truncation) {
  const std::string hello = "\3\3" + std::string(33, '\0') + length_of(2) + "\xC0\x2F";  // ECDHE-RSA-AES128-GCM-SHA256
  const std::array suites{0xC02B, 0xC02F, 0};
  EXPECT_TRUE(hello_mismatch(hello, {suites, ServerOffer::Key::elliptic}).contains("--key-type rsa"));
  EXPECT_EQ(hello_mismatch(hello, {suites, ServerOffer::Key::rsa}), "");
  for (size_t size = 0; size < hello.size(); ++size)
    EXPECT_EQ(hello_mismatch(hello.substr(0, size), {suites, ServerOffer::Key::elliptic}), "") << size;
}

}  // namespace
}  // namespace ph::io
