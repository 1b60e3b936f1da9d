#include "service/broker/retained_history.h"

#include <algorithm>
#include <memory>
#include <queue>

namespace ph::broker {
namespace {

constexpr uint64_t kOtherOrigins = 0;  // no node has this origin

/// Returns the key of the horizon that covers a value: its node, with its path in the place of the run. A node that has
/// deleted many orders then still takes the older values of a new route. Without a path, it covers all paths.
uint64_t horizon_key(const session::Message& value) {
  const uint64_t node = link::node_of_origin(value.stamp.origin);
  return node == 0 || value.path == 0 ? node : link::origin_of_run(node, value.path / link::kRetainedBuckets);
}

size_t deletion_cost(const session::Message& deletion) {
  constexpr size_t kIndexBytes = 250;
  return sizeof(deletion) + kIndexBytes + 2 * deletion.topic.size() +
         (deletion.provenance ? deletion.provenance->size() : 0);
}

}  // namespace

void RetainedHistory::replace(ByteView topic, const session::MessagePtr& before, session::MessagePtr after) {
  const session::MessagePtr earlier = deletion(topic);
  const bool deletes = after && after->payload.empty();
  if (after && after->stamp && after->path == 0 && !after->provenance) runs_.add(after->stamp);
  if (before) count(*before, false);
  if (after && !deletes) count(*after, true);
  // Members of a cluster repeat a deletion without its stamp.
  if (!after || (deletes && !after->stamp && !before)) return;
  if (earlier) remove(earlier);
  if (!deletes || !after->stamp) return;
  auto kept = std::make_shared<session::Message>(*after);
  kept->properties.clear();
  kept->expiry.reset();
  kept->quota.reset();
  if (before) kept->deleted_origin = horizon_key(*before);
  if (!before && earlier) kept->deleted_origin = earlier->deleted_origin;
  count(*kept, true);
  deletion_bytes_ += deletion_cost(*kept);
  Share& share = shares_[link::node_of_origin(kept->stamp.origin)];
  share.bytes += deletion_cost(*kept);
  share.by_age.emplace(kept->received, kept->topic);
  deletions_.set(topic, std::move(kept));
}

session::MessagePtr RetainedHistory::deletion(ByteView topic) {
  const session::MessagePtr* const found = shares_.empty() ? nullptr : deletions_.find(topic);
  return found ? *found : nullptr;
}

void RetainedHistory::remove(const session::MessagePtr& deletion) {
  count(*deletion, false);
  deletion_bytes_ -= deletion_cost(*deletion);
  const auto share = shares_.find(link::node_of_origin(deletion->stamp.origin));
  share->second.bytes -= deletion_cost(*deletion);
  share->second.by_age.erase({deletion->received, deletion->topic});
  if (share->second.by_age.empty()) shares_.erase(share);
  deletions_.erase(deletion->topic);
}

void RetainedHistory::count(const session::Message& message, bool more) {
  if (message.path == 0 || !message.stamp) return;
  const uint32_t bucket = message.path % link::kRetainedBuckets;
  const uint32_t hash = link::retained_hash(message.stamp, bucket);
  const auto sum = sums_.try_emplace({message.path - bucket, message.stamp.origin, bucket}).first;
  sum->second = more ? sum->second + hash : sum->second - hash;
  if (sum->second == 0) sums_.erase(sum);
}

link::RetainedDigests RetainedHistory::digests(link::RetainedPath path, std::optional<uint64_t> origin,
                                               size_t parts) const {
  PH_ASSERT(link::is_digest_size(parts), "the caller has checked a peer's number");
  const uint32_t first = path.with_bucket(0);
  link::RetainedDigests out(parts);
  const auto end = sums_.upper_bound({first, origin.value_or(UINT64_MAX), link::kRetainedBuckets});
  for (auto it = sums_.lower_bound({first, origin.value_or(0), 0}); it != end; ++it)
    out[it->first.bucket % parts] += it->second;
  return out;
}

/// An operator deletes a gateway's value in the datacenter. The gateway keeps it, and offers it at each reconnect. If
/// nothing remained of the deletion after 30 days, the value would come back. A node never offers a value that it has
/// deleted itself, so its own deletions do not count against its own offers.
bool RetainedHistory::may_be_deleted(const session::Message& value) const {
  const uint64_t node = link::node_of_origin(value.stamp.origin);
  return std::ranges::any_of(
      std::initializer_list<uint64_t>{horizon_key(value), node, kOtherOrigins}, [&](uint64_t origin) {
        const auto found = horizons_.find(origin);
        if (found == horizons_.end()) return false;
        return value.stamp.version <= (value.second_hand ? found->second.any : found->second.by_others);
      });
}

/// Another site may have a redacted copy of a value, or one under another topic. Only a forgotten value is taken back,
/// and only under its own topic: under another one, it would be a value that nobody has published here.
bool RetainedHistory::is_echo(const session::Message& value) const {
  return runs_.known_up_to(value.stamp.origin).has_value() &&
         !(runs_.has_forgotten(value.stamp) && link::has_first_topic(value.stamp, value.topic));
}

/// One shop retains and deletes many orders. If the oldest deletions of all made room for them, another shop that is
/// off for a day would keep a value that was deleted meanwhile.
RetainedHistory::Forgotten RetainedHistory::forget(Instant now) {
  Forgotten out;
  for (auto share = shares_.begin(); share != shares_.end();) {
    if (now - share->second.by_age.begin()->first < kDeletionAge) {
      ++share;
      continue;
    }
    const uint64_t node = share->first;
    forget_oldest(share->second, out);
    share = shares_.lower_bound(node);
  }
  if (deletion_bytes_ <= kDeletionBytesMax) return out;
  std::priority_queue<std::pair<size_t, uint64_t>> largest;  // bytes and node
  for (const auto& [node, share] : shares_) largest.emplace(share.bytes, node);
  for (; deletion_bytes_ > kDeletionBytesMax; ++out.early) {
    const uint64_t node = largest.top().second;
    largest.pop();
    forget_oldest(shares_.at(node), out);
    if (const auto rest = shares_.find(node); rest != shares_.end()) largest.emplace(rest->second.bytes, node);
  }
  return out;
}

void RetainedHistory::forget_oldest(const Share& share, Forgotten& out) {
  const session::MessagePtr oldest = deletion(share.by_age.begin()->second);
  remove(oldest);
  out.topics.push_back(oldest->topic);
  if (oldest->deleted_origin == 0) return;
  const bool has_room = horizons_.size() < kHorizonsMax || horizons_.contains(oldest->deleted_origin);
  const uint64_t key = has_room ? oldest->deleted_origin : kOtherOrigins;
  session::DeletionHorizon& horizon = horizons_[key];
  horizon.any = std::max(horizon.any, oldest->stamp.version);
  if (link::node_of_origin(oldest->stamp.origin) != link::node_of_origin(oldest->deleted_origin))
    horizon.by_others = std::max(horizon.by_others, oldest->stamp.version);
  out.horizons[key] = horizon;
}

}  // namespace ph::broker
