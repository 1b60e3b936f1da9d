// The two ends of a takeover: `posthouse fleet takeover` on the operator's machine signs it, and `fleet promote` on the
// datacenter adds the settings of a manager (core/fleet/docs/takeover.md).
//
// The file takeovers.txt in the operator's directory has one line for each takeover, the newest last:
//   1799055600000 sin 5f1c...   serial, manager, and a digest of the options and the key
#pragma once

#include <string>
#include <vector>

#include "base/time.h"
#include "core/fleet/takeover.h"

namespace ph::host {

struct TakeoverRequest {
  std::string directory;
  std::string name;
  std::vector<std::string> addresses;
  std::string key;  // empty: plan.key in the directory
  bool drop_queued = false;
  bool replace = false;  // a repetition gets a new serial too
  bool dry_run = false;  // changes no file, and returns neither a signature nor the issuer's key
};

struct Promotion {
  std::string takeover;           // a SignedTakeover
  std::string manager;            // the table [fleet.manager], as TOML
  std::vector<std::string> keys;  // for fleet.keys
};
/// The same request as the last one gets its serial again. Errors: fleet.*, file.*, tls.bad_file.
Result<Promotion> sign_takeover(const TakeoverRequest& request, WallTime now);

struct CommandGrant {
  std::string name;
  std::vector<std::string> commands;
  Duration expiry{};
};
struct Promoted {
  std::string configuration;       // empty: it needs no change
  std::vector<std::string> notes;  // for the operator
};
/// Returns the configuration of a further datacenter as that of a manager. A former manager only gets missing keys.
Result<Promoted> promoted_configuration(const std::string& configuration, const Promotion& promotion,
                                        const std::vector<CommandGrant>& grants);

}  // namespace ph::host
