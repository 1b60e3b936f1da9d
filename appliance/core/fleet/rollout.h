// Rollout: decides when the gateways of a group get their plans (docs/rollouts.md). Pure.
//
// A wave is a number of places, which the gateways take in the order of their requests. The caller commits a rollout
// together with the changed places, on the condition that no other manager has changed it, and answers only afterwards.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "core/fleet/messages.h"

namespace ph::fleet {

/// A number, or a percentage.
struct Amount {
  uint32_t value = 0;
  bool percent = false;
  PH_FIELDS(value, percent)

  uint64_t of(uint64_t whole) const { return percent ? whole * value / 100 : value; }
};

struct WaveRules {
  static constexpr size_t kWavesMax = 16;

  std::vector<Amount> waves;  // a last wave has all remaining gateways
  Amount failures_max;        // of the opened places
  uint32_t at_once = 0;       // gateways that load or apply
  uint64_t silent_after_ms = 0;
  PH_FIELDS(waves, failures_max, at_once, silent_after_ms)
};

/// The part of one gateway in a rollout.
struct Place {
  uint64_t serial = 0;
  Phase phase = Phase::pending;
  uint32_t wave = 0;
  uint64_t heard = 0;  // Unix milliseconds; early by up to a sixth of WaveRules::silent_after_ms
  std::string detail;
  uint32_t attempt = 0;  // the last one that has failed, as in Progress
  bool first = false;    // a new gateway takes its first configuration, which tests nothing
  PH_FIELDS(serial, phase, wave, heard, detail, peer::kMayEnd, attempt, first)
  bool operator==(const Place&) const = default;
};

struct Wave {
  uint32_t places = 0;  // the last wave may give more
  uint32_t under_way = 0;
  uint32_t done = 0;
  uint32_t failed = 0;
  PH_FIELDS(places, under_way, done, failed)
};

struct Rollout {
  enum class State : uint8_t { running, paused, stopped, withdrawn };

  uint64_t serial = 0;
  WaveRules rules;
  State state = State::running;
  std::string reason;  // of a stop
  uint32_t gateways = 0;
  std::vector<Wave> waves;  // never empty
  uint32_t wave = 0;        // the last one that is open
  uint32_t busy = 0;        // gateways that load or apply
  uint32_t edited = 0;
  uint32_t failures = 0;               // since the start, or the last resume() after a stop
  std::vector<std::string> documents;  // digests
  std::vector<std::string> updates;    // digests
  uint32_t present = 0;                // see begin(); 0 if release 0.2.0 has written the row
  uint32_t unchanged = 0;              // gateways that are done without a change
  bool completed = false;              // as many gateways as were present have had an outcome without a stop
  bool rollback = false;
  uint32_t firsts = 0;                // gateways that are done with their first configuration
  bool all_new = false;               // only new gateways were present, so `present` counts those
  std::vector<std::string> canaries;  // of the replaced rollout: the first wave keeps their places
  uint64_t canaries_until = 0;        // then they count as silent
  std::string content;                // GroupBundle::content
  uint64_t signed_again = 0;          // serial of the last signing with that content
  PH_FIELDS(serial, rules, state, reason, gateways, waves, wave, busy, edited, failures, documents, updates,
            peer::kMayEnd, present, unchanged, completed, rollback, peer::kMayEnd, firsts, all_new, canaries,
            canaries_until, content, signed_again)

  /// `present`: the number of its gateways with a recent contact, to which percentages refer.
  static Rollout begin(uint64_t serial, WaveRules rules, uint32_t gateways, uint32_t present);

  /// Continues the test of the rollout that this one replaces. `exposed`: gateways that have begun with that one.
  void succeed(const Rollout& replaced, std::vector<std::string> exposed);

  /// Takes the report of a gateway. `first`: as in Place. Returns true if the gateway may proceed.
  bool report(const std::string& name, Place& place, const Progress& progress, uint64_t now, bool first = false);
  /// Ends the place of a gateway that is under way. `silent`: it has not left the group, but stopped to report.
  void give_up(const std::string& name, Place& place, bool silent);
  /// The result was that of a machine which is being replaced. The place is under way until its next report.
  void await_replacement(const std::string& name, Place& place, uint64_t now);
  void resume();
  /// Makes a failed gateway pending again. Returns false if the place has no failure that its agent can repeat.
  bool retry(Place& place);

  /// Returns true if the plans count as good: the rollout was completed, or it runs and has changed half its gateways.
  bool proven() const;
  Wave totals() const;
  /// Returns "running", "paused", "stopped", "withdrawn", or "finished" if each gateway has an outcome.
  std::string_view state_name() const;

 private:
  bool has_room() const { return state == State::running && busy < rules.at_once; }
  bool is_complete() const;
  uint32_t untested() const { return unchanged + firsts; }
  bool take_place(const std::string& name, uint64_t now);
  void count(const Place& place, int step);
  void move(const std::string& name, Place& place, Phase to);
};

}  // namespace ph::fleet
