#include "codec/event/source.h"

#include <gtest/gtest.h>

#include "codec/event/block.h"

namespace ph::event {
namespace {

TEST(EventSource, keeps_each_kind_and_any_name) {
  for (const Source& source : {Source{}, Source{.file = "/var/log/peer:1.log"}, Source{.peer = "::1"},
                               Source{.client_id = "3:a:b"}, Source{.user = "a:1:", .client_id = ":"}})
    EXPECT_EQ(decode_source(encode_source(source)), source);
}

TEST(EventSource, takes_a_cut_path_or_a_malformed_text_for_a_file) {
  for (const std::string& text : {std::string("mqtt:"), std::string("mqtt:4:ada:"), std::string("mqtt:x::"),
                                  std::string("mqtt:18446744073709551615::"), "peer:" + std::string(kFileMax - 5, 'a')})
    EXPECT_EQ(decode_source(text), Source{.file = text});
}

TEST(EventSource, cuts_long_names_so_that_a_block_keeps_them) {
  const std::string name(UINT16_MAX, 'a');
  const std::string encoded = encode_source({.user = name, .client_id = name});
  EXPECT_EQ(decode_source(encoded).user.size(), kSourceNameMax);
  EXPECT_EQ(decode_source(encoded).client_id.size(), kSourceNameMax);
}

}  // namespace
}  // namespace ph::event
