// The origin has counted N events, and fewer have arrived. They may be lost, but they may also wait at a relay, or have
// gone to another receiver. An alarm for each difference would be noise. So a comparison has three steps, each with a
// table below: it updates the stored Finding, explains the rest of the difference, and names the state of the row.
//
// All numbers come from peers or from the disk, and may contradict each other. The assertions therefore state only
// what this file's own arithmetic guarantees for any input.
#include "core/tally/comparison.h"

#include <algorithm>
#include <map>
#include <set>
#include <tuple>
#include <utility>

#include "base/counted.h"
#include "base/result.h"
#include "core/tally/coverage.h"

namespace ph::tally {
namespace {

constexpr uint64_t kConfirmationMs = 7'000;  // more than the interval of tallies
constexpr uint64_t kLineBytesGuess = 100;
constexpr std::string_view kAdopted =
    "a relay has brought events without a valid statement of their origin, so they are stored as its own";
constexpr std::string_view kInherited =
    "a relay has lost its data before its first tally came here. Either these events were lost with it, or this "
    "receiver is newer than they are";

/// Moves at most `wanted` out of `rest`.
uint64_t take_from(uint64_t& rest, uint64_t wanted) {
  const uint64_t taken = std::min(rest, wanted);
  rest -= taken;
  return taken;
}

void add_drops(Row& row, const std::string& node, const Drops& drops, uint64_t& rest) {
  for (size_t i = 0; i < drops.size(); ++i)
    if (const uint64_t events = take_from(rest, drops[i]); events > 0) {
      row.drops.push_back({node, i < kPolicies.size() ? kPolicies[i] : "other", events});
      row.dropped += events;
    }
}

void add_waiting(Row& row, const std::string& node, uint64_t events, uint64_t dead_letters) {
  row.on_the_way += events;
  if (events + dead_letters > 0) row.waiting.push_back({node, events, dead_letters});
}

void add_stored(Row& row, const View& view) {
  uint64_t rest = excess(view.stored, view.lost);
  add_drops(row, view.name, view.drops, rest);
  add_waiting(row, view.name, take_from(rest, view.queued), view.dead_letters);
  row.arrived += rest;
}

/// Returns the sum of the columns that the events of a flow are divided into.
uint64_t accounted(const Row& row) {
  return row.arrived + row.on_the_way + row.dropped + row.elsewhere + row.missing + row.resolved + row.unknown;
}

uint64_t taken_of(const Tally& tally) {
  const Hop& origin = tally.hops.front();
  return origin.sent + origin.queued + sum(origin.drops);
}

/// A restored relay sends an event again, through another node of the next group. These nodes have then delivered one
/// event more than the receiver has stored, as if it had forgotten that one. It has not, if its events and duplicates
/// together are exactly those that all its senders count.
bool has_all_deliveries(const Coverage& coverage) {
  if (std::ranges::count(coverage.steps, true, &Coverage::Step::last) < 2) return false;
  std::map<std::pair<ByteView, uint64_t>, uint64_t> sent;  // by node and upstream
  uint64_t received = 0, delivered = 0;
  for (const View* view : coverage.views) {
    received += view->stored + view->duplicates;
    for (const Received& each : view->tallies) {
      const Hop& last = each.tally.hops.back();
      uint64_t& most = sent[{last.node, last.upstream}];
      most = std::max(most, last.sent);
      if (!each.ahead.bounded || each.ahead.most > 0) return false;  // the counts are of different moments
    }
  }
  for (const auto& [sender, events] : sent) delivered += events;
  return delivered == received;
}

/// The comparison for one upstream of the origin.
class Comparison {
 public:
  Comparison(const Coverage& coverage, Finding& finding, const Circumstances& circumstances)
      : coverage_(coverage),
        latest_(*coverage.latest),
        finding_(finding),
        doubt_(finding.doubt),
        circumstances_(circumstances) {
    uint64_t delivered = 0, accepted = 0;
    for (const View* view : coverage.views) {
      stored_ += excess(view->stored, view->lost);
      accepted += view->stored;
      if (view->merges || latest_.repeats) add_merged(view->duplicates, view->duplicates_ms);
    }
    for (const Coverage::Step& step : coverage.steps) {
      dropped_ += step.dropped;
      add_merged(step.hop->merged, step.hop->merged_ms);
      inherited_ = std::max(inherited_, step.hop->inherited);
      if (step.last) delivered += step.hop->sent;
    }
    if (std::ranges::any_of(coverage.steps, &Coverage::Step::gone)) inherited_ = 0;  // the predecessor did send here
    bool direct = false;  // then no relay can have lost the events
    for (const View* view : coverage.views)
      for (const Received& any : view->tallies) {
        delivered = std::max(delivered, any.tally.hops.back().sent);
        direct = direct || any.tally.hops.size() == 1;
      }
    // A receiver without files gets a new disk, and its counts begin at zero. The events that it had passed on would
    // all be missing. So what its senders have delivered, but it has no record of, is unknown instead.
    if (std::ranges::any_of(coverage.views, &View::files) || has_all_deliveries(coverage)) return;
    const uint64_t unrecorded = excess(delivered + (coverage.passed() ? ahead(*coverage.passed()).least : 0), accepted);
    if (delivered > accepted || direct) forgotten_ = unrecorded;
    // While events flow, the count of a relay lags behind the arrivals, which hides as many forgotten events.
    forgotten_most_ = std::ranges::any_of(coverage.steps, &Coverage::Step::gone) ? forgotten_ : unrecorded;
  }

