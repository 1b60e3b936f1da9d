#include "service/tally/outbox.h"

#include <algorithm>

#include "base/utf8.h"

namespace ph::tally {
namespace {

template <class Value>
Value unpacked(const std::string& bytes) {
  return peer::unpack<Value>(bytes).value_or(Value());
}

/// Returns true if a shorter path brings the same events. A mesh has too many paths to pass all of them on.
bool is_redundant(const Tally& tally, const std::vector<Received>& all) {
  const auto undivided = [](const Hop& hop) {
    return std::ranges::count(hop.receivers, Receiver::State::current, &Receiver::state) == 1;
  };
  return std::ranges::any_of(all, [&](const Received& other) {
    return other.tally.hops.size() < tally.hops.size() && other.tally.made_ms >= tally.made_ms &&
           other.tally.hops.front().sent >= tally.hops.front().sent && std::ranges::all_of(other.tally.hops, undivided);
  });
}

}  // namespace

Outbox::Outbox(Parts parts)
    : parts_(std::move(parts)),
      books_(books_of(parts_.books, parts_.history.names)),
      arrivals_(parts_.books.book(Book::Kind::arrivals)),
      older_seen_ms_(parts_.books.now_ms()) {}

// --- receivers

void Outbox::connected(const std::string& address, const link::Hello& hello) {
  const UpstreamHistory before = parts_.history;
  const bool counts = hello.features & link::features::tally;
  const Receiver receiver{std::string(hello.node.bytes()), std::string(beginning(hello.name, kNameMax)),
                          counts ? Receiver::State::current : Receiver::State::older};
  parts_.history.note_onward(receiver.node, hello.onward);
  parts_.history.connected(address, receiver);
  incarnations_[address] = hello.incarnation;
  parts_.history.mark_twins(incarnations_);
  if (before.has_older()) older_seen_ms_ = parts_.books.now_ms();
  if (parts_.history != before) history_changed();
  due_.erase(address);
  if (!counts) return;
  Due& due = due_[address] = {.node = receiver.node};
  for (const auto& [flow, slots] : slots_)
    for (const auto& [path, slot] : slots) due.keys.emplace(flow, path);
}

void Outbox::repeat(const std::string& address, const NodeId& origin) {
  const auto due = due_.find(address);
  if (due == due_.end()) return;
  for (auto it = slots_.lower_bound(Flow(origin.bytes())); it != slots_.end() && it->first.starts_with(origin.bytes());
       ++it)
    for (const auto& [path, slot] : it->second) due->second.keys.emplace(it->first, path);
}

void Outbox::history_changed() {
  parts_.history.changed_ms = std::max(parts_.history.changed_ms + 1, parts_.books.now_ms());
  parts_.records.write_upstreams();
  bound_untraced();
  for (const auto& [flow, slots] : slots_) changed_.insert(flow);
  paid_until_ = Instant::min();  // the tallies with the earlier list must not leave
}

/// An upgraded receiver acknowledges events that it stored before, without counting them.
void Outbox::end_uncounted_period() {
  const auto has_earlier_events = [this](const port::EventSource* source) {
    const std::optional<WallTime> oldest = source->counters().oldest_unacked;
    return oldest && (due_.empty() || std::cmp_less_equal(to_unix_ms(*oldest), older_seen_ms_));
  };
  if (parts_.history.has_older() || std::ranges::any_of(parts_.sources, has_earlier_events)) return;
  parts_.history.uncounted = false;
  ++parts_.history.untraced_periods;
  history_changed();
}

void Outbox::bound_untraced() {
  for (const auto& [flow, record] : parts_.records.flows()) {
    const Exit* const known = record.exit(history().number);
    if (!known || known->untraced_periods == history().untraced_periods) continue;
    const Bounds bounds = make_hop(flow, totals_of(books_, flow)).bounds;
    Exit& exit = *std::ranges::find(parts_.records.change(flow).exits, history().number, &Exit::upstream);
    exit.bounds = bounds;
    exit.untraced_periods = history().untraced_periods;
  }
}

// --- tallies

Hop Outbox::make_hop(const Flow& flow, const TargetTotals& totals) const {
  const FlowRecord* const record = parts_.records.find(flow);
  const Exit exit = record ? *record->exit(history().number) : Exit();
  // A link discards events only for a lost datacenter, before they leave. Its receiver must not expect them.
  const uint64_t discarded = totals.drops.size() > kOwnPolicies ? totals.drops[kOwnPolicies] : 0;
  Hop hop{.node = std::string(parts_.books.self()),
          .name = parts_.node_name,
          .upstream = history().number,
          .receivers = history().receivers(),
          .receivers_ms = history().changed_ms,
          .sent = excess(totals.sent, discarded),
          .queued = totals.queued,
          .drops = totals.drops,
          .bounds = exit.bounds,
          .former_onward = history().former_onward,
          .dead_letters = totals.dead_letters,
          .line_bytes = totals.line_bytes};
  if (totals.sent > 0 && (history().uncounted || exit.untraced_periods != history().untraced_periods)) {
    const Entry* const arrived = arrivals_.find(flow);
    hop.bounds.untraced = totals.sent;
    hop.bounds.newest_ms = std::max(hop.bounds.newest_ms, arrived ? arrived->newest_ms : totals.active_ms);
  }
  return hop;
}

void Outbox::offer_own(const Flow& flow) {
  const TargetTotals totals = totals_of(books_, flow);
  if (totals.empty() && !slots_.contains(flow)) return;
  const uint64_t now_ms = parts_.books.now_ms();
  Hop hop = make_hop(flow, totals);
  hop.sent += totals.lost;
  if (totals.may_repeat > 0) hop.bounds.add({.uncounted = totals.may_repeat});
  Slot& slot = slots_[flow][""];
  slot.offered = peer::pack(Watermark{now_ms,
                                      hop.sent,
                                      std::min(totals.whole_before_ms, now_ms + 1),
                                      totals.heads,
                                      {},
                                      history().runs,
                                      totals.set_aside});
  slot.tally = encode(Tally{.category = std::string(category_of(flow)),
                            .since_ms = std::min(totals.since_ms, now_ms),
                            .active_ms = totals.active_ms,
                            .made_ms = now_ms,
                            .unread_bytes = totals.unread_bytes,
                            .vanished_bytes = totals.vanished_bytes,
                            .repeats = totals.repeats,
                            .hops = {std::move(hop)},
                            .passed = unpacked<Tally>(slot.tally).passed});
  own_.waiting.insert(flow);
}

void Outbox::offer_received(const Flow& flow) {
  const FlowRecord& record = *parts_.records.find(flow);
  const Entry* const arrived = arrivals_.find(flow);
  if (!record.exit(history().number) || !arrived) return;
  const bool routed = record.exit(history().number)->routed;
  Slots& slots = slots_[flow];
  // A receiver that no longer gets the category needs one last watermark.
  const auto has_passed = [](const auto& each) { return unpacked<Tally>(each.second.tally).passed.made_ms != 0; };
  if (!routed && !slots.empty() && std::ranges::all_of(slots, has_passed)) return;
  const Hop hop = make_hop(flow, totals_of(books_, flow));
  Slots before = std::exchange(slots, {});
  for (const Received& received : record.tallies) {
    const Tally& tally = received.tally;
    if (tally.hops.size() == kPathHopsMax || is_redundant(tally, record.tallies)) continue;
    Slot& slot = slots[tally.path()] = std::move(before[tally.path()]);
    // After a restart or rollback, an earlier node no longer stands for its previous watermarks.
    if (tally.passed.made_ms == 0 || tally.passed.sent < unpacked<Watermark>(slot.offered).sent)
      slot = {.hash = slot.hash};
    slot.offered = tally.passed.made_ms == 0 ? "" : peer::pack(tally.passed);
    Tally longer = tally;
    longer.passed = unpacked<Tally>(slot.tally).passed;
    Hop& last = longer.hops.emplace_back(hop);
    if (tally.repeats) last.merged = (*arrived)[Count::duplicate];
    if (last.merged > 0) last.merged_ms = arrived->newest_duplicate_ms();
    last.inherited = record.exit(history().number)->continued ? 0 : record.inherited;
    if (!routed) last.bounds.add({.elsewhere = tally.hops.front().sent, .newest_ms = tally.active_ms});
    slot.tally = encode(longer);
  }
  received_.waiting.insert(flow);
}

void Outbox::advance(Round& round, std::set<Flow>& changed) {
  for (;;) {
    std::erase_if(round.barriers, [](const Book::Barrier& passed) { return passed(); });
    if (!round.barriers.empty()) return;
    for (const Flow& flow : round.held)
      for (auto& [path, slot] : slots_[flow]) {
        if (slot.held.empty()) continue;
        auto tally = unpacked<Tally>(slot.tally);
        tally.passed = unpacked<Watermark>(std::exchange(slot.held, {}));
        // Orphaned events are not lost. A watermark that waited for them would hide the losses of all other events.
        const uint64_t orphaned = round.received ? totals_of(books_, flow).orphaned : 0;
        tally.passed.dropped.push_back(sum(tally.hops.back().drops) + orphaned);
        slot.tally = encode(tally);
      }
    changed.merge(round.held);
    round.held = std::exchange(round.waiting, {});
    if (round.held.empty()) return;
    for (const Flow& flow : round.held)
      for (auto& [path, slot] : slots_[flow]) slot.held = slot.offered;
    for (const Book* book : books_)
      if (book->source.barrier) round.barriers.push_back(book->source.barrier(round.received));
  }
}

bool Outbox::publish(const Flow& flow) {
  const auto found = slots_.find(flow);
  if (found == slots_.end()) return false;
  bool any = false;
  for (auto& [path, slot] : found->second) {
    const size_t hash = std::hash<std::string>()(slot.tally);
    if (std::exchange(slot.hash, hash) == hash) continue;
    any = true;
    for (auto& [address, due] : due_) due.keys.emplace(flow, path);
  }
  return any;
}

void Outbox::update(Instant now) {
  if (history().uncounted) end_uncounted_period();
  if (paid_until_ > now + (kBurst - 1) * kInterval) return;
  std::set<Flow> changed = std::exchange(changed_, {});
  for (const Flow& flow : changed) origin_of(flow) == parts_.books.self() ? offer_own(flow) : offer_received(flow);
  advance(own_, changed);
  advance(received_, changed);
  bool any = false;
  for (const Flow& flow : changed) any = publish(flow) || any;
  if (any) paid_until_ = std::max(paid_until_, now) + kInterval;
}

std::optional<std::string> Outbox::next(const std::string& address) {
  const auto found = due_.find(address);
  if (found == due_.end()) return std::nullopt;
  Due& due = found->second;
  while (!due.keys.empty()) {
    const auto key = due.keys.upper_bound(due.last);
    due.last = std::move(due.keys.extract(key == due.keys.end() ? due.keys.begin() : key).value());
    const Slots& slots = slots_.at(due.last.first);
    const auto slot = slots.find(due.last.second);
    if (slot != slots.end() && !unpacked<Tally>(slot->second.tally).passes(due.node)) return slot->second.tally;
  }
  return std::nullopt;
}

}  // namespace ph::tally
