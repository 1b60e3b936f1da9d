#include "io/kafka/broker_paths.h"

#include <netdb.h>
#include <sys/socket.h>

#include <cerrno>
#include <mutex>
#include <utility>

#include "base/path_memory.h"
#include "io/clock.h"
#include "io/kafka/functions.h"
#include "io/resolver.h"
#include "io/tcp_info.h"

namespace ph::io {
namespace {

struct Paths {
  std::mutex mutex;
  KnownAddresses known;
  std::map<std::string, std::shared_ptr<PathMemory>> memories;  // by "host:port"; as many as known names
};

Paths& paths() {
  static Paths all;
  return all;
}

struct BrokerConnection {
  PathAttempt path;
  bool loopback = false;
  Instant begun{};
  bool delivered = false;
};
thread_local BrokerConnection current;

/// Returns only the best address, because the library shuffles them. It asks again before each connection.
int resolve(const char* host, const char* service, const addrinfo* hints, addrinfo** out, void* /*opaque*/) {
  if (!host) {  // the library returns a result
    ::freeaddrinfo(*out);
    return 0;
  }
  Result<Addresses> found = look_up(host);
  const std::lock_guard lock(paths().mutex);
  found = paths().known.update(host, std::move(found));
  if (!found) return found.error().os_error == 0 ? EAI_NONAME : EAI_AGAIN;
  std::vector<std::string> texts;
  for (const auto& address : *found) texts.push_back(address.to_string());
  auto& memories = paths().memories;
  if (memories.size() > KnownAddresses::kNamesMax) memories.clear();
  std::shared_ptr<PathMemory>& memory = memories[std::string(host) + ":" + (service ? service : "")];
  if (!memory) memory = std::make_shared<PathMemory>();
  current.path = {memory, memory->choose(texts, steady_now()).front()};
  current.loopback = (*found)[current.path.choice.index].is_loopback();
  addrinfo numeric = *hints;
  numeric.ai_flags = AI_NUMERICHOST;
  return ::getaddrinfo(current.path.choice.address.c_str(), service, &numeric, out);
}

int dial(int socket, const sockaddr* to, int size, const char* /*broker*/, void* /*opaque*/) {
  current.begun = steady_now();
  current.delivered = false;
  if (!current.loopback) limit_tcp_segments(socket, current.path.choice.segment_max);
  return ::connect(socket, to, static_cast<socklen_t>(size)) == 0 || errno == EINPROGRESS ? 0 : errno;
}

}  // namespace

void choose_broker_paths(rd_kafka_conf_s* settings) {
  kafka().rd_kafka_conf_set(settings, "broker.address.ttl", "0", nullptr, 0);
  kafka().rd_kafka_conf_set_resolve_cb(settings, resolve);
  kafka().rd_kafka_conf_set_connect_cb(settings, dial);
}

void broker_path_delivered() {
  if (!current.path.memory || std::exchange(current.delivered, true)) return;
  const std::lock_guard lock(paths().mutex);
  current.path.memory->delivered(current.path.choice);
}

void broker_path_ended(int socket) {
  if (!current.path.memory) return;
  const Instant now = steady_now();
  const Duration silence = tcp_silence(socket);
  const std::lock_guard lock(paths().mutex);
  current.path.memory->ended(current.path.choice, {current.delivered, now - silence - current.begun, silence}, now);
}

}  // namespace ph::io