  Row run() {
    update_finding();
    fill_numbers();
    fill_state();
    fill_periods();
    PH_ASSERT(accounted(row_) == *row_.taken + row_.surplus + row_.unread_events,
              "each event is in exactly one column");
    PH_ASSERT(row_.missing + row_.resolved == finding_.missing + row_.unverified, "the row shows the stored finding");
    PH_ASSERT((row_.state == State::missing) == (row_.missing > 0), "no other state hides a loss");
    PH_ASSERT(row_.state != State::complete || (row_.on_the_way == 0 && row_.unknown == 0),
              "a complete flow has no open event");
    return std::move(row_);
  }

 private:
  void add_merged(uint64_t events, uint64_t newest_ms) {
    merged_ += events;
    if (events > 0) merged_ms_ = std::max(merged_ms_, newest_ms == 0 ? UINT64_MAX : newest_ms);
  }
  /// Returns the merged events that the origin may have counted twice.
  uint64_t merged() const { return excess(merged_, finding_.merged_closed); }

  /// Step 1. The true number of missing events lies between a lower and an upper bound (docs/README.md). A finding
  /// rises only to the lower one, and falls only to the upper one, so a less precise comparison changes nothing.
  ///
  ///   case                                                              finding
  ///   no watermark has passed all paths                                 stays
  ///   the upper bound is below it: events have arrived after all        falls to that bound
  ///   it is between the bounds                                          stays
  ///   the lower bound is above it, and
  ///     a redundant path still delivers a backlog                       stays
  ///     this has lasted less than 7 s, and may be a late tally          stays
  ///     otherwise                                                       rises to that bound, with the interval,
  ///                                                                     and drops the doubt
  ///   more events have arrived than the origin counts, and
  ///     positions or a pause prove that, and there is no break          records them as a surplus
  ///     otherwise                                                       records them as a doubt
  ///   events are absent only if the doubt is a surplus                  records them as unknown
  ///   the origin has another run                                        turns its surplus into a doubt
  ///   its count has fallen, or its run is no successor                  notes a break
  ///   its clock is set back, which explains a doubt                     drops the doubt, and notes a break
  ///   there is a break                                                  turns the surplus into a doubt
  ///   the origin has caught up, 30 s after a break                      closes the period, and begins a new baseline
  void update_finding() {
    const uint64_t sent = latest_.hops.front().sent;
    // Without the view of another receiver, the latest tally may be older than that of an earlier comparison.
    if (sent < finding_.sent_most && coverage_.gap.empty() && doubt_.broken_ms == 0)
      doubt_.broken_ms = circumstances_.now_ms;
    finding_.sent_most = std::max(finding_.sent_most, sent);
    const Watermark* const passed = coverage_.passed();
    if (passed) follow_run(*passed);
    // A restarted relay may repeat an earlier watermark, but that has a lower count too.
    if (passed && passed->made_ms + kNoticeMs < doubt_.closed_ms && passed->sent == finding_.sent_in_run)
      doubt_ = {.broken_ms = circumstances_.now_ms, .closed_ms = passed->made_ms, .lost_ms = doubt_.lost_ms};
    // The surplus may be from a time when a clone was not noticed yet, and the signs of life of one machine made the
    // outdated count of the other one look final.
    if (doubt_.broken_ms != 0) doubt_.surplus += std::exchange(finding_.surplus, 0);
    share_findings();
    if (const uint64_t bounds = coverage_.bounds.total() + inherited_; std::exchange(finding_.bounds, bounds) != bounds)
      finding_.bounds_used = bounds;
    if (!passed) return;
    const Ahead overtaking = ahead(*passed);
    if (overtaking.bounded && !overtaking.close) record_surplus(*passed, overtaking);
    if (overtaking.bounded) use_upper_bound(*passed, overtaking);
    // The upper bound falls when the recent arrivals are forgotten, also without a further tally.
    if (overtaking.close || overtaking.most > overtaking.least) row_.provisional = true;
    use_lower_bound(*passed, overtaking);
  }

