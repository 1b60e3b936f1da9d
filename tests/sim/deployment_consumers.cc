#include "sim/deployment_consumers.h"

#include <fmt/core.h>

#include <list>

#include "base/join.h"
#include "sim/mqtt_client.h"
#include "support/foreign_broker.h"
#include "support/foreign_server.h"

namespace ph::sim {
namespace {

class ChunkReader final : public EventConsumer {
 public:
  ChunkReader(Stage& stage, size_t group) : stage_(stage), group_(group) {}
  std::vector<std::string> read_each() override {
    std::vector<std::string> out;
    for (const size_t host : stage_.plan.hosts_of(group_))
      out.push_back(bytes_below(stage_.hosts[host].node->files(), "/events/"));
    return out;
  }

 private:
  Stage& stage_;
  const size_t group_;
};

/// One durable session on each node of the group.
class Subscribers final : public EventConsumer {
 public:
  Subscribers(Stage& stage, size_t group) {
    for (const size_t host : stage.plan.hosts_of(group)) {
      std::string name = stage.plan.hosts[host].name;
      stage.start(host);
      MqttClient& client = clients_.emplace_back(stage.world, stage.fabric,
                                                 ClientOptions{name + "-subscriber", "out/#"}, [name] { return name; });
      client.start();
      const bool subscribed = stage.world.run_until([&] { return client.at_rest(); }, 10s);
      PH_ASSERT(subscribed, "a new node accepts a subscription");
    }
  }
  std::vector<std::string> read_each() override {
    std::vector<std::string> out;
    for (const MqttClient& client : clients_) {
      std::string& tokens = out.emplace_back();
      for (const Receipt& receipt : client.history().received) tokens += receipt.token;
    }
    return out;
  }

 private:
  std::list<MqttClient> clients_;
};

/// Obeys Idempotency-Key, so a key that is reused for other events loses them.
class HttpConsumer final : public EventConsumer {
 public:
  HttpConsumer(Stage& stage, const std::string& host)
      : loop_(stage.world, std::make_shared<Process>(), 0),
        network_(stage.fabric, host, loop_),
        server_(network_, {host, kServerPort}) {
    server_.respond = [this, &stage](const http::Request& request) {
      if (stage.servers_deny) return http::Response{.status = 403};
      if (keys_.emplace(request.fields.single("Idempotency-Key")).second) stored_ += request.body;
      return http::Response{.status = 200};
    };
  }
  ~HttpConsumer() override { loop_.process()->alive = false; }
  std::vector<std::string> read_each() override { return {stored_}; }

 private:
  Loop loop_;
  Network network_;
  test::ForeignServer server_;
  std::set<std::string> keys_;
  std::string stored_;
};

class BrokerConsumer final : public EventConsumer {
 public:
  BrokerConsumer(Stage& stage, const std::string& host, size_t group)
      : loop_(stage.world, std::make_shared<Process>(), 0), network_(stage.fabric, host, loop_) {
    for (const size_t client : stage.plan.hosts_of(group))
      sessions_.emplace_back(network_, loop_, port::Endpoint{host, static_cast<uint16_t>(kServerPort + client)});
  }
  ~BrokerConsumer() override { loop_.process()->alive = false; }
  std::vector<std::string> read_each() override {
    std::vector<std::string> out;
    for (const test::ForeignBroker& session : sessions_) out.push_back(join_texts(session.delivered));
    return out;
  }

 private:
  Loop loop_;
  Network network_;
  std::list<test::ForeignBroker> sessions_;
};

/// A node that replaces an LSD server. The operator leaves it alone.
class LsdConsumer final : public EventConsumer {
 public:
  LsdConsumer(Stage& stage, const std::string& host)
      : node_(stage.world, stage.fabric,
              {host, fmt::format("[node]\nname = '{}'\ndata_dir = '/data'\n[receiver]\nlsd = '0.0.0.0:{}'\n"
                                 "insecure_plain = true\ndir = '/events'\n[[route]]\nname = 'all'\nto = ['files']\n",
                                 host, kServerPort)}) {
    node_.start();
  }
  std::vector<std::string> read_each() override { return {bytes_below(node_.files(), "/events/")}; }

 private:
  Node node_;
};

}  // namespace

std::string EventConsumer::read() {
  return join_texts(read_each(), "");
}

std::unique_ptr<EventConsumer> make_consumer(Stage& stage, const Destination& destination) {
  const std::string server = server_of(stage.plan.groups[destination.group], destination.kind);
  switch (destination.kind) {
    case TargetKind::files:
      return std::make_unique<ChunkReader>(stage, destination.group);
    case TargetKind::subscriber:
      return std::make_unique<Subscribers>(stage, destination.group);
    case TargetKind::http:
    case TargetKind::otlp:
      return std::make_unique<HttpConsumer>(stage, server);
    case TargetKind::broker:
      return std::make_unique<BrokerConsumer>(stage, server, destination.group);
    case TargetKind::lsd:
      return std::make_unique<LsdConsumer>(stage, server);
  }
  return nullptr;
}

}  // namespace ph::sim
