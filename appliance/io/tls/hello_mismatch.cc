#include "io/tls/hello_mismatch.h"

#include <algorithm>
#include <string_view>
#include <vector>

#include "io/tls/mbed.h"

namespace ph::io {
namespace {

constexpr int kTls12 = 0x0303;

int read_16(ByteView bytes, size_t at) {
  return static_cast<uint8_t>(bytes[at]) * 256 + static_cast<uint8_t>(bytes[at + 1]);
}

/// Returns the cipher suites without the values that only signal something (RFC 5746, 7507, 8701).
std::vector<int> offered_suites(ByteView hello) {
  constexpr size_t kSessionId = 34;  // behind the version and the random bytes
  if (hello.size() <= kSessionId) return {};
  const size_t list = kSessionId + 1 + static_cast<uint8_t>(hello[kSessionId]);
  if (hello.size() < list + 2) return {};
  const ByteView bytes = hello.substr(list + 2, static_cast<size_t>(read_16(hello, list)));
  std::vector<int> out;
  for (size_t at = 0; at + 2 <= bytes.size(); at += 2)
    if (const int suite = read_16(bytes, at); suite != 0x00FF && suite != 0x5600 && (suite & 0x0F0F) != 0x0A0A)
      out.push_back(suite);
  return out;
}

bool is_of_tls13(int suite) {
  return suite / 256 == 0x13;
}

/// Returns true if a suite has this part in its name, such as "-ECDSA-".
bool any_with(const std::vector<int>& suites, std::string_view part) {
  return std::ranges::any_of(
      suites, [&](int suite) { return std::string_view(mbedtls_ssl_get_ciphersuite_name(suite)).contains(part); });
}

std::string key_mismatch(const std::vector<int>& common, ServerOffer::Key key) {
  if (std::ranges::any_of(common, is_of_tls13) || any_with(common, "-PSK-")) return {};
  if (key == ServerOffer::Key::none) return "the client has no pre-shared key, and the listener has no certificate";
  if (key == ServerOffer::Key::elliptic && !any_with(common, "-ECDSA-"))
    return "the client has only cipher suites for RSA, and the listener's certificate has an EC key; make one with "
           "`posthouse pki issue --key-type rsa`";
  if (key == ServerOffer::Key::rsa && !any_with(common, "-RSA-"))
    return "the client has only cipher suites for EC keys, and the listener's certificate has an RSA key";
  return {};
}

}  // namespace

std::string hello_mismatch(ByteView hello, const ServerOffer& server) {
  const std::vector<int> offered = offered_suites(hello);
  if (offered.empty()) return {};
  if (read_16(hello, 0) < kTls12) return "the client has only TLS 1.1 or older, and the listener needs TLS 1.2";
  if (server.tls13_only && std::ranges::none_of(offered, is_of_tls13))
    return "the client has only TLS 1.2, and the listener's tls_version_min is 1.3";
  if (!mbed::kHasTls13 && std::ranges::all_of(offered, is_of_tls13))
    return "the client has only TLS 1.3, which this build lacks; use the portable archive, or permit TLS 1.2 there";
  std::vector<int> common = offered;
  std::erase_if(common, [&](int suite) { return suite == 0 || std::ranges::count(server.suites, suite) == 0; });
  if (!common.empty()) return key_mismatch(common, server.key);
  return any_with(offered, "-WITH-") ? "the client has only cipher suites that the strict TLS profile refuses"
                                     : "the client has only cipher suites that mbedTLS lacks";
}

}  // namespace ph::io
