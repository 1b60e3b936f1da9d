#include "service/config/change_log.h"

#include <gtest/gtest.h>

namespace ph::config {
namespace {

TEST(Overlay, outlasts_a_release_that_deletes_a_key_or_gives_it_to_the_node) {
  const std::string file =
      "[[route]]\nname = \"all\"\nto = [\"u\"]\norigin = true\n[[upstream]]\nname = \"u\"\nclient_id = \"a\"\n";
  const Overlay overlay{.keys = "[log]\nlevel = \"debug\"\n", .file_keys = file};
  EXPECT_TRUE(overlay.applies_to(file));
  EXPECT_FALSE(overlay.applies_to(file + "[log]\nlevel = \"warn\"\n"));
}

}  // namespace
}  // namespace ph::config
