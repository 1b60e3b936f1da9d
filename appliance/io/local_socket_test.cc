// Unix sockets: differences to TCP (port/network.h).
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "io/socket_address.h"
#include "support/test_files.h"
#include "support/test_network.h"

namespace ph::io {
namespace {

struct LocalSocket : testing::Test {
  Result<std::unique_ptr<port::Listener>> listen(const std::string& at) {
    return loop.listen({at, 0}, {}, [](std::unique_ptr<port::Connection>&&) { return nullptr; });
  }
  /// Binds a socket without a listener, like after a crash.
  static void leave_socket(const std::string& at) {
    const int descriptor = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    at.copy(address.sun_path, sizeof address.sun_path - 1);
    ASSERT_EQ(::bind(descriptor, reinterpret_cast<sockaddr*>(&address), sizeof address), 0);
    ::close(descriptor);
  }

  TemporaryDirectory dir;
  const std::string path = dir / "x.sock";
  IoLoop loop;
};

TEST_F(LocalSocket, carries_bytes_both_ways_and_names_the_users) {
  Server server(loop, {}, {}, {path, 0});
  EXPECT_EQ(server.at().to_string(), path);
  Recorder client;
  client.connection = loop.connect(server.at(), {}, client);
  const std::string much = noise(3'000'000, 5);
  client.connection->send(Slice(much));
  PH_EXPECT_SOON(loop, !server.clients.empty() && server.clients[0]->data.size() == much.size());
  Recorder& there = *server.clients[0];
  EXPECT_TRUE(there.data == much);
  EXPECT_EQ(there.connection->peer().user, ::geteuid());
  EXPECT_EQ(there.connection->peer().address, "uid " + std::to_string(::geteuid()));
  EXPECT_EQ(client.connection->peer().user, ::geteuid());
  there.connection->send_copy("bye");
  there.connection->close();
  PH_EXPECT_SOON(loop, client.closed.has_value());
  EXPECT_EQ(client.data, "bye");
  EXPECT_EQ(client.closed->code, port::net_errors::closed);
}

TEST_F(LocalSocket, is_for_owner_and_group_and_goes_with_its_listener) {
  auto listener = listen(path);
  ASSERT_TRUE(listener.has_value()) << listener.error().to_string();
  struct stat found{};
  ASSERT_EQ(::stat(path.c_str(), &found), 0);
  EXPECT_EQ(found.st_mode & 0777, 0660u);
  listener->reset();
  EXPECT_FALSE(std::filesystem::exists(path));
  Recorder client;
  client.connection = loop.connect({path, 0}, {}, client);
  PH_EXPECT_SOON(loop, client.closed.has_value());
  EXPECT_EQ(client.closed->os_error, ENOENT);
  EXPECT_FALSE(client.opened);
}

TEST_F(LocalSocket, replaces_what_a_crash_left_but_nothing_that_lives) {
  auto first = listen(path);
  auto second = listen(path);
  ASSERT_FALSE(second.has_value());
  EXPECT_EQ(second.error().code, port::net_errors::in_use);
  leave_socket(dir / "left.sock");
  EXPECT_TRUE(listen(dir / "left.sock").has_value());
  write_file(dir / "file", "precious");
  EXPECT_FALSE(listen(dir / "file").has_value());
  EXPECT_EQ(read_file(dir / "file"), "precious");
  EXPECT_FALSE(listen(dir / std::string(200, 'x')).has_value());
  EXPECT_FALSE(listen(dir / "no/such/dir").has_value());
}

TEST_F(LocalSocket, a_successor_keeps_its_name) {
  auto first = listen(path);
  ASSERT_EQ(::unlink(path.c_str()), 0);
  auto second = listen(path);
  ASSERT_TRUE(second.has_value());
  first->reset();
  EXPECT_TRUE(std::filesystem::exists(path));
}

TEST_F(LocalSocket, a_client_waits_while_the_queue_of_the_listener_is_full) {
  auto listener = listen_local(path);
  ASSERT_TRUE(listener.has_value());
  std::vector<int> queued;
  while (const auto one = connect_local(path)) queued.push_back(*one);
  Recorder client;
  port::ConnectOptions patient;
  patient.connect_timeout = kTestBound;
  client.connection = loop.connect({path, 0}, patient, client);
  bool waited = false;
  const auto timer = loop.make_timer();
  timer->start(30ms, [&] {
    EXPECT_FALSE(client.opened || client.closed);
    while (::accept(*listener, nullptr, nullptr) >= 0) waited = true;
  });
  PH_EXPECT_SOON(loop, client.opened);
  EXPECT_TRUE(waited);
  for (const int one : queued) ::close(one);
  ::close(*listener);
}

TEST_F(LocalSocket, output_that_the_peer_does_not_take_ends_the_connection_in_time) {
  loop.set_output_timeout(500ms);
  const std::string much(8 * 1024 * 1024, 'x');
  Server server(loop, {}, [&](Recorder& r) { r.at_open = [&](port::Connection& self) { self.send(Slice(much)); }; },
                {path, 0});
  Recorder slow;
  slow.connection = loop.connect(server.at(), {}, slow);
  const auto pause = loop.make_timer();
  slow.at_data = [&](port::Connection& self, ByteView bytes) {
    slow.data += bytes;
    self.pause_reading(true);
    pause->start(30ms, [&self] { self.pause_reading(false); });
    return port::Consumed{bytes.size(), 0};
  };
  PH_EXPECT_SOON(loop, server.clients.size() == 1);
  const int deaf = connect_local(path).value();
  PH_EXPECT_SOON(loop, server.clients.size() == 2 && server.clients[1]->closed.has_value());
  EXPECT_EQ(server.clients[1]->closed->code, port::net_errors::stalled);
  PH_EXPECT_SOON(loop, slow.data.size() == much.size());
  EXPECT_FALSE(server.clients[0]->closed);
  ::close(deaf);
}

}  // namespace
}  // namespace ph::io
