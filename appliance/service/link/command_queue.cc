#include "service/link/command_queue.h"

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "core/link/command_stream.h"
#include "core/link/retained_digest.h"
#include "port/commands.h"

namespace ph::relay {
namespace {

constexpr uint8_t kCommandsVersion = stored::version("commands");
// A session repeats at most one window. The rest is for a gateway that has used another broker in between.
constexpr size_t kCommandIdsKept = 4 * link::kCommandsInFlightMax;
constexpr Duration kCommandRetry = 100ms;

struct StoredCommand {
  uint64_t position = 0;
  uint64_t unix_ms = 0;
  link::CommandHead head;
  std::string payload;
  uint32_t clock = 0;  // with `elapsed_ms`, a reading of the node's clock; 0: before data level 0.4.0
  uint64_t elapsed_ms = 0;
  std::string outcome_topic{};
  PH_FIELDS(position, unix_ms, head, payload, peer::kMayEnd, clock, elapsed_ms, outcome_topic)
};

StoredCommand stored_command(uint64_t position, const link::Command& command, const CommandQueue::Parts& parts) {
  const ElapsedClock::Reading now = parts.clock ? parts.clock->at(parts.loop.now()) : ElapsedClock::Reading{};
  return {position,
          static_cast<uint64_t>(to_unix_ms(parts.loop.wall_now())),
          command,
          std::string(command.payload.view()),
          now.clock,
          now.ms,
          command.outcome_topic};
}

/// Subtracts the time since the command was stored from its life.
void count_downtime(StoredCommand& row, const CommandQueue::Parts& parts) {
  const Age by_wall{bounded_age(static_cast<int64_t>(row.unix_ms), to_unix_ms(parts.loop.wall_now()))};
  const Age waited =
      parts.clock ? parts.clock->since({row.clock, row.elapsed_ms}, parts.loop.now()).value_or(by_wall) : by_wall;
  const uint64_t life_before = row.head.life_ms;
  link::age(row.head, waited.time);
  row.head.age_unknown = row.head.age_unknown || !waited.exact;
  if (!link::has_lifetime(row.head))
    row.head.life_ms = life_before;
  else if (!waited.exact)
    row.head.life_ms = 0;
}

/// Gives the message its age and its expiry. The broker counts both from the PUBLISH, and the expiry in whole seconds.
void set_lifetime(const link::CommandHead& command, port::Message& message) {
  message.age = std::chrono::milliseconds(command.age_ms);
  message.age_exact = !command.age_unknown;
  if (!link::has_lifetime(command)) return;
  constexpr uint64_t kLifeMaxMs = uint64_t{UINT32_MAX} * 1000;
  const uint64_t life_ms = std::min(command.life_ms, kLifeMaxMs);
  const uint64_t seconds = (std::min(command.age_ms + life_ms, kLifeMaxMs) + 999) / 1000;
  message.expiry_seconds_plus_one = seconds + 1;
  message.age = std::chrono::milliseconds(seconds * 1000 - life_ms);
  using Expiry = port::Message::Expiry;
  message.expiry_kind = command.has_expiry ? Expiry::of_command : Expiry::default_of_command;
}

size_t command_cost(const link::Command& command) {
  return sizeof(command) + command.topic.size() + command.properties.size() + command.payload.size();
}

}  // namespace

CommandQueue::CommandQueue(const std::string& upstream, const Parts& parts, std::function<void()> finished)
    : upstream_(upstream),
      key_(stored::prefix("commands") + upstream),
      parts_(parts),
      finished_(std::move(finished)),
      outcomes_(parts.broker.commands() ? parts.broker.commands()->outcomes(upstream)
                                        : std::make_shared<link::OutcomeQueue>()),
      record_{.version = kCommandsVersion, .stream = parts.loop.random().stream_id().value} {}

std::string CommandQueue::key_of(uint64_t position) const {
  std::string out = key_ + '/';
  put_key(out, position);
  return out;
}

Result<> CommandQueue::load() {
  PH_ASSIGN(const auto bytes, parts_.store.get(key_));
  if (bytes && Reader(*bytes).varint() > kCommandsVersion)
    return stored::refuse_newer("commands", "relay.commands_newer", key_);
  if (auto record = bytes ? peer::unpack<Record>(*bytes) : std::nullopt)
    record_ = std::move(*record);
  else if (bytes)
    log_error("command_record_damaged", {{"key", key_}, {"effect", "the latest commands may be repeated"}});
  port::WriteBatch damaged;
  // A copy of another gateway's disk begins like a new gateway, and asks for the retained messages of its own topics.
  const bool copied = record_.gateway != 0 && record_.gateway != fnv1a(parts_.node_name);
  if (copied) {
    record_ = {.version = record_.version, .stream = record_.stream, .last_position = record_.last_position};
    damaged.put(key_, peer::pack(record_));
  }
  PH_TRY(parts_.store.scan(key_ + '/', [&](ByteView key, ByteView value) {
    book_.open(1);
    auto row = peer::unpack<StoredCommand>(value);
    if (!row || key != key_of(row->position)) {
      log_error("command_record_damaged", {{"key", key_}, {"effect", "a command is lost"}});
      book_.drop(stats_, DropReason::command_damaged, {upstream_});
      damaged.remove(std::string(key));
      return true;
    }
    if (copied) {
      log_warn("command_of_former_name_dropped", {{"topic", row->head.topic}});
      book_.drop(stats_, DropReason::command_of_former_name, {parts_.node_name});
      damaged.remove(std::string(key));
      return true;
    }
    count_downtime(*row, parts_);
    row->head.waited = true;
    entries_.push_back({{std::move(row->head), Slice(std::move(row->payload))}, parts_.loop.now(), row->position});
    entries_.back().command.outcome_topic = std::move(row->outcome_topic);
    entries_.back().restored = true;
    bytes_ += command_cost(entries_.back().command);
    record_.last_position = std::max(record_.last_position, row->position);
    return true;
  }));
  durable_ = record_.last_position;
  return damaged.empty() ? Result<>() : parts_.store.write(damaged, false);
}

void CommandQueue::run(bool running) {
  running_ = running;
  pump();
}

void CommandQueue::set_filters(std::vector<uint64_t> filters) {
  if (filters == record_.filters) return;
  record_.filters = std::move(filters);
  write();
}

/// If the broker does not identify itself, the last one is forgotten.
void CommandQueue::set_broker(const link::ChannelState& state) {
  const bool named = record_.gateway != 0;
  if (named && state.broker == record_.broker && state.broker_name == record_.broker_name) return;
  record_.broker = state.broker;
  record_.broker_name = state.broker_name;
  write();
}

void CommandQueue::add(link::Command command, bool valid) {
  bytes_ += command_cost(command);
  entries_.push_back({std::move(command), parts_.loop.now()});
  book_.enter();
  Entry& entry = entries_.back();
  entry.valid = valid;
  const uint64_t id = entry.command.id;
  entry.repeated = std::ranges::count(record_.ids, id) > 0;
  if (id == 0 || entry.repeated || !valid || entry.command.life_ms == 0) return pump();
  if (record_.ids.size() >= kCommandIdsKept) record_.ids.erase(record_.ids.begin());
  record_.ids.push_back(id);
  entry.position = ++record_.last_position;
  if (unwritten_.empty()) write_after_this_turn();
  unwritten_.put(key_of(entry.position), peer::pack(stored_command(entry.position, entry.command, parts_)));
}

/// The record with its ids is ten times the size of a usual command. So the commands that arrive together share one.
void CommandQueue::write_after_this_turn() {
  parts_.loop.post(guarded(alive_, [this] {
    if (!unwritten_.empty()) write();
  }));
}

/// The deletions are synced late. A synced write behind them takes them along.
void CommandQueue::when_deleted(port::Task done) {
  if (publishing_)
    deleted_ = std::move(done);
  else
    write(std::move(done));
}

/// The record has the ids of all commands so far, so it must never be stored without them.
void CommandQueue::write(port::Task done) {
  port::WriteBatch entries = std::exchange(unwritten_, {});
  record_.gateway = fnv1a(parts_.node_name);
  entries.put(key_, peer::pack(record_));
  ++writes_;
  auto written = [this, position = record_.last_position, done = std::move(done)]() mutable {
    --writes_;
    durable_ = position;
    if (done) done();
    pump();
  };
  parts_.committer.request_alone(std::move(entries), guarded(alive_, std::move(written)));
}

/// The broker has one call at a time, so that commands finish in order. It answers without waiting for any device.
void CommandQueue::pump() {
  while (running_ && !publishing_ && !entries_.empty() && entries_.front().position <= durable_) {
    Entry& entry = entries_.front();
    const Instant now = parts_.loop.now();
    link::age(entry.command, now - std::exchange(entry.since, now));
    if (entry.repeated) {
      ++stats_.commands_repeated;
      book_.leave();
      finish();
    } else if (!entry.valid || entry.command.life_ms == 0) {
      drop(entry);
      finish();
    } else {
      publish();
    }
  }
  book_.close(entries_.size());
}

void CommandQueue::drop(const Entry& entry) {
  const link::Command& command = entry.command;
  const DroppedMessages expired{upstream_, 1, command.qos > 0};
  if (!entry.valid)
    book_.drop(stats_, DropReason::command_invalid, {upstream_});
  else if (command.has_expiry)
    book_.drop(stats_, DropReason::command_late, expired);
  else
    book_.drop(stats_, DropReason::command_late_by_default, expired);
  if (entry.valid && !expired.acknowledged) book_.leave();
  const DropReason late = command.has_expiry ? DropReason::command_late : DropReason::command_late_by_default;
  const ByteView reason = kind_of(entry.valid ? late : DropReason::command_invalid).name;
  log_warn(entry.valid ? "command_expired" : "command_dropped", {{"upstream", upstream_}, {"reason", reason}});
  if (command.outcome_topic.empty()) return;
  const link::CommandFate fate = entry.valid ? link::CommandFate::expired : link::CommandFate::refused;
  outcomes_->add({.id = command.id,
                  .fate = entry.restored ? link::CommandFate::unknown : fate,
                  .topic = command.outcome_topic,
                  .correlation = std::string(link::correlation_of(command.properties)),
                  .reason = std::string(reason)});
}

std::string CommandQueue::mark_of(const Entry& entry) const {
  return peer::pack(link::CommandMark{fnv1a(parts_.node_name), fnv1a(upstream_), entry.command.id,
                                      parts_.loop.random().next(), entry.command.outcome_topic, entry.restored});
}

port::Message CommandQueue::message_of(const Entry& entry) const {
  const link::Command& command = entry.command;
  port::Message message{.topic = command.topic,
                        .payload = command.payload,
                        .qos = command.qos,
                        .retain = command.retain,
                        .properties = command.properties,
                        .stream = StreamId{entry.position == 0 ? 0 : record_.stream},
                        .position = entry.position,
                        .awaits_subscriber = command.waited && command.qos > 0 && !command.retain,
                        .from_link = true};
  set_lifetime(command, message);
  message.command = mark_of(entry);
  if (command.retain) {
    const link::RetainedCommand retained =
        command.retained.empty()
            ? link::RetainedCommand{.bucket = link::RetainedPath::of_subscription(upstream_).with_bucket(0)}
            : command.retained.front();
    message.stamp = {std::min(retained.version, uint64_t{1} << 62), retained.origin};
    message.path = retained.bucket;  // CommandInbox has added the path
    message.offer = port::offer_of(retained.offered, retained.second_hand);
  }
  return message;
}

/// Publishes the first command. The stored ones behind it go along, so that durable sessions take them with one sync.
/// They are of one stream, so if the broker refuses one of them, it refuses the rest, too.
void CommandQueue::publish() {
  const auto may_join = [this](const Entry& entry) {
    return entry.position != 0 && entry.position <= durable_ && !entry.command.retain;
  };
  std::vector<port::Message> messages{message_of(entries_.front())};
  const Instant now = parts_.loop.now();
  while (may_join(entries_.front()) && messages.size() < entries_.size() && may_join(entries_[messages.size()])) {
    Entry& next = entries_[messages.size()];
    link::age(next.command, now - std::exchange(next.since, now));
    if (next.command.life_ms == 0) break;
    messages.push_back(message_of(next));
  }
  // The broker ignores an offered value that it has.
  const bool offered = messages.front().offer != port::Message::Offer::none && parts_.retained;
  const uint64_t repairs = offered ? parts_.retained->repairs() : 0;
  auto answered = [this, offered, repairs, count = messages.size()](const std::vector<size_t>& refused) {
    const size_t taken = count - refused.size();
    PH_ASSERT(refused.empty() || refused.front() == taken, "no command overtakes a refused one");
    (offered && parts_.retained->repairs() == repairs ? stats_.commands_repeated : stats_.commands) += taken;
    book_.leave(taken);
    finish(taken);
    publishing_ = false;
    if (deleted_) write(std::exchange(deleted_, nullptr));
    refused.empty() ? pump() : retry_->start(kCommandRetry, [this] { pump(); });
  };
  publishing_ = true;
  parts_.broker.publish_all(messages, [&loop = parts_.loop, then = guarded(alive_, std::move(answered))](
                                          std::vector<size_t> refused) mutable {
    loop.post([last = std::move(then), list = std::move(refused)]() mutable { last(list); });
  });
}

/// Removes the first commands from the queue and from the store.
void CommandQueue::finish(size_t count) {
  port::WriteBatch removals;
  uint64_t last = 0;
  for (size_t i = 0; i < count; ++i) {
    const uint64_t position = entries_[i].position;
    if (position != 0) removals.remove(key_of(position));
    last = std::max(last, position);
  }
  if (!removals.empty()) {
    ++writes_;
    port::Task done = guarded(alive_, [this] { --writes_; });
    if (parts_.broker.remembers())
      parts_.broker.settle(StreamId{record_.stream}, last + 1, std::move(removals), std::move(done), false);
    else
      parts_.committer.request_alone(std::move(removals), std::move(done));
  }
  for (size_t i = 0; i < count; ++i) {
    bytes_ -= command_cost(entries_.front().command);
    entries_.pop_front();
    finished_();
  }
}

}  // namespace ph::relay
