#include "host/system/network_reader.h"

#include <fmt/core.h>

#include <algorithm>

#include "base/ascii.h"
#include "base/number_text.h"
#include "core/settings/system.h"

namespace ph::host {
namespace {

constexpr unsigned kMappedBits = 96;  // precede an IPv4 address in a security::Address
constexpr size_t kDeviceNameMax = 15;
constexpr size_t kDomainMax = 253;

bool is_among(std::string_view word, NetworkReader::Words words) {
  return std::ranges::find(words, word) != words.end();
}

bool is_search_domain(std::string_view text) {
  if (text.size() > kDomainMax || !is_word(text, "-_.")) return false;
  for (size_t at = 0; at < text.size();) {
    const size_t end = std::min(text.find('.', at), text.size());
    if (end == at || end - at > 63) return false;
    at = end + 1;
  }
  return true;
}

/// Returns the address with all bits after the first `bits` cleared.
security::Address leading_bits(security::Address address, unsigned bits) {
  for (unsigned i = bits; i < 128; ++i) address.bytes[i / 8] &= static_cast<uint8_t>(~(0x80U >> i % 8));
  return address;
}

security::Network whole_family(const security::Address& address) {
  const uint8_t bits = address.is_v4() ? kMappedBits : 0;
  return {leading_bits(address, bits), bits};
}

/// Returns the prefix length of a security::Network for a number or a netmask.
std::optional<uint8_t> prefix_in(std::string_view text, bool v4) {
  const unsigned first = v4 ? kMappedBits : 0;
  if (const auto length = parse_number<uint32_t>(text))
    return *length <= 128 - first ? std::optional(static_cast<uint8_t>(first + *length)) : std::nullopt;
  const auto mask = security::parse_address(text);
  if (!mask || mask->is_v4() != v4) return std::nullopt;
  unsigned bits = first;
  while (bits < 128 && (mask->bytes[bits / 8] & 0x80U >> bits % 8)) ++bits;
  return leading_bits(*mask, bits) == *mask ? std::optional(static_cast<uint8_t>(bits)) : std::nullopt;
}

}  // namespace

std::vector<std::string_view> words_in(std::string_view text) {
  constexpr std::string_view kBlanks = " \t\r";
  std::vector<std::string_view> out;
  for (size_t at = text.find_first_not_of(kBlanks); at != text.npos; at = text.find_first_not_of(kBlanks, at)) {
    out.push_back(text.substr(at, text.find_first_of(kBlanks, at) - at));
    at += out.back().size();
  }
  return out;
}

void NetworkReader::invalid(TextPlace place, std::string_view text) {
  if (fault_.empty()) fault_ = place.with(text);
}

void NetworkReader::unsupported(TextPlace place, std::string_view text) {
  if (unused_.size() > kUnsupportedMax) return;
  unused_.push_back(place.with(unused_.size() < kUnsupportedMax ? text : "further unsupported keys are not listed"));
}

void NetworkReader::unsupported_key(const YamlNode& value) {
  unsupported(value.place, "unsupported key " + excerpt(value.key));
}

void NetworkReader::expected(const YamlNode& node, std::string_view what) {
  std::string found = excerpt(node.text);
  if (node.kind != YamlNode::Kind::scalar) found = node.key.empty() ? "the value" : "the value of " + excerpt(node.key);
  invalid(node.place, fmt::format("{} is not {}", found, what));
}

std::span<const YamlNode> NetworkReader::entries(const YamlNode& node) {
  if (node.kind == YamlNode::Kind::map) return node.children;
  if (node.kind == YamlNode::Kind::scalar || !node.children.empty()) expected(node, "a mapping");
  return {};
}

std::span<const YamlNode> NetworkReader::items(const YamlNode& node) {
  if (node.kind == YamlNode::Kind::scalar) return {&node, 1};
  if (node.kind == YamlNode::Kind::list) return node.children;
  if (!node.children.empty()) expected(node, "a list");
  return {};
}

bool NetworkReader::only_keys(const YamlNode& node, Words known, Words also) {
  bool all = true;
  for (const YamlNode& value : entries(node)) {
    if (is_among(value.key, known) || is_among(value.key, also)) continue;
    unsupported_key(value);
    all = false;
  }
  return all;
}

const YamlNode& NetworkReader::required(const YamlNode& node, std::string_view key) {
  if (node.kind != YamlNode::Kind::map) expected(node, "a mapping");
  if (!node[key]) invalid(node.place, "the key " + excerpt(key) + " is missing");
  return node[key];
}

std::string NetworkReader::text(const YamlNode& node) {
  if (node && node.kind != YamlNode::Kind::scalar) expected(node, "text");
  return node.text;
}

std::optional<bool> NetworkReader::flag(const YamlNode& node) {
  if (!node) return std::nullopt;
  const std::string word = ascii_lower(node.text);
  if (is_among(word, {"true", "yes", "on", "y", "1"})) return true;
  if (!is_among(word, {"false", "no", "off", "n", "0"})) expected(node, "true or false");
  return false;
}

std::optional<uint32_t> NetworkReader::number(const YamlNode& node, uint32_t min, uint32_t max) {
  if (!node) return std::nullopt;
  const auto value = parse_number<uint32_t>(node.text);
  if (value && *value >= min && *value <= max) return value;
  expected(node, fmt::format("a number from {} to {}", min, max));
  return std::nullopt;
}

std::optional<uint32_t> NetworkReader::mtu(const YamlNode& node) {
  return node.text == "0" ? std::nullopt : number(node, 68, 65535);  // 0: OpenStack has no MTU for the network
}

std::string NetworkReader::mac(const YamlNode& node) {
  const auto parsed = settings::parse_mac(node.text);
  if (node && !parsed) expected(node, "the MAC address of a card");
  return parsed.value_or("");
}

std::string NetworkReader::device_name(const YamlNode& node) {
  const std::string& name = node.text;
  if (name.size() <= kDeviceNameMax && is_word(name, "-_.") && is_letter(name[0]) &&
      !is_among(name, {"all", "default", "lo"}))
    return name;
  if (node) expected(node, "a device name of at most 15 characters");
  return {};
}

std::string NetworkReader::pattern(const YamlNode& node) {
  // networkd drops a condition that is no valid name, and the file then matches every card.
  const std::string& name = node.text;
  if (name.size() < 128 && is_word(name, "-_.*?[]") &&
      std::ranges::any_of(name, [](char c) { return is_letter(c) || c == '*'; }) && !name.starts_with("0x") &&
      !is_among(name, {"all", "default"}))
    return name;
  if (node) expected(node, "the name of a card or driver");
  return {};
}

std::string NetworkReader::word_of(const YamlNode& node, Words words) {
  if (is_among(node.text, words)) return node.text;
  // The kernel also accepts the position of the word.
  if (const auto index = parse_number<uint32_t>(node.text); index && *index < words.size())
    return std::string(words.begin()[*index]);
  expected(node, "a value of " + excerpt(node.key));
  return {};
}

std::optional<security::Address> NetworkReader::address(const YamlNode& node, std::string_view text) {
  const auto parsed = security::parse_address(text);
  if (parsed && parsed->is_v4() != text.contains(':')) return parsed;
  expected(node, "an IP address");
  return std::nullopt;
}

std::optional<security::Network> NetworkReader::network(const YamlNode& node, const YamlNode& mask, bool needs_prefix) {
  const std::string_view whole = node.text;
  const size_t slash = whole.find('/');
  const auto base = address(node, whole.substr(0, slash));
  if (!base) return std::nullopt;
  if (slash == whole.npos && !mask) {
    if (needs_prefix) invalid(node.place, excerpt(whole) + " has no prefix length, such as /24");
    return security::Network{*base};
  }
  const bool own = slash != whole.npos;
  if (const auto prefix = prefix_in(own ? whole.substr(slash + 1) : std::string_view(mask.text), base->is_v4()))
    return security::Network{*base, *prefix};
  expected(own ? node : mask, own ? "an address with a prefix length" : "a netmask of this address");
  return std::nullopt;
}

std::optional<security::Address> NetworkReader::gateway(const YamlNode& node) {
  if (!node || (node.kind == YamlNode::Kind::scalar && node.text.empty())) return std::nullopt;
  const auto parsed = network(node, {}, false);
  return parsed && parsed->base != whole_family(parsed->base).base ? std::optional(parsed->base) : std::nullopt;
}

void NetworkReader::add_address(NetworkDevice& to, const YamlNode& address, const YamlNode& mask) {
  const auto parsed = network(address, mask, true);
  if (!parsed) return;
  const security::Address& own = parsed->base;
  const security::Network family = whole_family(own);
  const bool multicast = own.is_v4() ? own.bytes[12] >> 4 == 0xE : own.bytes[0] == 0xFF;
  if (multicast || own.is_loopback() || own == family.base || parsed->prefix == family.prefix)
    expected(address, "an address of a machine");
  to.addresses.push_back(*parsed);
}

void NetworkReader::add_gateway(NetworkDevice& to, const YamlNode& gateway, const YamlNode& metric) {
  if (const auto via = this->gateway(gateway)) to.routes.push_back({whole_family(*via), via, number(metric)});
}

void NetworkReader::add_route(std::vector<NetworkRoute>& to, const YamlNode& destination, const YamlNode& mask,
                              const YamlNode& gateway, const YamlNode& metric) {
  const auto via = this->gateway(gateway);
  std::optional<security::Network> target;
  if (destination.text != "default")
    target = network(destination, mask, false);
  else if (via)
    target = whole_family(*via);
  else
    invalid(destination.place, "the route to `default` has no gateway");
  if (!target) return;
  if (target->base == whole_family(target->base).base && target->prefix == 128) target = whole_family(target->base);
  if (via && via->is_v4() != target->base.is_v4()) expected(gateway, "of the same IP version as the destination");
  target->base = leading_bits(target->base, target->prefix);
  to.push_back({*target, via, number(metric)});
}

void NetworkReader::add_names(NameService& to, const YamlNode& servers, const YamlNode& search) {
  for (const YamlNode& item : items(servers)) {
    const std::string line = text(item);
    for (const std::string_view word : words_in(line))
      if (to.servers.size() == kNameServiceMax)
        invalid(item.place, fmt::format("more than {} name servers", kNameServiceMax));
      else if (const auto server = address(item, word))
        to.servers.push_back(*server);
  }
  for (const YamlNode& item : items(search)) {
    const std::string line = text(item);
    for (const std::string_view word : words_in(line))
      if (to.search.size() == kNameServiceMax)
        invalid(item.place, fmt::format("more than {} search domains", kNameServiceMax));
      else if (is_search_domain(word))
        to.search.emplace_back(word);
      else if (word != ".")  // resolv.conf has this for an empty list, and Proxmox copies that of its host
        expected(item, "a domain");
  }
}

void NetworkReader::set_bond_option(NetworkDevice& bond, const YamlNode& value) {
  if (!value) return;
  std::string key = value.key;
  std::ranges::replace(key, '_', '-');
  if (key.starts_with("bond-")) key.erase(0, 5);
  const auto duration = [&] {
    const size_t digits = std::min(value.text.find_first_not_of("0123456789"), value.text.size());
    const std::string unit = value.text.substr(digits);
    const auto amount = parse_number<uint32_t>(std::string_view(value.text).substr(0, digits));
    if (!amount || !is_among(unit, {"", "ms", "s"})) expected(value, "a time, such as 100 or 100ms");
    return std::to_string(amount.value_or(0)) + (unit == "s" ? "s" : "ms");
  };
  if (key == "mode")
    bond.bond["Mode"] = word_of(
        value, {"balance-rr", "active-backup", "balance-xor", "broadcast", "802.3ad", "balance-tlb", "balance-alb"});
  else if (key == "xmit-hash-policy" || key == "transmit-hash-policy")
    bond.bond["TransmitHashPolicy"] = word_of(value, {"layer2", "layer3+4", "layer2+3", "encap2+3", "encap3+4"});
  else if (key == "lacp-rate")
    bond.bond["LACPTransmitRate"] = word_of(value, {"slow", "fast"});
  else if (key == "ad-select")
    bond.bond["AdSelect"] = word_of(value, {"stable", "bandwidth", "count"});
  else if (key == "fail-over-mac" || key == "fail-over-mac-policy")
    bond.bond["FailOverMACPolicy"] = word_of(value, {"none", "active", "follow"});
  else if (key == "miimon" || key == "mii-monitor-interval")
    bond.bond["MIIMonitorSec"] = duration();
  else if (key == "updelay" || key == "up-delay")
    bond.bond["UpDelaySec"] = duration();
  else if (key == "downdelay" || key == "down-delay")
    bond.bond["DownDelaySec"] = duration();
  else if (key == "min-links")
    bond.bond["MinLinks"] = std::to_string(number(value, 0, kGuestDevicesMax).value_or(0));
  else if (key == "primary")
    bond.primary = text(value);
  else
    unsupported_key(value);
}

}  // namespace ph::host
