// Checks of [system]. An error here can require a visit to the machine, so everything that can be checked without the
// machine is checked before the configuration is accepted.
#include <algorithm>
#include <array>
#include <map>
#include <set>
#include <tuple>

#include "base/ascii.h"
#include "base/base64.h"
#include "codec/event/block.h"
#include "core/security/address.h"
#include "core/settings/address.h"
#include "core/settings/at.h"
#include "core/settings/files.h"
#include "core/settings/key.h"
#include "core/settings/system.h"

namespace ph::settings {
namespace {

constexpr size_t kInterfacesMax = 64;
constexpr size_t kListMax = 100;       // keys, servers, certificates, addresses of an interface
constexpr size_t kDeviceNameMax = 15;  // IFNAMSIZ without the terminating zero
constexpr size_t kHostnameMax = 64;
constexpr size_t kKeyLineMax = 16 * 1024;
constexpr std::array<std::string_view, 7> kKeyTypes = {"ssh-ed25519",
                                                       "ecdsa-sha2-nistp256",
                                                       "ecdsa-sha2-nistp384",
                                                       "ecdsa-sha2-nistp521",
                                                       "sk-ssh-ed25519@openssh.com",
                                                       "sk-ecdsa-sha2-nistp256@openssh.com",
                                                       "ssh-rsa"};

bool has_control(std::string_view text) {
  return std::ranges::any_of(text, [](char c) { return static_cast<unsigned char>(c) < 0x20 || c == 0x7F; });
}

/// Returns true for names that the kernel accepts and that systemd-networkd reads as one word. `%` and glob characters
/// would match other devices.
bool is_device_name(std::string_view name) {
  if (name.empty() || name.size() > kDeviceNameMax || name == "." || name == ".." || name == "all" || name == "default")
    return false;
  return is_word(name, "._-") && !std::ranges::all_of(name, is_digit);
}

/// Returns true for a host name or an IP address.
bool is_server(std::string_view text) {
  return security::parse_address(text) ||
         (text.find(':') == text.npos && parse_host_port(std::string(text) + ":1", false).has_value());
}

/// Returns the first `prefix` bits of the network; all other bits are `fill`.
security::Address masked(const security::Network& network, bool fill) {
  security::Address out = network.base;
  for (size_t bit = network.prefix; bit < 128; ++bit) {
    const auto mask = static_cast<uint8_t>(0x80 >> bit % 8);
    out.bytes[bit / 8] = static_cast<uint8_t>(fill ? out.bytes[bit / 8] | mask : out.bytes[bit / 8] & ~mask);
  }
  return out;
}

bool is_link_local(const security::Address& a) {
  return !a.is_v4() && a.bytes[0] == 0xFE && (a.bytes[1] & 0xC0) == 0x80;
}

/// Returns the reason why no machine can have this address; empty if it is valid.
std::string address_fault(const security::Network& network) {
  const security::Address& a = network.base;
  const unsigned first = a.is_v4() ? a.bytes[12] : a.bytes[0];
  if (a.is_loopback()) return "is a loopback address";
  if (a.is_v4() ? first >= 224 || first == 0 : first == 0xFF || a == security::Address{})
    return "is not the address of a machine";
  const unsigned host_bits = 128u - network.prefix;
  if (host_bits < 2) return {};  // a single address, or a point-to-point network (RFC 3021, RFC 6164)
  if (a == masked(network, false)) return "is the address of the network itself";
  if (a.is_v4() && a == masked(network, true)) return "is the broadcast address of its network";
  return {};
}

/// Returns the error in the PEM blocks of a string. The certificates are parsed when they are used.
std::string pem_fault(std::string_view text) {
  constexpr std::string_view kBegin = "-----BEGIN CERTIFICATE-----", kEnd = "-----END CERTIFICATE-----";
  size_t blocks = 0;
  for (size_t at = text.find("-----BEGIN "); at != text.npos; at = text.find("-----BEGIN ", at), ++blocks) {
    if (text.substr(at, kBegin.size()) != kBegin) return "contains something else than certificates";
    const size_t end = text.find(kEnd, at);
    if (end == text.npos) return "has no line " + std::string(kEnd);
    std::string body(text.substr(at + kBegin.size(), end - at - kBegin.size()));
    std::erase_if(body, [](char c) { return c == '\n' || c == '\r' || c == ' ' || c == '\t'; });
    const auto der = security::base64_decode(body);
    if (!der || der->size() < 2 || (*der)[0] != 0x30) return "is damaged";
    at = end;
  }
  return blocks ? std::string() : "is no certificate in PEM format";
}

class SystemCheck {
 public:
  SystemCheck(const Value& root, System& system, Diagnostics& out)
      : at_(At{&root}.inner("system")), s_(system), out_(out) {}

