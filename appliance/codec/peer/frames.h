// Frames between the nodes of a cluster, format 1. Each has the head of base/frame_head.h and a body of at most
// kFrameBodyMax bytes. Integers are varint unless a width is given; "sized" is a varint length, then bytes; durations
// are microseconds; a clock is an i64 of milliseconds since the epoch.
//
//   1 HELLO      u16 protocol_min, u16 protocol_max, features, u8 role, u8 channel, sized cluster, sized name,
//                sized to, sized version, 16 node, u64 incarnation, number, u16 messages_port, clock
//   2 REFUSE     u8 flags (bit 0 temporary), sized reason
//   3 HEARTBEAT  sent, echo, echo_age, silence, clock
//   4 PROBE      sized name
//   5 PROBED     u8 flags (bit 0 reached), sized name, optionally sized host
//   6 PART       bytes of a packet that the next PART or PACKET continues
//   7 PACKET     a whole packet, or its last bytes
//   8 INQUIRY    sized bytes; instead of HELLO, the only frame in each direction
//
// Readers skip frames of unknown types and ignore additional bytes at the end of types 1 to 5, so a sender needs a
// feature bit only if it relies on an addition. A frame of another format closes the connection.
#pragma once

#include <array>
#include <string>
#include <variant>

#include "base/frame_head.h"
#include "base/ids.h"
#include "base/result.h"
#include "base/time.h"

namespace ph::peer {

inline constexpr uint16_t kProtocolVersion = 1;
inline constexpr size_t kFrameBodyMax = 64 * 1024 - frame_head::kSize;
inline constexpr size_t kFrameTextMax = 512;  // longer texts are cut when written, and refused when read
inline constexpr uint8_t kRoleCore = 0;
/// The feature bits that release 0.5.0 requires of each HELLO.
inline constexpr uint64_t kFeatures = 1 | 2 | 32 | 64 | 128;

inline constexpr ErrorCode kBadFrame{"peer.bad_frame"};

struct Hello {
  uint16_t protocol_min = kProtocolVersion;
  uint16_t protocol_max = kProtocolVersion;
  uint64_t features = 0;  // readers ignore unknown bits
  uint8_t role = kRoleCore;
  uint8_t channel = 0;  // 0: metadata, 1: messages
  std::string cluster;
  std::string name;
  std::string to;       // name of the node that the sender expects at the other end
  std::string version;  // of the program
  NodeId node;
  uint64_t incarnation = 0;
  uint64_t number = 0;  // of the pair of connections; increases within an incarnation
  uint16_t messages_port = 0;
  WallTime clock{};
  bool operator==(const Hello&) const = default;
};

/// The last frame of a connection that the sender closes on purpose.
struct Refuse {
  bool temporary = false;  // the next attempt can succeed without an operator
  std::string reason;
  bool operator==(const Refuse&) const = default;
};

struct Heartbeat {
  Duration sent{};      // monotonic time of the sender, above zero
  Duration echo{};      // `sent` of the newest heartbeat that the sender has received; zero: none
  Duration echo_age{};  // time since that heartbeat arrived
  Duration silence{};   // time since the sender received a byte, on the channel where it is longer
  WallTime clock{};
  bool operator==(const Heartbeat&) const = default;
};

/// Asks whether the receiver reaches a third node.
struct Probe {
  std::string name;
  bool operator==(const Probe&) const = default;
};

struct Probed {
  bool reached = false;
  std::string name;
  std::string host;  // IP address at which the sender reaches the node; empty: unknown
  bool operator==(const Probed&) const = default;
};

/// A request about membership, or its answer (core/members/records.h). The sender need not be a member.
struct Inquiry {
  std::string bytes;
  bool operator==(const Inquiry&) const = default;
};

/// PART or PACKET. `bytes` refers to the input of decode_frame().
struct Fragment {
  ByteView bytes;
  bool last = true;
  bool operator==(const Fragment&) const = default;
};

using ControlFrame = std::variant<Hello, Refuse, Heartbeat, Probe, Probed, Inquiry>;

struct DecodedFrame {
  size_t size = 0;  // of the frame with its head; if the input is shorter, the minimum input for the next call
  std::variant<std::monostate, Fragment, ControlFrame> content;  // monostate: incomplete, or of an unknown type
};

std::string encode_frame(const ControlFrame& frame);
/// Returns the bytes that precede those of the fragment. Requires at most kFrameBodyMax bytes.
std::array<char, frame_head::kSize> fragment_head(Fragment fragment);
/// Decodes the frame at the front of `bytes`. Errors: peer.bad_frame.
Result<DecodedFrame> decode_frame(ByteView bytes);

}  // namespace ph::peer
