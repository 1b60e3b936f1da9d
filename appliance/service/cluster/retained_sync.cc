#include "service/cluster/retained_sync.h"

#include <numeric>

#include "codec/mqtt/text.h"
#include "service/broker/node_indexes.h"

namespace ph::cluster {
namespace {

constexpr auto kStoredAheadMax = 1h;
constexpr auto kTombstoneAge = 24h;
constexpr size_t kTombstoneBytesMax = size_t{32} << 20;  // above, the oldest ones are forgotten early
constexpr size_t kTombstoneOverhead = 200;
constexpr size_t kRepairBytes = 256 * 1024;  // in one packet
constexpr Duration kCompareInterval = 30s;
constexpr Duration kCompareAgain = 1s;
constexpr uint32_t kQuickRepeatsMax = 5;  // differences remain if a node rejects a value

session::MessagePtr deletion_of(ByteView topic) {
  return std::make_shared<session::Message>(session::Message{.topic = std::string(topic), .retain = true});
}

}  // namespace

// --- values

/// Returns the stamp of a version on disk. One from the future is replaced, or peers would reject all later values.
uint64_t RetainedSync::stored_version(uint64_t version) {
  HybridClock& clock = context_.shared.clock;
  version = clock.adopt(version);
  return clock.observe(version, context_.loop.wall_now() + kStoredAheadMax) ? version : context_.stamp();
}

uint64_t RetainedSync::restore(const session::MessagePtr& message, uint64_t stored) {
  const uint64_t version = stored_version(stored);
  if (version < stored) context_.durable.retained(message->topic, version, message);
  replace(message->topic, Entry{version, version, message});
  return version;
}

/// A tombstone and the worker's record of its topic change in different batches, so a crash can leave both.
Result<> RetainedSync::load() {
  PH_TRY(context_.scan(keys::kTombstone, [&](ByteView topic, ByteView value) {
    const auto stored = session::decode_number(value);
    const auto version = stored.transform([&](uint64_t v) { return stored_version(v); });
    if (version < stored)
      context_.durable.put(std::string(keys::kTombstone).append(topic), session::encode_number(*version));
    const size_t before = messages_;
    if (!version || !set(deletion_of(topic), *version))
      context_.durable.erase(std::string(keys::kTombstone).append(topic));
    if (messages_ != before) send_to_workers(deletion_of(topic), *version);
    return version.has_value();
  }));
  loading_ = false;
  return {};
}

bool RetainedSync::set(const session::MessagePtr& message, uint64_t version) {
  const Bucket& bucket = buckets_[mix_bits(fnv1a(message->topic)) % kBuckets];
  const auto old = bucket.find(message->topic);
  if (old != bucket.end() && old->second.version >= version) return false;
  replace(message->topic, Entry{version, context_.stamp(), message->payload.empty() ? nullptr : message});
  return true;
}

bool RetainedSync::accept(const session::MessagePtr& message, uint64_t version) {
  if (context_.shared.clock.observe(version, context_.loop.wall_now())) return set(message, version);
  ++context_.counters.retained_rejected;
  return false;
}

/// Sets or removes the entry of a topic, and updates digest, totals and the tombstone on disk.
void RetainedSync::replace(std::string topic, std::optional<Entry> entry) {
  const uint64_t hash = mix_bits(fnv1a(topic));
  Bucket& bucket = buckets_[hash % kBuckets];
  uint64_t& digest = digests_[hash % kBuckets];
  const auto [it, fresh] = bucket.try_emplace(std::move(topic));
  const auto record_key = [&name = it->first] { return std::string(keys::kTombstone) + name; };
  Entry& at = it->second;
  if (!fresh) digest -= mix_bits(hash + at.version);
  if (at.message) {
    --messages_;
  } else if (!fresh) {
    tombstone_bytes_ -= tombstones_.extract({at.version, it->first}).mapped();
    context_.durable.erase(record_key());
  }
  if (!entry) {
    bucket.erase(it);
    return;
  }
  at = std::move(*entry);
  digest += mix_bits(hash + at.version);
  if (at.message) {
    ++messages_;
  } else {
    tombstone_bytes_ += tombstones_[{at.version, it->first}] = kTombstoneOverhead + it->first.size();
    if (!loading_) context_.durable.put(record_key(), session::encode_number(at.version));
  }
}

void RetainedSync::send_to_workers(const session::MessagePtr& message, uint64_t version) {
  session::Outgoing value;
  value.reset(message);
  context_.workers.indexes().retained.set(value, {version, context_.mail.workers()}, context_.loop.now());
  context_.mail.send(broker::kRetainedWriter, broker::HubMessage{message, version}, message->bytes());
}

bool RetainedSync::has(const session::Message& message) const {
  const Bucket& bucket = buckets_[mix_bits(fnv1a(message.topic)) % kBuckets];
  const auto it = bucket.find(message.topic);
  const WallTime received = context_.durable.clock().wall_of(message.received) - 1ms;  // stored times are rounded
  if (it == bucket.end() || it->second.version < HybridClock::at(received)) return false;
  return message.payload.view() == (it->second.message ? it->second.message->payload.view() : ByteView());
}

uint64_t RetainedSync::digest() const {
  return std::accumulate(digests_.begin(), digests_.end(), uint64_t{0});
}

/// Forgets the tombstones below the horizon, and further ones while there are too many.
void RetainedSync::raise_horizon(uint64_t horizon) {
  uint64_t& own = context_.record.horizon;
  own = std::max(own, horizon);
  while (!tombstones_.empty()) {
    const auto [version, topic] = tombstones_.begin()->first;
    if (version >= own && tombstone_bytes_ <= kTombstoneBytesMax) return;
    own = std::max(own, version + 1);
    replace(std::string(topic), std::nullopt);
  }
}

/// Turns expired messages into tombstones of the same version, which leaves the digest unchanged.
void RetainedSync::sweep(Bucket& bucket) {
  for (const auto& [topic, entry] : bucket)
    if (entry.message && session::expired(entry.message->view(), context_.loop.now()))
      replace(topic, Entry{entry.version, entry.since, nullptr});
}

void RetainedSync::tick() {
  sweep(buckets_[next_sweep_++ % kBuckets]);
  raise_horizon(HybridClock::at(context_.loop.wall_now() - kTombstoneAge));
  for (uint32_t node = 1; node < rounds_.size(); ++node) {
    const Round& round = rounds_[node];
    if (round.running || !round.ended || !context_.peers[node].up() || !context_.shares_retained(node)) continue;
    if (context_.loop.now() - *round.ended >=
        ((round.differs && round.repeats < kQuickRepeatsMax) || round.missed ? kCompareAgain : kCompareInterval))
      begin_round(node);
  }
}

// --- comparisons

void RetainedSync::begin_round(uint32_t node) {
  Round& round = rounds_[node];
  round = {.running = true,
           .ended = round.ended,
           .began = context_.stamp(),
           .connected = round.connected,
           .repeats = round.differs ? round.repeats + 1 : 0};
  context_.send(node, peer::RetainedQuery{{}, kBuckets});
}

void RetainedSync::on(uint32_t node, const peer::RetainedQuery& query) {
  for (const peer::RetainedValue& value : query.values) {
    const auto message = value.message.empty() ? deletion_of(value.topic)
                                               : context_.durable.adopt(value.message, context_.clock_ahead(node));
    if (!message || !mqtt::topic_valid(message->topic)) return context_.links.reset(node, "invalid retained message");
    if (!accept(message, value.version)) continue;
    send_to_workers(message, value.version);
    ++context_.counters.retained_repaired;
    if (message->qos > 0 && value.version < context_.peers[node].restart_stamp) report_gap(node, *message);
  }
  if (query.bucket > kBuckets) return;
  peer::RetainedAnswer answer{context_.stamp(), context_.record.horizon};
  if (query.bucket == kBuckets)
    answer.digests.assign(digests_.begin(), digests_.end());
  else
    for (const auto& [topic, entry] : buckets_[query.bucket]) answer.versions.push_back({topic, entry.version});
  context_.send(node, std::move(answer));
}

/// A peer acknowledges a retained value and crashes before it has sent it. A client subscribes here, and gets the old
/// value. The comparison then only stores the new one, so the client would never see it: it is disconnected instead.
void RetainedSync::report_gap(uint32_t node, const session::Message& message) {
  auto missed = std::make_shared<peer::Missed>();
  missed->topics.push_back({message.topic});
  context_.mail.send_to_others(
      broker::SubscriptionGap{context_.peers[node].place.node, std::move(missed), Instant::min(), context_.loop.now()});
}

void RetainedSync::on(uint32_t node, const peer::RetainedAnswer& answer) {
  Round& round = rounds_[node];
  if (!round.running || answer.digests.size() != (round.buckets.empty() ? kBuckets : 0))
    return context_.links.reset(node, "unexpected list of retained messages");
  if (context_.shared.clock.observe(answer.clock, context_.loop.wall_now()))
    raise_horizon(std::min(answer.horizon, answer.clock));
  if (round.connected == 0) round.connected = context_.stamp();

  peer::RetainedQuery query;
  if (round.buckets.empty()) {
    for (uint32_t bucket = 0; bucket < kBuckets; ++bucket)
      if (answer.digests[bucket] != digests_[bucket]) round.buckets.push_back(bucket);
  } else if (compare(node, answer, query.values)) {
    round.buckets.pop_back();
    round.after.clear();
  }
  query.bucket = round.buckets.empty() ? kBuckets + 1 : round.buckets.back();
  if (!round.buckets.empty() || !query.values.empty()) context_.send(node, std::move(query));
  if (!round.buckets.empty()) return;
  round.running = false;
  round.ended = context_.loop.now();
  context_.peers[node].retained_equal = !round.differs;
  if (!round.lacks && messages_ > 0) context_.change_record(node).retained_upto = round.began;
}

/// Collects the values of a bucket that are newer than the peer's. Returns false if one packet is not enough for them.
bool RetainedSync::compare(uint32_t node, const peer::RetainedAnswer& answer, std::vector<peer::RetainedValue>& newer) {
  Round& round = rounds_[node];
  const Bucket& bucket = buckets_[round.buckets.back()];
  std::map<ByteView, uint64_t> theirs;
  for (const peer::RetainedValue& value : answer.versions) {
    theirs.emplace(value.topic, value.version);
    const auto own = bucket.find(value.topic);
    round.differs |= value.version <= round.connected && (own == bucket.end() || own->second.version < value.version);
  }
  const uint64_t had_upto = context_.peers[node].record.retained_upto;
  size_t bytes = 0;
  for (auto it = bucket.upper_bound(round.after); it != bucket.end();) {
    if (bytes >= kRepairBytes) return false;
    const auto& [topic, entry] = *it++;
    const auto other = theirs.find(topic);
    if (other != theirs.end() && other->second >= entry.version) continue;
    round.differs |= entry.version <= round.connected;
    if (other == theirs.end() && entry.since <= had_upto && had_upto < answer.horizon) {
      // The peer had the topic, and may have forgotten tombstones since: it was deleted during a long absence.
      send_to_workers(deletion_of(topic), entry.version);
      replace(topic, std::nullopt);
      continue;
    }
    round.lacks |= other == theirs.end() && entry.since <= round.began;
    round.after = topic;
    session::MessagePtr value = entry.message;
    // A deletion keeps its stamp, or another site could bring the value back at that peer.
    if (const auto state = value ? nullptr : context_.workers.indexes().retained.find_state(topic);
        state && state->payload.empty())
      value = state;
    newer.push_back({topic, entry.version, value ? encode(*value, context_.durable.clock()) : ""});
    bytes += topic.size() + newer.back().message.size();
  }
  return true;
}

}  // namespace ph::cluster
