// Numbered QoS 1 messages to durable sessions of any MQTT broker, from publisher i to subscriber i. It fails unless
// each message is acknowledged and arrives. Prints one line of `name value` pairs.
//   durable_load ADDRESS:PORT [name=number ...]
//
//   pairs=100  payload=64 bytes  window=16 unacknowledged messages per publisher
//   messages=400  of each publisher in a round
//   ms=3000       no further round begins after this time
//   offline=0     1: the subscribers are away until the broker has acknowledged the round, and then drain their queues
//   pid=0         the broker's: its CPU time over all rounds, and its resident memory at their end
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>
#include <functional>
#include <span>
#include <vector>

#include "bench/load_words.h"
#include "bench/process_usage.h"
#include "codec/mqtt/packet.h"

namespace ph {
namespace {

using Steady = std::chrono::steady_clock;

constexpr auto kVersion = mqtt::Version::v311;
constexpr std::chrono::seconds kStepMax{90};

[[noreturn]] void fail(const std::string& why) {
  std::fprintf(stderr, "durable_load: %s\n", why.c_str());
  std::_Exit(1);
}

struct Client {
  std::string id, topic, input, output;
  int fd = -1;
  bool subscriber = false;
  bool ready = false;
  bool leaving = false;
  size_t sent = 0;
  size_t done = 0;  // messages of this round: acknowledged to a publisher, or received by a subscriber
  std::vector<bool> seen;
};

class Load {
 public:
  Load(const sockaddr_in& broker, const std::map<std::string, size_t>& numbers)
      : broker_(broker),
        pairs_(numbers.at("pairs")),
        messages_(numbers.at("messages")),
        window_(numbers.at("window")),
        payload_(std::max(numbers.at("payload"), sizeof first_), 'x'),
        clients_(2 * pairs_) {
    for (size_t i = 0; i < clients_.size(); ++i) {
      Client& c = clients_[i];
      c.subscriber = i < pairs_;
      c.id = (c.subscriber ? "sub" : "pub") + std::to_string(i % pairs_);
      c.topic = "load/pair/" + std::to_string(i % pairs_);
      join({&c, 1});
    }
  }

  void round(bool offline) {
    const auto subscribers = std::span(clients_).first(pairs_);
    const auto publishers = std::span(clients_).last(pairs_);
    const auto complete = [this](const Client& c) { return c.done == messages_; };
    if (offline) leave(subscribers);
    for (Client& c : clients_) {
      c.sent = c.done = 0;
      c.seen.assign(messages_, false);
    }
    for (Client& c : publishers) fill_window(c);
    wait(publishers, "acknowledgements are missing", complete);
    if (offline) join(subscribers);
    wait(subscribers, "messages are missing", complete);
    first_ += messages_;
  }
  void finish() { leave(clients_); }
  size_t duplicates() const { return duplicates_; }

