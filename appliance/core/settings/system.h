// [system]: the machine below the node: name, administrators' keys, time, names and network interfaces. Only the
// appliance image applies it (host/system); on other machines the distribution's own tools own these settings.
//
// check_system() guarantees to its readers: every interface has either a MAC address or a name that Linux accepts;
// names and addresses are unique; every gateway is in a network of its interface, unless that has `on_link`; the
// networks of two interfaces do not overlap; VLAN parents exist, and no bond member has a table of its own. Values
// contain no line break and no control character, except for certificates, which consist of whole PEM blocks.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.h"
#include "core/settings/diagnostic.h"
#include "core/settings/document.h"

namespace ph::settings {

struct TableInfo;

enum class BondMode : uint8_t { active_backup, lacp, balance_rr, balance_xor };

struct StaticRoute {
  std::string to;   // "10.20.0.0/16"
  std::string via;  // empty: the destination is on the link
  std::optional<uint32_t> metric;
};

struct Interface {
  std::string name;                    // of a device, or of the VLAN or bond that is created
  std::string mac;                     // lower case; empty if `name` selects the device
  std::optional<bool> dhcp;            // always set after parse(): true without `addresses`
  std::vector<std::string> addresses;  // "192.0.2.10/24"
  std::string gateway;                 // IPv4
  std::string gateway6;                // empty: router advertisements
  std::optional<uint32_t> mtu;
  std::optional<uint32_t> vlan;
  std::string parent;             // name or MAC address of the interface that carries the VLAN
  std::vector<std::string> bond;  // names or MAC addresses of the members; not empty: this interface is a bond
  BondMode bond_mode = BondMode::active_backup;
  std::optional<uint32_t> metric;
  std::optional<bool> on_link;  // parse() sets it for a gateway outside of a /32 or /128
  std::vector<StaticRoute> routes;

  /// The name, or the MAC address if there is none.
  const std::string& id() const { return name.empty() ? mac : name; }
};

/// SSH keys that may read events, and nothing else.
struct ConsumerKeys {
  std::string name;
  std::vector<std::string> keys;
  std::vector<std::string> categories;  // masks
};

inline constexpr const char* kConsumerUser = "consumer";  // of the machine; these keys log in as this user
inline constexpr std::string_view kConsumerField = "Posthouse-Consumer";  // of a request: ConsumerKeys::name
/// Returns the socket at which a node admits that user.
inline std::string consumer_socket(const std::string& data_dir) {
  return data_dir + "/consumer.sock";
}

enum class DiskEncryption : uint8_t { none, tpm2 };

struct System {
  std::string hostname;
  std::vector<std::string> admin_keys;  // "ssh-ed25519 AAAA... comment"
  std::vector<std::string> ntp;
  std::vector<std::string> dns;
  std::string proxy;
  std::vector<std::string> ca_certificates;  // PEM
  DiskEncryption encrypt = DiskEncryption::none;
  std::vector<Interface> interfaces;
  std::vector<ConsumerKeys> consumers;
  Duration uplink_check = 10s;
};

std::vector<TableInfo> system_tables();
void write_system(const System& from, std::string& out);
void read_system(const Value& table, System& into, Diagnostics& out);
/// Reports settings that would make the machine unreachable or leave it half configured, and sets defaults. `root` is
/// the document.
void check_system(const Value& root, System& system, Diagnostics& out);

/// Returns [system] of a configuration that may have errors in other tables; nullopt if this table has one itself. A
/// machine with a damaged configuration stays reachable at its own addresses.
std::optional<System> parse_system(std::string_view text);

/// Returns the error in a line of authorized_keys without options, as a message; empty if the line is valid.
std::string ssh_key_fault(std::string_view line);
/// Returns the MAC address in lower case with colons; nullopt if `text` is not the address of one device.
std::optional<std::string> parse_mac(std::string_view text);
/// Returns whether `text` is a host name of RFC 1123 with at most 64 characters, the maximum of Linux.
bool is_hostname(std::string_view text);

}  // namespace ph::settings
