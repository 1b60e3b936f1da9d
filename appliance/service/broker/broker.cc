#include "service/broker/broker.h"

#include <algorithm>
#include <functional>

#include "service/broker/event_publisher.h"
#include "service/broker/gateway_sessions.h"
#include "service/broker/queue_eviction.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

void name_listeners(std::vector<ListenerOptions>& listeners) {
  for (ListenerOptions& listener : listeners)
    if (listener.name.empty()) listener.name = listener.endpoint.to_string();
}

/// Returns the running listener with the same name or, if that one was renamed, with the same address; null: none.
const ListenerOptions* predecessor(const ListenerOptions& listener, const std::vector<ListenerOptions>& running,
                                   const std::vector<ListenerOptions>& fresh) {
  const auto find = [](const std::vector<ListenerOptions>& in, const auto& value, auto member) {
    const auto it = std::ranges::find(in, value, member);
    return it == in.end() ? nullptr : &*it;
  };
  if (const auto* same = find(running, listener.name, &ListenerOptions::name)) return same;
  const auto* same = find(running, listener.endpoint, &ListenerOptions::endpoint);
  return same && !find(fresh, same->name, &ListenerOptions::name) ? same : nullptr;
}

}  // namespace

bool ListenerOptions::loopback_only() const {
  const auto address = security::parse_address(endpoint.host);
  return !proxy_protocol.on && (endpoint.host == "localhost" || (address && address->is_loopback()));
}

bool ListenerOptions::anonymous_allowed(const std::optional<security::Address>& address) const {
  if (allow_anonymous) return *allow_anonymous;
  return address && address->is_loopback();
}

std::string BrokerOptions::quota_name(const session::Owner& owner, ByteView client_id) const {
  using Kind = session::Owner::Kind;
  if (owner.kind == Kind::user) return "user " + owner.username;
  if (owner.kind == Kind::certificate) return std::string("certificate ").append(client_id);
  if (owner.mountpoint.empty()) return "anonymous ";
  for (const ListenerOptions& l : listeners)
    if (topics::fill_client(l.mountpoint, client_id, {}) == owner.mountpoint) return "anonymous " + l.mountpoint;
  return "anonymous " + owner.mountpoint;  // of a listener that is not configured any more
}

Broker::Broker(BrokerOptions options, const std::vector<WorkerPlace>& places, port::MessageTap* tap,
               port::Loop* event_loop, Journal* journal, bool clustered)
    : options_(std::move(options)),
      sessions_(options_.sessions),
      budgets_(options_.memory_max),
      logins_(options_.security.crypto, options_.security.secret),
      indexes_(std::make_unique<NodeIndexes>(places.size())),
      event_loop_(event_loop),
      session_query_(event_loop),
      tracer_(event_loop),
      messages_(event_loop),
      journal_(journal) {
  PH_ASSERT(!places.empty() && places.size() <= 64, "1 to 64 workers");
  indexes_->retained.set_ledger(options_.drops);
  name_listeners(options_.listeners);
  for (ListenerOptions& listener : options_.listeners) listener.rates = std::make_shared<ListenerRates>();
  PH_ASSERT(!clustered || (journal && places.size() < 64), "the hub needs the journal and a mailbox");
  if (clustered) cluster_ = std::make_unique<ClusterState>();
  const BrokerParts parts{options_, sessions_, logins_, budgets_, *indexes_, tap, journal, cluster_.get()};
  std::vector<Worker*> all;
  for (uint32_t i = 0; i < places.size(); ++i) {
    workers_.push_back(std::make_unique<Worker>(i, parts, *places[i].loop, *places[i].network));
    all.push_back(workers_.back().get());
  }
  for (auto& w : workers_) w->connect(workers_);
  Worker& publisher = *workers_[kEventWorker];
  links_ = std::make_unique<LinkMessages>(publisher.context(), *indexes_, publisher.routes(), publisher.router());
  events_ = std::make_unique<EventPublisher>(event_loop, publisher, *links_, *indexes_, cluster_.get());
  indexes_->wills.connect(event_loop, all);
  session_query_.set_workers(all);
  tracer_.set_workers(all);
  messages_.set_workers(all);
  if (journal && event_loop) commands_ = std::make_shared<GatewaySessions>(*event_loop, all, [this] { return !held_; });
  if (journal) journal->usage.charge_to(budgets_.of("queued messages"));
  if (journal && event_loop)
    eviction_ = std::make_unique<QueueEviction>(*event_loop, *journal, budgets_.disk(), *indexes_, all);
  if (journal) journal->set_members({all.begin(), all.end()});
}