  /// A clone of the origin reports 150 events while 650 have arrived, which is a surplus of 500. Then the original
  /// reports its 600. With that surplus, 1,100 would be expected, and 450 missing. A clone can look like a restart, so
  /// each run has to prove the surplus again.
  void follow_run(const Watermark& passed) {
    const uint32_t run = passed.runs.empty() ? 0 : passed.runs.back();
    finding_.sent_in_run = std::max(passed.sent, run == finding_.run ? finding_.sent_in_run : 0);
    const uint32_t before = std::exchange(finding_.run, run);
    if (run == before) return;
    doubt_.surplus += std::exchange(finding_.surplus, 0);
    if (before != 0 && std::ranges::count(passed.runs, before) == 0) doubt_.broken_ms = circumstances_.now_ms;
  }

  /// An operator may have resolved the alarm at another receiver.
  void share_findings() {
    for (const View* view : coverage_.views)
      for (const Finding& other : view->findings) {
        if (other.upstream != finding_.upstream) continue;
        finding_.resolved = std::max(finding_.resolved, other.resolved);
        finding_.unconfirmed_resolved = std::max(finding_.unconfirmed_resolved, other.unconfirmed_resolved);
        finding_.unverified = std::max(finding_.unverified, other.unverified);
        if (other.run == finding_.run && doubt_.broken_ms == 0) prove_surplus(other.surplus);
      }
  }

  void prove_surplus(uint64_t events) {
    const uint64_t more = excess(events, finding_.surplus);
    finding_.surplus += more;
    doubt_.surplus = excess(doubt_.surplus, more);
  }

  /// Returns true if the origin has sent nothing behind this watermark, and a sign of life follows the last arrival.
  bool pauses(const Watermark& watermark) const {
    return watermark.sent == latest_.hops.front().sent && latest_.hops.front().queued + latest_.unread_bytes == 0 &&
           std::ranges::all_of(coverage_.views, &View::quiet);
  }

  Ahead ahead(const Watermark& watermark) const {
    Ahead out{.bounded = true, .by_position = true};
    if (pauses(watermark)) return out;
    for (const View* view : coverage_.views) {
      const auto path = std::ranges::find_if(coverage_.paths, [&](const Coverage::Path& p) {
        const Watermark& its = p.received->tally.passed;
        return p.view == view && its.made_ms == watermark.made_ms && its.sent == watermark.sent;
      });
      const Ahead part = path == coverage_.paths.end() ? Ahead() : path->received->ahead;
      out = {out.least + part.least, out.most + part.most, out.bounded && part.bounded,
             out.by_position && part.by_position, out.close || part.close};
    }
    return out;
  }

  bool is_old(uint64_t since_ms, uint64_t age_ms = kLastingMs) {
    const bool old = circumstances_.now_ms - since_ms >= age_ms;  // also if the clock was set back
    row_.provisional = row_.provisional || !old;
    return old;
  }

  /// Returns the most events that can have arrived as counted ones. A dead letter may be on its way again. An origin
  /// that was rolled back from 200 events to 100 has forgotten some that have arrived, and may count them again.
  uint64_t counted_most(const Watermark& passed, uint64_t ahead_most) const {
    const Drops& drops = latest_.hops.front().drops;
    const uint64_t dead_letters = drops.size() > kDeadLetterPolicy ? drops[kDeadLetterPolicy] : 0;
    const uint64_t set_aside = pauses(passed) ? 0 : std::max(passed.set_aside, dead_letters);
    return passed.sent + ahead_most + set_aside + excess(finding_.sent_most, latest_.hops.front().sent);
  }

