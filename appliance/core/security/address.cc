#include "core/security/address.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <fmt/ranges.h>
#include <algorithm>
#include <charconv>

namespace ph::security {
namespace {

constexpr std::array<uint8_t, 12> kMapped = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF};

std::optional<unsigned> parse_decimal(ByteView text, unsigned max) {
  if (text.empty() || text.size() > 3 || (text.size() > 1 && text[0] == '0')) return std::nullopt;
  unsigned value = 0;
  for (char c : text) {
    if (c < '0' || c > '9') return std::nullopt;
    value = value * 10 + static_cast<unsigned>(c - '0');
  }
  return value <= max ? std::optional(value) : std::nullopt;
}

}  // namespace

bool Address::is_v4() const {
  return std::equal(kMapped.begin(), kMapped.end(), bytes.begin());
}

bool Address::is_loopback() const {
  if (is_v4()) return bytes[12] == 127;
  return std::all_of(bytes.begin(), bytes.end() - 1, [](uint8_t b) { return b == 0; }) && bytes[15] == 1;
}

std::string Address::to_string() const {
  if (is_v4()) {
    char text[16];
    char* end = text;
    for (size_t i = 12; i < 16; ++i) {
      end = std::to_chars(end, end + 3, bytes[i]).ptr;
      *end++ = '.';
    }
    return {text, end - 1};
  }
  std::array<unsigned, 8> groups{};
  for (size_t i = 0; i < groups.size(); ++i) groups[i] = unsigned{bytes[2 * i]} << 8 | bytes[2 * i + 1];
  return fmt::format("{:x}", fmt::join(groups, ":"));  // not inet_ntop(): stored bans have this form
}

std::optional<Address> parse_address(ByteView text) {
  const bool v6 = text.contains(':');
  const std::string number(v6 ? text.substr(0, text.find('%')) : text);
  Address out;
  std::ranges::copy(kMapped, out.bytes.begin());
  uint8_t* const to = out.bytes.data() + (v6 ? 0 : kMapped.size());
  if (number.contains('\0') || ::inet_pton(v6 ? AF_INET6 : AF_INET, number.c_str(), to) != 1) return std::nullopt;
  return out;
}

std::optional<Address> address_of_peer(ByteView peer) {
  if (peer.starts_with('[')) {
    const size_t end = peer.find(']');
    return end == peer.npos ? std::nullopt : parse_address(peer.substr(1, end - 1));
  }
  return parse_address(peer.substr(0, peer.rfind(':')));
}

bool Network::contains(const Address& address) const {
  const size_t whole = prefix / 8;
  if (!std::equal(base.bytes.begin(), base.bytes.begin() + static_cast<std::ptrdiff_t>(whole), address.bytes.begin()))
    return false;
  const unsigned rest = prefix % 8;
  return rest == 0 || (base.bytes[whole] ^ address.bytes[whole]) >> (8 - rest) == 0;
}

std::optional<Network> parse_network(ByteView text) {
  const size_t slash = text.find('/');
  const auto base = parse_address(text.substr(0, slash));
  if (!base) return std::nullopt;
  Network out{*base, 128};
  if (slash == text.npos) return out;
  const bool v4 = text.substr(0, slash).find(':') == text.npos;
  const auto bits = parse_decimal(text.substr(slash + 1), v4 ? 32 : 128);
  if (!bits) return std::nullopt;
  out.prefix = static_cast<uint8_t>(*bits + (v4 ? 96 : 0));
  return out;
}

std::string to_string(const Network& network) {
  const bool v4 = network.base.is_v4() && network.prefix >= 96;
  return network.base.to_string() + "/" + std::to_string(v4 ? network.prefix - 96 : network.prefix);
}

std::string network_of_peer(ByteView peer) {
  return network_of(address_of_peer(peer));
}

std::string network_of(const std::optional<Address>& address) {
  if (!address) return {};
  if (address->is_v4()) return address->to_string();
  Network network{*address, 64};
  std::fill(network.base.bytes.begin() + 8, network.base.bytes.end(), uint8_t{0});
  return to_string(network);
}

}  // namespace ph::security
