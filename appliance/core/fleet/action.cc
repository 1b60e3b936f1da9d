#include "core/fleet/action.h"

#include <algorithm>

#include "base/name.h"
#include "base/utf8.h"

namespace ph::fleet {

std::string_view name_of(ActionKind kind) {
  return kind <= ActionKind::restart ? kActionNames[static_cast<size_t>(kind)] : "unknown";
}

std::optional<ActionKind> action_kind(std::string_view name) {
  for (size_t i = 0; i < kActionNames.size(); ++i)
    if (kActionNames[i] == name) return static_cast<ActionKind>(i);
  return std::nullopt;
}

std::string_view name_of(ActionState state) {
  constexpr std::string_view kStates[] = {"waiting", "running", "done", "failed", "refused", "expired", "lost"};
  return state <= ActionState::lost ? kStates[static_cast<size_t>(state)] : "unknown";
}

bool UsedSerials::contains(uint64_t serial) const {
  return serial <= floor || std::ranges::binary_search(recent, serial);
}

void UsedSerials::add(uint64_t serial) {
  PH_ASSERT(!contains(serial), "a serial is used once");
  recent.insert(std::ranges::upper_bound(recent, serial), serial);
  if (recent.size() <= kKept) return;
  floor = recent.front();
  recent.erase(recent.begin());
}

Result<Action> read_action(ByteView bytes, const Verify& verify) {
  const auto outer = bytes.size() <= kActionMax ? peer::unpack<SignedAction>(bytes) : std::nullopt;
  auto action = outer ? peer::unpack<Action>(outer->action) : std::nullopt;
  if (!action || !is_name(action->gateway) || action->serial == 0 || action->until <= action->serial ||
      action->until - action->serial > kActionLifeMaxMs)
    return fail(kBadAction, "the action is damaged");
  if (action->kind > ActionKind::restart) return fail(kBadAction, "the action needs a newer version");
  if (verify && !is_diagnostic(action->kind) && !verify(outer->claim(), outer->signature))
    return fail(kBadAction, "no key of fleet.keys has signed the action");
  return std::move(*action);
}

Result<Action> accept_action(ByteView bytes, const Verify& verify, std::string_view name,
                             const std::vector<std::string>& allow) {
  PH_ASSERT(verify != nullptr, "a gateway verifies each signature");
  PH_ASSIGN(Action action, read_action(bytes, verify));
  if (action.gateway != name) return fail(kBadAction, "the action is for the gateway " + action.gateway);
  if (const std::string right = right_of(action.kind); std::ranges::count(allow, right) == 0)
    return fail(kBadAction, "`fleet.allow` of the gateway lacks \"" + right + "\"");
  return action;
}

Result<> use_serial(const Action& action, const TimeEvidence& time, UsedSerials& used) {
  if (used.contains(action.serial))
    return fail(kActionRepeated, "the gateway has begun this action before, and does not repeat it");
  if (time.manager >= action.until) return fail(kActionExpired, "the action has expired on its way");
  // A relay can hold an action back, and forge the manager's time, but neither of the next two.
  if (time.synchronized >= action.until)
    return fail(kActionExpired, "the action has expired by the gateway's time server, which is " +
                                    std::to_string((time.synchronized - time.manager) / 1000) +
                                    " s ahead of the manager");
  const uint64_t newest = std::max(time.plan, used.recent.empty() ? 0 : used.recent.back());
  if (newest > action.until && newest - action.until > kSignerAheadMaxMs)
    return fail(kActionExpired, "the gateway has a plan or an action that was signed after this action had expired");
  used.add(action.serial);
  return {};
}

std::string bounded_result(ActionKind kind, std::string text) {
  if (text.size() <= kActionTextMax) return text;
  const std::string note = "[cut: the whole text has " + std::to_string(text.size()) + " bytes]\n";
  const size_t room = kActionTextMax - note.size() - 1;
  if (kind != ActionKind::log) return std::string(beginning(text, room)) + "\n" + note;
  text.erase(0, text.size() - room);
  if (const size_t end = text.find('\n'); end < room - 1) text.erase(0, end + 1);
  return note + text;
}

}  // namespace ph::fleet
