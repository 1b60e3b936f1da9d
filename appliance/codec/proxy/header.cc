#include "codec/proxy/header.h"

#include <arpa/inet.h>
#include <algorithm>
#include <array>
#include "base/number_text.h"

namespace ph::proxy {
namespace {

constexpr ByteView kSignature("\r\n\r\n\0\r\nQUIT\n", 12);
constexpr ByteView kText = "PROXY ";
constexpr size_t kFixed = 16;
constexpr uint8_t kCrcType = 3;

using Decoded = std::expected<std::optional<Header>, std::string_view>;

uint8_t byte_at(ByteView bytes, size_t at) {
  return static_cast<uint8_t>(bytes[at]);
}
uint16_t be16(ByteView bytes, size_t at) {
  return static_cast<uint16_t>(byte_at(bytes, at) << 8 | byte_at(bytes, at + 1));
}

/// Returns an address of 4 or 16 bytes with its port, as a socket shows it. "::ffff:a.b.c.d" is an IPv4 client.
std::string peer_text(ByteView address, uint16_t port) {
  constexpr ByteView kMapped("\0\0\0\0\0\0\0\0\0\0\xFF\xFF", 12);
  if (address.starts_with(kMapped)) address.remove_prefix(kMapped.size());
  const bool six = address.size() == sizeof(in6_addr);
  char text[INET6_ADDRSTRLEN] = {};
  ::inet_ntop(six ? AF_INET6 : AF_INET, address.data(), text, sizeof text);
  return (six ? "[" + std::string(text) + "]:" : std::string(text) + ":") + std::to_string(port);
}

/// The specification forbids leading zeros.
std::optional<uint16_t> read_port(std::string_view text) {
  return text.size() > 1 && text[0] == '0' ? std::nullopt : parse_number<uint16_t>(text);
}

std::optional<std::string> read_address(std::string_view text, bool six) {
  std::string bytes(six ? sizeof(in6_addr) : sizeof(in_addr), '\0');
  if (text.contains('\0') || ::inet_pton(six ? AF_INET6 : AF_INET, std::string(text).c_str(), bytes.data()) != 1)
    return std::nullopt;
  return bytes;
}

Decoded decode_text(ByteView bytes) {
  const size_t end = bytes.substr(0, kTextMax).find("\r\n");
  if (end == bytes.npos) {
    if (bytes.size() >= kTextMax) return std::unexpected("a line that is too long");
    return std::nullopt;
  }
  Header header{end + 2, std::nullopt};
  std::string_view line = bytes.substr(kText.size(), end - kText.size());
  if (line == "UNKNOWN" || line.starts_with("UNKNOWN ")) return header;
  std::array<std::string_view, 5> words;
  for (size_t i = 0; i < words.size(); ++i) {
    const size_t space = line.find(' ');
    if ((space == line.npos) != (i == 4)) return std::unexpected("a line without its five words");
    words[i] = line.substr(0, space);
    line.remove_prefix(space == line.npos ? line.size() : space + 1);
  }
  const bool six = words[0] == "TCP6";
  if (!six && words[0] != "TCP4") return std::unexpected("an unknown transport");
  const auto source = read_address(words[1], six);
  const auto port = read_port(words[3]);
  if (!source || !read_address(words[2], six)) return std::unexpected("an address that is none");
  if (!port || !read_port(words[4])) return std::unexpected("a port that is none");
  header.source = peer_text(*source, *port);
  return header;
}

/// Checks the TLVs, and the checksum if there is one. Returns the fault, or an empty string.
std::string_view check_tlvs(ByteView header, size_t at) {
  while (at < header.size()) {
    if (header.size() - at < 3) return "a cut TLV";
    const size_t size = be16(header, at + 1);
    const uint8_t type = byte_at(header, at);
    at += 3;
    if (header.size() - at < size) return "a TLV that is longer than the header";
    if (type == kCrcType) {
      if (size != 4) return "a checksum that is none";
      const uint32_t told = static_cast<uint32_t>(be16(header, at)) << 16 | be16(header, at + 2);
      const uint32_t real =
          crc32c(header.substr(at + 4), crc32c(ByteView("\0\0\0\0", 4), crc32c(header.substr(0, at))));
      if (told != real) return "a wrong checksum";
    }
    at += size;
  }
  return {};
}

Decoded decode_binary(ByteView bytes) {
  if (bytes.size() >= 13 && byte_at(bytes, 12) >> 4 != 2) return std::unexpected("an unknown version");
  if (bytes.size() >= 13 && (byte_at(bytes, 12) & 0x0F) > 1) return std::unexpected("an unknown command");
  if (bytes.size() < kFixed) return std::nullopt;
  const size_t size = kFixed + be16(bytes, 14);
  if (size > kHeaderMax) return std::unexpected("a header that is too long");
  const bool local = (byte_at(bytes, 12) & 0x0F) == 0;
  const uint8_t family = byte_at(bytes, 13);
  const size_t addresses = family >> 4 == 1 ? 12 : family >> 4 == 2 ? 36 : 0;
  if (!local && size < kFixed + addresses) return std::unexpected("a header without room for its addresses");
  if (bytes.size() < size) return std::nullopt;
  const ByteView header = bytes.substr(0, size);
  Header out{size, std::nullopt};
  if (local) return out;  // the rest is ignored
  if (family == 0x11) out.source = peer_text(header.substr(kFixed, 4), be16(header, kFixed + 8));
  if (family == 0x21) out.source = peer_text(header.substr(kFixed, 16), be16(header, kFixed + 32));
  // The TLVs cannot be found without a family, or with one whose address size is unknown.
  if (addresses > 0)
    if (auto fault = check_tlvs(header, kFixed + addresses); !fault.empty()) return std::unexpected(fault);
  return out;
}

}  // namespace

Decoded decode(ByteView bytes) {
  const size_t same = std::min(bytes.size(), kSignature.size());
  if (bytes.substr(0, same) == kSignature.substr(0, same))
    return same < kSignature.size() ? Decoded(std::nullopt) : decode_binary(bytes);
  const size_t begin = std::min(bytes.size(), kText.size());
  if (bytes.substr(0, begin) != kText.substr(0, begin)) return std::unexpected("no PROXY header");
  return begin < kText.size() ? Decoded(std::nullopt) : decode_text(bytes);
}

}  // namespace ph::proxy
