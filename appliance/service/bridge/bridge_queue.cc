#include "service/bridge/bridge_queue.h"

#include <algorithm>

#include "base/log.h"
#include "base/stored_records.h"
#include "codec/event/block.h"
#include "codec/mqtt/text.h"
#include "service/events/message_age.h"
#include "service/events/mqtt_target.h"

namespace ph::relay {
namespace {

constexpr std::string_view kPrefix = stored::prefix("bridge");
constexpr size_t kReceivedCost = 512;  // memory of a waiting message besides its own bytes

size_t size_of(const bridge::Received& m) {
  return kReceivedCost + m.topic.size() + m.properties.size() + m.payload.size();
}

}  // namespace

NodeId broker_id(const NodeId& self, const std::string& upstream) {
  NodeId out = self;
  for (size_t part = 0; part < 4; ++part) {
    const uint32_t hash = crc32c(upstream, crc32c(std::string(1, static_cast<char>(part))));
    for (size_t i = 0; i < 4; ++i) out.raw[4 * part + i] ^= static_cast<unsigned char>(hash >> (8 * i));
  }
  return out;
}

BridgeQueue::BridgeQueue(BridgeQueueOptions options, spool::SegmentLog& log, port::Loop& loop, port::KeyedStore& store,
                         commit::Committer& committer)
    : options_(std::move(options)),
      log_(log),
      loop_(loop),
      store_(store),
      committer_(committer),
      ingress_(loop.random().stream_id()),
      retry_(loop.make_timer()) {}

BridgeQueue::~BridgeQueue() {
  *alive_ = false;
}

std::string BridgeQueue::key(uint16_t packet_id) const {
  std::string out = std::string(kPrefix) + options_.name + "/in/";
  out.push_back(static_cast<char>(packet_id >> 8));
  out.push_back(static_cast<char>(packet_id));
  return out;
}

Result<std::vector<uint16_t>> BridgeQueue::load() {
  const std::string prefix = std::string(kPrefix) + options_.name + "/in/";
  PH_TRY(store_.scan(prefix, [&](ByteView found, ByteView) {
    if (found.size() == prefix.size() + 2)
      packet_ids_.insert(static_cast<uint16_t>(static_cast<unsigned char>(found[prefix.size()]) << 8 |
                                               static_cast<unsigned char>(found[prefix.size() + 1])));
    return true;
  }));
  return std::vector<uint16_t>(packet_ids_.begin(), packet_ids_.end());
}

void BridgeQueue::store(bridge::Received message) {
  if (message.qos == 0 && !held_.empty()) {  // the broker does not wait, and would fill the memory
    ++stats_.dropped;
    return;
  }
  bytes_ += size_of(message);
  ++stats_.waiting;
  if (held_.empty()) return write(std::move(message));
  held_.push_back(std::move(message));
}

void BridgeQueue::write(bridge::Received message) {
  const size_t size = size_of(message);
  const auto finished = [this, size](const bridge::Received& m) {
    bytes_ -= size;
    --stats_.waiting;
    stored_(m);
  };
  const auto topic = std::ranges::find_if(options_.topics, [&](const auto& t) {
    const auto shared = mqtt::shared_filter(t.filter);
    return mqtt::matches(shared ? shared->filter : ByteView(t.filter), message.topic);
  });
  const bool full = !options_.room() || options_.waiting_bytes() + log_.pending_bytes() > kLogBytesMax;
  if (topic == options_.topics.end() || (full && message.qos == 0)) {
    ++stats_.dropped;
    return finished(message);
  }
  if (full) {
    held_.push_front(std::move(message));
    if (!retry_->pending()) retry_->start(kRetryAfter, [this] { retry(); });
    return;
  }
  std::string_view rest = message.topic;
  if (rest.starts_with(topic->strip)) rest.remove_prefix(topic->strip.size());
  log_.append(Slice(encode(message, fill_topic(topic->topic, rest, options_.name, options_.site))), 1,
              loop_.wall_now());
  port::WriteBatch entries;
  if (message.qos == 2 && message.packet_id != 0) {
    entries.put(key(message.packet_id), {});
    packet_ids_.insert(message.packet_id);
  }
  const commit::Sync sync = message.qos == 0 ? commit::Sync::later : commit::Sync::awaited;
  committer_.request(
      {&log_}, std::move(entries),
      [this, alive = alive_, finished, session = session_,
       message = std::move(message)](const Result<>& outcome) mutable {
        if (!*alive) return;
        if (outcome) {
          ++stats_.stored;
          return committer_.copies().wait([alive, finished, message = std::move(message)] {
            if (*alive) finished(message);
          });
        }
        log_warn("bridge_queue_waits", {{"upstream", options_.name}, {"error", outcome.error().to_string()}});
        if (session != session_) message.packet_id = 0;
        held_.push_back(std::move(message));
        if (!retry_->pending()) retry_->start(kRetryAfter, [this] { retry(); });
      },
      sync);
}

/// Writes the held messages again, in their order. The first that has to wait holds the others.
void BridgeQueue::retry() {
  std::deque<bridge::Received> held = std::exchange(held_, {});
  while (!held.empty()) {
    write(std::move(held.front()));
    held.pop_front();
    if (held_.empty()) continue;
    for (bridge::Received& m : held) held_.push_back(std::move(m));
    return;
  }
}

std::string BridgeQueue::encode(const bridge::Received& message, const std::string& topic) {
  event::Block block;
  block.kind = event::BlockKind::message;
  block.id = {options_.broker, ingress_, next_number_, next_number_ + 1};
  ++next_number_;
  block.events = 1;
  block.accepted_at = loop_.wall_now();
  block.category = options_.name;
  block.topic = topic;
  block.qos = message.qos;
  block.retain = message.retain;
  if (message.expiry) block.expiry_seconds_plus_one = uint64_t{*message.expiry} + 1;
  if (message.retain || message.expiry) block.published = publish_time(options_.clock, loop_.now());
  if (message.retain) block.stamp = options_.stamp_of(topic);
  block.properties = message.properties;
  block.payload = message.payload;
  return event::encode(block);
}

void BridgeQueue::release(uint16_t packet_id, port::Task done) {
  port::WriteBatch entries;
  entries.remove(key(packet_id));
  packet_ids_.erase(packet_id);
  committer_.request_alone(std::move(entries), std::move(done));
}

void BridgeQueue::reset(port::Task done) {
  ++session_;
  for (bridge::Received& m : held_) m.packet_id = 0;  // in the new session, it belongs to another message
  port::WriteBatch entries;
  for (const uint16_t id : packet_ids_) entries.remove(key(id));
  packet_ids_.clear();
  committer_.request_alone(std::move(entries), std::move(done));
}

}  // namespace ph::relay
