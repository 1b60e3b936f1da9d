#include "service/link/event_placer.h"

#include <algorithm>
#include <span>
#include <utility>

#include "base/hash.h"
#include "base/log.h"
#include "codec/event/line_table.h"
#include "codec/event/passed_over.h"
#include "codec/event/retained_state.h"
#include "codec/event/reused_block.h"
#include "codec/event/self_test.h"
#include "codec/link/parking.h"
#include "core/link/retained_runs.h"

namespace ph::relay {
namespace {

constexpr std::string_view kTooManyRefused = "follows too many refused events in one frame";
static_assert(2 * BlockRuns::kBytesMax < limits::kRecordMax, "only a run of one block can be too long for a record");

/// Returns the ranges that have a position of `at`. Requires ascending ranges, of which a frame may have many.
std::span<const link::Range> touching(const std::vector<link::Range>& ranges, link::Range at) {
  const auto begin = std::ranges::upper_bound(ranges, at.first, {}, &link::Range::last);
  return {begin, std::ranges::lower_bound(begin, ranges.end(), at.last, {}, &link::Range::first)};
}

/// Returns the parts of a block of lines that are in `ranges`. Returns none if a range ends within a line: two nodes
/// then disagree about the lines of the stream, and the whole block is stored.
std::vector<event::Block> cut_at(const event::Block& block, const std::vector<link::Range>& ranges) {
  std::vector<event::Block> parts;
  for (const link::Range& r : ranges) {
    if (!event::offset_at(block, r.first) || !event::offset_at(block, r.last)) return {};
    parts.push_back(event::cut(block, r.first, r.last));
  }
  return parts;
}

bool is_whole(const std::vector<link::Range>& ranges, const event::EventId& id) {
  return !ranges.empty() && ranges.front() == link::Range{id.first, id.last};
}

/// Requires ascending ranges.
std::vector<link::Range> common_ranges(const std::vector<link::Range>& a, const std::vector<link::Range>& b) {
  std::vector<link::Range> out;
  for (auto x = a.begin(), y = b.begin(); x != a.end() && y != b.end(); ++(x->last < y->last ? x : y))
    if (const link::Range both{std::max(x->first, y->first), std::min(x->last, y->last)}; both.first < both.last)
      out.push_back(both);
  return out;
}

bool has_several_runs(const event::Block& block) {
  return block.table && block.events > 1 && !block.table->positions_are_bytes();
}

/// Returns true if each part of the block in `fresh` ends at a line end. A part that begins within a line is the rest
/// after pieces that arrived earlier.
bool ends_whole(const event::Block& block, link::Range position, std::span<const link::Range> fresh) {
  if (block.atomic() || block.id.last - block.id.first != position.last - position.first) return false;
  const auto between_events = [&](uint64_t at) {
    return at <= position.first || at >= position.last ||
           event::offset_at(block, block.id.first + (at - position.first));
  };
  return std::ranges::all_of(
      fresh, [&](const link::Range& r) { return between_events(r.last) && (!block.table || between_events(r.first)); });
}

/// Returns true if the sender can address the parts of a block. A record of its spool has only one position.
bool is_divisible(const event::Block& block, link::Range at) {
  return block.id.last - block.id.first == at.last - at.first;
}

/// Returns true if another site offers this node one of its own retained values, which it may have lost in a restore.
/// The broker decides whether it takes the value. No loop arises, because the next node that has had it drops it.
bool returns_own_value(const event::Block& block, const NodeId& self) {
  const auto value = event::unwrap_value(block);
  return value && value->second_hand &&
         link::node_of_origin(block.stamp.origin) == link::retained_origin(self.bytes()) &&
         link::has_first_topic(block.stamp, value->message.topic);
}

/// A statement proves who has sent an event, but its relay could still have changed it, and must not get the origin's
/// `send_commands`. That grant needs event::entered_at_origin(), which a second mark of the origin ends: here, and at
/// each later node.
void withhold_commands(event::Block& block) {
  if (!event::entered_at_origin(block) || event::is_answered(block)) return;
  // If the list is full, the mark of the sender fails next, and the event is rejected.
  (void)event::add_node(block, event::NodeMark(block.id.origin, block.node_name));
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

EventPlacer::EventPlacer(const IntakeOptions& options, port::Loop& loop, chunk::FilesSink* sink,
                         PendingFarAcks& far_acks, UnconfirmedCopies& unconfirmed)
    : options_(options),
      loop_(loop),
      sink_(sink),
      far_acks_(far_acks),
      unconfirmed_(unconfirmed),
      self_(options.self, options.name),
      followers_(loop.random().stream_id()) {}

void EventPlacer::place_new(const BlockRun& run, const std::vector<link::Range>& all_fresh, PlacedEvents& placed) {
  const std::span<const link::Range> fresh = touching(all_fresh, run.at);
  if (fresh.empty()) {
    if (!run.head().gap) placed.counted.duplicates += run.events();
    return;
  }
  if (placed.rejects.size() >= kRefusedRangesMax)
    return reject(placed, run.at, run.events(), std::string(kTooManyRefused));
  const bool all_new = fresh.front().first <= run.at.first && fresh.front().last >= run.at.last;
  if (all_new && placed.rejects.size() + run.size() <= kRefusedRangesMax) return place(run, placed);
  if (run.size() == 1) return place_rest(run.head(), run.at, fresh, all_fresh, placed);
  run.for_each_part(run.half(), [&](const BlockRun& part) { place_new(part, all_fresh, placed); });
}

void EventPlacer::reject_malformed(link::Range at, const Error& error, const std::vector<link::Range>& fresh,
                                   PlacedEvents& placed) {
  if (touching(fresh, at).empty()) return;
  reject(placed, at, 0, placed.rejects.size() >= kRefusedRangesMax ? std::string(kTooManyRefused) : error.to_string());
}

/// Stores the new parts of a block of which other parts have arrived before. `fresh`: the ranges that touch it.
void EventPlacer::place_rest(event::Block& block, link::Range position, std::span<const link::Range> fresh,
                             const std::vector<link::Range>& all_fresh, PlacedEvents& placed) {
  uint64_t taken = 0;
  for (const link::Range& r : fresh) {
    const link::Range part{std::max(r.first, position.first), std::min(r.last, position.last)};
    if (block.gap) {  // a part of the gap was reported before, so the number of events in the rest is unknown
      event::Block rest = block;
      rest.events = 0;
      place({rest, part}, placed);
      continue;
    }
    // Batches were cut elsewhere before a crash of the sender: take the lines that are new.
    if (!ends_whole(block, position, fresh)) {
      if (has_several_runs(block) && is_divisible(block, position)) {
        // Only the events that have changed their boundaries are repeated.
        const uint64_t shift = position.first - block.id.first;
        for (event::Block& lines : event::cut_into_runs(block))
          place_new({lines, {lines.id.first + shift, lines.id.last + shift}}, all_fresh, placed);
        return;
      }
      // The block has other event boundaries than the earlier part (another line_max, or an event of several lines that
      // continued). Its new events cannot be separated, and would be lost.
      taken = block.events;
      const uint64_t before = placed.counted.events;
      place({block, position}, placed);
      if (placed.counted.events > before) recut(block, position, placed);
      break;
    }
    event::Block rest = event::cut(block, block.id.first + (part.first - position.first),
                                   block.id.first + (part.last - position.first));
    taken += rest.events;
    place({rest, part}, placed);
  }
  if (!block.gap) placed.counted.duplicates += block.events - taken;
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
  placed.parts = 0;
  placed.end_here(at);
  std::vector<link::Reject>& all = placed.rejects;
  if (!all.empty() && all.back().last == at.first && all.back().reason == reason) {
    all.back().last = at.last;
    return;
  }
  if (all.size() < kRefusedLogged && !link::is_park_reason(reason))
    log_warn("event_rejected", {{"sender", placed.key.sender.hex()}, {"position", at.first}, {"reason", reason}});
  all.push_back({at.first, at.last, std::move(reason)});
}

bool EventPlacer::looped(const event::Block& block) const {
  return event::has_passed(block, self_) && !returns_own_value(block, self_.id());
}

bool EventPlacer::passes_parked(const NodeId& sender, const event::Block& block) const {
  const Peers* const peers = options_.peers;
  return peers && peers->origin_decides(sender, block) && !parked_origins_.contains(sender, block) &&
         peers->may_send(sender, block) &&
         (block.kind != event::BlockKind::message || peers->may_publish(sender, block, block.topic)) &&
         !options_.routes[options_.route_of(block.category)].parked_full(block.category, block.topic);
}

std::string_view EventPlacer::parking_reason(const NodeId& sender, const std::set<std::string>* list,
                                             const event::Block& block) const {
  if (!list || block.gap || passes_parked(sender, block)) return {};
  if (list->contains(block.category)) return link::kParksCategory;
  if (block.kind != event::BlockKind::message) return {};
  const std::string entry = link::topic_entry(block.category, block.topic);
  if (entry != link::kOtherTopics && list->contains(entry)) return link::kParksTopic;
  const bool denied = options_.peers && !options_.peers->may_publish(sender, block, block.topic);
  return denied && list->contains(std::string(link::kOtherTopics)) ? link::kParksOtherTopics : std::string_view();
}

/// Adds the sender to the hop list.
Result<> EventPlacer::add_hop(event::Block& block, const PlacedEvents& placed) const {
  if (placed.peer_site != options_.site || block.hops.empty()) event::add_site(block, placed.peer_site);
  return event::add_node(block, placed.peer);
}

Result<std::span<const std::string>> EventPlacer::hops_with_sender(const event::Block& block,
                                                                   PlacedEvents& placed) const {
  if (placed.hops.with_sender.empty() || placed.hops.received != block.hops) {
    event::Block passed{.hops = block.hops};
    PH_TRY(add_hop(passed, placed));
    placed.hops = {block.hops, std::move(passed.hops)};
  }
  return placed.hops.with_sender;
}

void EventPlacer::place(const BlockRun& run, PlacedEvents& placed) {
  event::Block& block = run.head();
  const link::Range at = run.at;
  if (block.gap && block.topic == event::kPassedOver) {
    placed.end_here(at);
    return;
  }
  if (looped(block)) {
    placed.counted.looped += run.events();
    placed.end_here(at);
    return;
  }
  if (event::is_retained_state(block)) return place_state(block, at, placed);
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
    return reject(placed, at, run.events(), std::string(fault));
  place_by_topic(run, placed);
}

/// Rejects the blocks that their sender parks, and the messages whose topic it may not send. These cut the run.
void EventPlacer::place_by_topic(const BlockRun& run, PlacedEvents& placed) {
  const NodeId& sender = placed.key.sender;
  const Peers* const peers = options_.peers;
  const bool may_send = !peers || peers->may_send(sender, run.head());
  const bool needs_grant = peers && may_send && run.head().kind == event::BlockKind::message && !run.head().gap;
  size_t first = 0;  // of the blocks that have passed, and are not placed yet
  for (size_t i = 0; i < run.size(); ++i) {
    const event::Block& block = run.blocks[i];
    const std::string_view parks = parking_reason(sender, placed.parked, block);
    if (parks.empty() && (!needs_grant || peers->may_publish(sender, block, block.topic))) continue;
    if (first < i) place_granted(run.part(first, i - first), may_send, placed);
    first = i + 1;
    if (!parks.empty()) {
      parked_origins_.add(sender, block);
      reject(placed, run.part(i, 1).at, 0, std::string(parks));  // they will come again, so they are not counted
    } else {
      reject(placed, run.part(i, 1).at, block.events,
             peers->certified_name(sender, block).empty() ? "its relay brings no certified name for the grant of topics"
                                                          : "its sender may not send this topic");
    }
  }
  if (first < run.size()) place_granted(run.part(first, run.size() - first), may_send, placed);
}

/// `may_send`: the sender has the grant for the category.
void EventPlacer::place_granted(const BlockRun& run, bool may_send, PlacedEvents& placed) {
  const NodeId& sender = placed.key.sender;
  event::Block& head = run.head();
  if (!may_send) {
    std::string category = event::is_self_test(head) ? options_.peers->test_category(sender, head) : "";
    if (category.empty()) return reject(placed, run.at, run.events(), "its sender may not send this category");
    head.category = std::move(category);
    return place_unseen(run, placed);
  }
  placed.adopting = !head.gap && options_.peers && !options_.peers->may_relay(sender, head);
  if (head.gap || !options_.peers) return place_unseen(run, placed);
  place_certified(run, placed);
}

/// Replaces the name that the sender has written into the blocks by the certified one, for outputs and later nodes.
void EventPlacer::place_certified(const BlockRun& run, PlacedEvents& placed) {
  event::Block& head = run.head();
  if (const std::string_view name = options_.peers->certified_name(placed.key.sender, head); name != head.node_name)
    head.node_name = name;
  if (placed.adopting)
    adopt(run, placed);
  else if (!options_.peers->trusts(placed.key.sender, head.id.origin))
    withhold_commands(head);
  run.share_head();
  place_unseen(run, placed);
}

/// Stores a part of a comparison of retained values. It needs the rights of a message, but without them it is left out
/// in silence, because it is no event.
void EventPlacer::place_state(event::Block& block, link::Range at, PlacedEvents& placed) {
  const NodeId& sender = placed.key.sender;
  const Peers* const peers = options_.peers;
  if (block.events != 0 || !event::category_fault(block.category).empty() ||
      (peers && !peers->may_send(sender, block)) || !options_.routes[options_.route_of(block.category)].log)
    return placed.end_here(at);
  if (!peers) return place_unseen({block, at}, placed);
  if (const auto value = event::unwrap_value(block); value && !peers->may_publish(sender, block, value->message.topic))
    return placed.end_here(at);
  placed.adopting = !peers->may_relay(sender, block);
  place_certified({block, at}, placed);
}

/// Makes the head of a run an event of its sender, which may not relay the origin that the event names. Otherwise this
/// node, and every node behind it, would take a later event of that origin for a duplicate.
void EventPlacer::adopt(const BlockRun& run, PlacedEvents& placed) {
  event::Block& head = run.head();
  if (options_.tallies) options_.tallies->adopting(placed.key.sender, head);
  // Without the mark of its origin, the event would pass for one of its sender, and get that node's `send_commands`.
  if (head.hops.empty()) event::add_site(head, placed.peer_site);
  event::keep_origin(head);
  // The same event gets the same id again, so that a copy from this sender is recognized.
  head.id.stream.value = mix_bits(fnv1a(head.id.origin.bytes()) + head.id.stream.value) | 1;
  head.id.origin = placed.key.sender;
  adopted_events_ += run.events();
}

/// `category` is empty if the targets of the route do not distinguish categories.
std::string EventPlacer::scope_of(const std::string& route, bool counts_losses, ByteView category) {
  std::string scope = "r/" + route;
  if (!category.empty()) scope.append("/").append(category);
  if (const uint64_t losses = counts_losses ? far_acks_.losses(route) : 0) scope.insert(0, std::to_string(losses));
  return scope;
}

/// An event arrives, its route is renamed, and its second copy comes over a slower path. So the marks of former routes
/// count, too. That needs marks by category: a category has only one route, but one event may be meant for two routes.
/// For a run of several blocks, only `scopes` and `unseen` are valid, because samples are compared block by block.
EventPlacer::Copies EventPlacer::find_copies(const IntakeRoute& route, const std::string& scope, const BlockRun& run,
                                             PlacedEvents& placed) {
  SeenEvents& seen = *options_.seen;
  const event::Block& block = run.head();
  const event::EventId id = run.id();
  Copies out{.unseen = seen.unseen(scope, block.kind, id), .route = &route.name, .log = route.log};
  if (!is_whole(out.unseen, id)) {
    out.contested = run.size() == 1 && seen.contests(scope, block, placed.marks);
    out.scopes.push_back(scope);
  }
  for (const FormerRoute& former : options_.former_routes) {
    if (!route.by_category || out.contested || out.unseen.empty()) break;
    const std::string its_scope = scope_of(former.name, true, block.category);
    const std::vector<link::Range> unseen = seen.unseen(its_scope, block.kind, id);
    if (is_whole(unseen, id)) continue;
    out.contested = run.size() == 1 && seen.contests(its_scope, block, placed.marks);
    out.scopes.push_back(its_scope);
    if (unseen.empty()) return {{}, out.contested, &former.name, former.log, std::move(out.scopes)};
    // A far acknowledgement can wait for only one log. With ack = "far", a duplicate is better than one that comes too
    // early. A spare copy can go, because the path that has brought the first copy still keeps its own.
    if (!placed.wants_far || placed.spare || !former.log) out.unseen = common_ranges(out.unseen, unseen);
  }
  return out;
}

/// Returns true if the block has known ids, but may have other events. Otherwise its known events are dropped, and
/// their sender keeps them until a sample has confirmed the last one. Two histories of an origin never join again, so
/// that sample confirms the earlier events of the stream, too.
bool EventPlacer::must_be_stored(const event::Block& block, link::Range at, const std::string& scope,
                                 const Copies& copies, PlacedEvents& placed) {
  if (copies.scopes.empty() || block.events == 0 || block.gap) return copies.contested;
  const UnconfirmedCopies::Subject subject{placed.key, scope, block.id};
  if (copies.contested) unconfirmed_.refute(subject);
  if (copies.contested || unconfirmed_.is_asked_for(subject)) return true;
  const bool ends_unseen = !copies.unseen.empty() && copies.unseen.back().last == block.id.last;
  const uint64_t known_end = ends_unseen ? copies.unseen.back().first : block.id.last;
  if (known_end == block.id.first || (block.atomic() && !copies.unseen.empty())) return false;  // none is dropped
  const uint64_t last_known = last_event_before(block, known_end);
  SeenEvents::Evidence evidence;
  for (const std::string& one : copies.scopes) options_.seen->add_evidence(one, block, last_known, evidence);
  const bool confirmed = evidence.same >= last_known || !evidence.more;
  if (const auto same = confirmed ? std::optional(known_end) : evidence.same)
    if (const auto earlier = unconfirmed_.confirm(subject, *same)) placed.confirmed.push_back(*earlier);
  if (!confirmed && placed.wants_far) unconfirmed_.add(subject, at);
  return false;
}

/// Stores the events that did not arrive on another link before. Those that did are durable, or become durable with
/// this group or an earlier one.
void EventPlacer::place_unseen(const BlockRun& run, PlacedEvents& placed, size_t clashes) {
  event::Block& block = run.head();
  link::Range at = run.at;
  const auto place_in_parts = [&](size_t count) {
    run.for_each_part(count, [&](const BlockRun& part) { place_unseen(part, placed); });
  };
  const size_t index = options_.route_of(block.category);
  if (run.size() > 1 && has_filters(index)) return place_in_parts(1);  // a mask can make one too long for a record
  const bool unmarked = (block.gap && !event::is_self_test(block)) || clashes == kClashesMax;
  if (unmarked || !options_.seen) {
    store(index, run, placed, true);
    return;
  }
  const IntakeRoute& route = options_.routes[index];
  const std::string scope =
      scope_of(route.name, route.log != nullptr, route.by_category ? ByteView(block.category) : "");
  const Copies copies = find_copies(route, scope, run, placed);
  if (run.size() > 1 && !copies.scopes.empty()) return place_in_parts(copies.unseen.empty() ? 1 : run.half());
  const std::vector<link::Range>& unseen = copies.unseen;
  if (must_be_stored(block, at, scope, copies, placed)) {
    // Each node derives the same id, so later copies are still recognized.
    block.id.stream.value = mix_bits(block.id.stream.value + 1) | 1;
    return place_unseen(run, placed, clashes + 1);
  }
  if (unseen.empty()) {
    count_duplicates(block, block.events, placed);
    return placed.wants_far && copies.log && !block.gap ? follow(block, at, copies, placed) : placed.end_here(at);
  }
  // Refused events are not marked: they may arrive with a shorter hop list on another path.
  const auto keep = [&](const BlockRun& part, bool last) {
    if (store(index, part, placed, last)) options_.seen->mark(scope, block.kind, part.id(), placed.marks, part.blocks);
  };
  if (is_whole(unseen, run.id())) return keep(run, true);
  std::vector<event::Block> parts;
  if (!block.atomic()) parts = cut_at(block, unseen);
  if (parts.empty()) {
    const uint64_t before = placed.counted.events;
    keep(run, true);
    if (placed.counted.events > before) recut(block, at, placed);
    return;
  }
  uint64_t taken = 0;
  const bool divisible = is_divisible(block, at);
  for (event::Block& part : parts) {
    taken += part.events;
    const bool last = &part == &parts.back();
    if (last || !divisible) {
      keep({part, at}, last);
      continue;
    }
    const uint64_t end = at.last - (block.id.last - part.id.last);
    keep({part, {std::exchange(at.first, end), end}}, true);
  }
  count_duplicates(block, block.events - taken, placed);
}

void EventPlacer::count_duplicates(const event::Block& block, uint64_t events, PlacedEvents& placed) const {
  placed.counted.duplicates += events;
  if (options_.tallies) options_.tallies->arrived(block, events, port::TallySink::Arrival::duplicate);
}

/// Delays the far acknowledgement of a duplicate, whose first copy may still wait here: a marked event follows that
/// copy to the end of its path. Waiting for the copy itself would block two nodes that send to each other.
void EventPlacer::follow(const event::Block& block, link::Range at, const Copies& copies, PlacedEvents& placed) {
  PlacedEvents::Follower& follower = placed.follower;
  if (follower.log != copies.log || follower.category != block.category || follower.at.last != at.first) {
    event::Block marked;
    marked.kind = event::BlockKind::message;
    marked.gap = true;
    marked.topic = event::kSelfTest;
    marked.category = block.category;
    marked.id = {options_.self, followers_, next_follower_, next_follower_ + 1};
    ++next_follower_;
    marked.hops = block.hops;
    (void)add_hop(marked, placed);  // without the mark, it also visits the sender
    marked.accepted_at = loop_.wall_now();
    follower = {copies.log, block.category, copies.log->append(Slice(event::encode(marked)), 0, marked.accepted_at),
                at};
    placed.need(copies.log);
  }
  follower.at.last = at.last;
  if (placed.spare)
    return far_acks_.put_spare(*copies.route, follower.sequence, placed.key, follower.at, placed.entries, 0);
  far_acks_.put(*copies.route, follower.sequence, placed.key, follower.at, placed.entries);
}

/// Notes that `at` has reached the end of its path when the record `sequence` and the `parts` before it have.
void EventPlacer::owe_far(const std::string& route, uint64_t sequence, uint64_t parts, link::Range at,
                          PlacedEvents& placed) {
  if (!placed.spare) return far_acks_.put(route, sequence, placed.key, at, placed.entries, parts);
  PlacedEvents::SpareRun& run = placed.spare_run;
  if (run.route != &route || run.last + 1 + parts != sequence || run.at.last != at.first) {
    end_frame(placed);
    run = {&route, sequence - parts, sequence, at};
  }
  run.last = sequence;
  run.at.last = at.last;
}

void EventPlacer::end_frame(PlacedEvents& placed) {
  const PlacedEvents::SpareRun run = std::exchange(placed.spare_run, {});
  if (run.route) far_acks_.put_spare(*run.route, run.last, placed.key, run.at, placed.entries, run.last - run.first);
}

std::string EventPlacer::peer_of(const NodeId& sender) const {
  std::string name(options_.peers ? options_.peers->owner(sender) : std::string_view());
  return name.empty() ? sender.hex() : name;
}

/// Stores all blocks of the run, or rejects all. `whole`: no later part of its positions follows.
bool EventPlacer::store(size_t route, const BlockRun& run, PlacedEvents& placed, bool whole) {
  if (!(has_filters(route) ? append_filtered(route, run.head(), run.at, placed, whole)
                           : append(route, run, placed, whole)))
    return false;
  if (run.head().gap) return true;
  placed.counted.events += run.events();
  for (const event::Block& block : run.blocks) placed.counted.bytes += block.payload.size();
  if (!options_.tallies) return true;
  // The audit needs the flow, the positions and the latest time.
  audited_.category = run.head().category;
  audited_.id = run.id();
  audited_.accepted_at = std::ranges::max_element(run.blocks, {}, &event::Block::accepted_at)->accepted_at;
  using Arrival = port::TallySink::Arrival;
  options_.tallies->arrived(audited_, run.events(), placed.adopting ? Arrival::adopted : Arrival::stored);
  return true;
}

/// Filters come after the search for copies, which compares the bytes as they were sent. A dropped event counts as
/// arrived and has its mark, so it is dropped and counted once, and the path audit does not miss it.
bool EventPlacer::append_filtered(size_t route, const event::Block& block, link::Range at, PlacedEvents& placed,
                                  bool whole) {
  EntryFilters::Dropped dropped;
  std::vector<event::Block> kept = options_.filters->filter_block(route, block, dropped);
  for (event::Block& part : kept) {
    if (append(route, {part, at}, placed, whole && &part == &kept.back())) continue;
    placed.counted.rejected += block.events - part.events;  // the sender gets all of `at` back
    return false;
  }
  for (const auto& [flow, events] : dropped) placed.filtered[flow] += events;
  if (!kept.empty() || !whole) return true;
  if (std::exchange(placed.parts, 0) == 0) {
    placed.end_here(at);
  } else {  // the far acknowledgement must wait for the earlier parts of `at`
    placed.follower = {};
    follow(block, at, {.route = &options_.routes[route].name, .log = options_.routes[route].log}, placed);
  }
  return true;
}

bool EventPlacer::append(size_t route, const BlockRun& run, PlacedEvents& placed, bool whole) {
  const IntakeRoute& to = options_.routes[route];
  const event::Block& head = run.head();
  placed.sync_first =
      placed.sync_first || !to.shares_syncs || std::ranges::count(run.blocks, 2, &event::Block::qos) > 0;
  if (options_.shares && (!to.log || to.files) &&
      !options_.shares->take(peer_of(placed.key.sender), head.category, to.log != nullptr, placed.entries)) {
    reject(placed, run.at, run.events(), "too many categories of one peer");
    return false;
  }
  if (to.log) return append_to_log(to, run, placed, whole);
  PH_ASSERT(sink_, "a route without a log leads to files");
  if (auto fault = sink_->refuses(head.category); !fault.empty()) {
    reject(placed, run.at, run.events(), std::string(fault));
    return false;
  }
  IntakeCounters& direct = placed.direct[route];
  if (!head.gap) {
    for (const event::Block& block : run.blocks) {
      sink_->append(block, placed.peer_site);
      direct.bytes += block.payload.size();
    }
    direct.events += run.events();
    placed.need(sink_);
  }
  if (whole) placed.end_here(run.at);
  return true;
}

/// Appends one record for each block. The records share one buffer.
bool EventPlacer::append_to_log(const IntakeRoute& to, const BlockRun& run, PlacedEvents& placed, bool whole) {
  const event::Block& head = run.head();
  const auto hops = hops_with_sender(head, placed);
  if (!hops) {
    reject(placed, run.at, run.events(), hops.error().to_string());
    return false;
  }
  size_t size = 0;
  for (const event::Block& block : run.blocks) size += event::encoded_size_hint(block);
  std::string buffer;
  buffer.reserve(size);
  record_ends_.clear();
  for (const event::Block& block : run.blocks) {
    event::encode_to(block, *hops, buffer);
    record_ends_.push_back(buffer.size());
  }
  if (record_ends_.front() > limits::kRecordMax) {  // a frame can hold it, and the hop made it longer
    reject(placed, run.at, run.events(), "too long for a record");
    return false;
  }
  placed.need(to.log);
  // The spool keeps only awaited records for the case that the next node loses them. So a record without positions
  // of its own is awaited, too.
  const auto await = [&](uint64_t sequence, bool has_positions, link::Range range) {
    if (!placed.wants_far) return;
    if (has_positions) return owe_far(to.name, sequence, std::exchange(placed.parts, 0), range, placed);
    if (!placed.spare) PendingFarAcks::put_part(to.name, sequence, placed.entries);
    ++placed.parts;
  };
  // A link cannot divide a record, which it must do to balance by a key.
  if (to.hashes && !head.atomic() && head.events > 1) {
    link::Range at = run.at;
    const std::vector<event::Block> lines = event::cut_into_lines(head);
    const bool divisible = whole && is_divisible(head, at);
    for (const event::Block& line : lines) {
      const uint64_t sequence = to.log->append(Slice(event::encode(line, *hops)), line.events, line.accepted_at);
      const uint64_t end = &line == &lines.back() ? at.last
                           : divisible            ? at.last - (head.id.last - line.id.last)
                                                  : at.first;
      await(sequence, whole && end > at.first, {at.first, end});
      at.first = end;
    }
    return true;
  }
  const Slice records(std::move(buffer));
  for (size_t i = 0, begin = 0; i < run.size(); begin = record_ends_[i++]) {
    const event::Block& block = run.blocks[i];
    Slice record = records.sub(begin, record_ends_[i] - begin);
    await(to.log->append(std::move(record), block.gap ? 0 : block.events, block.accepted_at), whole, run.part(i, 1).at);
  }
  return true;
}

}  // namespace ph::relay