  void run() {
    if (at_.has("hostname") && !is_hostname(s_.hostname))
      out_.error(at_.place("hostname"), "`system.hostname` is " + in_quotes(s_.hostname) + ", which is no host name",
                 "letters, digits and hyphens; at most 64 characters");
    each("admin_keys", s_.admin_keys, [](const std::string& key) { return ssh_key_fault(key); });
    each("ntp", s_.ntp, [](const std::string& server) {
      return is_server(server) ? std::string() : in_quotes(server) + " is no host name and no address";
    });
    each("dns", s_.dns, [](const std::string& server) { return dns_fault(server); });
    each("ca_certificates", s_.ca_certificates, [](const std::string& pem) { return pem_fault(pem); });
    proxy();
    consumers();
    if (s_.interfaces.size() > kInterfacesMax)
      out_.error(at_.place("interface"), "more than " + std::to_string(kInterfacesMax) + " interfaces");
    for (size_t i = 0; i < std::min(s_.interfaces.size(), kInterfacesMax); ++i) identity(i);
    for (size_t i = 0; i < std::min(s_.interfaces.size(), kInterfacesMax); ++i) {
      const At row = at_.row("interface", i);
      if (row.table && row.table->is(Value::Kind::table)) interface(s_.interfaces[i], row);
    }
  }

 private:
  template <class Fault>
  void each(std::string_view key, const std::vector<std::string>& list, Fault fault) {
    if (list.size() > kListMax)
      out_.error(at_.place(key),
                 "`system." + std::string(key) + "` has more than " + std::to_string(kListMax) + " entries");
    std::set<std::string_view> seen;
    for (size_t i = 0; i < std::min(list.size(), kListMax); ++i) {
      if (const std::string text = fault(list[i]); !text.empty())
        out_.error(at_.item(key, i), "`system." + std::string(key) + "`: " + text);
      else if (!seen.insert(list[i]).second)
        out_.error(at_.item(key, i), "`system." + std::string(key) + "` has this entry twice");
    }
  }
  /// sshd applies the first line with a key, so a key in two tables would not get the categories of the second.
  void consumers() {
    std::set<std::string> names, keys;
    for (size_t i = 0; i < s_.consumers.size(); ++i) {
      const ConsumerKeys& own = s_.consumers[i];
      const At row = at_.row("consumer", i);
      if (row.has("name") && !is_consumer_name(own.name))
        out_.error(row.place("name"), "`system.consumer.name` must have " + std::string(kConsumerNameRule));
      else if (row.has("name") && !names.insert(own.name).second)
        out_.error(row.place("name"), "two tables of `system.consumer` have the name " + in_quotes(own.name));
      for (size_t k = 0; k < own.keys.size(); ++k) {
        const std::string& key = own.keys[k];
        if (const std::string fault = ssh_key_fault(key); !fault.empty())
          out_.error(row.item("keys", k), "`system.consumer.keys`: " + fault);
        else if (!keys.insert(key.substr(0, key.find(' ', key.find(' ') + 1))).second)
          out_.error(row.item("keys", k), "`system.consumer.keys` has this key twice");
      }
      if (row.has("categories") && own.categories.empty())
        out_.error(row.place("categories"), "`system.consumer.categories` is empty", "[\"*\"] permits all categories");
      for (size_t k = 0; k < own.categories.size(); ++k)
        if (const std::string_view fault = event::category_fault(own.categories[k]); !fault.empty())
          out_.error(row.item("categories", k), "`system.consumer.categories`: " + std::string(fault));
    }
  }
  static std::string dns_fault(const std::string& server) {
    const size_t hash = server.find('#');
    if (!security::parse_address(server.substr(0, hash)))
      return in_quotes(server) + " is no address; the name of a name server cannot be resolved without one";
    if (hash != server.npos && !is_server(std::string_view(server).substr(hash + 1)))
      return in_quotes(server) + " has no host name after #";
    return {};
  }
  void proxy() {
    if (s_.proxy.empty() && !at_.has("proxy")) return;
    std::string_view rest = s_.proxy;
    const bool scheme = rest.starts_with("http://") || rest.starts_with("https://");
    rest = rest.substr(std::min(rest.find("://"), rest.size()));
    rest = rest.substr(std::min<size_t>(3, rest.size()));
    if (rest.ends_with('/')) rest.remove_suffix(1);
    if (const size_t user = rest.rfind('@'); user != rest.npos) rest.remove_prefix(user + 1);
    if (!scheme || !parse_host_port(rest, false) || has_control(s_.proxy) || s_.proxy.find(' ') != s_.proxy.npos)
      out_.error(at_.place("proxy"), "`system.proxy` is " + in_quotes(s_.proxy) + ", which is no address of a proxy",
                 "write \"http://host:port\"");
  }

