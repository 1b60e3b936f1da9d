#include "daemon/fleet.h"

#include "service/fleet/alarms.h"
#include "service/fleet/api.h"
#include "service/fleet/metrics.h"

namespace ph {

Fleet::Fleet(const node::Assembly& assembly, const node::Ports& ports)
    : assembly_(assembly),
      loop_(ports.loop),
      registry_(assembly.storage().gateways()),
      store_(registry_, ports.loop, assembly.storage().committer()),
      timer_(ports.loop.make_timer()) {
  if (port::Peers* const peers = assembly.peers())
    cluster_rows_ = std::make_unique<fleet::ClusterRows>(registry_, loop_, *peers);
}

Result<std::unique_ptr<Fleet>> Fleet::open(const node::Assembly& assembly, const node::Ports& ports) {
  std::unique_ptr<Fleet> out(new Fleet(assembly, ports));
  out->registry_.configure(assembly.settings()->fleet);
  PH_TRY(out->store_.load(ports.store));
  out->timer_->start({}, [self = out.get()] { self->tick(); });
  return out;
}

void Fleet::tick() {
  timer_->start(1s, [this] { tick(); });
  registry_.configure(assembly_.settings()->fleet);
  registry_.sweep(loop_.now());
  if (assembly_.storage().data_reserve().room()) store_.save_some();  // the reserve is for the cursors of events
  if (cluster_rows_) cluster_rows_->pull();
}

void Fleet::stop() {
  timer_->cancel();
  if (assembly_.storage().data_reserve().room()) store_.save_all(true, [] {});
}

void Fleet::add_routes(http::Router& router) {
  fleet::add_routes(router, registry_, store_, loop_);
}

void Fleet::add_alarms(std::vector<admin::Alarm>& to) const {
  fleet::add_alarms(registry_, now(), to);
}

bool Fleet::in_use() const {
  const std::optional<settings::Receiver>& receiver = assembly_.settings()->receiver;
  return !registry_.rows().empty() || (receiver && !receiver->link.empty());
}

std::optional<admin::Numbers> Fleet::numbers() const {
  if (!in_use()) return std::nullopt;
  admin::Numbers out;
  admin::append(out, fleet::numbers_of(registry_, now()));
  return out;
}

std::string Fleet::gateway_metrics() const {
  return in_use() ? fleet::gateway_metrics(registry_, now()) : "";
}

}  // namespace ph