  /// The origin counts 100 events, and 120 have arrived, because 20 came twice. If it then loses one of the next 100,
  /// there are 219 arrivals for a count of 200, and the loss would never show. So the surplus closes the period, and is
  /// expected from then on. If only times separate the earlier events from the later ones, it is a doubt: after a step
  /// back of the clock, a later event looks like a surplus, and would be missing once the origin has counted it.
  ///
  /// Two copies of one memory snapshot share a run, and may report 120 and 110 in turn. A surplus measured against the
  /// lower count would be missing from the higher one. So only the highest count of a run proves one.
  void record_surplus(const Watermark& passed, const Ahead& overtaking) {
    const bool broken = doubt_.broken_ms != 0;
    const bool ends = broken && is_old(doubt_.broken_ms) && passed.whole_before_ms + kLastingMs > passed.made_ms;
    if (ends) finding_.sent_most = latest_.hops.front().sent;
    // Events that arrive across a break need not be the missing ones.
    const uint64_t surplus = excess(stored_ + (broken ? finding_.missing : 0), counted_most(passed, overtaking.most));
    const uint64_t more = excess(surplus, finding_.surplus + doubt_.surplus);
    const bool proven = overtaking.by_position && passed.sent >= finding_.sent_in_run && (ends || !broken);
    doubt_.surplus += more;
    if (ends ? doubt_.surplus + doubt_.closed_ms > 0 || outnumbered() : more > 0 && !proven && !broken)
      doubt_.closed_ms = passed.made_ms;
    if (ends) doubt_.broken_ms = 0;
    if (proven) prove_surplus(surplus);
  }

  /// The events of a clone can take the place of those that a relay has dropped, so the arrivals alone would agree.
  bool outnumbered() const {
    uint64_t drops = 0;
    for (const Coverage::Step& step : coverage_.steps) drops += sum(step.hop->drops);
    return drops > 0 && stored_ + drops > taken_of(latest_) + finding_.surplus;
  }

  /// Corrects the finding by events that have arrived after all.
  void use_upper_bound(const Watermark& passed, const Ahead& overtaking) {
    const uint64_t expected = counted_most(passed, overtaking.most) + finding_.surplus + doubt_.surplus;
    const uint64_t absent = excess(expected, stored_);
    // After a change of addresses, up to 100 events may have gone elsewhere, but only 40 have. The other 60 would
    // excuse later losses. So when all of them are behind the watermark, the allowance shrinks to the events that are
    // absent. It never grows again, so no new event may pass for an earlier one.
    if (!overtaking.close && passed.whole_before_ms > coverage_.bounds.newest_ms)
      finding_.bounds_used = std::min(finding_.bounds_used, absent);
    // The same for 200 duplicates that a node has removed: they explain an absence only if the origin counts both
    // copies.
    if (!overtaking.close && passed.whole_before_ms > merged_ms_)
      finding_.merged_closed = std::max(finding_.merged_closed, excess(merged_, absent));
    const bool at_rest = doubt_.broken_ms == 0 && overtaking.most == 0;  // otherwise later events are among the drops
    const uint64_t missing_most = excess(absent, at_rest ? dropped_ + forgotten_ : 0);
    finding_.missing = std::min(finding_.missing, missing_most);
    finding_.resolved = std::min(finding_.resolved, missing_most);
    doubt_.absent = std::min(doubt_.absent, missing_most - finding_.missing);
    // The interval of a later loss begins before the oldest event that still waits at the origin. Another datacenter
    // may have stored that event long before this watermark, and a replay from there must include it.
    if (excess(absent, dropped_ + finding_.bounds_used) <= finding_.resolved && finding_.missing <= finding_.resolved)
      finding_.from_ms = std::max(finding_.from_ms, std::min(passed.made_ms, passed.whole_before_ms));
  }

  void use_lower_bound(const Watermark& passed, const Ahead& overtaking) {
    const uint64_t expected = passed.sent + finding_.surplus + (doubt_.broken_ms == 0 ? overtaking.least : 0);
    const uint64_t explained = stored_ + dropped_ + merged() + forgotten_most_ + finding_.bounds_used;
    const uint64_t missing = excess(expected, explained);
    // If the counts confirm the times, the events without a position need no clock any more.
    const bool timed = overtaking.bounded && overtaking.most == overtaking.least && forgotten_most_ == 0;
    if ((timed && explained + finding_.missing <= expected) || pauses(passed))
      row_.agreed[finding_.upstream] = passed.sent;
    doubt_.absent =
        std::max(doubt_.absent, excess(expected + doubt_.surplus, explained + std::max(missing, finding_.missing)));
    if (missing <= finding_.missing) finding_.suspected_ms = 0;
    if (missing <= finding_.missing || another_path_delivers() || awaits_confirmation()) return;
    finding_.suspected_ms = 0;
    // `missing` is a lower bound. A second alarm for the same period would add nothing.
    if (doubt_.absent > 0) doubt_.closed_ms = passed.made_ms;
    doubt_.surplus = doubt_.absent = 0;
    // If no event was sent since the ends agreed, another receiver has lost earlier ones.
    if (finding_.from_ms == 0 || finding_.from_ms >= latest_.active_ms) finding_.from_ms = latest_.since_ms;
    if (std::exchange(finding_.missing, missing) == 0) doubt_.lost_ms = finding_.from_ms;
    finding_.to_ms = std::max(finding_.from_ms, std::min(passed.made_ms, latest_.active_ms));
  }