  // --- interfaces
  /// Reads the name and MAC address of a row, so that later rows and parents can refer to it.
  void identity(size_t i) {
    Interface& own = s_.interfaces[i];
    const At row = at_.row("interface", i);
    if (!row.table || !row.table->is(Value::Kind::table)) return;
    if (!row.has("name") && !row.has("mac")) {
      out_.error(row.table->place, "[[system.interface]] needs `name` or `mac`");
      return;
    }
    if (row.has("name")) {
      if (own.name == "lo")
        out_.error(row.place("name"), "the loopback interface cannot be configured");
      else if (!is_device_name(own.name))
        out_.error(row.place("name"), in_quotes(own.name) + " is no name of a network interface",
                   "letters, digits, '.', '_' and '-'; at most 15 characters");
      else if (row.has("mac"))
        out_.error(row.place("mac"), "`name` and `mac` exclude each other; one of them selects the device");
    }
    if (row.has("mac")) mac(own.mac, row.place("mac"));
    if (row.has("parent")) reference(own.parent, row.place("parent"));
    if (own.id().empty()) return;
    const auto [first, fresh] = lines_.emplace(own.id(), row.table->place.line);
    if (!fresh)
      out_.error(row.place(own.name.empty() ? "mac" : "name"), "interface " + in_quotes(own.id()) +
                                                                   " is there twice; the first is at line " +
                                                                   std::to_string(first->second));
  }
  void mac(std::string& text, Place place) {
    if (auto parsed = parse_mac(text))
      text = *parsed;
    else
      out_.error(place, in_quotes(text) + " is no MAC address of a device", "write \"52:54:00:12:34:56\"");
  }
  /// Normalizes a reference to a device, which is its name or MAC address. Clears an invalid one.
  void reference(std::string& text, Place place) {
    const auto address = parse_mac(text);
    if (!address && (!is_device_name(text) || text == "lo"))
      out_.error(place, in_quotes(text) + " is no name and no MAC address of a network interface");
    text = address ? *address : is_device_name(text) ? text : std::string();
  }

