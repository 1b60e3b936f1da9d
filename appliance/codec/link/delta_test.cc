#include "codec/link/delta.h"

#include <gtest/gtest.h>

#include "base/frame_head.h"
#include "base/random.h"

namespace ph::link {
namespace {

Encoded random_tally(Random& random, size_t bytes) {
  std::string body(bytes, '\0');
  for (char& c : body) c = static_cast<char>(random.next());
  return encode(Tally{body});
}

TEST(Delta, frames_of_all_sizes_come_back_and_a_repetition_is_short) {
  Random random(1);
  DeltaWriter writer;
  DeltaReader reader;
  for (const size_t bytes : {0UL, 200UL, kDeltaMax - 2, kDeltaMax - 1, 200UL}) {
    const Encoded frame = random_tally(random, bytes);
    for (const bool repeated : {false, true}) {
      const std::string wire = writer.wrap(frame).head;
      ASSERT_TRUE(reader.peek(wire)) << "a frame that waits for memory is read twice";
      const auto next = reader.peek(wire);
      EXPECT_EQ(next->taken, wire.size());
      EXPECT_EQ(encode(std::get<Frame>(next->decoded.frame)).head, frame.head);
      EXPECT_TRUE(!repeated || bytes != 200 || wire.size() < 20);
      reader.pass(*next);
    }
  }
}

TEST(Delta, the_long_dictionary_has_the_events_of_a_hundred_devices) {
  Random random(1);
  std::vector<Encoded> frames;
  for (int device = 0; device < 100; ++device)
    frames.push_back(encode(Events{.first = 0, .last = 1, .packed = Slice(random_tally(random, 150).head)}));
  DeltaWriter writer;
  DeltaReader reader;
  for (const bool repeated : {false, true})
    for (const Encoded& frame : frames) {
      const std::string wire = writer.wrap(frame, true).head;
      const auto next = reader.peek(wire);
      ASSERT_TRUE(next);
      EXPECT_EQ(next->inner.view(), frame.head + std::string(frame.body.view()));
      EXPECT_EQ(wire.size() < 30, repeated);
      reader.pass(*next);
    }
}

TEST(Delta, refuses_a_truncated_body_further_bytes_another_type_and_an_unknown_history) {
  Random random(1);
  DeltaWriter writer;
  const Encoded frame = random_tally(random, 50);
  const std::string wire = writer.wrap(frame).head, body = wire.substr(frame_head::kSize);
  const auto accepts = [&wire](const std::string& other) {
    std::string head(frame_head::kSize, '\0');
    frame_head::write(head.data(), 1, frame_head::type(wire), other);
    return DeltaReader().peek(head + other).has_value();
  };
  EXPECT_TRUE(accepts(body));
  for (size_t size = 0; size < body.size(); ++size) EXPECT_FALSE(accepts(body.substr(0, size))) << size;
  EXPECT_FALSE(accepts(body + "x"));
  EXPECT_FALSE(accepts("\x1b" + body.substr(1)));
  EXPECT_FALSE(DeltaReader().peek(writer.wrap(frame).head));
}

}  // namespace
}  // namespace ph::link
