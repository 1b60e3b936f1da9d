#include "core/agent/source_fields.h"

#include <gtest/gtest.h>

#include "codec/event/line_table.h"
#include "core/agent/container_record.h"

namespace ph::agent {
namespace {

std::string stderr_fields(ByteView path, const filter::Filter* filter = nullptr) {
  std::string out;
  event::for_each_field(container_fields(path, filter)[ContainerRecord::err],
                        [&](ByteView name, ByteView value) { out.append(name).append("=").append(value).append(" "); });
  return out;
}

TEST(SourceFields, follow_from_both_paths_of_the_kubelet) {
  const std::string expected = "namespace=shop pod=cart-7d container=web-1 stream=stderr ";
  EXPECT_EQ(stderr_fields("/host/pods/shop_cart-7d_1f-2e/web-1/0.log"), expected);
  EXPECT_EQ(stderr_fields("/var/log/containers/cart-7d_shop_web-1-0af3.log"), expected);
  EXPECT_EQ(stderr_fields("/var/lib/docker/containers/0af3/0af3-json.log"), "stream=stderr ");
}

TEST(SourceFields, only_the_trees_of_runtimes_have_a_format) {
  const std::string id(64, 'a');
  for (const std::string& path : {std::string("/var/log/pods/shop_cart_1f/web/0.log.20270102-030405"),
                                  "/mnt/shop_cart_" + id.substr(32) + "/web/3.log", "/x/cart_shop_web-" + id + ".log"})
    EXPECT_EQ(format_of_path(path), LogFormat::cri) << path;
  EXPECT_EQ(format_of_path("/data/" + id + "/" + id + "-json.log.1"), LogFormat::docker);
  for (const char* path : {"/srv/a_b_c/web/0.log", "/var/log/pods/app.log", "/containers/a_b_c-1.log", "/a/b-json.log"})
    EXPECT_EQ(format_of_path(path), LogFormat::lines) << path;
}

TEST(SourceFields, are_masked) {
  const auto filter = filter::Filter::make({{.keep = "GET"}, {.mask = "cart"}}).value();
  EXPECT_EQ(stderr_fields("/shop_cart-7d_1f/web/0.log", filter.get()),
            "namespace=shop pod=***-7d container=web stream=stderr ");
}

}  // namespace
}  // namespace ph::agent