  void interface(Interface& own, const At& row) {
    if (own.vlan || row.has("parent")) vlan(own, row);
    if (row.has("bond")) bond(own, row);
    if (row.has("bond_mode") && !row.has("bond")) out_.error(row.place("bond_mode"), "`bond_mode` needs `bond`");
    if (!own.dhcp) own.dhcp = own.addresses.empty();
    if (own.addresses.size() > kListMax) {
      out_.error(row.place("addresses"), "more than " + std::to_string(kListMax) + " addresses");
      return;
    }
    std::vector<security::Network> networks;
    for (size_t i = 0; i < own.addresses.size(); ++i)
      if (auto network = address(own, own.addresses[i], row.item("addresses", i))) networks.push_back(*network);
    gateway(own, own.gateway, "gateway", networks, row);
    gateway(own, own.gateway6, "gateway6", networks, row);
    if (own.routes.size() > kListMax)
      out_.error(row.place("route"), "more than " + std::to_string(kListMax) + " routes");
    for (size_t i = 0; i < std::min(own.routes.size(), kListMax); ++i)
      route(own, own.routes[i], networks, row.row("route", i));
    if (own.metric && *own.dhcp && own.gateway.empty())
      unique_route(*security::parse_network("0.0.0.0/0"), own.metric, "default gateway", row.place("metric"));
    if (!*own.dhcp && own.addresses.empty() && !carries_vlan(own))
      out_.error(row.place("dhcp"), "interface " + in_quotes(own.id()) + " has neither `dhcp` nor `addresses`",
                 "only the parent of a VLAN can be without addresses");
  }
  std::optional<security::Network> address(const Interface& own, const std::string& text, Place place) {
    const auto network = security::parse_network(text);
    if (!network || text.find('%') != text.npos) {
      out_.error(place, in_quotes(text) + " is no address with a prefix length", "write \"192.0.2.10/24\"");
      return std::nullopt;
    }
    if (text.find('/') == text.npos) {
      out_.error(place, in_quotes(text) + " has no prefix length",
                 "write " + in_quotes(text + (network->base.is_v4() ? "/24" : "/64")) + " if that is the network's");
      return std::nullopt;
    }
    if (const std::string fault = address_fault(*network); !fault.empty()) {
      out_.error(place, in_quotes(text) + " " + fault);
      return std::nullopt;
    }
    for (const Used& used : used_) {
      if (used.network.base == network->base)
        out_.error(place, "address " + in_quotes(text) + " is there twice; the first is at line " +
                              std::to_string(used.place.line));
      else if (used.interface != own.id() && !is_link_local(network->base) &&
               (used.network.contains(network->base) || network->contains(used.network.base)))
        out_.error(place,
                   in_quotes(text) + " overlaps the network of interface " + in_quotes(used.interface) + " at line " +
                       std::to_string(used.place.line),
                   "the machine could not choose the interface for these addresses");
      else
        continue;
      return network;
    }
    used_.push_back({own.id(), *network, place});
    return network;
  }
  void gateway(Interface& own, const std::string& text, const std::string& key,
               const std::vector<security::Network>& networks, const At& row) {
    if (!row.has(key)) return;
    const bool v4 = key == "gateway";
    const Place place = row.place(key);
    const auto address = security::parse_address(text);
    if (!address || address->is_v4() != v4 || text.find('%') != text.npos) {
      const bool other = address && address->is_v4() != v4;
      out_.error(place, "`" + key + "` is " + in_quotes(text) + ", which is no IPv" + (v4 ? "4" : "6") + " address",
                 other ? std::string("write it as `") + (v4 ? "gateway6" : "gateway") + "`" : "");
      return;
    }
    if (own.addresses.empty() && v4)
      out_.error(place, "`gateway` needs `addresses`", "DHCP provides its own gateway");
    else
      next_hop(own, text, key, networks, place);
    unique_route(*security::parse_network(v4 ? "0.0.0.0/0" : "::/0"), own.metric, "default gateway", place);
  }
  /// A router outside of the interface's networks is usually a typing error, except beside a single address.
  void next_hop(Interface& own, const std::string& text, const std::string& key,
                const std::vector<security::Network>& networks, Place place) {
    const security::Address address = *security::parse_address(text);
    const auto any = [&](auto holds) { return std::ranges::any_of(networks, holds); };
    if (any([&](const auto& n) { return n.base == address; }))
      return out_.error(place, "`" + key + "` is the interface's own address");
    if (any([&](const auto& n) { return n.contains(address); }) || is_link_local(address) ||
        networks.size() != own.addresses.size())
      return;
    if (const std::string fault = address_fault({address}); !fault.empty())
      return out_.error(place, in_quotes(text) + " " + fault);
    if (key == "via" && *own.dhcp) return;  // the network of the lease is unknown
    if (!own.on_link && any([&](const auto& n) { return n.prefix == 128 && n.base.is_v4() == address.is_v4(); }))
      own.on_link = true;
    if (!own.on_link.value_or(false))
      out_.error(place,
                 "gateway " + in_quotes(text) + " is outside of the networks of interface " + in_quotes(own.id()),
                 "check the address and the prefix length; if both are right, set `on_link = true` for the interface");
  }
  void unique_route(const security::Network& to, std::optional<uint32_t> metric, const std::string& what, Place place) {
    const uint32_t of_kernel = to.base.is_v4() ? 0 : 1024;
    const auto [first, fresh] = routes_.emplace(std::tuple(to.base, to.prefix, metric.value_or(of_kernel)), place.line);
    if (!fresh)
      out_.error(place,
                 "a second " + what + " with the same metric; the first is at line " + std::to_string(first->second),
                 "give the backup a higher one, such as `metric = 2000`");
  }
  void route(Interface& own, const StaticRoute& one, const std::vector<security::Network>& networks, const At& row) {
    if (!row.has("to")) return;
    const Place place = row.place("to");
    const auto to = security::parse_network(one.to);
    if (one.to == "default" || (to && to->prefix == (to->base.is_v4() ? 96 : 0)))
      return out_.error(place, "`to` is the default route", "set `gateway` or `gateway6` for the interface");
    if (!to || one.to.contains('%'))
      return out_.error(place, in_quotes(one.to) + " is no network", "write \"10.20.0.0/16\"");
    if (const security::Network whole{masked(*to, false), to->prefix}; whole != *to)
      return out_.error(place, in_quotes(one.to) + " is not the first address of its network",
                        "write " + in_quotes(security::to_string(whole)));
    unique_route(*to, one.metric ? one.metric : own.metric, "route to " + in_quotes(one.to), place);
    if (!row.has("via")) return;
    const auto via = security::parse_address(one.via);
    if (!via || via->is_v4() != to->base.is_v4() || one.via.contains('%'))
      return out_.error(row.place("via"), "`via` is " + in_quotes(one.via) + ", which is no IPv" +
                                              (to->base.is_v4() ? "4" : "6") + " address");
    next_hop(own, one.via, "via", networks, row.place("via"));
  }
  bool carries_vlan(const Interface& own) const {
    return std::ranges::any_of(s_.interfaces, [&](const Interface& i) { return i.vlan && i.parent == own.id(); });
  }
  void vlan(Interface& own, const At& row) {
    if (!row.has("vlan")) return out_.error(row.place("parent"), "`parent` needs `vlan`");
    if (!row.has("parent"))
      return out_.error(row.place("vlan"), "`vlan` needs `parent`, the interface that carries it");
    if (row.has("bond")) return out_.error(row.place("bond"), "`vlan` and `bond` exclude each other");
    if (!row.has("name")) return out_.error(row.place("vlan"), "a VLAN needs `name`, the name of the new interface");
    if (own.parent.empty()) return;
    const auto parent = std::ranges::find_if(s_.interfaces, [&](const auto& i) { return i.id() == own.parent; });
    if (parent == s_.interfaces.end() || &*parent == &own)
      out_.error(row.place("parent"), "`parent` is " + in_quotes(own.parent) + ", which has no [[system.interface]]",
                 "add one; with `dhcp = false` if it only carries VLANs");
    else if (parent->vlan)
      out_.error(row.place("parent"), "`parent` is itself a VLAN");
    else if (own.mtu && parent->mtu && *own.mtu > *parent->mtu)
      out_.error(row.place("mtu"), "`mtu` is larger than that of the parent, " + std::to_string(*parent->mtu));
    if (own.vlan && !vlans_.emplace(own.parent, *own.vlan).second)
      out_.error(row.place("vlan"),
                 "VLAN " + std::to_string(*own.vlan) + " of " + in_quotes(own.parent) + " is there twice");
  }
  void bond(Interface& own, const At& row) {
    if (!row.has("name")) return out_.error(row.place("bond"), "a bond needs `name`, the name of the new interface");
    if (own.bond.empty()) return out_.error(row.place("bond"), "`bond` has no member");
    if (own.bond.size() > kListMax) return out_.error(row.place("bond"), "`bond` has too many members");
    for (size_t i = 0; i < own.bond.size(); ++i) {
      const Place place = row.item("bond", i);
      reference(own.bond[i], place);
      if (own.bond[i].empty()) continue;
      if (auto line = lines_.find(own.bond[i]); line != lines_.end())
        out_.error(place,
                   "bond member " + in_quotes(own.bond[i]) + " has an own [[system.interface]] at line " +
                       std::to_string(line->second),
                   "a member has no addresses; remove that table");
      else if (!members_.insert(own.bond[i]).second)
        out_.error(place, "bond member " + in_quotes(own.bond[i]) + " is there twice");
    }
  }

