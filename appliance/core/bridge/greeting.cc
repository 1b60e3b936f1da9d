#include "core/bridge/greeting.h"

#include <algorithm>

#include "base/printable.h"

namespace ph::bridge {
namespace {

constexpr unsigned kLossesBeforeAlone = 2;
constexpr unsigned kLossesBeforePause = 4;
constexpr Duration kStepPauseMin = 30s;  // doubles with each further loss
constexpr unsigned kStepDoublingsMax = 7;

}  // namespace

void Greeting::begin() {
  for (Entry& entry : entries_) entry.state = State::due;
  sent_at_ = Instant::max();
}

std::vector<Greeting::Step> Greeting::take(Instant now) {
  std::vector<Step> out;
  if (in_flight()) return out;
  for (Entry& entry : entries_) {
    if (entry.state != State::due || entry.not_before > now) continue;
    if (!out.empty() && (entry.alone || entry.step.kind != out.front().kind)) break;
    entry.state = State::sent;
    out.push_back(entry.step);
    if (entry.alone || out.size() == kFiltersMax) break;
  }
  if (out.empty())
    careful_ = false;
  else
    sent_at_ = now;
  return out;
}

std::vector<Greeting::Step> Greeting::answered(Kind kind, const std::vector<mqtt::ReasonCode>& reasons) {
  std::vector<Step> out;
  const auto in_packet = [kind](const Entry& e) { return e.state == State::sent && e.step.kind == kind; };
  const auto count = std::ranges::count_if(entries_, in_packet);
  if (count == 0) return out;
  sent_at_ = Instant::max();
  // The broker may have refused the number of filters.
  const bool divide = count > 1 && !reasons.empty() && std::ranges::all_of(reasons, mqtt::is_error);
  for (Entry& entry : entries_) {
    if (!in_packet(entry)) continue;
    entry.losses = 0;
    entry.alone = entry.alone || divide;
    entry.state = divide ? State::due : State::done;
    if (divide) continue;
    const bool refused = out.size() < reasons.size() && mqtt::is_error(reasons[out.size()]);
    entry.fault = refused ? name(reasons[out.size()]) : "";
    out.push_back(entry.step);
  }
  std::erase_if(entries_, [](const Entry& e) { return e.state == State::done && e.step.kind == Kind::unsubscribe; });
  return out;
}

void Greeting::lost(bool certain, Instant now) {
  if (!in_flight()) return;
  sent_at_ = Instant::max();
  careful_ = careful_ || !certain;
  for (Entry& entry : entries_) {
    if (entry.state != State::sent || !certain) continue;
    entry.alone = ++entry.losses >= kLossesBeforeAlone || entry.alone;
    if (entry.losses < kLossesBeforePause) continue;
    entry.not_before = now + kStepPauseMin * (1U << std::min(entry.losses - kLossesBeforePause, kStepDoublingsMax));
    entry.fault = "the broker closes the connection or does not answer";
  }
}

Instant Greeting::due() const {
  Instant out = Instant::max();
  for (const Entry& entry : entries_)
    if (entry.state == State::due && !in_flight()) out = std::min(out, entry.not_before);
  return out;
}

std::string Greeting::trouble() const {
  constexpr const char* kSubjects[] = {"state message to ", "end of the subscription to ", "subscription to "};
  std::string out;
  for (const Entry& entry : entries_) {
    if (entry.fault.empty()) continue;
    out.append(out.empty() ? "" : "; ").append(kSubjects[static_cast<size_t>(entry.step.kind)]);
    out.append(printable(entry.step.text)).append(" refused: ").append(entry.fault);
  }
  return out;
}

}  // namespace ph::bridge
