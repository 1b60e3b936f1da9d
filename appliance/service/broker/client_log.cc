#include "service/broker/client_log.h"

#include <algorithm>
#include <functional>
#include <utility>
#include <vector>

#include "base/utf8.h"
#include "core/security/peer_network.h"

namespace ph::broker {
namespace {

constexpr size_t kNoteMax = 256;
constexpr Duration kSweepInterval = 5s;
constexpr Duration kCountKeptFor = 1min;  // of a quiet device, for its next line

uint64_t key_of(Cause cause, std::initializer_list<ByteView> parts) {
  auto key = static_cast<uint64_t>(cause);
  for (const ByteView part : parts) key = (key + 1) * 0x9E37'79B9'7F4A'7C15 ^ std::hash<ByteView>{}(part);
  return key;
}

ByteView value_of(Notes notes, std::string_view key, ByteView otherwise = {}) {
  const auto* const note = std::ranges::find(notes, key, &Note::key);
  return note == notes.end() ? otherwise : note->value;
}

/// Returns whether a bucket has room for a line. With `half`, it has to keep half of its burst.
bool has_room(Instant full_at, ClientLog::Rate rate, bool half, Instant now) {
  return full_at <= now + rate.interval * ((half ? rate.burst / 2 : rate.burst) - 1);
}

/// Programs that block addresses, such as fail2ban, take the first field, because a client chooses the text of the
/// others. The lines about a subscription also come for offline sessions, which are known by their id.
std::vector<LogField> fields_of(const CauseKind& kind, ClientLog::Subject who, Notes notes) {
  std::vector<LogField> fields{{"address", who.address}, {"client_id", beginning(who.client_id, kLoggedTextMax)}};
  for (const Note& note : notes)
    if (note.key != "reason" && note.key != "detail") fields.emplace_back(note.key, beginning(note.value, kNoteMax));
  if (kind.event.starts_with("subscription_")) std::ranges::rotate(fields, fields.begin() + 1);
  fields.emplace_back("reason", value_of(notes, "reason", kind.reason));
  if (const ByteView detail = value_of(notes, "detail", kind.detail); !detail.empty())
    fields.emplace_back("detail", beginning(detail, kNoteMax));
  return fields;
}

}  // namespace

void ClientLog::write(Cause cause, Subject who, Notes notes, Instant now) {
  std::unique_lock lock(mutex_);
  const std::optional<Suppressed> suppressed = admit(cause, who, notes, now);
  if (cause == Cause::publish_dropped) {
    ++dropped_.count;
    dropped_.at = now;
    if (suppressed) {
      dropped_.client_id = beginning(who.client_id, kLoggedTextMax);
      dropped_.address = who.address;
      dropped_.topic = beginning(value_of(notes, "topic"), kNoteMax);
    }
  }
  lock.unlock();
  if (!suppressed) return;
  const CauseKind kind = kind_of(cause);
  std::vector<LogField> fields = fields_of(kind, who, notes);
  if (suppressed->own != 0) fields.emplace_back("suppressed", suppressed->own);
  if (suppressed->others != 0) fields.emplace_back("suppressed_others", suppressed->others);
  log_write_unlimited(kind.level, kind.event, fields);
}

ClientLog::Dropped ClientLog::dropped() const {
  const std::lock_guard lock(mutex_);
  return dropped_;
}

/// Takes a line from the buckets of the device, its network and the node, or from none of them. So the lines that a
/// noisy device loses cost no other device anything. Repeats leave half of the shared buckets to first lines.
std::optional<ClientLog::Suppressed> ClientLog::admit(Cause cause, Subject who, Notes notes, Instant now) {
  const ByteView host = who.address.substr(0, who.address.rfind(':'));  // each connection has another port
  const uint64_t device_key = key_of(cause, {host, who.client_id, value_of(notes, "reason")});
  const auto known = buckets_.find(device_key);
  const bool repeats = known != buckets_.end();
  Bucket device = repeats ? known->second : Bucket{};
  if (!has_room(device.full_at, kOfDevice, false, now)) {
    ++known->second.suppressed;
    return std::nullopt;
  }
  const uint64_t network_key = key_of(cause, {security::peer_name(who.address)});
  const auto neighbours = buckets_.find(network_key);
  Bucket network = neighbours == buckets_.end() ? Bucket{} : neighbours->second;
  Bucket& node = of_node_[static_cast<size_t>(cause)];
  if (!has_room(network.full_at, kOfNetwork, repeats, now) || !has_room(node.full_at, kOfNode, repeats, now)) {
    ++(repeats ? known->second : node).suppressed;
    return std::nullopt;
  }
  const Suppressed out{std::exchange(device.suppressed, 0), std::exchange(node.suppressed, 0)};
  device.full_at = std::max(device.full_at, now) + kOfDevice.interval;
  network.full_at = std::max(network.full_at, now) + kOfNetwork.interval;
  node.full_at = std::max(node.full_at, now) + kOfNode.interval;
  sweep(now);
  for (const auto& [key, bucket] : {std::pair(network_key, network), std::pair(device_key, device)})
    if (buckets_.size() < kBucketsMax || buckets_.contains(key)) buckets_[key] = bucket;
  return out;
}

/// Forgets the buckets that are full again.
void ClientLog::sweep(Instant now) {
  if (now < next_sweep_) return;
  next_sweep_ = now + kSweepInterval;
  boost::unordered::erase_if(buckets_, [now](const auto& entry) {
    return entry.second.full_at + (entry.second.suppressed != 0 ? Duration(kCountKeptFor) : Duration()) <= now;
  });
}

}  // namespace ph::broker