  struct Used {
    std::string interface;
    security::Network network;
    Place place;
  };
  At at_;
  System& s_;
  Diagnostics& out_;
  std::map<std::string, uint32_t> lines_;  // interface by id
  std::vector<Used> used_;
  std::map<std::tuple<security::Address, uint8_t, uint32_t>, uint32_t> routes_;  // line by destination and metric
  std::set<std::pair<std::string, uint32_t>> vlans_;
  std::set<std::string> members_;
};

}  // namespace

std::string ssh_key_fault(std::string_view line) {
  if (line.size() > kKeyLineMax) return "a key is longer than 16 KiB";
  if (has_control(line)) return "a key is one line without control characters";
  const size_t type_end = line.find(' ');
  const std::string_view type = line.substr(0, type_end);
  if (line.starts_with("-----BEGIN")) return "a private key or a certificate is no public SSH key";
  if (std::ranges::find(kKeyTypes, type) == kKeyTypes.end())
    return in_quotes(line.substr(0, 40)) + " does not begin with a key type; write \"ssh-ed25519 AAAA... name\", " +
           "without options";
  std::string_view blob = type_end == line.npos ? std::string_view() : line.substr(type_end + 1);
  blob = blob.substr(0, blob.find(' '));
  // The encoded key repeats its type: four bytes of length, then the name (RFC 4253, section 6.6).
  const auto key = security::base64_decode(blob);
  const std::string head = std::string(3, '\0') + static_cast<char>(type.size()) + std::string(type);
  if (!key || !key->starts_with(head) || key->size() < head.size() + 32)
    return "the key " + in_quotes(line.substr(0, 40)) + " is damaged or cut off";
  return {};
}

std::optional<std::string> parse_mac(std::string_view text) {
  if (text.size() != 17) return std::nullopt;
  std::string out;
  unsigned sum = 0, first = 0;
  for (size_t i = 0; i < text.size(); ++i) {
    if (i % 3 == 2) {
      if (text[i] != ':' && text[i] != '-') return std::nullopt;
      out += ':';
      continue;
    }
    const int digit = hex_digit(text[i]);
    if (digit < 0) return std::nullopt;
    if (i == 1) first = static_cast<unsigned>(digit);
    sum += static_cast<unsigned>(digit);
    out += lower_letter(text[i]);
  }
  // Addresses with the lowest bit of the first byte set belong to groups.
  return sum == 0 || first & 1 ? std::nullopt : std::optional(out);
}

bool is_hostname(std::string_view text) {
  if (text.empty() || text.size() > kHostnameMax || text == "localhost") return false;
  bool letter = false;
  while (!text.empty()) {
    const size_t dot = text.find('.');
    const std::string_view label = text.substr(0, dot);
    if (label.empty() || label.size() > 63 || label.front() == '-' || label.back() == '-') return false;
    for (char c : label) {
      const bool digit = c >= '0' && c <= '9', alpha = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
      if (!digit && !alpha && c != '-') return false;
      letter = letter || alpha;
    }
    if (dot != text.npos && dot + 1 == text.size()) return false;
    text = dot == text.npos ? std::string_view() : text.substr(dot + 1);
  }
  return letter;
}

void check_system(const Value& root, System& system, Diagnostics& out) {
  SystemCheck(root, system, out).run();
}

std::optional<System> parse_system(std::string_view text) {
  Diagnostics elsewhere, own;
  const Value root = read_document(text, elsewhere);
  System out;
  const Entry* table = root.find("system");
  if (!table) return out;
  if (!table->value.is(Value::Kind::table)) return std::nullopt;
  read_system(table->value, out, own);
  check_system(root, out, own);
  return own.errors() == 0 ? std::optional(std::move(out)) : std::nullopt;
}

}  // namespace ph::settings
