#include "core/tally/coverage.h"

#include <algorithm>
#include <map>
#include <set>
#include <tuple>
#include <utility>

#include "base/result.h"

namespace ph::tally {
namespace {

using Paths = std::vector<Coverage::Path>;

bool same_upstream(const Hop& a, const Hop& b) {
  return a.node == b.node && a.upstream == b.upstream;
}

bool is_configured(const Receiver& r) {
  return r.state != Receiver::State::former && r.state != Receiver::State::upgraded;
}

/// Returns true if the origin was started again between the two tallies.
bool succeeds(const Tally& later, const Tally& earlier) {
  const std::vector<uint32_t>&runs = later.passed.runs, &before = earlier.passed.runs;
  return !runs.empty() && !before.empty() && runs.back() != before.back() &&
         std::ranges::count(runs, before.back()) > 0;
}

/// A dead relay keeps its last tally for ever. If the clock of the origin is set back, that tally has the latest time,
/// and would hide all later counts. So times decide only where neither the runs nor the counts of one run do.
bool is_newer(const Tally& tally, const Tally& other) {
  if (succeeds(tally, other) || succeeds(other, tally)) return succeeds(tally, other);
  const std::vector<uint32_t>&runs = tally.passed.runs, &other_runs = other.passed.runs;
  const bool one_run = !runs.empty() && !other_runs.empty() && runs.back() == other_runs.back();
  const uint64_t sent = tally.hops.front().sent, other_sent = other.hops.front().sent;
  return one_run && sent != other_sent ? sent > other_sent : tally.made_ms > other.made_ms;
}

const Tally& newest_of(const Paths& paths) {
  const Tally* newest = &paths.front().received->tally;
  for (const Coverage::Path& path : paths)
    if (is_newer(path.received->tally, *newest)) newest = &path.received->tally;
  return *newest;
}

void add_view(Coverage& to, const View& view) {
  if (!to.has(view)) to.views.push_back(&view);
}

void join(Coverage& to, const Coverage& branch) {
  to.paths.insert(to.paths.end(), branch.paths.begin(), branch.paths.end());
  for (const View* view : branch.views) add_view(to, *view);
  if (to.gap.empty()) to.gap = branch.gap;
  to.shared = to.shared || branch.shared;
  to.awaits = to.awaits || branch.awaits;
}

class CoverageSearch {
 public:
  CoverageSearch(std::span<const View* const> views, uint64_t upstream) : views_(views) {
    for (const View* view : views)
      for (const Received& received : view->tallies)
        if (received.tally.hops.front().upstream == upstream) all_.push_back({view, &received});
    PH_ASSERT(!all_.empty(), "the upstream is from one of the tallies");
  }

  Coverage run() const {
    Coverage out = follow(all_, 0);
    if (out.views.empty()) add_view(out, *all_.front().view);
    out.latest = &newest_of(out.paths.empty() ? all_ : out.paths);
    for (const Coverage::Path& path : out.paths.empty() ? all_ : out.paths) out.signs.push_back(path.received);
    out.steps.push_back({&out.latest->hops.front()});
    for (const Coverage::Path& path : out.paths) add_steps(out, path.received->tally, false);
    for (const Coverage::Path& path : all_)
      if (out.has(*path.view) && is_broken(path) && !ends_on_other_branch(out, path))
        add_steps(out, path.received->tally, true);
    for (const Coverage::Step& step : out.steps) add_bounds(out, step);
    for (const View* view : out.views) out.bounds.add(view->bounds);
    return out;
  }

 private:
  const View* view_of(const Receiver& r) const {
    const auto found = std::ranges::find(views_, r.node, &View::node);
    return found == views_.end() ? nullptr : *found;
  }

  /// Returns the newest list on any path, because the path over a lost relay never reports that loss.
  const std::vector<Receiver>& receivers_of(const Hop& hop) const {
    const Hop* newest = &hop;
    for (const Coverage::Path& path : all_)
      for (const Hop& other : path.received->tally.hops)
        if (same_upstream(hop, other) && other.receivers_ms > newest->receivers_ms) newest = &other;
    return newest->receivers;
  }

  /// Requires `paths` that are equal up to and including the hop at `depth`.
  Coverage follow(const Paths& paths, size_t depth) const {
    Coverage out;
    const Hop& hop = paths.front().received->tally.hops[depth];
    std::set<std::string> followed;  // a node may have two addresses
    for (const Receiver& r : receivers_of(hop)) {
      const View* const view = view_of(r);
      if (view) add_view(out, *view);
      // The predecessor of a replaced relay may have used an address that this relay has not reached.
      if (!is_configured(r) || (r.state == Receiver::State::unreached && depth == 0)) continue;
      if (!followed.insert(r.node).second) continue;
      if (r.state == Receiver::State::older)
        out.gap = r.name + " does not count events";
      else if (r.state == Receiver::State::twin)
        out.gap = "two receivers of " + hop.name + " have the node id of " + r.name + ": was a data_dir copied?";
      else if (view)
        end_at(out, paths, depth, *view);
      else if (const std::optional<Coverage> branch = best_branch(paths, depth + 1, r))
        join(out, *branch);
      else
        add_stranger(out, hop, r);
    }
    if (out.paths.empty() && out.gap.empty() && !out.awaits) out.gap = hop.name + " sends here no more";
    return out;
  }

  static void add_stranger(Coverage& to, const Hop& hop, const Receiver& r) {
    to.gap = hop.name + " also sends to " + r.name +
             ", from which no tally has come; if that is a receiver, add it with --with";
    to.shared = to.shared || r.state == Receiver::State::current;
  }

