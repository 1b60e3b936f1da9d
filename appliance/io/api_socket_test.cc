#include "io/api_socket.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>

#include "io/loop.h"
#include "support/test_files.h"

namespace ph::io {
namespace {

struct ApiSocket : testing::Test {
  ~ApiSocket() override { ::unsetenv("RUNTIME_DIRECTORY"); }
  settings::Settings node(const std::string& name) {
    settings::Settings out;
    out.node.data_dir = dir / name;
    std::filesystem::create_directories(out.node.data_dir);
    return out;
  }
  TemporaryDirectory dir;
  IoLoop loop;
};

TEST_F(ApiSocket, each_node_of_a_machine_has_its_own) {
  ::unsetenv("RUNTIME_DIRECTORY");
  const auto first = node("first"), second = node("second");
  const auto accept = [](std::unique_ptr<port::Connection>&&) { return nullptr; };
  auto one = loop.listen({api_socket_to_serve(first), 0}, {}, accept);
  auto two = loop.listen({api_socket_to_serve(second), 0}, {}, accept);
  EXPECT_TRUE(one.has_value());
  EXPECT_TRUE(two.has_value());
  EXPECT_EQ(api_socket_to_ask(first), dir / "first/api.sock");
  EXPECT_EQ(api_socket_to_ask(second), dir / "second/api.sock");
}

TEST_F(ApiSocket, under_systemd_is_found_through_a_link_and_a_later_start_without_it_works) {
  const auto settings = node("data");
  ::setenv("RUNTIME_DIRECTORY", ((dir / "run") + ":/run/other").c_str(), 1);
  for (int start = 0; start < 2; ++start) {
    auto served = settings;
    served.api.socket = api_socket_to_serve(settings);
    EXPECT_EQ(served.api.socket, dir / "run/api.sock");
    link_api_socket(served);
    EXPECT_EQ(std::filesystem::read_symlink(api_socket_to_ask(settings)), dir / "run/api.sock");
  }
  ::unsetenv("RUNTIME_DIRECTORY");
  EXPECT_EQ(api_socket_to_serve(settings), dir / "data/api.sock");
  EXPECT_FALSE(std::filesystem::is_symlink(dir / "data/api.sock"));
}

TEST_F(ApiSocket, as_configured_counts) {
  auto settings = node("data");
  settings.api.socket = "/x/y.sock";
  EXPECT_EQ(api_socket_to_serve(settings), "/x/y.sock");
  EXPECT_EQ(api_socket_to_ask(settings), "/x/y.sock");
}

}  // namespace
}  // namespace ph::io
