#include "service/broker/read_pauses.h"

#include <algorithm>
#include <utility>

namespace ph::broker {
namespace {

constexpr Duration kHeldBackCheck = 5ms;
constexpr size_t kReleasedAtOnce = 64;  // each connection may send a full read buffer before it is held back again

}  // namespace

ReadPauses::ReadPauses(WorkerContext& context, Connections& connections)
    : context_(context),
      connections_(connections),
      held_back_timer_(context.loop.make_timer()),
      throttle_timer_(context.loop.make_timer()) {}

// --- time slices

void ReadPauses::yield(const ClientConnection& connection) {
  yielded_.push_back(connection.id());
  schedule_slice();
}

void ReadPauses::schedule_slice() {
  if (!std::exchange(slice_scheduled_, true)) context_.loop.post([this] { next_slice(); });
}

/// Continues one connection in each iteration of the loop, however many are waiting.
void ReadPauses::next_slice() {
  slice_scheduled_ = false;
  for (bool found = false; !found && !yielded_.empty();) {
    ClientConnection* const connection = connections_.find(yielded_.front());
    yielded_.pop_front();
    found = connection != nullptr;
    if (found) connection->resume(&session::Channel::resume_slice);
  }
  if (!yielded_.empty()) schedule_slice();
}

// --- full mailboxes and the journal

void ReadPauses::hold_back(ClientConnection& connection) {
  connection.channel().hold_back(true);
  held_back_.push_back(connection.id());
  if (!held_back_timer_->pending()) held_back_timer_->start(kHeldBackCheck, [this] { release_held_back(); });
}

void ReadPauses::release_held_back() {
  bool full = context_.durable && context_.durable->behind();
  for (uint32_t w = 0; w < context_.mail.mailboxes(); ++w)
    full = full || (w != context_.index && context_.mail.full(w));
  for (size_t left = full ? 0 : std::min(held_back_.size(), kReleasedAtOnce); left > 0; --left) {
    const uint64_t id = held_back_.front();
    held_back_.pop_front();
    ClientConnection* const connection = connections_.find(id);
    if (!connection) continue;
    if (connection->client && !connection->client->budget->journal.fits(0))
      held_back_.push_back(id);
    else
      connection->channel().hold_back(false);
  }
  if (!held_back_.empty()) held_back_timer_->start(kHeldBackCheck, [this] { release_held_back(); });
}

session::Charge ReadPauses::charge_journal(ClientConnection& connection, size_t bytes) {
  session::Charge charge;
  charge.move_to(session::journal_of(connection.client->budget));
  charge.set(bytes);
  if (!charge.fits(0) && !connection.channel().held_back()) {
    context_.counters.limit_journal.add();
    hold_back(connection);
  }
  return charge;
}

// --- rates

/// Packets that were read are handled in any case; the pause begins after them.
void ReadPauses::on_received(ClientConnection& connection, uint64_t messages, uint64_t bytes, bool changed) {
  // Clients that wait for an acknowledgement pause by themselves. Others do not: retained messages at QoS 0, and all
  // messages with durability = "lazy". Clients that only receive are never held back, or their pings would time out.
  if (context_.durable && (messages > 0 || changed) && context_.durable->behind() && connection.channel().open() &&
      !connection.channel().held_back()) {
    context_.counters.limit_journal.add();
    hold_back(connection);
  }
  const ListenerOptions& limits = *connection.listener;
  const uint64_t bytes_rate = limits.bytes_rate.value_or(Bytes{}).value;
  const uint64_t bytes_rate_total = limits.bytes_rate_total.value_or(Bytes{}).value;
  if (limits.messages_rate + bytes_rate + limits.messages_rate_total + bytes_rate_total == 0) return;
  const Instant now = context_.loop.now();
  ListenerRates& all = *limits.rates;
  Duration wait = connection.rates.messages.take(messages, limits.messages_rate, now);
  wait = std::max(wait, connection.rates.bytes.take(bytes, bytes_rate, now));
  wait = std::max(wait, all.messages.take(messages, limits.messages_rate_total, now));
  wait = std::max(wait, all.bytes.take(bytes, bytes_rate_total, now));
  if (wait == Duration::zero() || connection.rates.waiting || !connection.channel().open()) return;
  connection.rates.waiting = true;
  connection.channel().throttle(true);
  context_.counters.throttled.add();
  throttled_.emplace(now + wait, connection.id());
  if (throttled_.begin()->first == now + wait) throttle_timer_->start(wait, [this] { release_throttled(); });
}

void ReadPauses::release_throttled() {
  const Instant now = context_.loop.now();
  while (!throttled_.empty() && throttled_.begin()->first <= now) {
    ClientConnection* const connection = connections_.find(throttled_.begin()->second);
    throttled_.erase(throttled_.begin());
    if (!connection) continue;
    connection->rates.waiting = false;
    connection->channel().throttle(false);
  }
  if (!throttled_.empty()) throttle_timer_->start(throttled_.begin()->first - now, [this] { release_throttled(); });
}

}  // namespace ph::broker
