#include "node/broker_plane.h"

#include <algorithm>

#include "base/log.h"
#include "base/stored_records.h"
#include "node/cluster_members.h"
#include "node/cluster_options.h"
#include "service/broker/hub_link.h"
#include "service/broker/node_indexes.h"
#include "service/broker/retained_access.h"
#include "service/cluster/hub.h"
#include "service/replica/replication.h"

namespace ph::node {
namespace {

admin::ClientsApi::IsBanned is_banned(port::Loop& loop, Access& access) {
  return [&loop, &access](const port::SessionRow& row) {
    security::Identity who;
    who.client_id = row.client_id;
    if (!row.username.empty()) who.username = row.username;
    if (const auto network = security::parse_network(row.address)) who.address = network->base;
    return access.store().policy().bans().find(who, std::nullopt, loop.wall_now()) != nullptr;
  };
}

/// Divides the memory limit of the process (docs/sizing.md).
void limit_memory(const settings::OverloadProtection& from, const BrokerPorts& ports, broker::BrokerOptions& out) {
  const uint64_t limit = from.memory_max ? from.memory_max->value : ports.memory_bytes / 2;
  if (limit == 0) return;
  out.memory_max = limit / 2;
  // Forgotten sessions do not expire. On a small machine, they would use up the memory before their number reaches
  // its default limit, and new clients would be refused for overload.
  constexpr uint64_t kMemoryPerOfflineSession = 8UL * 1024;
  if (out.sessions_max <= limits::kMqttSessionsMax)
    out.sessions.offline = std::max<uint64_t>(limit / kMemoryPerOfflineSession, 1000);
  out.mailbox_bytes_max = std::min<uint64_t>(out.mailbox_bytes_max, limit / 8 / ports.workers.size());
  if (!from.enable) return;
  out.overload.resident_max = limit;
  out.overload.resident_bytes = ports.resident_bytes;
  out.overload.release_memory = ports.release_memory;
  if (from.memory_max) return;
  // Refusing clients would not shrink the agent's backlog, so it may use most of the other half of the memory.
  out.overload.resident_bytes = [all = ports.resident_bytes, agent = ports.agent_bytes, most = limit / 4 * 3] {
    const uint64_t resident = all();
    return resident - std::min({resident, agent->load(), most});
  };
}

/// Returns random bytes that are the same at each start. If the salt of SCRAM changed with a restart, it would reveal
/// that a user does not exist. If the store fails, the bytes are generated anew.
std::string kept_secret(port::KeyedStore& store, const port::Crypto& crypto) {
  const std::string key = stored::prefix("login_secret");
  if (auto stored = store.get(key); stored && *stored) return std::move(**stored);
  std::string secret = crypto.random(32);
  port::WriteBatch batch;
  batch.put(key, secret);
  if (auto written = store.write(batch, true); !written)
    log_warn("login_secret_not_kept", {{"error", written.error().to_string()}});
  return secret;
}

/// Bans a client that connects and disconnects too often. Called on the thread of a worker.
std::function<void(const std::string&, const std::string&)> ban_flapping(port::Loop& loop, Access& access,
                                                                         Duration ban_time) {
  return [&loop, &access, ban_time](const std::string& client_id, const std::string& address) {
    loop.post([&loop, &access, ban_time, client_id, address] {
      const WallTime now = loop.wall_now();
      access.store().add_ban(
          {security::BanBy::client_id, client_id, "connected and disconnected too often", "flapping", now,
           now + std::chrono::duration_cast<std::chrono::milliseconds>(ban_time), security::parse_network(address)},
          [client_id](const Result<>& added) {
            if (!added)
              log_warn("flapping_ban_failed", {{"client_id", client_id}, {"error", added.error().to_string()}});
          });
    });
  };
}

replica::Policy replica_policy(const settings::Cluster& from) {
  return {from.role == settings::ClusterRole::replicant, from.replicas, from.replicas_required,
          from.discovers() && from.peers.empty()};
}

bool has_any_link(const settings::Settings& settings) {
  return (settings.receiver && !settings.receiver->link.empty()) ||
         std::ranges::any_of(settings.upstreams, [](const settings::Upstream& u) {
           return u.protocol == settings::Protocol::link || u.protocol == settings::Protocol::mqtt;
         });
}

bool publishes_events(const settings::Route& route) {
  return std::ranges::any_of(route.to, [](const auto& t) { return t.kind == settings::Target::Kind::mqtt; });
}

bool subscribes(const settings::Upstream& upstream) {
  return !upstream.mqtt.subscriptions.empty();
}

/// Returns whether events or commands of other nodes can reach the broker.
bool has_links(const settings::Settings& settings) {
  return std::ranges::any_of(settings.upstreams, subscribes) ||
         (settings.receiver && std::ranges::any_of(settings.routes, publishes_events));
}

}  // namespace

bool needs_broker(const settings::Settings& settings) {
  const auto grants = [](const settings::Peer& peer) { return !peer.commands.empty(); };
  if (settings.receiver && std::ranges::any_of(settings.receiver->peers, grants)) return true;
  return !settings.listeners.empty() || settings.cluster.enabled() ||
         std::ranges::any_of(settings.upstreams, subscribes) || std::ranges::any_of(settings.routes, publishes_events);
}

BrokerPlane::BrokerPlane(const Ports& ports, Access& access, EventPlane& events, DropLedger& drops)
    : ports_(ports), access_(access), events_(events), drops_(drops), secret_(kept_secret(ports.store, ports.crypto)) {}

BrokerPlane::~BrokerPlane() = default;

Result<broker::BrokerOptions> BrokerPlane::options_of(const settings::Settings& settings, const BrokerTls& tls) const {
  PH_ASSIGN(broker::BrokerOptions options, broker_options(settings, tls));
  options.version = ports_.broker.version;
  options.drops = &drops_;
  limit_memory(settings.broker.access.overload, ports_.broker, options);
  options.security.policy = access_.policy();
  options.security.tokens = access_.tokens();
  options.security.crypto = &ports_.crypto;
  options.security.jobs = ports_.broker.jobs;
  options.security.secret = secret_;
  options.security.on_flapping = ban_flapping(ports_.loop, access_, settings.broker.access.flapping.ban_time);
  if (settings.fleet.allows("config"))
    options.security.on_visit = [&loop = ports_.loop, &access = access_](ByteView user, ByteView reason) {
      loop.post([&access, user = std::string(user), reason = std::string(reason)] {
        if (access.on_visit) access.on_visit(user, reason);
      });
    };
  options.on_filters = [&loop = ports_.loop, &events = events_] {
    loop.post([&events] { events.interest().filters_changed(); });
  };
  return options;
}

Result<std::unique_ptr<BrokerPlane>> BrokerPlane::open(const settings::Settings& settings, const Ports& ports,
                                                       Storage& storage, Access& access, EventPlane& events,
                                                       const BrokerTls& tls) {
  std::unique_ptr<BrokerPlane> out(new BrokerPlane(ports, access, events, storage.drops()));
  PH_ASSIGN(broker::BrokerOptions options, out->options_of(settings, tls));
  out->overload_ = options.overload;
  PH_ASSIGN(out->journal_,
            broker::Journal::open(settings.broker.durability, ports.loop, ports.store, storage.committer()));
  out->journal_->elapsed = &storage.clock();
  out->broker_ = std::make_unique<broker::Broker>(std::move(options), ports.broker.workers, events.tap(), &ports.loop,
                                                  out->journal_.get(), settings.cluster.enabled());
  out->retained_ = std::make_unique<broker::RetainedAccess>(out->broker_->indexes(), ports.loop);
  out->broker_->indexes().has_any_link = has_any_link(settings);
  out->broker_->indexes().begin_run(storage.id(), ports.loop.random().next());
  out->broker_->indexes().data_level = storage.data_level();
  out->broker_->indexes().has_links = has_links(settings);
  if (settings.cluster.enabled()) {
    PH_ASSIGN(cluster::Options of_hub, cluster_options(settings));
    of_hub.version = ports.broker.version;
    of_hub.node_id = storage.id();
    of_hub.tls = tls.cluster;
    out->replication_ = std::make_unique<replica::Replication>(
        replica::Context{settings.node.name, replica_policy(settings.cluster), ports.loop, ports.store,
                         storage.committer(), storage.tables(), storage.data_reserve(),
                         [plane = out.get()] { return plane->has_left(); },
                         [&storage] { return storage.data_level(); }},
        *out->journal_, storage.id(), out->broker_->budgets().disk());
    PH_ASSIGN(cluster::ShardStart start, out->replication_->load());
    PH_ASSIGN(out->membership_, open_membership(settings, ports, storage, of_hub));
    start.managed = start.managed || (out->membership_ && out->membership_->others());
    PH_ASSIGN(out->hub_, cluster::Hub::open(std::move(of_hub), std::move(start), *out->broker_, *out->journal_,
                                            ports.broker.hub, ports.loop));
    out->replication_->start(*out->hub_);
    if (settings.cluster.role != settings::ClusterRole::replicant)
      out->table_server_ = std::make_unique<tables::TableServer>(ports.loop, out->hub_->peers(), storage.tables());
    out->exclusive_ = std::make_unique<tables::ExclusiveTable>(ports.loop, out->hub_->peers(), storage.tables());
    out->broker_->attach(*out->exclusive_);
  }
  if (out->membership_) {
    members::Hooks hooks = membership_hooks(settings.cluster, ports, *out->hub_, tls.etcd);
    hooks.failed_over = std::bind_front(&replica::Replication::failed_over, out->replication_.get());
    hooks.loss_of = [&ports, &replication = *out->replication_](const std::string& node, bool alone) {
      return alone ? replica::loss_in_recovery(ports.store, node, ports.loop.wall_now()) : replication.loss_of(node);
    };
    out->membership_->start(std::move(hooks));
  }
  out->storage_watch_ =
      std::make_unique<StorageWatch>(ports.loop, storage.data_reserve(), ports.store, storage.committer(),
                                     out->journal_->usage, out->broker_->budgets().disk(), ports.broker.compact_store);
  out->clients_ = std::make_unique<admin::ClientsApi>(out->broker_->session_query(), settings.node.name,
                                                      is_banned(ports.loop, access));
  out->messages_ = std::make_unique<admin::MessagesApi>(out->broker_->message_query(), settings.node.name);
  return out;
}

bool BrokerPlane::has_left() const {
  return membership_ && membership_->view().phase == members::Phase::left;
}

Result<Commit> BrokerPlane::prepare(const settings::Settings& fresh, const BrokerTls& tls) {
  PH_ASSIGN(broker::BrokerOptions options, options_of(fresh, tls));
  PH_ASSIGN(port::Task change, broker_->prepare(options, ports_.network));
  return Commit([this, change = std::move(change), durability = fresh.broker.durability, overload = options.overload,
                 policy = cluster_policy(fresh.cluster), replicas = replica_policy(fresh.cluster),
                 expiry = fresh.cluster.replicant_expiry, memory = options.memory_max, links = has_links(fresh),
                 any_link = has_any_link(fresh)]() mutable {
    broker_->indexes().has_any_link = any_link;
    broker_->indexes().has_links = links;
    journal_->set_durability(durability);
    overload_ = std::move(overload);
    broker_->budgets().memory().set_size(memory);
    change();
    if (hub_) hub_->set_policy(policy);
    if (replication_) replication_->set_policy(replicas);
    if (membership_) membership_->set_replicant_expiry(expiry);
  });
}

}  // namespace ph::node