  /// The last bytes of a lost relay may still be in the network, and only the next tally may show that this node has
  /// forgotten events. A comparison with further views does not wait, because it may not be repeated.
  bool awaits_confirmation() {
    const bool certain = coverage_.views.front()->files && std::ranges::none_of(coverage_.steps, &Coverage::Step::gone);
    if (certain || coverage_.views.size() > 1) return false;
    if (finding_.suspected_ms == 0) finding_.suspected_ms = circumstances_.now_ms;
    return !is_old(finding_.suspected_ms, kConfirmationMs);
  }

  /// Returns true while a redundant path works off a backlog, which may have the events.
  bool another_path_delivers() {
    for (const View* view : coverage_.views)
      for (const Received& other : view->tallies) {
        const auto is_gone = [&](const Coverage::Step& s) { return s.gone && other.tally.passes(s.hop->node); };
        if (std::ranges::count(coverage_.paths, &other, &Coverage::Path::received) > 0 ||
            std::ranges::any_of(coverage_.steps, is_gone))
          continue;
        if (other.tally.passed.sent < std::min(coverage_.passed()->sent, taken_of(other.tally)) &&
            other.tally.passed.made_ms + kLastingMs < coverage_.passed()->made_ms && !is_old(other.at_ms))
          return true;
      }
    return false;
  }

  /// Returns the dead letters that waited on a lost disk. Nobody has removed them, so they are no drop. Their sender
  /// may have sent them again.
  static uint64_t lost_letters(const Coverage::Step& step) {
    const Drops& drops = step.hop->drops;
    return step.gone && drops.size() > kDeadLetterPolicy ? std::min(drops[kDeadLetterPolicy], step.hop->dead_letters)
                                                         : 0;
  }

  void add_drops_of(const Coverage::Step& step, uint64_t& rest) {
    Drops drops = step.hop->drops;
    if (const uint64_t letters = lost_letters(step); letters > 0) drops[kDeadLetterPolicy] -= letters;
    add_drops(row_, step.hop->name, drops, rest);
  }

  void add_lost_letters_of(const Coverage::Step& step, uint64_t& rest) {
    const uint64_t letters = take_from(rest, lost_letters(step));
    row_.unknown += letters;
    if (letters > 0) row_.reason = "dead letters waited at " + step.hop->name + ", which was replaced or removed";
  }

  /// A restored origin counts 34 events, although it has sent 41, and a later relay has dropped 16 of them. If the
  /// origin's count limited the drops, seven events would be gone without a trace. The first relay still knows them.
  uint64_t dropped_and_forgotten() const {
    uint64_t passed_on = 0;
    for (const Coverage::Step& step : coverage_.steps) passed_on = std::max(passed_on, step.hop->sent);
    const uint64_t known = std::min(passed_on, stored_ + finding_.missing + dropped_);
    return std::min(dropped_, excess(known, latest_.hops.front().sent + row_.surplus));
  }

