// The parts that the readers of the formats in guest_network.h share: checked values, and messages with their places.
//
// A NetworkReader keeps the first fault. After a fault its functions return harmless values, so that the reader of a
// format needs no branch for errors. A null node, which is also the value of a missing key, gives an empty result.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "host/system/guest_network.h"
#include "host/system/yaml_tree.h"

namespace ph::host {

inline constexpr size_t kGuestDevicesMax = 64;
inline constexpr size_t kNameServiceMax = 64;  // servers, and search domains, of one device
inline constexpr size_t kUnsupportedMax = 32;  // messages for one file

class NetworkReader {
 public:
  using Words = std::initializer_list<std::string_view>;

  const std::string& fault() const { return fault_; }
  const std::vector<std::string>& unused() const { return unused_; }
  /// Makes the file invalid.
  void invalid(TextPlace place, std::string_view text);
  /// Records a part of the file that is not used.
  void unsupported(TextPlace place, std::string_view text);
  void unsupported_key(const YamlNode& value);

  /// Returns the values of a mapping.
  std::span<const YamlNode> entries(const YamlNode& node);
  /// Returns the items of a list. A scalar counts as a list of one.
  std::span<const YamlNode> items(const YamlNode& node);
  /// Records each key of the mapping that is in neither list. Returns whether there is none.
  bool only_keys(const YamlNode& node, Words known, Words also = {});
  /// Returns the value of a key that the mapping must have.
  const YamlNode& required(const YamlNode& node, std::string_view key);

  std::string text(const YamlNode& node);
  std::optional<bool> flag(const YamlNode& node);
  std::optional<uint32_t> number(const YamlNode& node, uint32_t min = 0, uint32_t max = UINT32_MAX);
  std::optional<uint32_t> mtu(const YamlNode& node);
  std::string mac(const YamlNode& node);
  std::string device_name(const YamlNode& node);
  /// Returns the name of a card or driver, which may have wildcards.
  std::string pattern(const YamlNode& node);

  /// Adds an address, whose prefix length follows a slash or is in `mask`: a number or a netmask.
  void add_address(NetworkDevice& to, const YamlNode& address, const YamlNode& mask = {});
  /// Adds a default route.
  void add_gateway(NetworkDevice& to, const YamlNode& gateway, const YamlNode& metric = {});
  void add_route(std::vector<NetworkRoute>& to, const YamlNode& destination, const YamlNode& mask,
                 const YamlNode& gateway, const YamlNode& metric);
  /// Adds the items of both lists. An item may hold several words.
  void add_names(NameService& to, const YamlNode& servers, const YamlNode& search);
  /// Sets an option of a bond. The key has the spelling of any format: "bond-miimon", "bond_miimon", "miimon",
  /// "mii-monitor-interval".
  void set_bond_option(NetworkDevice& bond, const YamlNode& value);

 private:
  void expected(const YamlNode& node, std::string_view what);
  std::optional<security::Address> address(const YamlNode& node, std::string_view text);
  std::optional<security::Network> network(const YamlNode& node, const YamlNode& mask, bool needs_prefix);
  std::optional<security::Address> gateway(const YamlNode& node);
  std::string word_of(const YamlNode& node, Words words);

  std::string fault_;
  std::vector<std::string> unused_;
};

/// The content of a file before the checks of its references.
struct NetworkDraft {
  std::vector<NetworkDevice> devices;
  NameService names;                 // for all devices
  std::vector<NetworkRoute> routes;  // without a device
};

/// Returns the words between spaces and tabs.
std::vector<std::string_view> words_in(std::string_view text);

NetworkDraft read_network_config(const YamlNode& root, NetworkReader& in);
NetworkDraft read_network_data(const YamlNode& root, NetworkReader& in);
NetworkDraft read_interfaces_file(std::string_view text, NetworkReader& in);

}  // namespace ph::host
