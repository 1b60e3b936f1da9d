#include "codec/peer/frames.h"

#include <gtest/gtest.h>

#include <vector>

namespace ph::peer {
namespace {

std::vector<ControlFrame> control_frames(const std::string& optional_host = {}) {
  const WallTime clock = from_unix_ms(1'790'000'000'000);
  return {Hello{1, 3, 5, 2, 1, "plant", "a", "b", "0.4.0", NodeId{{9, 8}}, 77, 300, 5370, clock}, Refuse{true, "busy"},
          Heartbeat{9s, 8s, 7ms, 6us, clock}, Probe{"c"}, Probed{true, "c", optional_host}};
}

std::string raw_frame(uint8_t type, ByteView body, uint8_t format = 1) {
  std::string out(frame_head::kSize, '\0');
  frame_head::write(out.data(), format, type, body);
  return out.append(body);
}

TEST(PeerFrames, round_trip_and_ignore_added_fields) {
  const ControlFrame without_host = control_frames().back();
  EXPECT_TRUE(std::get<ControlFrame>(decode_frame(encode_frame(without_host)).value().content) == without_host);
  for (const ControlFrame& frame : control_frames("10.0.0.3")) {
    const std::string plain = encode_frame(frame);
    for (const auto& bytes : {plain, raw_frame(frame_head::type(plain), plain.substr(frame_head::kSize) + "new")}) {
      const DecodedFrame decoded = decode_frame(bytes + "next").value();
      EXPECT_EQ(decoded.size, bytes.size());
      EXPECT_TRUE(std::get<ControlFrame>(decoded.content) == frame) << frame.index();
    }
  }
}

TEST(PeerFrames, have_the_bytes_of_the_table) {
  EXPECT_EQ(to_hex(encode_frame(control_frames()[0]).erase(8, 4)),
            "3b00000001010000"
            "01000300050201"
            "05706c616e740161016205302e342e30"
            "09080000000000000000000000000000"
            "4d00000000000000ac02fa14006c50c4a0010000");
}

TEST(PeerFrames, incomplete_input_waits_and_a_short_body_is_an_error) {
  for (const ControlFrame& frame : control_frames()) {
    const std::string bytes = encode_frame(frame);
    for (size_t size = 0; size < bytes.size(); ++size) EXPECT_GT(decode_frame(bytes.substr(0, size))->size, size);
    for (size_t size = 0; size < frame_head::length(bytes); ++size)
      EXPECT_FALSE(decode_frame(raw_frame(frame_head::type(bytes), bytes.substr(frame_head::kSize, size))));
  }
}

TEST(PeerFrames, no_flipped_bit_is_accepted) {
  const std::string bytes = encode_frame(control_frames()[0]);
  for (size_t bit = 0; bit < 8 * bytes.size(); ++bit) {
    std::string damaged = bytes;
    damaged[bit / 8] = static_cast<char>(damaged[bit / 8] ^ (1 << (bit % 8)));
    const auto decoded = decode_frame(damaged);
    EXPECT_TRUE(!decoded || decoded->size > bytes.size()) << bit;
  }
}

TEST(PeerFrames, unknown_types_are_skipped_and_unknown_formats_refused) {
  const DecodedFrame decoded = decode_frame(raw_frame(200, "body")).value();
  EXPECT_EQ(decoded.size, frame_head::kSize + 4);
  EXPECT_EQ(decoded.content.index(), 0u);
  EXPECT_FALSE(decode_frame(raw_frame(7, "body", 2)));
}

TEST(PeerFrames, fragments_have_a_maximum_that_the_head_reveals) {
  const std::string body(kFrameBodyMax, 'x');
  for (const bool last : {false, true}) {
    const auto head = fragment_head({body, last});
    const std::string bytes = std::string(head.data(), head.size()) + body;
    EXPECT_TRUE(std::get<Fragment>(decode_frame(bytes).value().content) == (Fragment{body, last}));
  }
  EXPECT_FALSE(decode_frame(raw_frame(7, body + "x").substr(0, frame_head::kSize)));
}

}  // namespace
}  // namespace ph::peer
