// The order of a lane's requests, and its state. lane_answers.cc handles the answers.
#include "core/delivery/lane.h"

#include <algorithm>
#include <map>

#include "base/hash.h"
#include "base/result.h"
#include "codec/event/line_positions.h"

namespace ph::post {
namespace {

/// A destination that has refused so many requests in a row gets one per kUnprovenInterval, apart from new events.
constexpr uint64_t kQuickRefusals = 2000;
constexpr size_t kProbesMax = 64;                       // single events that a rejecting destination gets in turn
constexpr size_t kSearchBytesMax = 16UL * 1024 * 1024;  // in which a blocked lane looks for an acceptable event
constexpr Duration kStalledAfter = 5s;                  // without an answer, while other lanes succeed

/// Returns a second order that a request has to keep; 0 if there is none. Each file of a log is a stream. If they were
/// independent, the lines of a rotation could arrive after those of the next file, which took another connection.
uint64_t log_order_of(Order order, const Batch& batch, const Request& request) {
  const Entry& entry = *request.pieces.front().entry;
  if (order != Order::stream || !event::is_of_source_file(entry.block, entry.first, entry.last)) return 0;
  return (fnv1a(entry.block.category) + batch.source) | (uint64_t{1} << 63U);
}

void add_orders(std::set<uint64_t>& to, uint64_t order, uint64_t log_order) {
  to.insert(order);
  if (log_order != 0) to.insert(log_order);
}

bool has_order(const std::set<uint64_t>& set, uint64_t order, uint64_t log_order) {
  return set.contains(order) || (log_order != 0 && set.contains(log_order));
}

}  // namespace

void Lane::add(Batch& batch, Request request, bool counted, Instant now, bool alone) {
  PH_ASSERT(request.events > 0, "a request has events");
  posts_.push_back(
      {.batch = &batch, .request = std::move(request), .counted = counted, .alone = alone, .proofs_before = proofs_});
  added_at_ = now;
}

uint64_t Lane::order_of(const Batch& batch, const Request& request) const {
  if (context_.order == Order::stream) return request.pieces.front().entry->stream.value;
  return context_.order == Order::source ? batch.source : 0;
}

void Lane::hold_back() {
  std::map<std::pair<size_t, ByteView>, uint64_t> sifted;  // the first batch, by source and category
  for (const Sifting& s : siftings_)
    if (s.sieve.phase() == Sieve::Phase::ordered)
      sifted.try_emplace({s.batch->source, s.sieve.request().pieces.front().entry->block.category}, s.batch->number);
  std::set<uint64_t> holders;
  for (Post& post : posts_) {
    const uint64_t order = order_of(*post.batch, post.request);
    const uint64_t log_order = log_order_of(context_.order, *post.batch, post.request);
    post.passable = post.behind_parked;
    post.held = post.behind_parked || has_order(holders, order, log_order);
    if (!post.behind_parked && (post.holds || *post.batch->waits > 0)) add_orders(holders, order, log_order);
    const bool passed = post.call != 0 || (context_.order == Order::source && post.tried_at != Instant{});
    if (sifted.empty() || post.held || post.sifting || passed) continue;
    if (post.categories.empty()) post.categories = categories_of(post.request);
    std::set<ByteView> waiting = post.categories;
    const size_t free = std::erase_if(waiting, [&](ByteView category) {
      const auto first = sifted.find({post.batch->source, category});
      return first == sifted.end() || first->second > post.batch->number;
    });
    if (waiting.empty()) continue;
    // An earlier process may have sent a restored batch under the id of the whole.
    if (free > 0 && !post.batch->restored) divide(post, partition(post.request, waiting));
    for (const ByteView category : post.categories)
      sifted.try_emplace({post.batch->source, category}, post.batch->number);
    post.held = post.passable = true;
    post.holds = false;  // or the parts of the sieve could wait for it
  }
}

Post* Lane::next(Instant now, uint64_t call, bool serial, bool joins) {
  const bool rejects = faults_.rejections >= kDenialsMax;
  if ((joins && !combines()) || (rejects && (in_flight_ > 0 || unproven_at_ > now))) return nullptr;
  std::set<uint64_t> busy;
  for (const Post& post : posts_)
    if (serial && post.call != 0 && post.call != call)
      add_orders(busy, order_of(*post.batch, post.request), log_order_of(context_.order, *post.batch, post.request));
  // The request whose last attempt is the oldest comes first, and refused ones without a proof last.
  const auto rank = [this](const Post& post) { return std::pair(post.refused_at == proofs_, post.tried_at); };
  Post* next = nullptr;
  for (Post& post : posts_) {
    if (post.call != 0 || post.held || *post.batch->waits > 0 || post.not_before > now) continue;
    if (has_order(busy, order_of(*post.batch, post.request), log_order_of(context_.order, *post.batch, post.request)) ||
        (post.refused_at == proofs_ && unproven_at_ > now))
      continue;
    if (rejects && post.request.events > 1 && post.tried_at != Instant{} && posts_.size() >= kProbesMax) continue;
    if (!next || (context_.order == Order::source && rank(post) < rank(*next))) next = &post;
  }
  if (joins) return next && !next->alone ? next : nullptr;
  Sifting* const sifting = !next || sieve_turn_ ? next_sifting(now, busy) : nullptr;
  if (sifting || next) sieve_turn_ = !sifting;
  if (sifting) {
    const auto later =
        std::ranges::find_if(posts_, [&](const Post& p) { return p.batch->number > sifting->batch->number; });
    sifting->posted = true;
    return &*posts_.emplace(later, sifting->batch, sifting->sieve.take(), sifting->counted, true, 0, proofs_, sifting);
  }
  if (!next || next->request.events == 1 || next->sifting) return next;
  // One event is enough to ask a blocked destination. A request that a server may have keeps its id.
  // If an index is created while the bulk API works through a retry, it denies the first events and stores the others,
  // which then have passed them. So such a server gets only one event from its first denial on.
  if (rejects || (context_.judges_each_event ? faults_.denied : faults_.denials >= kDenialsMax && !next->counted)) {
    divide(*next, {slice(next->request, 0, 1), slice(next->request, 1, next->request.events)});
    if (rejects) std::next(std::ranges::find(posts_, next, [](Post& p) { return &p; }))->tried_at = now;
    next->holds = !rejects;
    hold_back();
  }
  while (next->request.bytes > context_.throttled.bytes_max() && next->request.events > 1 && !next->counted)
    divide(*next, halves(next->request));
  while (next->request.events > 1 && !next->counted && context_.too_large(next->request))
    if (!divide_categories(*next)) divide(*next, halves(next->request));
  return next;
}

/// Returns the oldest sieve of the earliest phase; of those at their edge the newest, behind which good events begin.
Sifting* Lane::next_sifting(Instant now, const std::set<uint64_t>& busy) {
  using Phase = Sieve::Phase;
  const auto rank = [this](const Sifting& s) {
    return std::pair(s.sieve.phase(), s.proofs_before == proofs_ && s.sieve.only_parked());
  };
  Sifting* next = nullptr;
  for (Sifting& s : siftings_) {
    if (s.posted || *s.batch->waits > 0 || busy.contains(order_of(*s.batch, s.sieve.request()))) continue;
    const bool slow = s.sieve.phase() == Phase::rest && s.proofs_before == proofs_ &&
                      (faults_.refusals >= kQuickRefusals || s.sieve.only_parked());
    if (slow && unproven_at_ > now) continue;
    if (!next || rank(s) < rank(*next) || (rank(s) == rank(*next) && s.sieve.phase() == Phase::edge)) next = &s;
  }
  return next;
}

void Lane::sent(Post& post, uint64_t call, Instant now) {
  PH_ASSERT(post.call == 0 && *post.batch->waits == 0, "a request leaves once, and after the writes that describe it");
  post.call = call;
  post.tried_at = now;
  if (in_flight_++ > 0) return;
  progress_at_ = now;
  successes_then_ = context_.successes;
}

void Lane::offer(bool with_sieves, const std::function<bool(Post&)>& take) {
  siftings_.remove_if([&](Sifting& s) {
    if (!with_sieves) return false;
    bool taken = false;
    for (Request& part : s.sieve.rest()) {
      Post post{s.batch, std::move(part)};
      const bool first = !taken;
      taken = take(post);
      PH_ASSERT(taken || first, "the parts of a request share their fate");
      if (!taken) break;
    }
    for (Post& post : posts_)
      if (taken && post.sifting == &s) post.sifting = nullptr;
    return taken;
  });
  posts_.remove_if([&](Post& post) {
    if (post.call != 0 || !take(post)) return false;
    leave_sieve(post);
    return true;
  });
}

// --- state

bool Lane::stalled(Instant now) const {
  return named_ && in_flight_ > 0 && context_.order == Order::lane && !context_.long_requests &&
         now - progress_at_ >=
             (stall_noted_ || context_.successes > successes_then_ ? kStalledAfter : context_.request_timeout);
}

bool Lane::blocked(Instant now) const {
  return stalled(now) || (named_ && (faults_.denials >= kDenialsMax || faults_.rejections >= kDenialsMax ||
                                     faults_.unproven || faults_.overtaken));
}

bool Lane::wants_parking(Instant now) const {
  return blocked(now) && !healthy() && (faults_.denials >= kDenialsMax || now - faults_.since >= kPatience);
}

bool Lane::wants_events(Instant now) const {
  if (!(blocked(now) || denied()) || empty()) return true;
  if (!faults_.unproven && faults_.rejections == 0) return faults_.denials == 0 && posts_.size() == 1;
  size_t bytes = 0;
  for (const Post& post : posts_) bytes += post.request.bytes;
  for (const Sifting& s : siftings_) bytes += s.sieve.request().bytes;
  // Growing pauses keep the number of batches small, also at a trickle.
  return bytes < kSearchBytesMax && now - added_at_ >= (now - faults_.since) / 8;
}

std::string Lane::trouble(Instant now) const {
  if (stalled(now)) return "no delivery report; a partition may lack its leader or replicas";
  const bool fails = std::ranges::any_of(posts_, [](const Post& post) { return post.failures >= kDenialsMax; });
  return fails || (blocked(now) && !empty()) ? reason_ : "";
}

Instant Lane::due(Instant now) const {
  Instant due = unproven_at_ > now ? unproven_at_ : Instant::max();
  for (const Post& post : posts_)
    if (post.call == 0 && post.not_before > now) due = std::min(due, post.not_before);
  return due;
}

}  // namespace ph::post
