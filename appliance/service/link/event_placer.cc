#include "service/link/event_placer.h"

#include <algorithm>
#include <span>
#include <utility>

#include "base/log.h"
#include "codec/event/passed_over.h"
#include "codec/event/self_test.h"
#include "service/link/pending_far_acks.h"

namespace ph::relay {
namespace {

/// Returns the parts of a block of lines that are in `ranges`. Returns none if a range ends within a line: two nodes
/// then disagree about the lines of the stream, and the whole block is stored.
std::vector<event::Block> cut_at(const event::Block& block, const std::vector<link::Range>& ranges) {
  const ByteView lines = block.payload.view();
  std::vector<event::Block> parts;
  for (const link::Range& r : ranges) {
    const uint64_t begin = r.first - block.id.first, end = r.last - block.id.first;
    if ((begin > 0 && lines[begin - 1] != '\n') || lines[end - 1] != '\n') return {};
    parts.push_back(event::cut(block, r.first, r.last));
  }
  return parts;
}

/// Returns true if each part of the block in `fresh` ends at a line end. A part that begins within a line is the rest
/// after pieces that arrived earlier.
bool ends_whole(const event::Block& block, link::Range position, std::span<const link::Range> fresh) {
  if (block.atomic() || block.id.last - block.id.first != position.last - position.first) return false;
  const ByteView lines = block.payload.view();
  return std::ranges::all_of(fresh, [&](const link::Range& r) {
    const bool within = r.last > position.first && r.last < position.last;
    return !within || lines[r.last - position.first - 1] == '\n';
  });
}

}  // namespace

void PlacedEvents::end_here(link::Range at) {
  if (!durable_end_here.empty() && durable_end_here.back().last == at.first)
    durable_end_here.back().last = at.last;
  else
    durable_end_here.push_back(at);
}

void PlacedEvents::need(commit::Participant* p) {
  if (std::find(needs.begin(), needs.end(), p) == needs.end()) needs.push_back(p);
}

EventPlacer::EventPlacer(const IntakeOptions& options, port::Loop& loop, chunk::FilesSink* sink)
    : options_(options), loop_(loop), sink_(sink), adopted_(loop.random().stream_id()) {}

void EventPlacer::place_new(link::Range position, const Slice& encoded, const Result<event::Block>& block,
                            const std::vector<link::Range>& all_fresh, PlacedEvents& placed) {
  // A frame may have many blocks and many fresh ranges: only those that touch the block are looked at.
  const auto begin = std::ranges::upper_bound(all_fresh, position.first, {}, &link::Range::last);
  const auto end = std::ranges::lower_bound(begin, all_fresh.end(), position.last, {}, &link::Range::first);
  const std::span<const link::Range> fresh(begin, end);
  if (!fresh.empty() && placed.rejects.size() >= kRefusedRangesMax)
    return reject(placed, position, block ? block->events : 0, "follows too many refused events in one frame");
  if (!block) {
    if (!fresh.empty()) reject(placed, position, 0, block.error().to_string());
    return;
  }
  uint64_t taken = 0;
  for (const link::Range& r : fresh) {
    link::Range part{std::max(r.first, position.first), std::min(r.last, position.last)};
    if (part == position) {
      taken = block->events;
      place(*block, encoded, position, placed);
      break;
    }
    if (block->gap) {  // a part of the gap was reported before, so the number of events in the rest is unknown
      taken = block->events;
      event::Block rest = *block;
      rest.events = 0;
      place(rest, Slice(event::encode(rest)), part, placed);
      continue;
    }
    // Batches were cut elsewhere before a crash of the sender: take the lines that are new.
    if (!ends_whole(*block, position, fresh)) {
      // The block has other event boundaries than the earlier part (another line_max, or an event of several lines that
      // continued). Its new events cannot be separated, and would be lost.
      taken = block->events;
      const uint64_t before = placed.counted.events;
      place(*block, encoded, position, placed);
      if (placed.counted.events > before) recut(*block, position, placed);
      break;
    }
    event::Block rest = event::cut(*block, block->id.first + (part.first - position.first),
                                   block->id.first + (part.last - position.first));
    taken += rest.events;
    place(rest, Slice(event::encode(rest)), part, placed);
  }
  if (!block->gap) placed.counted.duplicates += block->events - taken;
}

/// Counts a block that was stored as a whole although a part of it was stored before, with other event boundaries. That
/// part may exist twice.
void EventPlacer::recut(const event::Block& block, link::Range at, PlacedEvents& placed) {
  if (!placed.recut.insert(at.first).second) return;
  placed.counted.recut += block.events;
  if (placed.recut.size() > kRefusedLogged) return;
  log_info("event_recut", {{"sender", placed.key.sender.hex()},
                           {"stream", placed.key.stream.value},
                           {"position", at.first},
                           {"events", block.events}});
}

void EventPlacer::reject(PlacedEvents& placed, link::Range at, uint64_t events, std::string reason) {
  reason.resize(std::min(reason.size(), kRefusedReasonMax));
  placed.counted.rejected += events;
  placed.end_here(at);
  std::vector<link::Reject>& all = placed.rejects;
  if (!all.empty() && all.back().last == at.first && all.back().reason == reason) {
    all.back().last = at.last;
    return;
  }
  if (all.size() < kRefusedLogged)
    log_warn("event_rejected", {{"sender", placed.key.sender.hex()}, {"position", at.first}, {"reason", reason}});
  all.push_back({at.first, at.last, std::move(reason)});
}

bool EventPlacer::looped(const event::Block& block) const {
  bool back_home = block.id.origin == options_.self;
  return back_home || std::find(block.hops.begin(), block.hops.end(), options_.site) != block.hops.end();
}

void EventPlacer::place(const event::Block& block, const Slice& encoded, link::Range at, PlacedEvents& placed) {
  if (block.gap && block.topic == event::kPassedOver) {
    placed.end_here(at);
    return;
  }
  if (looped(block)) {
    placed.counted.looped += block.events;
    placed.end_here(at);
    return;
  }
  if (block.gap && !event::is_self_test(block)) {
    placed.counted.gaps += 1;
    if (placed.gaps.size() < kRefusedLogged)
      log_warn("gap_received", {{"sender", placed.key.sender.hex()},
                                {"stream", placed.key.stream.value},
                                {"first", at.first},
                                {"last", at.last},
                                {"events", block.events},
                                {"reason", block.topic}});
    placed.counted.gap_events += block.events;
    if (block.topic == "damaged") placed.counted.gap_damaged += block.events;
    placed.gaps.push_back({placed.key.sender, placed.key.stream, at, block.events, block.topic, loop_.wall_now()});
    if (block.category.empty()) {
      placed.end_here(at);
      return;
    }
  }
  if (auto fault = event::category_fault(block.category); !fault.empty())
    return reject(placed, at, block.events, std::string(fault));
  const NodeId& sender = placed.key.sender;
  if (options_.peers && !options_.peers->may_send(sender, block.category)) {
    event::Block test = block;
    test.category = event::is_self_test(block) ? options_.peers->test_category(sender, block.category) : "";
    if (test.category.empty()) return reject(placed, at, block.events, "its sender may not send this category");
    return place_unseen(test, Slice(event::encode(test)), at, placed);
  }
  if (!block.gap && options_.peers && !options_.peers->may_relay(sender, block.id.origin))
    return adopt(block, encoded, at, placed);
  place_unseen(block, encoded, at, placed);
}

/// Stores an event as one of its sender, which may not relay the origin that the event names. Otherwise this node, and
/// every node behind it, would take a later event of that origin for a duplicate.
void EventPlacer::adopt(const event::Block& block, const Slice& encoded, link::Range at, PlacedEvents& placed) {
  event::Block own = block;
  const uint64_t span = block.atomic() ? 1 : block.id.last - block.id.first;
  own.id = {placed.key.sender, adopted_, adopted_next_, adopted_next_ + span};
  adopted_next_ += span;
  adopted_events_ += block.events;
  const bool logged = options_.routes[options_.route_of(block.category)].log;  // files do not keep the identity
  place_unseen(own, logged ? Slice(event::encode(own)) : encoded, at, placed);
}

/// Stores the events that did not arrive on another link before. Those that did are durable, or become durable with
/// this group or an earlier one.
void EventPlacer::place_unseen(const event::Block& block, const Slice& encoded, link::Range at, PlacedEvents& placed) {
  const bool unmarked = block.gap && !event::is_self_test(block);
  if (unmarked || !options_.seen) {
    store(block, encoded, at, placed, true);
    return;
  }
  const IntakeRoute& route = options_.routes[options_.route_of(block.category)];
  const std::string scope = route.by_category ? "r/" + route.name + "/" + block.category : "r/" + route.name;
  const std::vector<link::Range> unseen = options_.seen->unseen(scope, block.kind, block.id);
  if (unseen.empty()) {
    placed.counted.duplicates += block.events;
    placed.end_here(at);
    return;
  }
  // Refused events are not marked: they may arrive with a shorter hop list on another path.
  const auto keep = [&](const event::Block& part, const Slice& bytes, bool last) {
    if (store(part, bytes, at, placed, last)) options_.seen->mark(scope, part.kind, part.id, placed.marks);
  };
  if (unseen.front() == link::Range{block.id.first, block.id.last}) return keep(block, encoded, true);
  std::vector<event::Block> parts;
  if (!block.atomic()) parts = cut_at(block, unseen);
  if (parts.empty()) {
    const uint64_t before = placed.counted.events;
    keep(block, encoded, true);
    if (placed.counted.events > before) recut(block, at, placed);
    return;
  }
  uint64_t taken = 0;
  for (const event::Block& part : parts) {
    taken += part.events;
    keep(part, Slice(event::encode(part)), &part == &parts.back());
  }
  placed.counted.duplicates += block.events - taken;
}

std::string EventPlacer::peer_of(const NodeId& sender) const {
  std::string name(options_.peers ? options_.peers->owner(sender) : std::string_view());
  return name.empty() ? sender.hex() : name;
}

/// `whole`: no later part of `at` follows.
bool EventPlacer::store(const event::Block& block, const Slice& encoded, link::Range at, PlacedEvents& placed,
                        bool whole) {
  size_t route = options_.route_of(block.category);
  const IntakeRoute& to = options_.routes[route];
  if (options_.shares && (!to.log || to.files) &&
      !options_.shares->take(peer_of(placed.key.sender), block.category, to.log != nullptr, placed.entries)) {
    reject(placed, at, block.events, "too many categories of one peer");
    return false;
  }
  if (to.log) {
    Slice stored = encoded;
    if (placed.peer_site != options_.site) {
      auto hopped = event::with_hop(encoded.view(), placed.peer_site);
      if (!hopped) {
        reject(placed, at, block.events, hopped.error().to_string());
        return false;
      }
      stored = Slice(std::move(*hopped));
    } else {
      stored = Slice(std::string(encoded.view()));  // a small record must not keep a whole frame alive
    }
    if (stored.size() > limits::kRecordMax) {  // a frame can hold it, and the hop made it longer
      reject(placed, at, block.events, "too long for a record");
      return false;
    }
    uint64_t sequence = to.log->append(std::move(stored), block.gap ? 0 : block.events, block.accepted_at);
    placed.need(to.log);
    if (placed.wants_far && whole) PendingFarAcks::put(to.name, sequence, placed.key, at, placed.entries);
  } else {
    PH_ASSERT(sink_, "a route without a log leads to files");
    if (auto fault = sink_->refuses(block.category); !fault.empty()) {
      reject(placed, at, block.events, std::string(fault));
      return false;
    }
    if (!block.gap) {
      sink_->append(block, placed.peer_site);
      placed.need(sink_);
    }
    if (whole) placed.end_here(at);
    IntakeCounters& direct = placed.direct[route];
    direct.events += block.gap ? 0 : block.events;
    direct.bytes += block.payload.size();
  }
  if (!block.gap) {
    placed.counted.events += block.events;
    placed.counted.bytes += block.payload.size();
  }
  return true;
}

}  // namespace ph::relay