Broker::~Broker() {
  indexes_->wills.connect(nullptr, {});
}

void Broker::attach(port::ExclusiveClaims& claims) {
  for (const auto& worker : workers_) worker->routes().exclusive().attach(claims);
}

void Broker::attach(HubPort& hub) {
  hub_ = &hub;
  std::vector<WorkerMail*> mail;
  std::vector<JournalMember*> members;
  for (auto& w : workers_) {
    mail.push_back(&w->context().mail);
    members.push_back(w.get());
  }
  for (WorkerMail* worker : mail) worker->connect(mail, &hub.mail());
  hub.mail().connect(mail, &hub.mail());
  members.push_back(&hub);
  journal_->set_members(std::move(members));
  hub.set_options(options_);
}

Result<> Broker::start() {
  PH_TRY(recover());
  if (journal_) await_far();
  if (!held_)
    for (const auto& listener : options_.listeners) endpoints_.push_back(listener.endpoint);
  // The first worker learns the ports that the kernel chose, the others join them.
  for (auto& w : workers_) {
    PH_ASSIGN(endpoints_, w->listen(endpoints_, w != workers_.front()));
  }
  if (hub_) PH_TRY(hub_->start());
  for (auto& w : workers_) w->start();
  links_->start();
  if (eviction_ && !(cluster_ && cluster_->stand_in)) eviction_->start();
  return {};
}

Result<port::Task> Broker::prepare(BrokerOptions fresh, port::Network& network) {
  name_listeners(fresh.listeners);
  std::vector<port::Endpoint> at;
  auto reserved = std::make_shared<std::vector<std::unique_ptr<port::Listener>>>();
  for (ListenerOptions& listener : fresh.listeners) {
    const ListenerOptions* const before = predecessor(listener, options_.listeners, fresh.listeners);
    listener.rates = before ? before->rates : std::make_shared<ListenerRates>();
    const auto same_address = std::ranges::find(options_.listeners, listener.endpoint, &ListenerOptions::endpoint);
    if (!held_ && same_address != options_.listeners.end()) {
      at.push_back(endpoints_[static_cast<size_t>(same_address - options_.listeners.begin())]);
      continue;
    }
    if (listener.endpoint.is_local()) {
      at.push_back(listener.endpoint);
      continue;
    }
    port::ListenOptions reserve;
    reserve.reserves = true;
    // An address like 0.0.0.0 includes others with the same port.
    reserve.joins = std::ranges::find(endpoints_, listener.endpoint.port, &port::Endpoint::port) != endpoints_.end();
    auto address = network.listen(listener.endpoint, reserve, {});
    if (!address) {
      Error why = std::move(address).error();
      why.detail = "[[listener]] " + listener.name + ", key bind: " + why.detail;
      return std::unexpected(std::move(why));
    }
    at.push_back((*address)->local());
    reserved->push_back(std::move(*address));
  }
  return port::Task([this, at = std::move(at), reserved, fresh = std::move(fresh)]() mutable {
    sessions_.set_limits(fresh.sessions);
    if (held_) {
      at.clear();
      reserved->clear();
    }
    endpoints_ = at;
    options_ = std::move(fresh);
    const auto shared = std::make_shared<const BrokerOptions>(options_);
    if (hub_) hub_->journal_loop().post([this, shared] { hub_->set_options(*shared); });
    // The last worker that listens ends the reservation.
    for (auto& w : workers_)
      w->context().loop.post([worker = w.get(), shared, at, reserved] { worker->set_options(*shared, at); });
  });
}

