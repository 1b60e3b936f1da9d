#include "service/link/hold_check.h"

#include <algorithm>
#include <utility>

#include "codec/event/retained_state.h"
#include "codec/event/reused_block.h"
#include "codec/event/self_test.h"
#include "codec/event/summary.h"
#include "service/events/packed.h"

namespace ph::relay {

std::string full_queue(const IntakeOptions& options, size_t route) {
  return "queue of route " + options.routes[route].name + " full";
}

std::optional<HoldReasons> HoldCheck::reason_for(const link::Events& events) const {
  std::optional<HoldReasons> found;
  const bool any_full = std::ranges::any_of(options_.routes, [](const IntakeRoute& r) { return r.log && r.full(); });
  if (!sink_ && !any_full) {  // then every route has a log
    HoldReasons reasons{.text = std::string(kDiskFull), .logs = true};
    if (lasts(reasons)) found = std::move(reasons);
    return found;
  }
  event::Block block;
  ByteView checked;  // the category of the latest events that had no reason to wait
  for_each_block(events.packed, events.first, events.last, [&](uint64_t, uint64_t, const Slice& encoded) {
    if (found) return;
    const ByteView category = event::summarize(encoded.view()).category;  // empty for a gap
    if (!category.empty() && category == checked) return;
    if (!event::decode_header_into(encoded.view(), block) || placer_.looped(block)) return;
    checked = category;
    const size_t route = options_.route_of(block.category);
    const bool logged = options_.routes[route].log;
    HoldReasons reasons{.text = std::string(kDiskFull), .logs = logged, .files = !logged};
    const bool waits = !block.gap || event::is_self_test(block) || (logged && event::is_retained_state(block));
    const auto blocked = logged || !waits ? std::string_view() : sink_->block_reason(block.category);
    if (any_full && logged && waits && options_.routes[route].full()) {
      found = HoldReasons{.text = full_queue(options_, route), .route = route};
    } else if (!blocked.empty()) {
      reasons.blocked = block.category;
      reasons.text = "category " + block.category + ": " + std::string(blocked);
      found = std::move(reasons);
    } else if (lasts(reasons)) {
      found = std::move(reasons);
    }
  });
  return found;
}

/// A sender that is too old to park gets a reject for a denial, or it would wait for ever with all its categories.
std::optional<link::Denial> HoldCheck::denial_of(const link::StreamKey& key, const event::Block& block,
                                                 const IntakeClient* client) const {
  const bool parks = !client || client->parks;
  if (!placer_.parking_reason(key.sender, client && parks ? client->parks->of(key.stream) : nullptr, block).empty())
    return std::nullopt;
  if (Peers* const peers = options_.peers) {
    const bool category = !peers->may_send(key.sender, block);
    if (category || (block.kind == event::BlockKind::message && !peers->may_publish(key.sender, block, block.topic))) {
      peers->note_denial(key.sender, block);
      return parks ? std::optional(category ? link::Denial::category : link::Denial::topic) : std::nullopt;
    }
  }
  const IntakeRoute& route = options_.routes[options_.route_of(block.category)];
  return route.parked_full(block.category, block.topic) ? std::optional(link::Denial::backlog) : std::nullopt;
}

std::optional<HoldReasons> HoldCheck::denial_in(const link::StreamKey& key, const link::Events& events,
                                                const std::shared_ptr<IntakeClient>& client) const {
  const Peers* const peers = options_.peers;
  if (!(peers && peers->restricts()) &&
      std::ranges::none_of(options_.routes, [](const IntakeRoute& route) { return route.has_parked(); }))
    return std::nullopt;
  std::optional<HoldReasons> found;
  event::Block block;
  for_each_block(events.packed, events.first, events.last, [&](uint64_t, uint64_t, const Slice& encoded) {
    if (found) return;
    if (!event::decode_header_into(encoded.view(), block) || block.gap ||
        !event::category_fault(block.category).empty())
      return;
    const auto denial = denial_of(key, block, client.get());
    if (!denial || placer_.looped(block)) return;
    const bool by_topic = block.kind == event::BlockKind::message && denial != link::Denial::category;
    std::string text =
        link::denial_reason(by_topic ? link::topic_entry(block.category, block.topic) : block.category, *denial);
    // The hold ends with its session, because the next one may be of a sender without PARK, which would wait for ever.
    auto denied = [this, key, held = block, weak = std::weak_ptr(client)] {
      const auto session = weak.lock();
      return session && denial_of(key, held, session.get());
    };
    found = HoldReasons{.text = std::move(text), .denied = std::move(denied)};
  });
  return found;
}

bool HoldCheck::lasts(const HoldReasons& reasons) const {
  if (reasons.denied && reasons.denied()) return true;
  if (reasons.route != SIZE_MAX && options_.routes[reasons.route].full()) return true;
  if (reasons.logs && !options_.room()) return true;
  if (!reasons.far_full.empty() && streams_.far_full(reasons.far_full)) return true;
  if (!sink_) return false;
  return (reasons.files && !sink_->room()) ||
         (!reasons.blocked.empty() && !sink_->block_reason(reasons.blocked).empty());
}

}  // namespace ph::relay