  /// Step 2. Events that are neither stored here nor known to be missing go to these explanations, in this order. Each
  /// takes at most as many as it has evidence for.
  ///
  ///   explanation                                                       column
  ///   a node on the path has dropped them by a policy                   dropped
  ///   they are queued at a node on the path                             on_the_way; unknown at a replaced origin
  ///   they were dead letters on a lost disk                             unknown
  ///   they were merged with their duplicates                            arrived
  ///   a share of the events cannot be followed                          unknown
  ///   the routes did not lead here at the time                          elsewhere
  ///   they were adopted, and the numbers of all origins add up          arrived
  ///   they were adopted, not counted, or sent to a former node          unknown
  ///   this node has acknowledged them, but has lost its counts          unknown
  ///   they are absent only if a doubtful surplus is true                unknown
  ///   none                                                              on_the_way; unknown at a replaced origin
  ///
  /// Unknown events that an operator has closed as unverified are resolved instead.
  void fill_numbers() {
    row_.flow = latest_.flow();
    row_.origin = latest_.hops.front().name;
    row_.taken = taken_of(latest_);
    row_.tally_ms = latest_.made_ms;
    row_.compared_ms = coverage_.passed() ? coverage_.passed()->made_ms : 0;
    row_.unread_bytes = latest_.unread_bytes;
    row_.vanished_bytes = latest_.vanished_bytes;
    row_.surplus = finding_.surplus + doubt_.surplus;
    row_.resolved = std::min(finding_.missing, finding_.resolved);
    row_.missing = finding_.missing - row_.resolved;
    *row_.taken += dropped_and_forgotten();
    uint64_t rest = excess(*row_.taken + row_.surplus, stored_ + finding_.missing);
    for (const Coverage::Step& step : coverage_.steps) add_drops_of(step, rest);
    for (const Coverage::Step& step : coverage_.steps) {
      const uint64_t queued = take_from(rest, step.gone ? 0 : step.hop->queued);
      const bool stranded = circumstances_.origin_replaced && &step == &coverage_.steps.front();
      row_.unknown += stranded ? queued : 0;
      if (!stranded && !step.gone) add_waiting(row_, step.hop->name, queued, step.hop->dead_letters);
    }
    for (const Coverage::Step& step : coverage_.steps) add_lost_letters_of(step, rest);
    for (const View* view : coverage_.views) add_stored(row_, *view);
    row_.arrived += take_from(rest, merged());
    fill_unknown(rest);
  }

  void fill_unknown(uint64_t rest) {
    const auto add = [this](uint64_t events, std::string_view reason) {
      row_.unknown += events;
      if (events > 0) row_.reason = reason;
      return events;
    };
    const Bounds& bounds = coverage_.bounds;
    if (!coverage_.gap.empty()) add(std::exchange(rest, 0), coverage_.gap);
    uint64_t bounded = take_from(rest, finding_.bounds_used);
    row_.elsewhere = take_from(bounded, bounds.elsewhere);
    row_.adopted = take_from(bounded, bounds.adopted);
    row_.arrived += circumstances_.adopted_arrived ? row_.adopted : 0;
    add(circumstances_.adopted_arrived ? 0 : row_.adopted, kAdopted);
    const uint64_t inherited = add(take_from(bounded, inherited_), kInherited);
    add(take_from(bounded, bounds.uncounted), "a node could not count them");
    add(bounded, coverage_.untraced);
    const uint64_t forgotten =
        add(take_from(rest, forgotten_), "this node has acknowledged events, but has no record of their delivery");
    const uint64_t unconfirmed = (coverage_.relay_gone ? bounded : 0) + inherited + forgotten +
                                 add(take_from(rest, doubt_.absent),
                                     "either these events are lost, or a restore, a clone or a step of the clock has "
                                     "made them look like duplicates before");
    if (circumstances_.origin_replaced && row_.unknown + rest + row_.unread_bytes > 0) {
      row_.unknown += std::exchange(rest, 0);
      row_.reason = "another node has the name " + row_.origin + " now; events that waited at the old one may be lost";
    }
    row_.on_the_way += rest;
    // While events flow, some overtake the tally and lower the number for a moment. The alarm would end and begin
    // again, so only an exact comparison may lower it.
    const Watermark* const passed = coverage_.passed();
    const bool exact = passed && ahead(*passed).bounded && ahead(*passed).most == 0;
    const uint64_t events = exact ? unconfirmed : std::max(passed ? unconfirmed : 0, finding_.unconfirmed.events);
    if (finding_.unconfirmed.events != events || circumstances_.now_ms < finding_.unconfirmed.since_ms)
      finding_.unconfirmed = {events, events > 0 ? circumstances_.now_ms : 0};
    if (events > 0 && is_old(finding_.unconfirmed.since_ms))
      row_.unconfirmed = excess(events, finding_.unconfirmed_resolved);
    close_unverified();
  }

  /// A retired receiver has 100 events of which no node has a record. When the operator has closed them, the row must
  /// have answers again. While events flow, `unknown` is too low by those that overtake the tally, so its limit is
  /// closed. That limit shrinks with the bounds, or its unused part would hide events that become unknown later.
  void close_unverified() {
    const uint64_t limit = excess(finding_.bounds_used, row_.elsewhere) + forgotten_most_ + doubt_.absent;
    const uint64_t unread = circumstances_.origin_replaced && row_.unread_bytes > 0 ? 1 : 0;  // lines of unknown number
    finding_.open = std::max(row_.unknown + unread, limit);
    // After a restart, the positions of the latest arrivals are gone, and `limit` is too low until the next tally.
    const Ahead overtaking = coverage_.passed() ? ahead(*coverage_.passed()) : Ahead();
    if (overtaking.bounded && overtaking.least == overtaking.most)
      finding_.unverified = std::min(finding_.unverified, finding_.open);
    row_.unverified = take_from(row_.unknown, finding_.unverified);
    row_.resolved += row_.unverified;
    if (row_.unverified > 0 && row_.unknown == 0) row_.reason.clear();
  }

