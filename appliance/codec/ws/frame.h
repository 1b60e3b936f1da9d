// WebSocket frames (RFC 6455 5) as servers and clients read and write them. The decoder returns the byte stream in the
// frames, because frames and MQTT packets can begin at different places [MQTT-6.0.0-2].
//
//   byte 0   FIN 0x80, RSV 0x70 (zero, because no extension is negotiated), opcode 0x0F
//   byte 1   MASK 0x80 (set by clients, never by servers), length 0..125, or 126: 16 bits follow, 127: 64 bits follow
//   ...      the length in 2 or 8 bytes, big-endian. The shortest form is written, and any form is read
//   ...      4 bytes of mask if MASK is set; payload byte i is XORed with mask byte i mod 4
//   ...      payload
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>

#include "base/bytes.h"

namespace ph::ws {

enum class Opcode : uint8_t { continuation = 0, text = 1, binary = 2, close = 8, ping = 9, pong = 10 };

/// Status codes of Close frames (RFC 6455 7.4.1).
inline constexpr uint16_t kNormal = 1000;
inline constexpr uint16_t kProtocolError = 1002;
inline constexpr uint16_t kUnacceptable = 1003;  // a data frame of an unsupported type: text
inline constexpr uint16_t kNoStatus = 1005;      // never sent: a Close frame without a code

inline constexpr size_t kControlMax = 125;      // payload of a control frame
inline constexpr size_t kHeaderMax = 14;        // of a masked frame
inline constexpr size_t kDataFrameMax = 65535;  // payload of sent frames; some clients accept no longer ones

/// Returns the header of a frame. With `mask` it is a client's frame, and the caller masks the payload.
std::string frame_header(Opcode opcode, uint64_t size, std::optional<std::array<uint8_t, 4>> mask = {});
/// Returns a complete control frame. Requires payload.size() <= kControlMax.
std::string control_frame(Opcode opcode, ByteView payload);
/// Returns a complete Close frame; with kNoStatus it has no code.
std::string close_frame(uint16_t code);
/// XORs `bytes` with the mask, whose byte 0 belongs to bytes[0].
void apply_mask(char* bytes, size_t size, std::array<uint8_t, 4> mask);

enum class Sender : uint8_t { client, server };

/// Decodes the frames of one end. Pass all received bytes in order; the decoder stores at most kHeaderMax +
/// kControlMax of them. After a failure or a Close frame it ignores further bytes.
class FrameDecoder {
 public:
  explicit FrameDecoder(Sender sender = Sender::client) : mask_bytes_(sender == Sender::client ? 4 : 0) {}
  /// Unmasks the payload of data frames in place and moves it to the front. Returns its size.
  size_t decode(char* bytes, size_t size);

  /// Returns the payload of the last Ping since the previous call. Only the last one needs a response (RFC 6455 5.5.3).
  std::optional<std::string> take_ping();
  /// Returns the code of the client's Close frame, kNoStatus if it has none; nullopt before a Close frame.
  std::optional<uint16_t> closed() const { return closed_; }
  /// Returns the code to close with if the client violated the protocol, otherwise 0. fault() has the reason as text.
  uint16_t failed() const { return failed_; }
  std::string_view fault() const { return fault_; }

 private:
  bool take_header();
  bool control_frame_ended();
  bool fail(uint16_t code, std::string_view why);

  uint64_t left_ = 0;    // remaining payload bytes of the current frame
  std::string control_;  // payload of an incomplete control frame
  std::optional<std::string> ping_;
  std::string_view fault_;
  std::array<uint8_t, kHeaderMax> header_{};
  std::array<uint8_t, 4> mask_{};  // rotated: byte 0 belongs to the next payload byte
  std::optional<uint16_t> closed_;
  uint16_t failed_ = 0;
  uint8_t mask_bytes_ = 4;  // in each header
  uint8_t header_have_ = 0;
  uint8_t header_need_ = 2;
  Opcode opcode_ = Opcode::binary;
  bool in_payload_ = false;
  bool in_message_ = false;  // the last data frame had no FIN
};

}  // namespace ph::ws
