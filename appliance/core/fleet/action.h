// Action: one request of an operator to one gateway (docs/requests.md), and the gateway's decision about it. A
// diagnostic only reads. Each other kind changes the gateway, so it needs a signature, and runs at most once. Pure.
//
// The structs have the encoding of codec/peer/fields.h. Times are Unix milliseconds.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <vector>

#include "core/fleet/plan.h"

namespace ph::fleet {

inline constexpr ErrorCode kBadAction{"fleet.bad_action"};
inline constexpr ErrorCode kActionExpired{"fleet.action_expired"};
inline constexpr ErrorCode kActionRepeated{"fleet.action_repeated"};

inline constexpr size_t kActionMax = 1024;  // with its signature
inline constexpr size_t kActionTextMax = 64UL * 1024;
inline constexpr size_t kActionPiece = link::Ask::kBodyMax - 64;
inline constexpr uint64_t kActionLifeMs = 20ULL * 60 * 1000;  // longer than a poll on a metered link
inline constexpr uint64_t kActionLifeMaxMs = 24ULL * 3600 * 1000;
/// A manager refuses plans and actions whose serial is further ahead of its clock.
inline constexpr uint64_t kSignerAheadMaxMs = 3600ULL * 1000;

enum class ActionKind : uint8_t { alarms, log, status, config, selftest, retry, restart };
inline constexpr std::array<std::string_view, 7> kActionNames = {"alarms",   "log",   "status", "config",
                                                                 "selftest", "retry", "restart"};

std::string_view name_of(ActionKind kind);
std::optional<ActionKind> action_kind(std::string_view name);
inline bool is_diagnostic(ActionKind kind) {
  return kind <= ActionKind::config;
}
/// Returns the value of fleet.allow that permits the kind.
inline std::string right_of(ActionKind kind) {
  return is_diagnostic(kind) ? "diagnose" : "actions";
}

/// A member that older gateways must not ignore needs a new kind.
struct Action {
  std::string gateway;
  uint64_t serial = 0;  // the time of the request
  uint64_t until = 0;
  ActionKind kind = ActionKind::alarms;
  PH_FIELDS(gateway, serial, until, kind)
};

struct SignedAction {
  std::string action;
  std::string signature;  // of claim(); empty for a diagnostic
  PH_FIELDS(action, signature)

  std::string claim() const { return "posthouse action\n" + action; }
};

enum class ActionState : uint8_t {
  waiting,
  running,  // the manager has sent it
  done,
  failed,
  refused,
  expired,
  lost,  // it may have run, but has no result
};
std::string_view name_of(ActionState state);
inline bool is_open(ActionState state) {
  return state <= ActionState::running;
}

/// The body of an ASK of the kind `action`: a piece of a result, or with serial 0 the request for an ActionOffer.
struct ActionReport {
  uint64_t serial = 0;
  ActionState state = ActionState::running;  // until the last piece
  uint64_t offset = 0;
  std::string text;
  PH_FIELDS(serial, state, offset, text)
};

struct ActionOffer {
  uint64_t serial = 0;  // 0: no action is open
  uint64_t now = 0;     // at the manager
  std::string action;   // a SignedAction
  PH_FIELDS(serial, now, action)
};

/// The serials of the signed actions that a gateway has begun. The highest one alone would make an operator's action
/// fail after that of another operator whose clock is ahead.
struct UsedSerials {
  static constexpr size_t kKept = 64;

  uint64_t floor = 0;            // this serial and all lower ones count as used
  std::vector<uint64_t> recent;  // ascending
  PH_FIELDS(floor, recent)

  bool contains(uint64_t serial) const;
  void add(uint64_t serial);
};

/// The evidence that a gateway has about the present time; 0: none.
struct TimeEvidence {
  uint64_t manager = 0;       // ActionOffer::now, plus the duration of the request
  uint64_t synchronized = 0;  // its own clock, if a time server has set it
  uint64_t plan = 0;          // the serial of its newest plan
};

/// Returns the action in a SignedAction. With `verify`, each kind but a diagnostic must have a valid signature.
Result<Action> read_action(ByteView bytes, const Verify& verify = nullptr);
/// Returns the action if it is for the gateway `name`, and if fleet.keys and fleet.allow permit it.
Result<Action> accept_action(ByteView bytes, const Verify& verify, std::string_view name,
                             const std::vector<std::string>& allow);
/// Adds the serial of a signed action that is new and has not expired. Store `used` before the action runs.
Result<> use_serial(const Action& action, const TimeEvidence& time, UsedSerials& used);

/// Returns at most kActionTextMax bytes: the end of a log, and the beginning of another text. A note marks a cut.
std::string bounded_result(ActionKind kind, std::string text);

}  // namespace ph::fleet
