#include "service/broker/queue_overflow.h"

#include <memory>
#include <utility>

#include "service/broker/client_connection.h"
#include "service/broker/worker_context.h"

namespace ph::broker {

namespace keys = session::keys;

QueueOverflow::QueueOverflow(WorkerContext& context) : context_(context) {
  if (context.durable) context.sessions.overflow = this;
}

/// A node that may have lost its journal to another one completes no batch. Its batches would pile up until all
/// publishers are paused, but such a node must still serve clean sessions.
bool QueueOverflow::has_room() const {
  const session::DiskPool& disk = context_.budgets.disk();
  if (disk.free() == 0 && !disk.makes_room()) return false;
  if (context_.hub && context_.hub->state.discarding) return false;
  return context_.owns_sessions() || context_.durable->waiting_bytes() < limits::kJournalBytesMax / 2;
}

uint64_t QueueOverflow::open() {
  const uint64_t uid = context_.durable->next();
  context_.durable->put(keys::of(keys::kErasing, uid), {});
  return uid;
}

/// Unlike DurableSessions::add(), this delays no PUBACK, and does not note that the session has the message.
void QueueOverflow::add(uint64_t uid, const session::KeptEntry& entry) {
  DurableSessions& durable = *context_.durable;
  session::MessagePtr message = entry.message;
  if (message->number == 0) {
    auto numbered = std::make_shared<session::Message>(*message);
    numbered->number = durable.next();
    message = std::move(numbered);
  }
  durable.put(keys::of(keys::kEntry, uid, entry.sequence),
              session::encode_entry(entry.qos, entry.retain, false, 0, message->number, entry.subscription_ids,
                                    entry.shared ? ByteView(*entry.shared) : ByteView()),
              true);
  durable.refer_to(message);
}

void QueueOverflow::disconnect(const session::Session& session) {
  const Client* const client = context_.find_client(session.key());
  if (!client || !client->connection) return;
  const auto reason = session.marks.evicted ? mqtt::ReasonCode::quota_exceeded : mqtt::ReasonCode::unspecified_error;
  // Not from here: a fan-out may be at work.
  context_.loop.post([this, key = session.key(), id = client->connection->id(), reason] {
    const Client* const still = context_.find_client(key);
    if (still && still->connection && still->connection->id() == id)
      still->connection->visit.dismiss(Cause::messages_missed, {}, reason);
  });
}

}  // namespace ph::broker
