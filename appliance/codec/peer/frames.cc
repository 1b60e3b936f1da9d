#include "codec/peer/frames.h"

#include <algorithm>

namespace ph::peer {
namespace {

constexpr uint8_t kFrameFormat = 1;
enum class FrameType : uint8_t { hello = 1, refuse, heartbeat, probe, probed, part, packet, inquiry };

// Times are cut to these values, so that their sums and differences fit into a Duration.
constexpr uint64_t kMicrosecondsMax = uint64_t{1} << 50;  // 35 years
constexpr int64_t kClockMsMax = int64_t{1} << 42;         // the year 2109

struct BodyWriter {
  std::string& out;

  void text(ByteView value) const { put_sized(out, value.substr(0, kFrameTextMax)); }

  FrameType operator()(const Hello& f) const {
    put_fixed(out, f.protocol_min);
    put_fixed(out, f.protocol_max);
    put_varint(out, f.features);
    put_fixed(out, f.role);
    put_fixed(out, f.channel);
    for (const std::string* value : {&f.cluster, &f.name, &f.to, &f.version}) text(*value);
    out += f.node.bytes();
    put_fixed(out, f.incarnation);
    put_varint(out, f.number);
    put_fixed(out, f.messages_port);
    put_fixed(out, to_unix_ms(f.clock));
    return FrameType::hello;
  }
  FrameType operator()(const Refuse& f) const {
    put_fixed<uint8_t>(out, f.temporary);
    text(f.reason);
    return FrameType::refuse;
  }
  FrameType operator()(const Heartbeat& f) const {
    for (const Duration value : {f.sent, f.echo, f.echo_age, f.silence})
      put_varint(out, static_cast<uint64_t>(std::max(value, Duration{}) / 1us));
    put_fixed(out, to_unix_ms(f.clock));
    return FrameType::heartbeat;
  }
  FrameType operator()(const Probe& f) const {
    text(f.name);
    return FrameType::probe;
  }
  FrameType operator()(const Probed& f) const {
    put_fixed<uint8_t>(out, f.reached);
    text(f.name);
    if (!f.host.empty()) text(f.host);
    return FrameType::probed;
  }
  FrameType operator()(const Inquiry& f) const {
    put_sized(out, f.bytes);
    return FrameType::inquiry;
  }
};

struct BodyReader {
  Reader in;

  std::string text() { return std::string(in.sized(kFrameTextMax)); }
  bool flag() { return (in.fixed<uint8_t>() & 1) != 0; }
  Duration duration() { return std::chrono::microseconds(std::min(in.varint(), kMicrosecondsMax)); }
  WallTime clock() { return from_unix_ms(std::clamp<int64_t>(in.fixed<int64_t>(), 0, kClockMsMax)); }

  /// Returns nullopt for an unknown type. The elements of a braced list are evaluated in order.
  std::optional<ControlFrame> read(FrameType type) {
    switch (type) {
      case FrameType::hello:
        return Hello{.protocol_min = in.fixed<uint16_t>(),
                     .protocol_max = in.fixed<uint16_t>(),
                     .features = in.varint(),
                     .role = in.fixed<uint8_t>(),
                     .channel = in.fixed<uint8_t>(),
                     .cluster = text(),
                     .name = text(),
                     .to = text(),
                     .version = text(),
                     .node = NodeId::from_bytes(in.take(sizeof(NodeId))).value_or(NodeId{}),
                     .incarnation = in.fixed<uint64_t>(),
                     .number = in.varint(),
                     .messages_port = in.fixed<uint16_t>(),
                     .clock = clock()};
      case FrameType::refuse:
        return Refuse{flag(), text()};
      case FrameType::heartbeat:
        return Heartbeat{duration(), duration(), duration(), duration(), clock()};
      case FrameType::probe:
        return Probe{text()};
      case FrameType::probed:
        return Probed{flag(), text(), in.at_end() ? std::string() : text()};
      case FrameType::inquiry:
        return Inquiry{std::string(in.sized())};
      default:
        return std::nullopt;
    }
  }
};

}  // namespace

std::string encode_frame(const ControlFrame& frame) {
  std::string out(frame_head::kSize, '\0');
  const FrameType type = std::visit(BodyWriter{out}, frame);
  frame_head::write(out.data(), kFrameFormat, static_cast<uint8_t>(type), ByteView(out).substr(frame_head::kSize));
  return out;
}

std::array<char, frame_head::kSize> fragment_head(Fragment fragment) {
  PH_ASSERT(fragment.bytes.size() <= kFrameBodyMax, "the caller cuts a packet into fragments");
  std::array<char, frame_head::kSize> head{};
  const FrameType type = fragment.last ? FrameType::packet : FrameType::part;
  frame_head::write(head.data(), kFrameFormat, static_cast<uint8_t>(type), fragment.bytes);
  return head;
}

Result<DecodedFrame> decode_frame(ByteView bytes) {
  if (bytes.size() < frame_head::kSize) return DecodedFrame{frame_head::kSize};
  if (const uint8_t format = frame_head::version(bytes); format != kFrameFormat)
    return fail(kBadFrame, "frame of the unknown format " + std::to_string(format));
  const size_t length = frame_head::length(bytes);
  if (length > kFrameBodyMax) return fail(kBadFrame, "frame of " + std::to_string(length) + " bytes");
  const size_t size = frame_head::kSize + length;
  if (bytes.size() < size) return DecodedFrame{size};
  const auto body = frame_head::checked_body(bytes);
  if (!body) return fail(kBadFrame, "frame with a wrong CRC");
  const auto type = static_cast<FrameType>(frame_head::type(bytes));
  if (type == FrameType::packet || type == FrameType::part)
    return DecodedFrame{size, Fragment{*body, type == FrameType::packet}};
  BodyReader reader{Reader(*body)};
  auto frame = reader.read(type);
  if (!reader.in.ok()) return fail(kBadFrame, "malformed frame of type " + std::to_string(frame_head::type(bytes)));
  if (!frame) return DecodedFrame{size};
  return DecodedFrame{size, std::move(*frame)};
}

}  // namespace ph::peer