 private:
  void join(std::span<Client> clients) {
    for (Client& c : clients) {
      const int on = 1;
      c.fd = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
      if (c.fd < 0 || ::setsockopt(c.fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
          ::connect(c.fd, reinterpret_cast<const sockaddr*>(&broker_), sizeof broker_) != 0)
        fail(c.id + ": " + std::strerror(errno));
      c.ready = c.leaving = false;
      c.input.clear();
      mqtt::Connect connect;
      connect.version = kVersion;
      connect.client_id = c.id;
      connect.clean_start = !c.subscriber;
      mqtt::encode(connect, c.output);
      flush(c);
    }
    wait(clients, "no CONNACK or SUBACK", [](const Client& c) { return c.ready; });
  }
  /// Returns when the broker has closed the connections, so it has read their last PUBACK.
  void leave(std::span<Client> clients) {
    for (Client& c : clients) {
      c.leaving = true;
      c.output.append("\xe0\0", 2);  // DISCONNECT
    }
    wait(clients, "still open after DISCONNECT", [](const Client& c) { return c.fd < 0; });
  }
  void wait(std::span<Client> clients, const char* fault, const std::function<bool(const Client&)>& reached) {
    const auto deadline = Steady::now() + kStepMax;
    for (const Client& c : clients) {
      while (!reached(c)) {
        if (Steady::now() > deadline)
          fail(c.id + ": " + fault + ", at " + std::to_string(c.done) + " of " + std::to_string(messages_));
        step();
      }
    }
  }
  void step() {
    polled_.clear();
    for (const Client& c : clients_)
      polled_.push_back({c.fd, static_cast<int16_t>(c.output.empty() ? POLLIN : POLLIN | POLLOUT), 0});
    if (::poll(polled_.data(), polled_.size(), 100) <= 0) return;
    for (size_t i = 0; i < clients_.size(); ++i) {
      if (polled_[i].revents & ~POLLOUT) receive(clients_[i]);
      flush(clients_[i]);
    }
  }
  static void flush(Client& c) {
    if (c.output.empty()) return;
    const ssize_t size = ::send(c.fd, c.output.data(), c.output.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
    if (size < 0 && errno != EAGAIN) fail(c.id + ": " + std::strerror(errno));
    if (size > 0) c.output.erase(0, static_cast<size_t>(size));
  }
  void receive(Client& c) {
    const ssize_t size = ::read(c.fd, buffer_.data(), buffer_.size());
    if (size <= 0) {
      if (!c.leaving) fail(c.id + ": the broker closed the connection");
      ::close(c.fd);
      c.fd = -1;
    }
    if (c.leaving) return;
    c.input.append(buffer_.data(), static_cast<size_t>(size));
    size_t used = 0;
    while (used < c.input.size()) {
      const auto framed = mqtt::next_frame(ByteView(c.input).substr(used), size_t{1} << 28);
      if (!framed) fail(c.id + ": malformed packet");
      if (!framed->frame) break;
      used += framed->frame->size;
      on_frame(c, *framed->frame);
    }
    c.input.erase(0, used);
  }
  void on_frame(Client& c, const mqtt::Frame& frame) {
    switch (frame.type) {
      case mqtt::PacketType::connack:
        return on_connack(c, frame.body);
      case mqtt::PacketType::suback:
        if (!frame.body.ends_with('\1')) fail(c.id + ": QoS 1 was not granted");
        c.ready = true;
        return;
      case mqtt::PacketType::puback:
        ++c.done;
        return fill_window(c);
      case mqtt::PacketType::publish:
        return on_publish(c, frame);
      default:
        fail(c.id + ": unexpected packet");
    }
  }
  static void on_connack(Client& c, ByteView body) {
    if (body.size() != 2 || body[1] != 0) fail(c.id + ": CONNECT was refused");
    const bool session_present = body[0] != 0;
    c.ready = session_present || !c.subscriber;
    if (c.ready) return;
    mqtt::Subscribe subscribe;
    subscribe.packet_id = 1;
    subscribe.filters.push_back({c.topic, 1, false, false, 0});
    mqtt::encode(subscribe, kVersion, c.output);
  }
  void on_publish(Client& c, const mqtt::Frame& frame) {
    const auto p = mqtt::decode_publish(frame, kVersion);
    if (!p || p->qos != 1 || p->topic != c.topic || p->payload.size() != payload_.size())
      fail(c.id + ": wrong PUBLISH");
    uint64_t number = 0;
    std::memcpy(&number, p->payload.data(), sizeof number);
    if (const uint64_t index = number - first_; index < c.seen.size() && !c.seen[index]) {
      c.seen[index] = true;
      ++c.done;
    } else {
      ++duplicates_;
    }
    mqtt::encode(mqtt::Ack{mqtt::PacketType::puback, p->packet_id, {}, {}}, kVersion, c.output);
  }
  void fill_window(Client& c) {
    for (; c.sent < std::min(messages_, c.done + window_); ++c.sent) {
      const uint64_t number = first_ + c.sent;
      std::memcpy(payload_.data(), &number, sizeof number);
      mqtt::PublishHead head;
      head.topic = c.topic;
      head.qos = 1;
      head.packet_id = static_cast<uint16_t>(number % UINT16_MAX + 1);
      head.payload_size = payload_.size();
      mqtt::encode_publish_head(head, kVersion, c.output);
      c.output += payload_;
    }
  }

  const sockaddr_in broker_;
  const size_t pairs_, messages_, window_;
  // The number of the round's first message. It starts above the numbers of earlier runs with the same sessions.
  uint64_t first_ = static_cast<uint64_t>(Steady::now().time_since_epoch().count());
  size_t duplicates_ = 0;
  std::string payload_;
  std::vector<Client> clients_;
  std::vector<pollfd> polled_;
  std::vector<char> buffer_ = std::vector<char>(1 << 16);
};

int run_program(int argc, char** argv) {
  sockaddr_in broker{};
  std::map<std::string, size_t> numbers = {{"pairs", 100}, {"payload", 64}, {"window", 16}, {"messages", 400},
                                           {"ms", 3000},   {"offline", 0},  {"pid", 0}};
  if (!bench::load_words(argc, argv, broker, numbers) || !numbers["pairs"] || !numbers["window"] ||
      !numbers["messages"])
    fail("usage: ADDRESS:PORT [name=number ...], see the head of durable_load.cc");
  Load load(broker, numbers);
  const bench::Usage before = bench::usage(numbers["pid"]);
  const auto begin = Steady::now();
  double delivered = 0;
  while (delivered == 0 || Steady::now() - begin < std::chrono::milliseconds(numbers["ms"])) {
    load.round(numbers["offline"] != 0);
    delivered += static_cast<double>(numbers["pairs"] * numbers["messages"]);
  }
  load.finish();
  const double seconds = std::chrono::duration<double>(Steady::now() - begin).count();
  const bench::Usage after = bench::usage(numbers["pid"]);
  std::printf("delivered %.0f duplicates %zu delivered_per_s %.0f", delivered, load.duplicates(), delivered / seconds);
  if (const double cpu = after.cpu_seconds - before.cpu_seconds; cpu > 0)
    std::printf(" per_cpu_second %.0f rss_mib %.1f", delivered / cpu, after.rss_mib);
  std::printf("\n");
  return 0;
}

}  // namespace
}  // namespace ph

int main(int argc, char** argv) {
  return ph::run_program(argc, argv);
}