Result<> Broker::open_listeners(port::Network& network) {
  PH_ASSIGN(port::Task open, prepare(options_, network));
  held_ = false;
  open();
  return {};
}

void Broker::publish_wills(port::Task tapped) {
  events_->refuse_links();
  const auto all = std::make_shared<PublishCompletion>(
      [loop = event_loop_, tapped = std::move(tapped)]() mutable { loop->post(std::move(tapped)); });
  for (auto& w : workers_) {
    all->hold();
    w->context().loop.post([worker = w.get(), all] {
      worker->dismiss_clients_with_wills();
      all->release();
    });
  }
  all->release();
}

void Broker::stop() {
  for (auto& w : workers_)
    w->context().loop.post([this, worker = w.get()] {
      worker->stop();
      if (worker == workers_[kEventWorker].get()) links_->write();
      worker->context().mail.push();
      if (++stopped_ != workers_.size() || !hub_) return;
      hub_->journal_loop().post([this] { hub_->stop([this] { ++stopped_; }); });
    });
}

bool Broker::drained() const {
  return stopped_.load(std::memory_order_acquire) == workers_.size() + (hub_ ? 1 : 0) &&
         std::ranges::all_of(workers_, [](const auto& w) { return w->context().last_wills == 0; }) &&
         (!journal_ || journal_->idle());
}

/// A worker takes the newest policy and skips the others. Each review visits all its clients, so a ban would otherwise
/// wait for one review for each part of a large import.
void Broker::set_policy(const security::PolicyPtr& policy) {
  {
    const std::lock_guard lock(policy_.mutex);
    policy_.newest = policy;
  }
  for (auto& w : workers_)
    w->context().loop.post([this, worker = w.get()] {
      std::unique_lock lock(policy_.mutex);
      const security::PolicyPtr newest = policy_.newest;
      lock.unlock();
      if (newest != worker->access().policy()) worker->policy().set_policy(newest);
    });
}

void Broker::filters(size_t max, std::function<void(std::vector<std::string> filters, bool rest)> got) {
  // Each worker can read the filters of all workers, and the hub those of all nodes.
  Worker& worker = *workers_.front();
  port::Loop& owner = hub_ ? hub_->journal_loop() : worker.context().loop;
  owner.post([&worker, hub = hub_, max, loop = event_loop_, got = std::move(got)]() mutable {
    bool rest = false;
    std::vector<std::string> filters = hub ? hub->filters(max, rest) : worker.routes().filters(max, rest);
    loop->post([got = std::move(got), filters = std::move(filters), rest]() mutable { got(std::move(filters), rest); });
  });
}

void Broker::set_tokens(const TokenOptionsPtr& tokens) {
  for (auto& w : workers_) w->context().loop.post([worker = w.get(), tokens] { worker->set_tokens(tokens); });
}

const ClientLog& Broker::client_log() const {
  return *workers_.front()->context().client_log;
}

session::Counters Broker::stats() const {
  session::Counters out = sum(workers_.front()->context().counters_of_all);
  if (cluster_) out.commands_denied.add(cluster_->commands_denied);
  return out;
}

void Broker::settle(StreamId stream, uint64_t upto, port::WriteBatch cursor, port::Task done, bool synced) {
  events_->settled(stream, upto);
  journal_->settle(stream.value, upto, std::move(cursor), std::move(done), synced);
}

void Broker::publish(port::Message message, std::move_only_function<void(Result<>)> done) {
  events_->publish(message, std::move(done));
}

void Broker::publish_all(std::span<const port::Message> messages, std::move_only_function<void(Refused)> done) {
  events_->publish_all(messages, std::move(done));
}

}  // namespace ph::broker
