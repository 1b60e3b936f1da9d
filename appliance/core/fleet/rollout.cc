#include "core/fleet/rollout.h"

#include <algorithm>
#include <utility>

#include "base/printable.h"
#include "base/utf8.h"

namespace ph::fleet {
namespace {

constexpr uint64_t kBeatsBeforeSilence = 6;

bool is_busy(Phase phase) {
  return phase == Phase::loading || phase == Phase::applying;
}

}  // namespace

Rollout Rollout::begin(uint64_t serial, WaveRules rules, uint32_t gateways, uint32_t present) {
  Rollout out{.serial = serial, .rules = std::move(rules), .gateways = gateways, .present = std::max(present, 1U)};
  uint64_t given = 0;
  for (const Amount& amount : out.rules.waves) {
    const uint64_t places = std::max<uint64_t>(amount.of(present), 1);
    if (given + places >= gateways) break;
    out.waves.push_back({.places = static_cast<uint32_t>(places)});
    given += places;
  }
  // Absent gateways must not raise the number of tolerated failures.
  out.waves.push_back({.places = static_cast<uint32_t>(std::max<uint64_t>(present, given + 1) - given)});
  return out;
}

bool Rollout::report(const std::string& name, Place& place, const Progress& progress, uint64_t now) {
  const Phase reported = progress.serial == serial ? progress.phase : Phase::pending;
  const Phase before = place.phase;
  const bool same = reported == Phase::done && progress.unchanged;
  if (before == Phase::pending || before == Phase::absent) {
    if (same)
      place = {.serial = serial, .wave = wave};
    else if (!take_place(place))
      return false;
  } else if (!is_under_way(before) && before != Phase::lost) {
    // The outcome is final, unless another machine with this name needs the plan. That one keeps the place.
    if (is_failure(before) || progress.serial >= serial) return false;
  }
  if (same) {
    // It has tested nothing, so its wave gets another place.
    ++unchanged;
    if (waves.back().places > 0) --waves.back().places;
    ++waves[std::min(place.wave, wave)].places;
  }
  Phase next = reported;
  bool proceed = false;
  if (reported == Phase::pending || reported == Phase::loading || reported == Phase::ready) {
    proceed = is_busy(before) ? state == State::running : has_room();
    next = !proceed ? Phase::waiting : reported == Phase::ready ? Phase::applying : Phase::loading;
  }
  std::string detail(reported == Phase::pending ? "" : beginning(printable(progress.detail), Progress::kDetailMax));
  // Another detail alone causes a write only if the place has none, so a gateway cannot cause one with each request.
  if (next != before || detail.empty() != place.detail.empty() ||
      now > place.heard + rules.silent_after_ms / kBeatsBeforeSilence) {
    place.heard = now;
    place.detail = std::move(detail);
    move(name, place, next);
    completed = is_complete();
  }
  return proceed;
}

bool Rollout::take_place(Place& place) {
  if (!has_room()) return false;
  const Wave& open = waves[wave];
  // The first wave ends only with successes, also after resume().
  const uint32_t taken = open.under_way + open.done + (wave > 0 ? open.failed : 0);
  if (wave + 1 < waves.size() && taken >= open.places) {
    if (open.under_way > 0) return false;
    ++wave;
  }
  place = {.serial = serial, .wave = wave};
  return true;
}

void Rollout::give_up(const std::string& name, Place& place, bool silent) {
  const bool changed = place.phase == Phase::applying || place.phase == Phase::soaking;
  place.detail = silent ? "no report since the phase " + std::string(name_of(place.phase)) : "it has left the group";
  move(name, place, silent && changed ? Phase::lost : Phase::absent);
}

void Rollout::count(const Place& place, int step) {
  Wave& of_place = waves[std::min(place.wave, wave)];
  if (is_busy(place.phase)) busy += step;
  if (is_under_way(place.phase)) of_place.under_way += step;
  if (is_failure(place.phase)) of_place.failed += step;
  if (place.phase == Phase::done) of_place.done += step;
  if (place.phase == Phase::edited) edited += step;
}

void Rollout::move(const std::string& name, Place& place, Phase to) {
  const bool fails = is_failure(to) && !is_failure(place.phase);
  count(place, -1);
  place.phase = to;
  count(place, 1);
  if (!fails || state >= State::stopped) return;
  uint64_t opened = 0;
  for (uint32_t i = 0; i <= wave; ++i)
    opened += std::max(waves[i].places, waves[i].under_way + waves[i].done + waves[i].failed);
  opened -= std::min<uint64_t>(opened, unchanged);
  if (++failures <= rules.failures_max.of(opened) && place.wave > 0) return;
  state = State::stopped;
  reason = name + ": " + std::string(name_of(to)) + ": " + place.detail;
}

void Rollout::resume() {
  if (state == State::stopped) failures = 0;
  state = State::running;
  reason.clear();
}

bool Rollout::is_complete() const {
  const Wave all = totals();
  const bool succeeded = all.done > (all.failed > 0 ? unchanged : 0);
  return completed || (state < State::stopped && succeeded &&
                       all.done + all.failed + edited >= (present > 0 ? present : all.places));
}

bool Rollout::proven() const {
  const Wave all = totals();
  const bool half = all.done > unchanged && 2 * all.done >= (present > 0 ? present : all.places) + unchanged;
  return is_complete() || (state == State::running && half);
}

Wave Rollout::totals() const {
  Wave out;
  for (const Wave& each : waves)
    out = {out.places + each.places, out.under_way + each.under_way, out.done + each.done, out.failed + each.failed};
  return out;
}

std::string_view Rollout::state_name() const {
  if (state != State::running)
    return state == State::paused ? "paused" : state == State::stopped ? "stopped" : "withdrawn";
  const Wave all = totals();
  return all.done + all.failed + edited >= gateways ? "finished" : "running";
}

}  // namespace ph::fleet
