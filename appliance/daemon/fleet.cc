#include "daemon/fleet.h"

#include "base/name.h"
#include "daemon/tls_alarms.h"
#include "service/fleet/alarms.h"
#include "service/fleet/api.h"
#include "service/fleet/desk.h"
#include "service/fleet/identity_desk.h"
#include "service/fleet/metrics.h"
#include "service/fleet/takeover_api.h"

namespace ph {
namespace {

constexpr size_t kFleetJobsMax = 2048;

}  // namespace

Fleet::Fleet(const node::Assembly& assembly, const node::Ports& ports, const TlsContexts& tls, io::FleetTrust& trust)
    : assembly_(assembly),
      loop_(ports.loop),
      registry_(assembly.storage().gateways()),
      store_(registry_, ports.loop, assembly.storage().committer()),
      timer_(ports.loop.make_timer()),
      desk_(assembly.storage().desk()),
      revocations_(assembly.storage().tables(), ports.crypto, [this] { use_revocations(); }),
      jobs_(kFleetJobsMax),
      takeover_(
          assembly, ports, tls, {jobs_, loop_},
          [this](const fleet::Receipt& receipt) { return manager_.enrolments().seal_of(receipt); },
          [this] {
            registry_.configure(takeover_.list_options());
            member_.configure();
            devices_.configure();  // its open request is at the former manager
            // The new manager no longer reports to this node, so its row would stay `away`.
            if (const auto& news = takeover_.succession().takeover()) registry_.forget(news->manager, loop_.now());
          }),
      parts_{assembly, ports, tls, trust, {jobs_, loop_}, revocations_, requests_, takeover_},
      host_(parts_),
      receipts_(host_, revocations_),
      manager_(parts_, receipts_),
      member_(host_, loop_, ports.crypto, revocations_, receipts_),
      passed_on_(
          host_, member_, parts_.jobs, [this] { return parts_.update_files(); }, requests_),
      devices_(parts_, host_, manager_.enrolments(),
               [this]() -> const settings::Fleet& { return takeover_.succession().options(); }),
      states_(assembly.storage().id(), registry_, loop_, assembly.peers()),
      reloads_(assembly.events().watch([this](bool) { states_.restart(); })) {
  desk_.serve = std::bind_front(&Fleet::serve, this);
  desk_.revoked = std::bind_front(&fleet::Revocations::contains, &revocations_);
  desk_.name_revoked = [this](const std::string& name) { return manager_.enrolments().is_revoked(name); };
  desk_.seen = [this](const std::string& name, const std::string& key) {
    manages() ? manager_.identities().unknown().seen(name, key) : member_.witness().seen(name, key);
  };
  if (port::Peers* const peers = assembly.peers())
    cluster_rows_ = std::make_unique<fleet::ClusterRows>(registry_, loop_, *peers);
}

Result<std::unique_ptr<Fleet>> Fleet::open(const node::Assembly& assembly, const node::Ports& ports,
                                           const TlsContexts& tls, io::FleetTrust& trust) {
  std::unique_ptr<Fleet> out(new Fleet(assembly, ports, tls, trust));
  out->configure();
  PH_TRY(out->member_.load());
  out->receipts_.load();
  out->use_revocations();
  PH_TRY(out->store_.load(ports.store));
  out->timer_->start({}, [self = out.get()] { self->tick(); });
  return out;
}

void Fleet::configure() {
  takeover_.configure();
  registry_.configure(takeover_.list_options());
  manager_.configure();
  member_.configure();
  passed_on_.configure();
  devices_.configure();
}

void Fleet::use_revocations() {
  ++desk_.revocation_changes;
  parts_.trust.set_revoked(revocations_.document().bytes);
}

void Fleet::serve(link::Ask ask, const link::OnAnswer& done) {
  const link::OnAnswer counted = [this, done](link::Answer answer) {
    const bool refused = answer.status == link::Answer::Status::refused;
    ++(answer.ok() ? requests_.requests_ok : refused ? requests_.requests_refused : requests_.requests_unavailable);
    done(std::move(answer));
  };
  const settings::Settings& used = parts_.in_use();
  if (!is_name(ask.origin)) return counted(link::Answer::refused("the request has no valid name"));
  if (takeover_.serve(ask, counted)) return;
  if (used.fleet.manager && manager_.identities().serve(ask, counted)) return;
  if (used.fleet.manager && ask.kind == fleet::kReturnedDevicesAsk) return devices_.desk().take_returned(ask, counted);
  if (used.fleet.manager && devices_.desk().serve(ask, counted)) return;
  if (used.fleet.manager) return manager_.desk().serve(ask, counted);
  if (!used.fleet.upstream.empty()) return passed_on_.relay(std::move(ask), counted);
  counted(link::Answer::unavailable(used.node.name + " has neither [fleet.manager] nor fleet.upstream"));
}

void Fleet::tick() {
  timer_->start(1s, [this] { tick(); });
  takeover_.tick();
  manager_.desk().tick();
  if (manages()) manager_.identities().tick();
  member_.tick();
  receipts_.save();
  devices_.tick();
  registry_.sweep(loop_.now());
  if (assembly_.storage().data_reserve().room()) store_.save_some();  // the reserve is for the cursors of events
  if (cluster_rows_) cluster_rows_->pull();
  publish_states();
}

void Fleet::publish_states() {
  const node::EventPlane& events = assembly_.events();
  if (events.changing()) return;
  const relay::LinkInput* const input = events.receiver() ? events.receiver()->link_input() : nullptr;
  states_.tick({.settings = events.settings(),
                .links = events.targets().links(),
                .server = input ? &input->server() : nullptr,
                .broker = assembly_.broker() ? &assembly_.broker()->sink() : nullptr,
                .retained = assembly_.broker() ? &assembly_.broker()->retained() : nullptr,
                .wills = assembly_.storage().remote_wills(),
                .answer = std::bind_front(&relay::RetainedExchange::pass_back, events.targets().retained())});
}

void Fleet::stop() {
  timer_->cancel();
  takeover_.stop();
  if (assembly_.broker()) states_.stop(assembly_.broker()->sink());
  if (assembly_.storage().data_reserve().room()) store_.save_all(true, [] {});
}

void Fleet::add_routes(http::Router& router) {
  fleet::add_routes(router, registry_, store_, manager_.desk().records(), loop_);
  http::Router of_manager;
  manager_.add_routes(of_manager);
  manager_.desk().add_routes(of_manager);
  devices_.add_routes(of_manager);
  fleet::add_manager_routes(of_manager, takeover_.succession(), router);
  takeover_.add_routes(router, revocations_);
  passed_on_.add_routes(router);
}

void Fleet::add_alarms(std::vector<admin::Alarm>& to) const {
  add_trust_alarms(parts_, to);
  member_.add_alarms(to);
  takeover_.add_alarms(to);
  passed_on_.add_alarms(to);
  manager_.add_alarms(to);
  manager_.desk().add_alarms(to);
  fleet::add_alarms(registry_, now(), to);
}

bool Fleet::in_use() const {
  const std::optional<settings::Receiver>& receiver = assembly_.settings()->receiver;
  return !registry_.rows().empty() || (receiver && !receiver->link.empty()) || !parts_.in_use().fleet.upstream.empty();
}

std::optional<admin::Numbers> Fleet::numbers() const {
  if (!in_use()) return std::nullopt;
  admin::Numbers out;
  admin::append(out, fleet::numbers_of(registry_, now()));
  fleet::RequestNumbers requests = requests_;
  requests.requests_refused += desk_.refused;
  requests.certificates_issued = manager_.enrolments().issued();
  requests.keys_dropped = manager_.identities().unknown().dropped() + member_.witness().dropped();
  requests.revoked_keys = revocations_.size();
  admin::append(out, requests);
  admin::append(out, manager_.desk().actions().numbers());
  return out;
}

std::string Fleet::gateway_metrics() const {
  return in_use() ? fleet::gateway_metrics(registry_, now()) + devices_.metrics() : "";
}

}  // namespace ph
