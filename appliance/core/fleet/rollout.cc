#include "core/fleet/rollout.h"

#include <algorithm>
#include <utility>

#include "base/printable.h"
#include "base/utf8.h"

namespace ph::fleet {
namespace {

constexpr uint64_t kBeatsBeforeSilence = 6;
constexpr size_t kCanariesMax = 100;  // names in the row of a rollout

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

/// An operator corrects a plan while its canary soaks. If any gateway could take the first place again, three
/// corrections would put untested plans on three gateways. After a stop, the canary may be the one that cannot ask.
void Rollout::succeed(const Rollout& replaced, std::vector<std::string> exposed) {
  if (rollback || replaced.state >= State::stopped || replaced.proven()) return;
  state = replaced.state;
  const bool untouched = exposed.empty();
  canaries = std::move(exposed);
  canaries.insert(canaries.end(), replaced.canaries.begin(), replaced.canaries.end());
  canaries.resize(std::min<size_t>({canaries.size(), waves.front().places, kCanariesMax}));
  canaries_until = untouched ? replaced.canaries_until : serial + rules.silent_after_ms;
}

bool Rollout::report(const std::string& name, Place& place, const Progress& progress, uint64_t now, bool first) {
  const Phase reported = progress.serial == serial ? progress.phase : Phase::pending;
  const Phase before = place.phase;
  const bool same = reported == Phase::done && progress.unchanged;
  if (before == Phase::pending || before == Phase::absent) {
    if (!same && !(first ? has_room() : take_place(name, now))) return false;
    place = {.serial = serial, .wave = wave, .attempt = place.attempt, .first = first};
    std::erase(canaries, name);
  } else if (!is_under_way(before) && before != Phase::lost) {
    // The outcome is final, unless another machine with this name needs the plan. That one keeps the place.
    if (is_failure(before) || progress.serial >= serial) return false;
  }
  if (same || (reported == Phase::done && std::exchange(place.first, false))) {
    // It has tested nothing, so its wave gets another place.
    ++(same ? unchanged : firsts);
    if (waves.back().places > 0) --waves.back().places;
    ++waves[std::min(place.wave, wave)].places;
  }
  if (is_failure(reported)) place.attempt = progress.attempt;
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

bool Rollout::take_place(const std::string& name, uint64_t now) {
  if (!has_room()) {
    // A canary that waits for the end of a pause is not silent.
    if (std::ranges::count(canaries, name) > 0 && canaries_until < now + rules.silent_after_ms / 2)
      canaries_until = now + rules.silent_after_ms;
    return false;
  }
  const Wave& open = waves[wave];
  // The first wave ends only with successes, also after resume().
  const uint32_t taken = open.under_way + open.done + (wave > 0 ? open.failed : 0);
  const bool yields = wave == 0 && now < canaries_until && std::ranges::count(canaries, name) == 0;
  if (wave + 1 == waves.size() || taken + (yields ? canaries.size() : 0) < open.places) return true;
  if (open.under_way > 0 || taken < open.places) return false;
  ++wave;
  return true;
}

void Rollout::give_up(const std::string& name, Place& place, bool silent) {
  const bool changed = place.phase == Phase::applying || place.phase == Phase::soaking;
  place.detail = silent ? "no report since the phase " + std::string(name_of(place.phase)) : "it has left the group";
  move(name, place, silent && changed ? Phase::lost : Phase::absent);
}

void Rollout::await_replacement(const std::string& name, Place& place, uint64_t now) {
  place.heard = now;
  place.detail = "a replacement is invited, and has not reported";
  move(name, place, Phase::waiting);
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
  // The operator has resumed despite this gateway. If its second failure counted, it could stop the rollout for ever.
  const bool fails = is_failure(to) && !is_failure(place.phase) && place.attempt <= 1;
  count(place, -1);
  place.phase = to;
  count(place, 1);
  if (!fails || state >= State::stopped) return;
  uint64_t opened = 0;
  for (uint32_t i = 0; i <= wave; ++i)
    opened += std::max(waves[i].places, waves[i].under_way + waves[i].done + waves[i].failed);
  opened -= std::min<uint64_t>(opened, untested());
  if (++failures <= rules.failures_max.of(opened) && place.wave > 0) return;
  state = State::stopped;
  reason = name + ": " + std::string(name_of(to)) + ": " + place.detail;
}

void Rollout::resume() {
  if (state == State::stopped) failures = 0;
  state = State::running;
  reason.clear();
}

bool Rollout::retry(Place& place) {
  if (place.serial != serial || !is_failure(place.phase) || place.phase == Phase::lost || place.attempt == 0)
    return false;
  count(place, -1);
  place = {.serial = serial, .attempt = place.attempt};
  return true;
}

bool Rollout::is_complete() const {
  const Wave all = totals();
  const bool succeeded = all.done > (all.failed > 0 ? untested() : 0);
  // A shop that opens during the rollout must not stand in for a present gateway that has not tested the plan.
  const uint32_t needed = std::min((present > 0 ? present : all.places) + (all_new ? 0 : firsts), gateways);
  return completed || (state < State::stopped && succeeded && all.done + all.failed + edited >= needed);
}

bool Rollout::proven() const {
  const Wave all = totals();
  const bool half =
      all.done > untested() && 2 * (all.done - firsts) >= (present > 0 ? present : all.places) + unchanged;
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
