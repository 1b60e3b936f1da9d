#include "service/broker/link_messages.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/stored_records.h"
#include "codec/mqtt/text.h"
#include "core/session/command_observer.h"
#include "core/session/records.h"
#include "service/broker/command_reporter.h"

namespace ph::broker {
namespace {

constexpr ByteView kEarlierKeys = stored::prefix("past_filter");
constexpr ByteView kAwaitedKeys = stored::prefix("awaited_filter");
constexpr ByteView kBacklogKeys = stored::prefix("start_backlog");
constexpr char kEarlierVersion = static_cast<char>(stored::version("past_filter"));
constexpr uint8_t kForAnyoneFlag = 1;
constexpr uint8_t kReceivedFlag = 2;
constexpr Duration kBacklogTick = 1s;

std::string encode_kept(const StartBacklog::Record& record, const session::Clock& clock) {
  std::string out(1, kEarlierVersion);
  out.push_back(static_cast<char>((record.for_anyone ? kForAnyoneFlag : 0) | (record.received ? kReceivedFlag : 0)));
  const session::Origin& origin = record.message->origin;
  for (const uint64_t number : {origin.stream, origin.position, origin.part}) put_varint(out, number);
  return out.append(session::encode(*record.message, clock));
}

}  // namespace

/// Of the messages from links, only events have an identity. A retained value from a comparison is no new message.
EventKind event_kind(const port::Message& message) {
  if (!message.from_link || message.offer != port::Message::Offer::none) return EventKind::local;
  if (message.identity != 0) return EventKind::from_link;
  return message.awaits_subscriber ? EventKind::waiting_command : EventKind::command;
}

LinkMessages::LinkMessages(WorkerContext& context, NodeIndexes& indexes, RouteReplica& routes, Router& router)
    : context_(context), indexes_(indexes), routes_(routes), router_(router) {
  indexes_.backlog.set_limit(static_cast<size_t>(std::min<uint64_t>(kBytesMax, context_.options.memory_max / 4)));
  indexes_.wake_writer = [this] { context_.loop.post([this] { write(); }); };
}

Result<> LinkMessages::recover(Journal& journal) {
  if (context_.hub && context_.hub->state.stand_in) return {};  // it has no clients
  const auto scan = [&](ByteView prefix, auto&& restore) -> Result<> {
    return journal.pass_damage(prefix, journal.store().scan(prefix, [&](ByteView key, ByteView value) {
      if (value.starts_with(kEarlierVersion) && restore(key, value.substr(1))) return true;
      journal.count_damaged();
      context_.durable->erase(std::string(key));
      return true;
    }));
  };
  PH_TRY(scan(kEarlierKeys, [&](ByteView key, ByteView value) {
    const std::string name(key.substr(kEarlierKeys.size()));
    if (!filter_in(name) || !value.empty()) return false;
    indexes_.history.restore(name, context_.loop.exact_now() + kClientsReturn);
    if (awaits(name)) indexes_.backlog.await(name, 0);
    return true;
  }));
  PH_TRY(scan(kAwaitedKeys, [&](ByteView key, ByteView value) {
    const std::string name(key.substr(kAwaitedKeys.size()));
    Reader in(value);
    const uint64_t first = in.varint();
    if (!filter_in(name) || !in.ok() || !in.at_end() || first == 0) return false;
    indexes_.backlog.await(name, first);
    return true;
  }));
  return scan(kBacklogKeys, [this](ByteView key, ByteView value) { return restore_message(key, value); });
}

/// A shared subscription with a durable member, or with members on other nodes, gets the messages in any case. If they
/// were also kept, the group would get them twice.
bool LinkMessages::awaits(ByteView name) {
  const std::string filter(filter_in(name).value_or(ByteView()));
  return !mqtt::shared_filter(filter) || (!context_.hub && !routes_.find_group(filter));
}

bool LinkMessages::restore_message(ByteView key, ByteView value) {
  const auto number = session::keys::number_in(key, kBacklogKeys);
  Reader in(value);
  const auto flags = in.fixed<uint8_t>();
  const session::Origin origin{in.varint(), in.varint(), in.varint()};
  if (!number || !in.ok()) return false;
  const auto message = session::decode_message(in.rest(), context_.durable->clock());
  if (!message) return false;
  message->number = context_.durable->next();
  message->origin = origin;
  message->from_link = true;
  mark_as_restored(*message);  // a subscriber gets it before the record says so
  if (origin.stream != 0) restored_.emplace(origin.stream, origin.position, origin.part);
  indexes_.backlog.restore(*number, {message, (flags & kForAnyoneFlag) != 0, (flags & kReceivedFlag) != 0});
  return true;
}

void LinkMessages::start() {
  if (!context_.durable) return;
  until_ = context_.loop.exact_now() + kClientsReturn;
  if (indexes_.backlog.active() || !indexes_.history.idle() || !restored_.empty()) indexes_.wake_writer();
}

bool LinkMessages::keep(const session::MessagePtr& message, EventKind kind, const PublishCompletionPtr& completion) {
  StartBacklog& backlog = indexes_.backlog;
  if (kind == EventKind::local || context_.loop.now() >= until_) return false;
  if (kind != EventKind::waiting_command && !backlog.active()) return false;
  // A crash has kept the source's cursor from passing a message that is kept already.
  if (restored_.contains({message->origin.stream, message->origin.position, message->origin.part})) return true;
  // A device that gets the commands which have waited must not miss the later ones.
  const bool follows = kind == EventKind::command && message->qos > 0 && !message->retain && backlog.any_for_anyone();
  if (!backlog.keep(message, kind == EventKind::waiting_command || follows)) return false;
  // After keep(): a subscription that this search misses then finds the message in the backlog.
  if (router_.has_subscriber(message->topic)) backlog.mark_received(message->number);
  const uint64_t changes = context_.durable->changes();
  write_backlog();
  if (context_.durable->changes() != changes && message->qos > 0) {
    completion->hold();
    context_.durable->after(context_.durable->turn(), [completion] { completion->release(); });
  }
  if (!timer_->pending()) timer_->start(kBacklogTick, [this] { tick(); });
  return true;
}

void LinkMessages::end_without_subscriber(const session::Message& message) {
  if (!message.retain) indexes_.backlog.count_without_subscriber();
  session::CommandObserver* const commands = context_.sessions.commands;
  if (!message.command || !commands) return;
  commands->unclaimed(message, session::expired(message.view(), context_.loop.now()));
}

/// Without records, messages are kept in memory only.
bool LinkMessages::may_store() const {
  return context_.budgets.disk().free() > 0;
}

void LinkMessages::write() {
  if (!context_.durable) return;
  write_backlog();
  if (may_store()) {
    for (const auto& [name, present] : indexes_.history.take_changes(context_.loop.now(), context_.stopping)) {
      std::string key = std::string(kEarlierKeys).append(name);
      if (present)
        context_.durable->put(std::move(key), std::string(1, kEarlierVersion));
      else
        context_.durable->erase(std::move(key));
    }
  }
  if (context_.stopping) return timer_->cancel();
  if (!timer_->pending() && (indexes_.backlog.active() || !indexes_.history.idle()))
    timer_->start(kBacklogTick, [this] { tick(); });
}

void LinkMessages::write_backlog() {
  DurableSessions& durable = *context_.durable;
  const StartBacklog::Changes changes = indexes_.backlog.take_changes();
  for (const auto& [name, first] : changes.subscriptions) {
    std::string key = std::string(kAwaitedKeys).append(name);
    std::string value(1, kEarlierVersion);
    put_varint(value, first.value_or(0));
    if (first)
      durable.put(std::move(key), std::move(value));
    else
      durable.erase(std::move(key));
  }
  for (const auto& [number, record] : changes.messages) {
    std::string key = session::keys::of(kBacklogKeys, number);
    if (!record)
      durable.erase(std::move(key));
    else if (may_store() && (record->message->qos > 0 || record->message->retain))  // QoS 0 must not come twice
      durable.put(std::move(key), encode_kept(*record, durable.clock()));
  }
  for (const session::MessagePtr& message : changes.unreceived) {
    if (message->command)  // its record would give it a second chance after a crash
      durable.after(durable.turn(), [this, message] { end_without_subscriber(*message); });
    else
      end_without_subscriber(*message);
  }
}

void LinkMessages::tick() {
  const Instant now = context_.loop.now();
  if (now < until_) {
    indexes_.backlog.expire(now);
  } else {
    indexes_.backlog.close();
    restored_.clear();
  }
  write();
}

}  // namespace ph::broker
