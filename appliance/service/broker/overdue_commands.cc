#include "service/broker/overdue_commands.h"

#include <algorithm>

#include "base/mask.h"
#include "core/session/command_observer.h"
#include "core/session/gateway_session.h"
#include "core/session/queue_sweep.h"
#include "service/broker/gateway_client.h"
#include "service/broker/worker.h"

namespace ph::broker {
namespace {

constexpr Duration kSweepRoundPause = 1s;
constexpr Duration kSweepPausePerSession = 100us;  // a round visits each session
constexpr Duration kSweepPausePerEntry = 5ms;      // between two passes over one queue
constexpr Duration kSweepStepPause = 50ms;
constexpr size_t kSweepStepWork = 256;

std::pair<uint64_t, size_t> revision_of(const session::Session& session) {
  return {session.next_sequence(), session.queued()};
}

/// Another worker or node is about to read the queue of such a session from the store (Sessions::hold()).
bool is_moving(const Client& client) {
  return client.arriving || (!client.connection && !client.due && client.session->ends_at());
}

}  // namespace

OverdueCommands::OverdueCommands(Worker& worker) : worker_(worker), timer_(worker.context().loop.make_timer()) {}

void OverdueCommands::configure(port::CommandRoles roles) {
  roles_ = std::move(roles);
  round_.clear();
  known_.clear();
  timer_->start(kSweepRoundPause, [this] { tick(); });
}

void OverdueCommands::tick() {
  WorkerContext& context = worker_.context();
  if (context.stopping) return;
  // As with wills, only the node that owns a session may act, and only when it has the routes to the subscribers.
  if (!context.publishes_wills() || (context.hub && !context.hub->state.ready)) {
    round_.clear();
    known_.clear();
  } else if (context.loop.now() >= next_round_) {
    begin_round(context.loop.now());
  }
  for (size_t work = 0, left = round_.size(); left > 0 && work < kSweepStepWork; --left) {
    Pass pass = std::move(round_.front());
    round_.pop_front();
    Client* const client = context.find_client(pass.key);
    if (!client || client->uid != pass.uid || is_moving(*client)) {
      known_.erase(pass.uid);
      continue;
    }
    const size_t before = pass.work;
    const bool ended = step(pass, *client);
    work += 1 + pass.work - before;
    if (!ended) round_.push_back(std::move(pass));
  }
  timer_->start(round_.empty() ? std::max(next_round_ - context.loop.now(), kSweepRoundPause) : kSweepStepPause,
                [this] { tick(); });
}

void OverdueCommands::begin_round(Instant now) {
  next_round_ =
      now + kSweepRoundPause / 2 + kSweepPausePerSession * static_cast<int64_t>(worker_.context().clients.size());
  std::map<uint64_t, Known> kept;
  for (const Pass& pass : round_) kept[pass.uid] = {};
  for (const Client* client : worker_.context().sorted_clients) {
    session::Session& session = *client->session;
    if (session.queued() == 0 || kept.contains(client->uid)) continue;
    if (!session::is_gateway_session(session.owner()) &&
        !(roles_.gets_commands && session::QueueSweep(session).may_have_commands()))
      continue;
    const auto known = known_.find(client->uid);
    if (known != known_.end() && (now < known->second.not_before ||
                                  (now < known->second.due && known->second.revision == revision_of(session)))) {
      kept.insert(*known);
      continue;
    }
    kept[client->uid] = {};
    round_.push_back({.key = session.key(), .uid = client->uid});
  }
  known_ = std::move(kept);
}

/// Returns true if the pass has ended.
bool OverdueCommands::step(Pass& pass, Client& client) {
  session::QueueSweep sweep(*client.session);
  const session::QueueSweep::Judge judges = [&](const session::KeptEntry& entry, bool sent) {
    return judge(pass, client, entry, sent);
  };
  if (pass.from == 0) pass.revision = revision_of(*client.session);
  const session::QueueSweep::Step read = sweep.stored(pass.from, judges);
  pass.from = read.next;
  pass.work += read.work;
  if (!read.end) return false;
  pass.work += sweep.resident(judges);  // last, because a client that reads moves entries from the store to memory
  if (read.more_later) pass.revision = {};
  if (!pass.found && pass.revision == revision_of(*client.session)) sweep.note_no_commands();
  const Instant not_before = worker_.context().loop.now() + kSweepPausePerEntry * static_cast<int64_t>(pass.work);
  known_[client.uid] = {pass.revision, pass.due, not_before};
  worker_.events().unpark(client);
  return true;
}

/// Returns nullopt if this node has no grant for the gateway: that of another member may permit a longer wait.
std::optional<Duration> OverdueCommands::expiry_of(ByteView gateway) const {
  const auto grant = std::ranges::find_if(roles_.grants, [&](const auto& g) { return mask_matches(g.name, gateway); });
  return grant == roles_.grants.end() ? std::nullopt : grant->expiry;
}

bool OverdueCommands::judge(Pass& pass, const Client& client, const session::KeptEntry& entry, bool sent) {
  WorkerContext& context = worker_.context();
  const session::Message& message = *entry.message;
  const Instant now = context.loop.now();
  ByteView subject = client.session->client_id();
  session::SessionDrop why = session::cause_of_expiry(message);
  Duration life{};
  if (session::is_gateway_session(client.session->owner())) {
    subject = session::gateway_name(subject);
    const std::optional<Duration> expiry = expiry_of(subject);
    if (!expiry && !message.expiry) return false;
    life = GatewayClient::life_of(worker_, message, entry.retain, expiry.value_or(Duration()));
    why = GatewayClient::cause_of_expiry(message);
  } else {
    pass.found = pass.found || message.command != nullptr;
    // A device may hold the packet id of a sent command with QoS 2. Its session releases that when it returns.
    const bool stays = sent && (entry.qos == 2 || message.lifetime == session::Lifetime::message);
    if (!message.command || stays || !message.expiry) return false;
    life = message.received + std::chrono::seconds(*message.expiry) - now;
  }
  if (life > Duration::zero()) {
    pass.due = std::min(pass.due, now + life);
    return false;
  }
  context.sessions.book.drop(context.counters, why, {subject, 1, entry.qos > 0});
  const bool may_have_run = sent || session::QueueSweep(*client.session).doubtful(entry);
  context.sessions.commands->dropped(*client.session, message, why.reason, may_have_run);
  return true;
}

}  // namespace ph::broker
