#include "codec/event/source.h"

#include <charconv>

#include "base/utf8.h"
#include "codec/event/block.h"

namespace ph::event {
namespace {

constexpr ByteView kPeerScheme = "peer:";
constexpr ByteView kClientScheme = "mqtt:";

}  // namespace

std::string encode_source(const Source& source) {
  if (!source.peer.empty()) return std::string(kPeerScheme).append(beginning(source.peer, kSourceNameMax));
  if (source.user.empty() && source.client_id.empty()) return std::string(source.file);
  const ByteView user = beginning(source.user, kSourceNameMax);
  std::string out(kClientScheme);
  out.append(std::to_string(user.size())).append(":").append(user).append(":");
  return out.append(beginning(source.client_id, kSourceNameMax));
}

Source decode_source(ByteView encoded) {
  if (encoded.size() >= kFileMax) return {.file = encoded};
  if (encoded.starts_with(kPeerScheme)) return {.peer = encoded.substr(kPeerScheme.size())};
  if (!encoded.starts_with(kClientScheme)) return {.file = encoded};
  size_t size = 0;
  const char* const last = encoded.data() + encoded.size();
  const auto [end, error] = std::from_chars(encoded.data() + kClientScheme.size(), last, size);
  const ByteView names(end, last);
  if (error != std::errc() || names.size() < 2 || size > names.size() - 2) return {.file = encoded};
  return {.user = names.substr(1, size), .client_id = names.substr(size + 2)};
}

ByteView without_port(ByteView address) {
  address = address.substr(0, address.rfind(':'));
  return address.starts_with('[') ? address.substr(1, address.size() - 2) : address;
}

}  // namespace ph::event