  /// Step 3. The first row that applies:
  ///
  ///   case                                                              state
  ///   events are missing, and no operator has resolved that             missing
  ///   events are unknown, or a replaced origin had unread bytes         unknown
  ///   a receiver without a view has a share of the events               unknown
  ///   the counts differ after a break, and there is no new baseline     unknown
  ///   no path is current, or events wait on one that is not             stale
  ///   events are on the way or dead letters, or no tally has them yet   on_the_way
  ///   otherwise                                                         complete
  void fill_state() {
    const auto set = [this](State state, std::string reason) {
      row_.state = state;
      if (!reason.empty()) row_.reason = std::move(reason);
    };
    const uint64_t untallied = excess(stored_ + finding_.missing, *row_.taken + row_.surplus);
    *row_.taken += untallied;
    if (circumstances_.origin_replaced && finding_.unverified > 0) row_.unread_bytes = 0;
    if (!circumstances_.origin_replaced) add_unread();
    if (row_.missing > 0) return set(State::missing, {});
    if (row_.unknown > 0 || (circumstances_.origin_replaced && row_.unread_bytes > 0)) return set(State::unknown, {});
    if (coverage_.shared) return set(State::unknown, coverage_.gap);
    if (doubt_.broken_ms != 0 && (doubt_.surplus + untallied > 0 || outnumbered()))
      return set(State::unknown, "the counts of the origin do not continue: it was restored or cloned");
    uint64_t age_ms = UINT64_MAX;
    std::string silent = row_.origin;
    bool all_current = true;
    for (const Received* path : coverage_.signs) {
      if (path->age_ms > 0) age_ms = std::min(age_ms, path->age_ms);
      if (!path->silent.empty()) silent = path->silent;
      all_current = all_current && path->silent.empty();
    }
    if (age_ms == UINT64_MAX && circumstances_.origin_replaced)
      return set(State::stale,
                 "another node has this name now, and the last events of the old one may be lost. "
                 "Retire it with: posthouse alarms resolve events_unconfirmed");
    if (age_ms == UINT64_MAX || (!all_current && row_.on_the_way > 0))
      return set(State::stale, "no sign of life from " + silent);
    // Such an arrival may stand in for a dropped event, which the row would then not show.
    if (const uint64_t unsent = excess(stored_, latest_.hops.front().sent + row_.surplus); unsent + untallied > 0)
      return set(State::on_the_way, counted(std::max(unsent, untallied), "event") + " arrived after the last tally");
    if (row_.on_the_way > 0 || !row_.waiting.empty()) return set(State::on_the_way, {});
    if (!std::ranges::all_of(coverage_.views, [this](const View* view) { return is_counted(*view); }))
      return set(State::on_the_way, "the last events are not compared yet");
    row_.until_ms = excess(circumstances_.now_ms, age_ms);
    set(State::complete, {});
  }

  /// Returns true if the latest count has all arrivals. One that overtakes it would stand in for a lost event.
  bool is_counted(const View& view) const {
    return view.stored == 0 || std::ranges::any_of(view.tallies, [&](const Received& path) {
             return path.tally.hops.front().upstream == finding_.upstream &&
                    path.tally.passed.sent == latest_.hops.front().sent &&
                    (view.quiet || (path.ahead.bounded && path.ahead.most == 0));
           });
  }

  void add_unread() {
    const Hop& origin = latest_.hops.front();
    const uint64_t line_bytes = origin.line_bytes > 0 ? origin.line_bytes : kLineBytesGuess;
    row_.unread_events = (row_.unread_bytes + line_bytes - 1) / line_bytes;
    if (row_.unread_events == 0) return;
    if (row_.waiting.empty() || row_.waiting.front().node != origin.name)
      row_.waiting.insert(row_.waiting.begin(), {origin.name});
    row_.waiting.front().events += row_.unread_events;
    row_.on_the_way += row_.unread_events;
    if (row_.reason.empty()) row_.reason = counted(row_.unread_bytes, "byte") + " of source files not read yet";
  }

