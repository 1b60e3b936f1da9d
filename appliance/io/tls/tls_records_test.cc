// The record layer against damaged and hostile input. tests/integration/test_tls_records.py compares it with OpenSSL.
#include "io/tls/tls_records.h"

#include <gtest/gtest.h>

#include <tuple>
#include <vector>

#include "support/test_network.h"

namespace ph::io {

class TlsRecordsTest : public testing::TestWithParam<std::tuple<bool, const char*>> {
 protected:
  using Records = std::vector<std::pair<uint8_t, std::string>>;  // type and content

  static bool tls13() { return std::get<0>(GetParam()); }
  static std::unique_ptr<TlsRecords> make(bool server, uint64_t bytes_per_key = TlsRecords::kBytesPerKey) {
    mbed::Secrets secrets;
    const auto fill = [](mbed::Secret& secret, size_t size, uint64_t seed) {
      secret.size = noise(size, seed).copy(reinterpret_cast<char*>(secret.bytes), size);
    };
    fill(secrets.key_block, sizeof secrets.key_block.bytes, 1);
    fill(secrets.client, 32, 2);
    fill(secrets.server, 32, 3);
    return TlsRecords::make({std::get<1>(GetParam()), tls13(), server, kTlsRecordMax}, secrets, bytes_per_key);
  }
  static std::string sealed(const Records& records, bool by_server = false) {
    const auto sender = make(by_server);
    std::string out;
    for (const auto& [type, content] : records) {
      std::string record(content.size() + TlsRecords::kOverheadMax, '\0');
      out.append(record.data(), sender->seal_record({type, content}, record.data()));
    }
    return out;
  }
  /// Returns the data, followed by "<" and a received alert, or by ">" and an alert to send.
  static std::string read(TlsRecords& receiver, ByteView bytes) {
    std::string out(bytes.size() + 17 * 1024, '\0');
    const auto input = receiver.read(bytes, out.data());
    out.resize(input.size);
    return input.end ? out + (input.end->received ? "<" : ">") + std::to_string(input.end->alert) : out;
  }
  static std::string served(const Records& records) { return read(*make(true), sealed(records)); }
};

INSTANTIATE_TEST_SUITE_P(Ciphers, TlsRecordsTest,
                         testing::Combine(testing::Bool(),
                                          testing::Values("-AES-128-GCM-", "-AES-256-GCM-", "-CHACHA20-POLY1305-")));

TEST_P(TlsRecordsTest, reads_input_in_pieces_of_any_size) {
  const std::string zeros(3, '\0'), bytes = sealed({{23, "one"}, {23, ""}, {23, zeros}, {23, "two"}});
  for (size_t piece = 1; piece <= bytes.size(); ++piece) {
    const auto receiver = make(true);
    std::string data;
    for (size_t at = 0; at < bytes.size(); at += piece) data += read(*receiver, bytes.substr(at, piece));
    EXPECT_EQ(data, "one" + zeros + "two") << piece;
  }
}

TEST_P(TlsRecordsTest, any_flipped_bit_ends_the_input_before_its_record) {
  const std::string bytes = sealed({{23, "one"}, {23, "two"}, {23, std::string(kTlsRecordMax, 'x')}});
  const size_t each = sealed({{23, "one"}}).size();
  for (size_t bit = 8 * each; bit < 16 * each; ++bit) {
    std::string damaged = bytes;
    damaged[bit / 8] = static_cast<char>(damaged[bit / 8] ^ (1 << bit % 8));
    const auto receiver = make(true);
    const std::string result = read(*receiver, damaged);
    EXPECT_TRUE(result == "one>20" || result == "one>22") << bit;
    EXPECT_EQ(read(*receiver, bytes.substr(each)), result.substr(3));
  }
}

TEST_P(TlsRecordsTest, refuses_repeated_omitted_reflected_unencrypted_and_long_records) {
  const std::string first = sealed({{23, "one"}});
  EXPECT_EQ(read(*make(true), first + first), "one>20");
  EXPECT_EQ(read(*make(true), sealed({{23, "one"}, {23, "two"}}).substr(first.size())), ">20");
  EXPECT_EQ(read(*make(false), first), ">20");
  EXPECT_EQ(read(*make(true), std::string{21, 3, 3, 0, 2, 1, 0}), ">20");
  EXPECT_EQ(read(*make(true), std::string{23, 3, 3, 0, 0}), ">20");
  EXPECT_EQ(served({{23, std::string(kTlsRecordMax + 1, 'x')}}), ">22");
}

TEST_P(TlsRecordsTest, alerts_end_the_input_unless_they_are_warnings) {
  EXPECT_EQ(served({{23, "a"}, {21, {1, 0}}, {23, "b"}}), "a<0");
  EXPECT_EQ(served({{21, {2, 80}}, {23, "b"}}), "<80");
  EXPECT_EQ(served({{21, {1, 90}}, {23, "b"}}), "b");
  EXPECT_EQ(served({{21, {1, 42}}, {23, "b"}}), tls13() ? "<42" : "b");
  EXPECT_EQ(served({{21, "\x01"}}), ">50");
  EXPECT_EQ(served(Records(TlsRecords::kControlRecordsMax + 1, {21, {1, 90}})), ">10");
  const auto receiver = make(true);
  EXPECT_TRUE(receiver->is_alert(sealed({{21, {1, 0}}})));
  EXPECT_FALSE(receiver->is_alert(sealed({{23, "ab"}})));
  EXPECT_EQ(read(*receiver, sealed({{23, "ab"}})), "ab");
}

TEST_P(TlsRecordsTest, accepts_only_the_handshake_messages_of_its_version_and_side) {
  const std::string ticket{4, 0, 0, 2, 24, 24}, update{24, 0, 0, 1, 0};
  for (const uint8_t type : {uint8_t{0}, uint8_t{20}, uint8_t{22}, uint8_t{24}}) EXPECT_EQ(served({{type, ""}}), ">10");
  EXPECT_EQ(served({{22, ticket}}), ">10");
  EXPECT_EQ(served({{22, {1, 0, 0, 0}}, {23, "a"}}), tls13() ? ">10" : "a");
  EXPECT_EQ(served({{22, update + update}}), ">10");
  if (!tls13()) return;
  EXPECT_EQ(served({{22, {24, 0, 0, 1, 2}}}), ">47");
  EXPECT_EQ(served({{22, update.substr(0, 2)}, {22, update.substr(2)}, {23, "with the old key"}}), ">20");
  EXPECT_EQ(served({{0, "padded\x17" + std::string(9, '\0')}}), "padded");
  for (size_t cut = 1; cut < ticket.size(); ++cut) {
    const std::string front = ticket + ticket.substr(0, cut);
    EXPECT_EQ(read(*make(false), sealed({{22, front}, {22, ticket.substr(cut)}, {23, "a"}}, true)), "a");
    EXPECT_EQ(read(*make(false), sealed({{22, front}, {23, "a"}}, true)), ">10");
  }
}

TEST_P(TlsRecordsTest, tls13_replaces_a_key_at_its_limit) {
  const auto sender = make(false, 1), receiver = make(true);
  for (int i = 0; i < 3; ++i) {
    char record[4 + TlsRecords::kOverheadMax];
    const size_t size = sender->seal("data", record);
    EXPECT_EQ(size > sealed({{23, "data"}}).size(), tls13() && i > 0);
    EXPECT_EQ(read(*receiver, {record, size}), "data");
  }
}

}  // namespace ph::io
