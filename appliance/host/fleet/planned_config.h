// PlannedConfig: makes the configuration of a plan, and applies it as a revision that needs confirmation.
//
// Errors: fleet.bad_plan and fleet.reverted are final. After any other one, a later attempt can succeed.
#pragma once

#include <string>

#include "core/fleet/plan.h"
#include "core/settings/settings.h"
#include "host/fleet/request_line.h"

namespace ph::host {

inline constexpr ErrorCode kPlanReverted{"fleet.reverted"};
/// The plan removes a target for which events wait.
inline constexpr ErrorCode kStrandsEvents{"fleet.strands_events"};

struct PlannedConfig {
  std::string file;     // posthouse.toml
  std::string version;  // of the running system
  std::string text;     // its content
  settings::Settings settings;

  /// Reads the file. The stored cluster keys do not count, because the node's user can write them.
  static Result<PlannedConfig> read(const std::string& file, const std::string& version);

  /// Returns a digest of the keys in use that a plan would replace, if `content` is the text of the file.
  std::string digest_of_keys(const std::string& content) const;
  /// Returns the configuration of the plan, and stores its authorities and other files under new names.
  Result<std::string> render(const fleet::Plan& plan, const RequestLine& line) const;
  /// Applies a result of render(). Takes it back unless a manager answers and the targets connect in time.
  Result<> apply(const std::string& planned, const fleet::Plan& plan, const fleet::Health& before,
                 const RequestLine& line, const RequestLine::OnFault& on_fault) const;
  /// Returns the text of the revision with this digest.
  Result<std::string> kept_text(const std::string& digest) const;
  /// Applies a text that was in use, or admits less than such a one, without a trial. The waiting events move along.
  Result<> apply_at_once(const std::string& content, const char* origin) const;
  /// Gives each listener the address at which its newest client has connected.
  ///
  /// A listener that moves to a mistyped port keeps its connections. If they counted for that port, they would prove
  /// the next plan that keeps it, and fail the plan that corrects it.
  fleet::Health with_addresses_of_clients(fleet::Health health) const;
  /// Returns the parts that the files show, which are all but the configuration.
  fleet::Holdings holdings() const;

  /// Returns true if the node takes events only in the ways that an invitation gives it.
  bool is_invitation() const;

  /// Returns true if a change waits for its confirmation.
  bool pending() const;
  Result<> revert() const;
};

}  // namespace ph::host
