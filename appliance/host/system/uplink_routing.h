// UplinkRouting: the kernel's routes at one moment, and the policy rules that select an uplink (docs/uplinks.md). It
// runs `ip` and `ss`, and never changes the main table, which belongs to systemd-networkd.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "base/result.h"
#include "core/security/address.h"
#include "host/system/uplink_choice.h"

namespace ph::host {

class UplinkRouting {
 public:
  static Result<UplinkRouting> read();

  UplinkMetrics uplinks() const;
  /// Returns the uplink that the rules select; empty if there is none.
  const std::string& selected() const { return selected_; }
  /// Returns whether no other route than a default route leads to the address.
  bool needs_uplink(const security::Address& address) const;
  /// Returns whether the interface has a default route for the IP version of the address.
  bool leads_to(const std::string& uplink, const security::Address& address) const;
  /// Returns a filter of `ss` for the sockets with an address of the interface; empty if it has none.
  std::string sockets_of(const std::string& uplink) const;

  /// Sends new connections over `active`. An empty name removes all rules.
  Result<> select(const std::string& active) const;
  /// Resets the outgoing connections over other uplinks. They would wait for a timeout, or stay on a metered link.
  Result<> reset_other_connections(const std::string& active) const;

 private:
  struct Gateway {
    std::string next_hop;  // arguments of `ip route`
    uint32_t metric = 0;
    uint32_t table = 0;
  };
  struct Family {
    const char* option;                                 // of `ip` and `ss`
    std::map<std::string, Gateway> gateways;            // by interface
    std::multimap<std::string, std::string> addresses;  // by interface
    std::vector<security::Network> near;                // destinations of other routes
    std::set<std::string> routes;                       // of select(), as arguments of `ip route`
    std::set<std::string> rules;                        // likewise, of `ip rule`
  };

  static Result<> read_routes(Family& family);
  Result<> read_rules(Family& family);
  const Family& family_of(const security::Address& address) const { return families_[address.is_v4() ? 0 : 1]; }

  std::array<Family, 2> families_{{{.option = "-4"}, {.option = "-6"}}};
  std::string selected_;
};

/// Returns the address in the syntax of a filter of `ss`.
std::string in_socket_filter(const security::Address& address);

}  // namespace ph::host
