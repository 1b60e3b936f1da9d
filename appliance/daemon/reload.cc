// Certificates, keys and other files of the configuration, and their reload.
#include <fmt/core.h>

#include <set>
#include <span>
#include <utility>

#include "base/log.h"
#include "core/settings/schema.h"
#include "daemon/daemon.h"
#include "daemon/gateway_certificate.h"
#include "io/api_socket.h"
#include "io/fleet_issuer.h"

namespace ph {
namespace {

using FleetTrustPtr = std::shared_ptr<io::FleetTrust>;

/// What all contexts of a node share.
struct NodeTrust {
  FleetTrustPtr fleet;
  std::shared_ptr<const std::vector<io::KnownList>> lists;
};

NodeTrust read_trust(const settings::Settings& from, const FleetTrustPtr& fleet, const TlsContexts& in_use) {
  std::set<std::string> authorities, named;
  const auto add = [&](const std::string& ca, const std::string& crl) {
    if (!ca.empty() && ca != settings::kSystemAuthorities) authorities.insert(ca);
    if (!crl.empty()) named.insert(crl);
  };
  if (from.tls) add(from.tls->ca, from.tls->crl);
  for (const settings::Listener& listener : from.listeners) add(listener.ca, listener.crl);
  for (const settings::LineInput& input : from.inputs) add(input.ca, {});
  for (const settings::Upstream& upstream : from.upstreams) add(upstream.login.ca, {});
  return {fleet, std::make_shared<const std::vector<io::KnownList>>(
                     io::known_lists(authorities, named, *known_lists_of(in_use)))};
}

io::PeerCertificate peer_certificate(settings::ClientCertificate from) {
  switch (from) {
    case settings::ClientCertificate::none:
      return io::PeerCertificate::none;
    case settings::ClientCertificate::optional:
      return io::PeerCertificate::optional;
    case settings::ClientCertificate::required:
      return io::PeerCertificate::required;
  }
  return io::PeerCertificate::required;
}

io::TlsOptions tls_options(const settings::Tls& from, const NodeTrust& trust) {
  return {.ca_file = from.ca,
          .certificate_file = from.cert,
          .key_file = from.key,
          .crl_file = from.crl,
          .clock_floor = from.clock == settings::TlsClock::floor,
          .resumes = true,
          .strict = true,
          .fleet = trust.fleet,
          .known_lists = trust.lists};
}

/// The files of a listener replace those of [tls], except that both revocation lists apply.
Result<> add_listener(const settings::Listener& listener, const settings::Settings& from, const NodeTrust& trust,
                      TlsContexts& to) {
  if (!listener.tls && !listener.psk) return {};
  io::TlsOptions options{.fleet = trust.fleet, .known_lists = trust.lists};
  options.peer = io::PeerCertificate::none;
  if (listener.tls) {
    if (from.tls) options = tls_options(*from.tls, trust);
    if (!listener.ca.empty()) options.ca_file = listener.ca;
    if (!listener.cert.empty())
      std::tie(options.certificate_file, options.key_file) = std::tie(listener.cert, listener.key);
    options.required_crl_file = listener.crl;
    options.peer = options.ca_file.empty() ? io::PeerCertificate::none : peer_certificate(listener.client_certificate);
    // A bundle of the system can serve to complete the chain.
    options.ca_may_have_others =
        options.peer == io::PeerCertificate::none && options.ca_file == settings::kSystemAuthorities;
  }
  options.strict = listener.tls_profile == settings::TlsProfile::strict;
  options.tls13_only = listener.tls_version_min == settings::TlsVersion::v13;
  if (listener.psk) {
    PH_ASSIGN(options.psk, read_psk(from.broker.access, listener.realm));
  }
  PH_ASSIGN(to[TlsUse::of(listener)], io::make_tls_server(options));
  return {};
}

Result<> add_input(const settings::LineInput& input, const settings::Settings& from, const NodeTrust& trust,
                   TlsContexts& to) {
  if (!input.tls) return {};
  io::TlsOptions options =
      from.tls ? tls_options(*from.tls, trust) : io::TlsOptions{.fleet = trust.fleet, .known_lists = trust.lists};
  if (!input.cert.empty()) std::tie(options.certificate_file, options.key_file) = std::tie(input.cert, input.key);
  if (!input.ca.empty()) options.ca_file = input.ca;
  options.peer = input.ca.empty() ? io::PeerCertificate::none : io::PeerCertificate::required;
  options.strict = false;  // as at listeners: old devices have only old cipher suites
  const TlsUse use{.by = TlsUse::By::input, .name = input.name};
  PH_ASSIGN(to[use], io::make_tls_server(options));
  return {};
}

/// Two tokens with one secret would give one sender the rights of the other.
Result<std::map<std::string, std::string>> read_secrets(const settings::LineInput& input) {
  std::map<std::string, std::string> out;
  for (const settings::InputToken& token : input.tokens) {
    PH_ASSIGN(std::string secret, io::secret_text(token.secret));
    // HTTP removes the white space around the value of a header, so no bearer token could match with it.
    secret.erase(secret.find_last_not_of(" \t\r\n") + 1);
    secret.erase(0, secret.find_first_not_of(" \t\r\n"));
    for (const auto& [name, other] : out)
      if (other == secret)
        return fail("input.same_secret", fmt::format("tokens {} and {} of input {}", name, token.name, input.name));
    out[token.name] = std::move(secret);
  }
  return out;
}

Result<> add_server(const std::optional<settings::HttpServer>& server, TlsUse::By by, TlsContexts& to) {
  if (!server || !server->tls) return {};
  io::TlsOptions options;
  options.ca_file = server->ca;
  options.ca_may_have_others = server->ca == settings::kSystemAuthorities;
  PH_ASSIGN(to[{.by = by}], io::make_tls_client(options));
  return {};
}

Result<> add_upstream(const settings::Upstream& upstream, const NodeTrust& trust, TlsContexts& to) {
  if (!settings::has_servers(upstream.protocol) || !upstream.tls.value_or(false)) return {};
  const settings::ServerLogin& login = upstream.login;
  const TlsUse use{.by = TlsUse::By::upstream, .name = upstream.name};
  PH_ASSIGN(to[use], io::make_tls_client({.ca_file = login.ca,
                                          .certificate_file = login.cert,
                                          .key_file = login.key,
                                          .ca_may_have_others = login.ca == settings::kSystemAuthorities,
                                          .alpn = upstream.mqtt.alpn,
                                          .known_lists = trust.lists}));
  return {};
}

Result<> add_etcd(const settings::ClusterStore& store, TlsContexts& to) {
  if (store.endpoints.empty() || !store.endpoints.front().starts_with("https")) return {};
  PH_ASSIGN(to[{.by = TlsUse::By::etcd}],
            io::make_tls_client({.ca_file = store.ca.empty() ? std::string(settings::kSystemAuthorities) : store.ca,
                                 .certificate_file = store.cert,
                                 .key_file = store.key,
                                 .ca_may_have_others = store.ca.empty()}));
  return {};
}

/// Only the receiver of links trusts the issuers, so their certificates open no listener, upstream or cluster.
Result<> add_fleet(const settings::Settings& from, const NodeTrust& trust, TlsContexts& to) {
  PH_TRY(io::read_issuer(from.fleet));
  io::TlsOptions anonymous{.ca_file = from.tls->ca,
                           .crl_file = from.tls->crl,
                           .clock_floor = from.tls->clock == settings::TlsClock::floor,
                           .strict = true,
                           .ignores_start = true,
                           .fleet = trust.fleet,
                           .known_lists = trust.lists};
  if (from.fleet.enrols) {
    PH_TRY(prepare_gateway_files(from));
    PH_ASSIGN(to[{.by = TlsUse::By::enrolment}], io::make_tls_client(anonymous));
  }
  if (!from.fleet.upstream.empty()) {
    anonymous.ignores_dates = true;
    PH_ASSIGN(to[{.by = TlsUse::By::time}], io::make_tls_client(anonymous));
  }
  if (from.fleet.issuers.empty()) return {};
  io::TlsOptions options = tls_options(*from.tls, trust);
  options.issuers = io::from_base64(from.fleet.issuers);
  options.peer = io::PeerCertificate::optional;
  PH_ASSIGN(to[{.by = TlsUse::By::receiver}], io::make_tls_server(options));
  return {};
}

/// Runs `done` on `home` when the other loops have run all tasks that were posted to them so far.
void after_posted_tasks(std::span<const std::unique_ptr<io::IoLoop>> others, port::Loop& home, port::Task done) {
  if (others.empty()) return done();
  struct Waiting {
    size_t missing;
    port::Task done;
  };
  const auto waiting = std::make_shared<Waiting>(others.size(), std::move(done));  // used on `home` only
  for (const auto& other : others)
    other->post([waiting, &home] {
      home.post([waiting] {
        if (--waiting->missing == 0) std::exchange(waiting->done, nullptr)();
      });
    });
}

}  // namespace

std::shared_ptr<const std::vector<io::KnownList>> known_lists_of(const TlsContexts& contexts) {
  for (const auto& [use, context] : contexts)
    if (auto lists = context->options().known_lists) return lists;
  return std::make_shared<const std::vector<io::KnownList>>();
}

Result<TlsContexts> read_tls(const settings::Settings& from, const FleetTrustPtr& fleet, const TlsContexts& in_use) {
  const NodeTrust trust = read_trust(from, fleet, in_use);
  TlsContexts out;
  if (from.tls) {
    PH_TRY(add_fleet(from, trust, out));
    PH_ASSIGN(out[{}], port::TlsContext::load(tls_options(*from.tls, trust)));
  }
  for (const settings::Listener& listener : from.listeners) PH_TRY(add_listener(listener, from, trust, out));
  if (from.tls && from.api.tls.value_or(false)) {
    io::TlsOptions options = tls_options(*from.tls, trust);
    options.peer = io::PeerCertificate::none;
    PH_ASSIGN(out[{.by = TlsUse::By::api}], io::make_tls_server(options));
  }
  PH_TRY(add_server(from.broker.access.http, TlsUse::By::authentication_server, out));
  PH_TRY(add_server(from.broker.access.http_authz, TlsUse::By::authorization_server, out));
  if (const auto& jwt = from.broker.access.jwt) PH_TRY(add_server(jwt->key_set, TlsUse::By::key_set, out));
  for (const settings::Upstream& upstream : from.upstreams) PH_TRY(add_upstream(upstream, trust, out));
  for (const settings::LineInput& input : from.inputs) PH_TRY(add_input(input, from, trust, out));
  PH_TRY(add_etcd(from.cluster.store, out));
  return out;
}

Result<node::Material> Daemon::read_material(const settings::Settings& from, const TlsContexts& tls) const {
  const auto context = [tls](const TlsUse& use) {
    const auto it = tls.find(use);
    return it == tls.end() ? nullptr : it->second;
  };
  node::Material out;
  PH_ASSIGN(out.access, read_access(from.broker.access));
  if (out.access.key_set) out.access.key_set->tls = context({.by = TlsUse::By::key_set});
  out.event_tls.links = context({});
  out.event_tls.receiver = context({.by = TlsUse::By::receiver});
  for (const auto& [use, of_upstream] : tls)
    if (use.by == TlsUse::By::upstream) out.event_tls.upstreams[use.name] = of_upstream;
  for (const settings::LineInput& input : from.inputs) {
    relay::InputMaterial& material = out.event_tls.inputs[input.name];
    material.tls = context({.by = TlsUse::By::input, .name = input.name});
    PH_ASSIGN(material.secrets, read_secrets(input));
  }
  out.broker_tls = {[context](const settings::Listener& listener) { return context(TlsUse::of(listener)); },
                    context({.by = TlsUse::By::authentication_server}),
                    context({.by = TlsUse::By::authorization_server}), context({}), context({.by = TlsUse::By::etcd})};
  return out;
}

Result<> Daemon::reload(settings::Settings fresh, std::string queue_decisions) {
  settings::keep_fixed(*settings_, fresh);
  fresh.api.socket = io::api_socket_to_serve(fresh);
  const auto next = std::make_shared<const settings::Settings>(std::move(fresh));
  PH_ASSIGN(const TlsContexts read, read_tls(*next, fleet_trust_, tls_));
  for (const auto& [use, context] : read)
    if (const auto faults = context->unreadable_lists(); !faults.empty())
      return fail(io::tls_errors::bad_file, faults.front());  // the revocations in use would end
  // Contexts in use stay, so that connections and listeners need not change with every certificate.
  TlsContexts used = read;
  for (auto& [use, context] : used)
    if (const auto old = tls_.find(use); old != tls_.end()) context = old->second;
  PH_ASSIGN(node::Material material, read_material(*next, used));
  material.queue_decisions = std::move(queue_decisions);
  std::unique_ptr<http::Server> api;
  if (next->api.socket != settings_->api.socket) {
    PH_ASSIGN(api, api_->serve_socket(next->api.socket));
  }
  PH_TRY(api_->serve_consumers(*next));
  const bool had_broker = assembly_->broker() != nullptr;
  if (node::needs_broker(*next) && worker_loops_.empty()) open_broker_ports();
  if (auto applied = apply(next, std::move(material), used); !applied) {
    when_reloaded([](const Result<>&) {});  // unlocks the directories that only these settings name
    return applied;
  }
  if (!had_broker) api_->add_broker_routes();
  if (api) {
    api_->use_socket(std::move(api));
    io::link_api_socket(*next);
  }
  for (const auto& [use, context] : read) used[use]->use(context->options(), context->material());
  tls_ = std::move(used);
  ++assembly_->storage().desk().revocation_changes;
  check_tls_peers();
  if (!assembly_->events().changing()) assembly_->events().targets().forget_refusals();
  api_->set_log_level(next->log.level);
  settings_ = next;
  fleet_->configure();
  warn_of_limits();
  return {};
}

void Daemon::check_tls_peers() {
  loop_.check_tls_peers();
  for (const auto& other : std::span(worker_loops_).first(worker_threads_.size()))
    other->post([loop = other.get()] { loop->check_tls_peers(); });
}

/// Applies settings whose files are read. After an error, directories of these settings may be locked.
Result<> Daemon::apply(const node::SettingsPtr& next, node::Material material, const TlsContexts& tls) {
  PH_TRY(lock_directories(*next));
  PH_TRY(api_->move_listener(settings_->api, next->api, tls_, tls));
  auto applied = assembly_->apply(next, std::move(material));
  if (applied) return {};
  if (auto back = api_->move_listener(next->api, settings_->api, tls_, tls_); !back)
    log_error("api_not_served", {{"error", back.error().to_string()}});
  return applied;
}

void Daemon::when_reloaded(std::move_only_function<void(const Result<>&)> done) {
  assembly_->events().when_settled([this, done = std::move(done)](const Result<>& outcome) mutable {
    settings_ = assembly_->settings();
    unlock_unused();
    after_posted_tasks(std::span(worker_loops_).first(worker_threads_.size()), loop_,
                       [done = std::move(done), outcome]() mutable { done(outcome); });
  });
}

}  // namespace ph
