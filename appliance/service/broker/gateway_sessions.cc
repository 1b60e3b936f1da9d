#include "service/broker/gateway_sessions.h"

#include "core/session/gateway_session.h"
#include "service/broker/gateway_client.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

using OnCommandEvent = std::function<void(port::CommandEvent)>;

class GatewayHandle final : public port::CommandSession {
 public:
  GatewayHandle(port::Loop& worker, GatewayClient::Slot client, std::shared_ptr<OnCommandEvent> on_event)
      : worker_(worker), client_(std::move(client)), on_event_(std::move(on_event)) {}
  ~GatewayHandle() override {
    worker_.post([client = client_] {
      if (*client) (*client)->close({});
    });
  }
  void acknowledge(size_t commands) override {
    worker_.post([client = client_, commands] {
      if (*client) (*client)->acknowledge(commands);
    });
  }

 private:
  port::Loop& worker_;
  const GatewayClient::Slot client_;
  const std::shared_ptr<OnCommandEvent> on_event_;
};

}  // namespace

GatewaySessions::GatewaySessions(port::Loop& loop, std::vector<Worker*> workers, std::function<bool()> serving)
    : loop_(loop), workers_(std::move(workers)), serving_(std::move(serving)) {
  listener_->name = "$link";
  listener_->for_gateways = true;
}

std::unique_ptr<port::CommandSession> GatewaySessions::open(port::CommandRequest request, OnCommandEvent on_event) {
  // A restart puts the session on its home worker, so it never has to move within the node.
  const std::string key =
      session::session_key(session::kGatewayMountpoint, std::string(session::kGatewayPrefix) + request.open.name);
  Worker& worker = *workers_[workers_.front()->context().mail.home_of(key)];
  const auto handler = std::make_shared<OnCommandEvent>(std::move(on_event));
  const auto emit = [&loop = loop_, weak = std::weak_ptr(handler)](port::CommandEvent event) {
    loop.post([weak, event = std::move(event)]() mutable {
      if (const auto call = weak.lock()) (*call)(std::move(event));
    });
  };
  const auto slot = std::make_shared<GatewayClient*>();
  if (serving_())
    worker.context().loop.post([&worker, listener = listener_, request = std::move(request), slot, emit]() mutable {
      GatewayClient::connect(std::make_unique<GatewayClient>(worker, std::move(request), slot, emit), listener);
    });
  else
    emit(link::ChannelClose{"the node serves no clients yet"});
  return std::make_unique<GatewayHandle>(worker.context().loop, slot, handler);
}

}  // namespace ph::broker
