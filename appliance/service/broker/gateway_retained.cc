#include "service/broker/gateway_retained.h"

#include <algorithm>
#include <string>
#include <utility>

#include "codec/event/retained_state.h"
#include "core/session/retained_order.h"

namespace ph::broker {
namespace {

/// Orders buckets by their lowest bit first, so that those of one part follow each other in digests of any size.
bool precedes_in_parts(uint32_t a, uint32_t b) {
  const uint32_t differing = a ^ b;
  return (b & differing & (0 - differing)) != 0;
}

}  // namespace

GatewayRetained::GatewayRetained(NodeIndexes& indexes, const link::ChannelOpen& open)
    : indexes_(indexes),
      open_(open),
      gateway_(NodeId::from_bytes(open.node).value_or(NodeId()), open.name),
      runs_{open.runs} {
  PH_ASSERT(link::is_digest_size(open.retained.size()), "the caller has checked the gateway's digests");
}

void GatewayRetained::compare(Instant opened) {
  begin_search(open_.retained);
  opened_ = opened;
  for (const link::BeatenValue& value : open_.beaten) beaten_[value.stamp()] = value;
}

void GatewayRetained::note_missed(ByteView topic) {
  missed_.resize(link::kRetainedBuckets);
  missed_[link::retained_bucket(topic)] = 1;
}

void GatewayRetained::begin_search(link::RetainedDigests differences) {
  std::vector<std::string> filters;
  filters.reserve(open_.filters.size());
  for (const link::CommandFilter& f : open_.filters) filters.push_back(f.filter);
  search_.emplace(indexes_.retained, std::move(filters));
  differences_ = std::move(differences);
}

/// A value does not return to a node that it has passed, unless that node has published and forgotten it. A value from
/// a link needs the grant to become a command, except for those that were sent under the gateway's own certified name.
bool GatewayRetained::may_get(const session::Message& message) const {
  event::Block way;
  if (!message.provenance || !event::restore_provenance(*message.provenance, way)) return !message.ungranted_sender;
  return (!event::has_passed(way, gateway_) || runs_.has_forgotten(message.stamp)) &&
         (!message.ungranted_sender || way.node_name == open_.name);
}

void GatewayRetained::take(session::MessagePtr message) {
  const uint32_t bucket = link::retained_bucket(message->topic);
  if (opened_) {
    const uint64_t node = link::node_of_origin(indexes_.origin);
    if (const auto beaten = beaten_.find(session::stamp_of(*message, node)); beaten != beaten_.end())
      if (auto raised = indexes_.retained.raise(message->topic, beaten->first, winner_of(beaten->second, *opened_)))
        message = std::move(raised);
    differences_[bucket % differences_.size()] -= link::retained_hash(session::stamp_of(*message, node), bucket);
  }
  found_.push_back({bucket, std::move(message)});
}

bool GatewayRetained::search(Instant now) {
  if (!search_ && found_.empty() && has_missed()) begin_search(std::exchange(missed_, {}));
  if (!search_) return false;
  std::vector<session::MessagePtr> step;
  const bool more = search_->next(now, step);
  for (session::MessagePtr& message : step)
    if (may_get(*message)) take(std::move(message));
  if (more) return true;
  search_.reset();
  opened_.reset();
  std::erase_if(found_, [this](const Found& one) { return differences_[one.bucket % differences_.size()] == 0; });
  // A slow link is reset every few seconds. If each connection sent a few values of each part, all parts would still
  // differ, and the next connection would send the same values again. So one part is completed after the other.
  std::ranges::stable_sort(found_, precedes_in_parts, &Found::bucket);
  return false;
}

session::MessagePtr GatewayRetained::next(Instant now) {
  while (!found_.empty()) {
    session::MessagePtr message = std::move(found_.back().message);
    found_.pop_back();
    // The successor of a message that is no longer the present one travels as a live message.
    if (indexes_.retained.find_state(message->topic) == message && !session::expired(message->view(), now))
      return message;
  }
  return nullptr;
}

}  // namespace ph::broker
