#include "service/broker/member_loads.h"

namespace ph::broker {
namespace {

using topics::MemberState;

constexpr Duration kBusyAfter = 500ms;  // so a burst is still shared as the strategy says
constexpr Duration kStalledAfter = 5s;
constexpr Duration kStalledSoonAfter = 500ms;  // with a half full queue: before Backpressure gives up
constexpr Duration kReconnectTime = 2s;

}  // namespace

void MemberLoads::update(Client& client) {
  session::Session& session = *client.session;
  if (session.attached() && !client.backlog().blocked()) return forget(client);
  if (!client.watched && !session.attached() && client.backlog().groups().empty()) return;
  const Instant now = context_.loop.now();
  Watch& watch = watches_.try_emplace(client.uid, Watch{&client, now, now, client.backlog().progress()}).first->second;
  client.watched = true;
  if (session.attached())
    set_load(client, judge(watch));
  else
    watch.blocked_at = watch.progress_at = now;
}

MemberState MemberLoads::judge(Watch& watch) const {
  session::Session& session = *watch.client->session;
  session::SharedBacklog backlog(session);
  const MemberState before = watch.client->load;
  const Instant now = context_.loop.now();
  if (std::exchange(watch.progress, backlog.progress()) != backlog.progress())
    watch.progress_at = now;
  else if (before >= MemberState::stalled)
    return before;
  if (now - watch.progress_at >= (session.over_half_full() ? kStalledSoonAfter : kStalledAfter))
    return session.durable() ? MemberState::stalled : MemberState::stalled_in_memory;
  const bool busy = before != MemberState::ready || now - watch.blocked_at >= kBusyAfter || backlog.far_behind();
  return busy ? MemberState::busy : MemberState::ready;
}

void MemberLoads::set_load(Client& client, MemberState load) {
  if (std::exchange(client.load, load) == load) return;
  routes_.announce_online(client);
  if (context_.hub) context_.hub->send(LoadReported{client.uid, load});
}

void MemberLoads::forget(Client& client) {
  if (!std::exchange(client.watched, false)) return;
  watches_.erase(client.uid);
  set_load(client, MemberState::ready);
}

bool MemberLoads::lags(const Client& client) const {
  if (!client.connection) return context_.loop.now() - client.session->detached_at() >= kReconnectTime;
  return client.load >= (has_affinity(context_.options.shared_strategy) ? MemberState::stalled : MemberState::busy);
}

std::vector<Client*> MemberLoads::tick() {
  std::vector<Client*> lagging;
  for (auto it = watches_.begin(); it != watches_.end();) {
    Client& client = *it++->second.client;
    if (!client.connection && client.backlog().groups().empty())
      forget(client);
    else
      update(client);
    if (client.watched && lags(client)) lagging.push_back(&client);
  }
  return lagging;
}

Client* MemberLoads::find_lagging(uint64_t uid) const {
  const auto it = watches_.find(uid);
  return it != watches_.end() && lags(*it->second.client) ? it->second.client : nullptr;
}

}  // namespace ph::broker
