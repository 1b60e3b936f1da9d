#include "service/broker/connections.h"

#include <algorithm>
#include <utility>

namespace ph::broker {

Connections::Connections(WorkerContext& context) : context_(context), wheel_(kWheelTicks) {}

ClientConnection& Connections::add(std::unique_ptr<ClientConnection> connection) {
  ClientConnection& out = *connection;
  connections_.emplace(out.id(), std::move(connection));
  context_.counters.connections.add();
  context_.counters.connections_in.add();
  schedule_check(out, out.channel().deadline());
  return out;
}

void Connections::remove(uint64_t id) {
  auto node = connections_.extract(id);
  if (node.empty()) return;
  congested_.erase(id);
  context_.counters.connections.subtract();
  context_.loop.post([gone = std::move(node.mapped())] {});
}

// --- deadlines

void Connections::schedule_check(ClientConnection& connection, Instant at) {
  const Duration left = std::max(at - context_.loop.now(), Duration::zero());
  const auto ticks = static_cast<size_t>(std::min<Duration::rep>(left / kTick + 1, kWheelTicks - 1));
  wheel_[(wheel_at_ + ticks) % kWheelTicks].push_back({connection.id(), ++connection.check});
}

void Connections::tick(Instant now) {
  wheel_at_ = (wheel_at_ + 1) % kWheelTicks;
  const std::vector<Check> due = std::exchange(wheel_[wheel_at_], {});
  for (const Check& check : due) {
    ClientConnection* const connection = find(check.connection);
    if (!connection || connection->check != check.serial) continue;
    connection->channel().tick(now);
    if (disconnect_expired(*connection, now)) continue;
    const Instant next = std::min(connection->channel().deadline(), connection->expires);
    schedule_check(*connection, std::min(next, now + kTick * static_cast<int>(kWheelTicks)));
  }
  check_congested(now);
}

/// Disconnects the client if its credentials have expired.
bool Connections::disconnect_expired(ClientConnection& connection, Instant now) {
  if (now < connection.expires || !connection.channel().open()) return false;
  context_.counters.logins_expired.add();
  connection.visit.dismiss(Cause::credentials_expired);
  return true;
}

// --- clients that do not read

void Connections::on_congested(ClientConnection& connection) {
  congested_.try_emplace(connection.id(), Congestion{context_.loop.now(), connection.bytes_acked()});
  if (connection.unsent_bytes() <= context_.options.output_max) return;
  // In the next turn, because a fan-out may be using the session.
  context_.loop.post([this, id = connection.id()] {
    ClientConnection* const slow = find(id);
    if (!slow || !slow->channel().open()) return;
    context_.counters.slow_consumers.add();
    slow->visit.dismiss(Cause::not_reading);
  });
}

/// Disconnects clients that have acknowledged no byte for the stall timeout. Slow progress is enough, since the output
/// of a connection is bounded anyway.
void Connections::check_congested(Instant now) {
  std::vector<uint64_t> stalled;
  for (auto& [id, congestion] : congested_) {
    const uint64_t acked = connections_.at(id)->bytes_acked();
    if (acked != congestion.acked) congestion = {now, acked};
    if (now - congestion.since >= context_.options.stall_timeout) stalled.push_back(id);
  }
  for (uint64_t id : stalled) {
    congested_.erase(id);
    context_.counters.slow_consumers.add();
    connections_.at(id)->visit.dismiss(Cause::not_reading);
  }
}

}  // namespace ph::broker