  static void end_at(Coverage& out, const Paths& paths, size_t depth, const View& view) {
    const auto ends = std::ranges::find_if(
        paths, [&](const auto& p) { return p.view == &view && p.received->tally.hops.size() == depth + 1; });
    if (ends != paths.end()) out.paths.push_back(*ends);
    if (ends == paths.end() || ends->received->tally.passed.made_ms == 0) out.awaits = true;
  }

  std::optional<Coverage> best_branch(const Paths& paths, size_t depth, const Receiver& relay) const {
    std::map<uint64_t, Paths> by_upstream;
    for (const Coverage::Path& path : paths)
      if (const auto& hops = path.received->tally.hops; hops.size() > depth && hops[depth].node == relay.node)
        by_upstream[hops[depth].upstream].push_back(path);
    const auto rank = [this](const Coverage& c) {
      const uint64_t made_ms = c.paths.empty() ? 0 : newest_of(c.paths).made_ms;
      const size_t length = c.paths.empty() ? 0 : newest_of(c.paths).hops.size();
      return std::tuple(c.has(*views_.front()), made_ms, c.gap.empty(), c.passed() ? c.passed()->sent : 0,
                        kPathHopsMax - length);
    };
    std::optional<Coverage> best;
    for (const auto& [upstream, branch] : by_upstream)
      if (Coverage found = follow(branch, depth); !best || rank(found) > rank(*best)) best = std::move(found);
    return best;
  }

  bool is_broken(const Coverage::Path& path) const {
    const std::vector<Hop>& hops = path.received->tally.hops;
    for (size_t i = 0; i < hops.size(); ++i) {
      const std::string& next = i + 1 < hops.size() ? hops[i + 1].node : path.view->node;
      const auto leads_on = [&](const Receiver& r) { return r.node == next && is_configured(r); };
      if (std::ranges::none_of(receivers_of(hops[i]), leads_on)) return true;
    }
    return false;
  }

  bool ends_on_other_branch(const Coverage& chosen, const Coverage::Path& path) const {
    const std::vector<Hop>& hops = path.received->tally.hops;
    for (size_t i = 1; i < hops.size(); ++i)  // a mesh has returned the tally of the receiver's own predecessor
      if (hops[i].name == path.view->name &&
          std::ranges::count(receivers_of(hops[i - 1]), hops[i].node, &Receiver::node) == 0 &&
          std::ranges::count(receivers_of(hops[i - 1]), path.view->node, &Receiver::node) > 0)
        return true;
    const auto ends_alike = [&](const Coverage::Path& other) {
      return same_upstream(other.received->tally.hops.back(), path.received->tally.hops.back()) && !is_broken(other);
    };
    return std::ranges::any_of(all_, ends_alike) && std::ranges::none_of(chosen.paths, ends_alike);
  }

  static void add_steps(Coverage& to, const Tally& tally, bool gone) {
    const auto progress = [](const Hop& hop) { return std::pair(hop.sent + sum(hop.drops), hop.bounds.total()); };
    for (size_t i = 0; i < tally.hops.size(); ++i) {
      const Hop& hop = tally.hops[i];
      auto step = std::ranges::find_if(to.steps, [&](const auto& s) { return same_upstream(*s.hop, hop); });
      if (step == to.steps.end()) step = to.steps.insert(step, {.hop = &hop, .gone = gone});
      step->last = step->last || i + 1 == tally.hops.size();
      if (i == 0 || step->gone != gone) continue;  // a watermark does not count the drops of the origin
      if (progress(hop) > progress(*step->hop)) step->hop = &hop;
      step->dropped =
          std::max(step->dropped, gone || tally.passed.made_ms == 0 ? sum(hop.drops) : tally.passed.dropped[i]);
    }
  }

  void add_bounds(Coverage& to, const Coverage::Step& step) const {
    Bounds bounds = step.hop->bounds;
    const uint64_t untraced = std::exchange(bounds.untraced, 0);
    for (const Receiver& r : receivers_of(*step.hop)) {
      if (r.state == Receiver::State::upgraded) {
        bounds.untraced = std::max(bounds.untraced, untraced);
        if (to.untraced.empty()) to.untraced = r.name + " did not count events for some time";
        continue;
      }
      if (view_of(r) && to.has(*view_of(r))) continue;
      if (is_configured(r) && (!step.gone || r.node.empty() || is_in_use(r.name))) continue;
      bounds.untraced = std::max(bounds.untraced, is_configured(r) ? step.hop->sent : untraced);
      to.untraced = step.hop->name + " has sent events to " + r.name + ", which is no longer on the path";
      const auto has_relayed = [&](const Coverage::Path& path) { return path.received->tally.passes(r.node); };
      to.relay_gone = to.relay_gone || !step.last || std::ranges::any_of(all_, has_relayed);
    }
    to.bounds.add(bounds);
  }

  bool is_in_use(const std::string& name) const {
    const auto sends_there = [&](const Hop& hop) {
      return std::ranges::count(receivers_of(hop), name, &Receiver::name) > 0;
    };
    return std::ranges::any_of(all_, [&](const Coverage::Path& path) {
      return std::ranges::any_of(path.received->tally.hops, sends_there) && !is_broken(path);
    });
  }

  const std::span<const View* const> views_;
  Paths all_;
};

}  // namespace

bool Coverage::has(const View& view) const {
  return std::ranges::count(views, &view) > 0;
}

const Watermark* Coverage::passed() const {
  if (awaits || !gap.empty() || paths.empty()) return nullptr;
  const auto order = [](const Path& p) {
    return std::pair(p.received->tally.passed.sent, p.received->tally.passed.made_ms);
  };
  return &std::ranges::min(paths, {}, order).received->tally.passed;
}

Coverage cover(std::span<const View* const> views, uint64_t upstream) {
  return CoverageSearch(views, upstream).run();
}

}  // namespace ph::tally