  void fill_periods() {
    row_.closed_ms = doubt_.closed_ms;
    if (finding_.missing > 0) {
      row_.from_ms = row_.missing > 0 ? finding_.from_ms : std::max(doubt_.lost_ms, latest_.since_ms);
      row_.to_ms = finding_.to_ms;
    }
    row_.intact = row_.missing + row_.resolved + row_.closed_ms + row_.vanished_bytes == 0 &&
                  std::ranges::all_of(row_.drops, [](const Row::Drop& drop) { return drop.policy == "filter"; });
  }

  const Coverage& coverage_;
  const Tally& latest_;
  Finding& finding_;
  Doubt& doubt_;
  const Circumstances& circumstances_;
  uint64_t stored_ = 0;
  uint64_t dropped_ = 0;  // by relays
  uint64_t merged_ = 0;
  uint64_t merged_ms_ = 0;
  uint64_t inherited_ = 0;
  uint64_t forgotten_ = 0;
  uint64_t forgotten_most_ = 0;
  Row row_;
};

Row without_tally(std::span<const View* const> views) {
  Row row;
  row.flow = views.front()->flow;
  row.reason = "no tally yet; none follows an event into another category";
  for (const View* view : views) {
    add_stored(row, *view);
    row.arrived += view->bounds.adopted;
    if (view->bounds.adopted > 0) row.reason = kAdopted;
  }
  return row;
}

/// An origin sends to a hub, directly and over a relay. The hub passes on only the tallies of the shorter path, except
/// for one of the other path that happens to be newer. That one is never replaced. If it counted as an answer, its 16
/// events would stand for the 21 that the origin has taken since, and hide the loss of the other five.
bool is_outdated(const Coverage& coverage, std::span<const View* const> views) {
  const auto knows_more = [&latest = *coverage.latest](const Received& other) {
    return other.tally.made_ms > latest.made_ms && taken_of(other.tally) > taken_of(latest);
  };
  return std::ranges::any_of(views, [&](const View* view) { return std::ranges::any_of(view->tallies, knows_more); });
}

}  // namespace

Row compare(std::span<const View* const> views, std::vector<Finding>& findings, const Circumstances& circumstances) {
  PH_ASSERT(!views.empty(), "a flow is known from a view");
  std::set<uint64_t> upstreams;
  uint64_t active_ms = 0;
  for (const View* view : views)
    for (const Received& received : view->tallies) {
      upstreams.insert(received.tally.hops.front().upstream);
      active_ms = std::max(active_ms, received.tally.active_ms);
    }
  std::erase_if(findings, [&](const Finding& f) { return !upstreams.contains(f.upstream); });
  Row best = without_tally(views);
  std::optional<std::tuple<uint64_t, uint64_t, bool, bool, uint64_t>> best_rank;
  bool provisional = false;
  std::map<uint64_t, uint64_t> agreed;
  for (const uint64_t upstream : upstreams) {
    auto finding = std::ranges::find(findings, upstream, &Finding::upstream);
    if (finding == findings.end()) finding = findings.insert(finding, {.upstream = upstream});
    const Coverage coverage = cover(views, upstream);
    const uint64_t broken_ms = finding->doubt.broken_ms;
    Row row = Comparison(coverage, *finding, circumstances).run();
    // A slower path may bring the tallies of only one of two clones, and see no break of its own.
    if (finding->doubt.broken_ms > broken_ms)
      for (Finding& other : findings) other.doubt.broken_ms = finding->doubt.broken_ms;
    provisional = provisional || row.provisional;
    agreed.merge(row.agreed);
    // If two upstreams lead here, one answer is enough.
    const bool outdated = is_outdated(coverage, views);
    const bool awaits_tally = outdated && std::ranges::any_of(coverage.signs, [&](const Received* path) {
                                return circumstances.now_ms - path->at_ms < kLastingMs;
                              });
    provisional = provisional || awaits_tally;
    const bool answers = row.state != State::unknown && coverage.latest->active_ms + kLastingMs >= active_ms &&
                         (!outdated || awaits_tally);
    const std::tuple rank(row.missing, row.unconfirmed, coverage.has(*views.front()), answers,
                          coverage.latest->active_ms);
    if (best_rank && rank <= *best_rank) continue;
    best_rank = rank;
    best = std::move(row);
  }
  best.provisional = provisional;
  best.agreed = std::move(agreed);
  return best;
}

}  // namespace ph::tally
