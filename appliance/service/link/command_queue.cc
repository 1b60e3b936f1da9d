#include "service/link/command_queue.h"

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"
#include "core/link/command_stream.h"

namespace ph::relay {
namespace {

constexpr uint8_t kCommandsVersion = 1;
// A session repeats at most one window. The rest is for a gateway that has used another broker in between.
constexpr size_t kCommandIdsKept = 4 * link::kCommandsInFlightMax;
constexpr Duration kCommandRetry = 100ms;

struct StoredCommand {
  uint64_t position = 0;
  uint64_t unix_ms = 0;
  link::CommandHead head;
  std::string payload;
  PH_FIELDS(position, unix_ms, head, payload)
};

size_t command_cost(const link::Command& command) {
  return sizeof(command) + command.topic.size() + command.properties.size() + command.payload.size();
}

}  // namespace

CommandQueue::CommandQueue(const std::string& upstream, const Parts& parts, std::function<void()> finished)
    : key_("u/commands/" + upstream),
      parts_(parts),
      finished_(std::move(finished)),
      record_{.version = kCommandsVersion, .stream = parts.loop.random().stream_id().value} {}

std::string CommandQueue::key_of(uint64_t position) const {
  std::string out = key_ + '/';
  put_key(out, position);
  return out;
}

Result<> CommandQueue::load() {
  PH_ASSIGN(const auto bytes, parts_.store.get(key_));
  if (bytes && Reader(*bytes).varint() > kCommandsVersion) return fail("relay.commands_newer", key_);
  if (auto record = bytes ? peer::unpack<Record>(*bytes) : std::nullopt)
    record_ = std::move(*record);
  else if (bytes)
    log_error("command_record_damaged", {{"key", key_}, {"effect", "the latest commands may be repeated"}});
  const auto now_ms = static_cast<uint64_t>(to_unix_ms(parts_.loop.wall_now()));
  port::WriteBatch damaged;
  PH_TRY(parts_.store.scan(key_ + '/', [&](ByteView key, ByteView value) {
    auto row = peer::unpack<StoredCommand>(value);
    if (!row || key != key_of(row->position)) {
      log_error("command_record_damaged", {{"key", key_}, {"effect", "a command is lost"}});
      ++stats_.commands_dropped;
      damaged.remove(std::string(key));
      return true;
    }
    row->head.life_ms -= std::min(row->head.life_ms, now_ms - std::min(now_ms, row->unix_ms));
    row->head.waited = true;
    entries_.push_back({{std::move(row->head), Slice(std::move(row->payload))}, parts_.loop.now(), row->position});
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
  write({});
}

void CommandQueue::add(link::Command command) {
  bytes_ += command_cost(command);
  entries_.push_back({std::move(command), parts_.loop.now()});
  Entry& entry = entries_.back();
  const uint64_t id = entry.command.id;
  entry.repeated = std::ranges::count(record_.ids, id) > 0;
  if (id == 0 || entry.repeated || entry.command.life_ms == 0) return pump();
  if (record_.ids.size() >= kCommandIdsKept) record_.ids.erase(record_.ids.begin());
  record_.ids.push_back(id);
  entry.position = ++record_.last_position;
  const link::CommandHead& head = entry.command;
  port::WriteBatch entries;
  entries.put(key_of(entry.position),
              peer::pack(StoredCommand{entry.position, static_cast<uint64_t>(to_unix_ms(parts_.loop.wall_now())), head,
                                       std::string(entry.command.payload.view())}));
  write(std::move(entries));
}

void CommandQueue::write(port::WriteBatch entries) {
  entries.put(key_, peer::pack(record_));
  ++writes_;
  parts_.committer.request_alone(std::move(entries), guarded(alive_, [this, position = record_.last_position] {
                                   --writes_;
                                   durable_ = position;
                                   pump();
                                 }));
}

/// Publishes one command at a time, because the broker keeps the order only within a topic.
void CommandQueue::pump() {
  while (running_ && !publishing_ && !entries_.empty() && entries_.front().position <= durable_) {
    Entry& entry = entries_.front();
    const Instant now = parts_.loop.now();
    link::age(entry.command, now - std::exchange(entry.since, now));
    if (entry.repeated)
      finish(stats_.commands_repeated);
    else if (entry.command.life_ms == 0)
      finish(stats_.commands_dropped);
    else
      publish(entry);
  }
}

void CommandQueue::publish(const Entry& entry) {
  const link::Command& command = entry.command;
  const uint64_t seconds = std::min<uint64_t>((command.life_ms - 1) / 1000 + 1, UINT32_MAX);
  publishing_ = true;
  parts_.broker.publish({.topic = command.topic,
                         .payload = command.payload,
                         .qos = command.qos,
                         .retain = command.retain,
                         .expiry_seconds_plus_one = command.has_expiry ? seconds + 1 : 0,
                         .properties = command.properties,
                         .stream = StreamId{entry.position == 0 ? 0 : record_.stream},
                         .position = entry.position,
                         .awaits_subscriber = command.waited && command.qos > 0 && !command.retain},
                        guarded(alive_, [this](const Result<>& outcome) {
                          publishing_ = false;
                          if (!outcome) return retry_->start(kCommandRetry, [this] { pump(); });
                          finish(stats_.commands);
                          pump();
                        }));
}

void CommandQueue::finish(uint64_t& counter) {
  ++counter;
  const uint64_t position = entries_.front().position;
  bytes_ -= command_cost(entries_.front().command);
  entries_.pop_front();
  if (position != 0) {
    port::WriteBatch entries;
    entries.remove(key_of(position));
    ++writes_;
    port::Task done = guarded(alive_, [this] { --writes_; });
    if (parts_.broker.remembers())
      parts_.broker.settle(StreamId{record_.stream}, position + 1, std::move(entries), std::move(done), false);
    else
      parts_.committer.request_alone(std::move(entries), std::move(done));
  }
  finished_();
}

}  // namespace ph::relay
